//! A cache of partly read batches.
//!
//! Without this cache, a reader that takes ten records at a time from a batch of thousands would read, verify and
//! decompress the whole batch on every poll. The node caches the remainders of recently read batches, up to
//! [`PARTIAL_BATCH_CACHE_BYTES_MAX`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use memory::expanded;
use model::limits::PARTIAL_BATCH_CACHE_BYTES_MAX;
use model::{Offset, PartitionId};
use parking_lot::Mutex;
use sorted::SortedMap;
use wire::batch::Records;

/// One partition's handle to the node-wide cache.
#[derive(Debug)]
pub struct PartialBatchCache {
    node: Arc<Mutex<SharedPartialBatchCache>>,
    /// Incremented whenever stored records are truncated or replaced.
    version: AtomicU64,
}

#[derive(Debug, Default)]
pub struct SharedPartialBatchCache {
    rests: SortedMap<(PartitionId, Offset), CachedPartialBatch>,
    /// The keys in insertion order.
    ages: SortedMap<u64, (PartitionId, Offset)>,
    bytes: usize,
    clock: u64,
}

/// The records of a batch from the offset at which the last read started, so that repeating that read also hits the
/// cache.
#[derive(Debug, Clone)]
pub struct PartialBatch {
    pub records: Records,
    pub from: Offset,
    pub base: Offset,
    pub last: Offset,
    /// True if the records own their buffer, and do not pin a larger one.
    pub is_detached: bool,
}

#[derive(Debug, Clone)]
pub struct CachedPartialBatch {
    pub batch: PartialBatch,
    /// The partition's cache version when the batch was read.
    pub version: u64,
    until: Offset,
    age: u64,
}

impl PartialBatchCache {
    pub const fn new(node: Arc<Mutex<SharedPartialBatchCache>>) -> Self {
        Self {
            node,
            version: AtomicU64::new(0),
        }
    }

    /// Returns the cache version. Call it before reading a batch that may be cached.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Invalidates the partition's entries after stored records were truncated or replaced.
    pub fn forget(&self) {
        self.version.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the cached records from `next` to the end of their batch.
    ///
    /// Returns `None` if `next` is a batch's first offset. The reader then reads the batch in the usual way, which
    /// includes the check whether to skip it as a whole.
    pub fn at(&self, partition: PartitionId, next: Offset) -> Option<CachedPartialBatch> {
        let mut rest = self.node.lock().before(partition, next)?.clone();
        let batch = &mut rest.batch;
        if next <= batch.base || batch.last < next || rest.version != self.version() {
            return None;
        }
        batch.records.skip_to(next);
        batch.from = next;
        Some(rest)
    }

    /// Caches a batch that a read has consumed up to `until`.
    pub fn keep(
        &self,
        partition: PartitionId,
        mut batch: PartialBatch,
        until: Offset,
        version: u64,
    ) {
        if version != self.version() {
            return;
        }
        if !batch.is_detached {
            batch.records = batch.records.detached();
            batch.is_detached = true;
        }
        let rest = CachedPartialBatch {
            batch,
            version,
            until,
            age: 0,
        };
        self.node.lock().keep(partition, rest);
    }
}

impl SharedPartialBatchCache {
    fn before(&self, partition: PartitionId, next: Offset) -> Option<&CachedPartialBatch> {
        let keys = (partition, Offset::ZERO)..=(partition, next);
        self.rests.range(keys).next_back().map(|(_, rest)| rest)
    }

    fn keep(&mut self, partition: PartitionId, rest: CachedPartialBatch) {
        let from = rest.batch.from;
        let bytes = rest.bytes();
        // Leave most of the decompression memory to reads in progress.
        let max = PARTIAL_BATCH_CACHE_BYTES_MAX.min(expanded().bytes_max() / 8);
        if bytes > max {
            return;
        }
        // The same reader has advanced, so replace its previous entry.
        let before = self.before(partition, from);
        if let Some(before) = before.filter(|before| from <= before.until) {
            self.remove((partition, before.batch.from));
        }
        while self.bytes + bytes > max
            && let Some((_, oldest)) = self.ages.first_key_value()
        {
            self.remove(*oldest);
        }
        self.clock += 1;
        self.bytes += bytes;
        self.ages.insert(self.clock, (partition, from));
        let age = self.clock;
        self.rests
            .insert((partition, from), CachedPartialBatch { age, ..rest });
    }

    fn remove(&mut self, key: (PartitionId, Offset)) {
        if let Some(rest) = self.rests.remove(&key) {
            self.bytes -= rest.bytes();
            self.ages.remove(&rest.age);
        }
    }
}

impl CachedPartialBatch {
    const fn bytes(&self) -> usize {
        self.batch.records.payload_len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::testing::{batch_of, offset, partition};

    /// Caches a batch with offsets 0 to 99, as after a read of ten records.
    fn keep(partial: &PartialBatchCache, index: u32, from: u64, value_bytes: usize) {
        let mut records = compress::records(&batch_of(100, value_bytes)).unwrap();
        records.skip_to(offset(from));
        let batch = PartialBatch {
            records,
            from: offset(from),
            base: offset(0),
            last: offset(99),
            is_detached: false,
        };
        partial.keep(partition(1, index), batch, offset(from + 10), 0);
    }

    fn next_of(partial: &PartialBatchCache, index: u32, next: u64) -> Option<u64> {
        let mut rest = partial.at(partition(1, index), offset(next))?;
        Some(rest.batch.records.next().unwrap().unwrap().0.get())
    }

    #[test]
    fn a_reader_can_continue_or_repeat_its_last_read() {
        let partial = PartialBatchCache::new(Arc::default());
        keep(&partial, 0, 20, 1);
        let rows = [
            (0, None),
            (19, None),
            (20, Some(20)),
            (30, Some(30)),
            (99, Some(99)),
            (100, None),
        ];
        for (next, found) in rows {
            assert_eq!(next_of(&partial, 0, next), found, "{next}");
            assert_eq!(next_of(&partial, 1, next), None, "{next}");
        }
        keep(&partial, 0, 30, 1);
        // Another reader is further ahead.
        keep(&partial, 0, 80, 1);
        assert_eq!(next_of(&partial, 0, 20), None);
        assert_eq!(next_of(&partial, 0, 40), Some(40));
        assert_eq!(partial.node.lock().rests.len(), 2);
    }

    #[test]
    fn truncation_invalidates_the_cache() {
        let partial = PartialBatchCache::new(Arc::default());
        keep(&partial, 0, 20, 1);
        partial.forget();
        assert_eq!(next_of(&partial, 0, 20), None);
        // A batch read before the invalidation is not cached after it.
        keep(&partial, 0, 30, 1);
        assert_eq!(next_of(&partial, 0, 30), None);
    }

    #[test]
    fn the_cache_stays_within_its_limit() {
        let partial = PartialBatchCache::new(Arc::default());
        let count = 100;
        for index in 0..count {
            keep(&partial, index, 0, 9_000);
        }
        let kept = partial.node.lock();
        let bytes: usize = kept.rests.values().map(CachedPartialBatch::bytes).sum();
        assert_eq!(kept.bytes, bytes);
        assert_eq!(kept.ages.len(), kept.rests.len());
        assert!(
            (PARTIAL_BATCH_CACHE_BYTES_MAX / 2..=PARTIAL_BATCH_CACHE_BYTES_MAX).contains(&bytes),
            "{bytes}"
        );
        drop(kept);
        assert_eq!(next_of(&partial, 0, 1), None);
        assert_eq!(next_of(&partial, count - 1, 1), Some(1));
    }
}
