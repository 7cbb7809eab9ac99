//! A cache of a partition's newest batches, for readers and followers that tail it.
//!
//! The first reader of a record decodes it, and all other waiting readers share the result. Nothing
//! is cached for an unreplicated partition without waiting readers. All partitions together hold at most
//! [`TAIL_CACHE_BYTES_MAX`].

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use memory::expanded;
use model::Offset;
use model::limits::{TAIL_CACHE_BYTES_MAX, TAIL_CACHE_BYTES_PER_PARTITION_MAX};
use parking_lot::Mutex;
use wire::batch::Records;
use wire::{Batch, Compression};

#[derive(Debug)]
pub struct DecodedBatch {
    batch: Batch,
    records: OnceLock<Records>,
    charge: Option<CacheReservation>,
}

impl DecodedBatch {
    /// Wraps a batch for a single reader, without caching its records.
    pub const fn once(batch: Batch) -> Self {
        Self {
            batch,
            records: OnceLock::new(),
            charge: None,
        }
    }

    /// Wraps a batch for the cache. Returns `None` if the node's cache is full.
    fn shared(batch: Batch, node_bytes: &Arc<AtomicUsize>) -> Option<Self> {
        let charge = CacheReservation::new(node_bytes, batch.bytes().len())?;
        Some(Self {
            charge: Some(charge),
            ..Self::once(batch)
        })
    }

    pub const fn batch(&self) -> &Batch {
        &self.batch
    }

    /// Returns the batch's records. May block unless [`Self::is_ready`] returned true.
    pub fn records(&self) -> Result<Records, String> {
        if let Some(records) = self.records.get() {
            return Ok(records.clone());
        }
        let records = compress::records(&self.batch).map_err(|error| error.to_string())?;
        self.keep(&records);
        Ok(records)
    }

    pub fn is_ready(&self) -> bool {
        if self.records.get().is_some() || self.batch.header().compression == Compression::None {
            return true;
        }
        let records = compress::records_nonblocking(&self.batch);
        if let Some(Ok(records)) = &records {
            self.keep(records);
        }
        records.is_some()
    }

    /// Caches the records for other readers, unless the node's cache is full.
    fn keep(&self, records: &Records) {
        let beside = self.bytes_beside(records);
        if let Some(charge) = &self.charge
            && charge.add(beside)
            && self.records.set(records.clone()).is_err()
        {
            // Another thread cached the same records first.
            charge.take_back(beside);
        }
    }

    /// Returns the memory that the decompressed records use. Zero for an uncompressed batch, whose records point into
    /// the batch's own buffer.
    pub fn bytes_beside(&self, records: &Records) -> usize {
        match self.batch.header().compression {
            Compression::None => 0,
            _ => records.payload_len(),
        }
    }
}

/// Returns the size limit that applies to each of a node's batch caches.
pub fn cache_bytes_max() -> usize {
    TAIL_CACHE_BYTES_MAX.min(expanded().bytes_max() / 16)
}

/// Bytes counted against the node's cache limit until dropped.
#[derive(Debug)]
struct CacheReservation {
    node_bytes: Arc<AtomicUsize>,
    bytes: AtomicUsize,
}

impl CacheReservation {
    fn new(node_bytes: &Arc<AtomicUsize>, bytes: usize) -> Option<Self> {
        let charge = Self {
            node_bytes: Arc::clone(node_bytes),
            bytes: AtomicUsize::new(0),
        };
        charge.add(bytes).then_some(charge)
    }

    /// Adds bytes. Returns false if they would exceed the node's limit.
    fn add(&self, bytes: usize) -> bool {
        let before = self.node_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes > cache_bytes_max() {
            self.node_bytes.fetch_sub(bytes, Ordering::Relaxed);
            return false;
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        true
    }

    fn take_back(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.node_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for CacheReservation {
    fn drop(&mut self) {
        let bytes = self.bytes.load(Ordering::Relaxed);
        self.node_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The cached batches of one partition: a contiguous run up to the log's end, or nothing.
#[derive(Debug)]
pub struct TailCache {
    run: Mutex<Run>,
    node_bytes: Arc<AtomicUsize>,
}

#[derive(Debug, Default)]
struct Run {
    batches: VecDeque<Arc<DecodedBatch>>,
    /// The stored size of the batches, without decompressed records.
    bytes: usize,
}

impl TailCache {
    pub fn new(node_bytes: Arc<AtomicUsize>) -> Self {
        Self {
            run: Mutex::default(),
            node_bytes,
        }
    }

    pub fn push(&self, batch: Batch) {
        let size = batch.bytes().len();
        let mut run = self.run.lock();
        if !run.ends_before(batch.header().base_offset) {
            // The batch does not continue the cached ones: another node was the leader in between, and its batches were
            // not cached.
            *run = Run::default();
        }
        while run.bytes + size > TAIL_CACHE_BYTES_PER_PARTITION_MAX && run.drop_first() {}
        match DecodedBatch::shared(batch, &self.node_bytes) {
            Some(decoded) => {
                run.bytes += size;
                run.batches.push_back(Arc::new(decoded));
            }
            // The node's cache is full. Drop the partition's earlier batches too, because the cached ones must reach
            // the log's end.
            None => *run = Run::default(),
        }
    }

    /// Returns the offset of the first cached batch.
    pub fn start(&self) -> Option<Offset> {
        Some(self.run.lock().batches.front()?.batch.header().base_offset)
    }

    pub fn clear(&self) {
        *self.run.lock() = Run::default();
    }

    /// Returns the cached batches from the one that contains `from`. Empty if that batch is not cached.
    pub fn from(&self, from: Offset) -> Vec<Arc<DecodedBatch>> {
        let run = self.run.lock();
        let passed = |kept: &Arc<DecodedBatch>| kept.batch.header().last_offset < from;
        let first = run.batches.partition_point(passed);
        let holds = |kept: &Arc<DecodedBatch>| kept.batch.header().base_offset <= from;
        if run.batches.get(first).is_some_and(holds) {
            run.batches.iter().skip(first).cloned().collect()
        } else {
            Vec::new()
        }
    }

    /// Returns cached batches for another node: up to `bytes_max`, but at least one. Returns `None` on a cache miss.
    pub fn batches(&self, from: Offset, bytes_max: usize) -> Option<Vec<Batch>> {
        let kept = self.from(from);
        let mut bytes = 0;
        let fits = |batch: &Batch| {
            let is_first = bytes == 0;
            bytes += batch.bytes().len();
            is_first || bytes <= bytes_max
        };
        let batches = kept.iter().map(|kept| kept.batch.clone());
        (!kept.is_empty()).then(|| batches.take_while(fits).collect())
    }
}

impl Run {
    fn ends_before(&self, next: Offset) -> bool {
        let last = self.batches.back().map(|last| last.batch.header());
        last.is_none_or(|last| last.next_offset() == next)
    }

    fn drop_first(&mut self) -> bool {
        let Some(first) = self.batches.pop_front() else {
            return false;
        };
        self.bytes -= first.batch.bytes().len();
        true
    }
}

#[cfg(test)]
mod tests {
    use model::LeaderEpoch;

    use super::*;
    use crate::replica::testing::{batch_of, builder_of, offset};

    fn batch(base: u64, count: usize, value: usize) -> Batch {
        batch_of(count, value).placed_at(offset(base), LeaderEpoch(0))
    }

    fn bases(tail: &TailCache, from: u64) -> Vec<u64> {
        let base = |kept: &Arc<DecodedBatch>| kept.batch().header().base_offset.get();
        tail.from(offset(from)).iter().map(base).collect()
    }

    #[test]
    fn the_cache_returns_the_batches_from_an_offset_on() {
        let tail = TailCache::new(Arc::default());
        tail.push(batch(10, 5, 1));
        tail.push(batch(15, 2, 1));
        let rows: &[(u64, &[u64])] = &[
            (9, &[]),
            (10, &[10, 15]),
            (14, &[10, 15]),
            (15, &[15]),
            (16, &[15]),
            (17, &[]),
        ];
        for (from, expected) in rows {
            assert_eq!(bases(&tail, *from), *expected, "from {from}");
        }
    }

    #[test]
    fn cached_batches_are_contiguous() {
        let tail = TailCache::new(Arc::default());
        tail.push(batch(10, 5, 1));
        tail.push(batch(17, 1, 1));
        tail.push(batch(18, 1, 1));
        assert_eq!(bases(&tail, 12), [] as [u64; 0]);
        assert_eq!(bases(&tail, 17), [17, 18]);
    }

    #[test]
    fn a_partition_caches_no_more_than_its_limit() {
        let node = Arc::new(AtomicUsize::new(0));
        let tail = TailCache::new(Arc::clone(&node));
        for base in 0..5 {
            tail.push(batch(base, 1, TAIL_CACHE_BYTES_PER_PARTITION_MAX / 2 - 100));
        }
        assert_eq!(bases(&tail, 3), [3, 4]);
        assert_eq!(bases(&tail, 2), [] as [u64; 0]);
        assert!(node.load(Ordering::Relaxed) <= TAIL_CACHE_BYTES_PER_PARTITION_MAX);
        drop(tail);
        assert_eq!(node.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn concurrent_decodes_are_counted_once() {
        let builder = builder_of(1, 100_000);
        let plain = builder.size() - wire::batch::HEADER_BYTES;
        let batch = compress::build(builder, Compression::Zstd).unwrap();
        for _ in 0..50 {
            let node = Arc::new(AtomicUsize::new(0));
            let decoded = DecodedBatch::shared(batch.clone(), &node).unwrap();
            let start = std::sync::Barrier::new(4);
            std::thread::scope(|scope| {
                for _ in 0..4 {
                    scope.spawn(|| {
                        start.wait();
                        assert_eq!(decoded.records().unwrap().count(), 1);
                    });
                }
            });
            let kept = node.load(Ordering::Relaxed);
            assert_eq!(kept, batch.bytes().len() + plain);
            drop(decoded);
            assert_eq!(node.load(Ordering::Relaxed), 0);
        }
    }

    #[test]
    fn nothing_is_cached_beyond_the_nodes_limit() {
        let node = Arc::new(AtomicUsize::new(TAIL_CACHE_BYTES_MAX));
        let tail = TailCache::new(Arc::clone(&node));
        tail.push(batch(0, 1, 1));
        assert_eq!(bases(&tail, 0), [] as [u64; 0]);
        assert_eq!(node.load(Ordering::Relaxed), TAIL_CACHE_BYTES_MAX);
    }
}
