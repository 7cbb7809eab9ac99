//! Batches of which readers have read a part.
//!
//! A reader that takes ten records at a time of a batch with thousands would read, check and decompress the whole batch
//! each time. So the node keeps the rest of the batches that were read last, up to [`UNFINISHED_BYTES_MAX`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use memory::expanded;
use model::limits::UNFINISHED_BYTES_MAX;
use model::{Offset, PartitionId};
use parking_lot::Mutex;
use wire::batch::Records;

/// Those of one partition.
#[derive(Debug)]
pub(crate) struct Unfinished {
    node: Arc<Mutex<Kept>>,
    /// Grows whenever other records take the place of stored ones.
    version: AtomicU64,
}

/// Those of all partitions of a node.
#[derive(Debug, Default)]
pub(crate) struct Kept {
    rests: BTreeMap<(PartitionId, Offset), Rest>,
    /// By the time at which they were kept.
    ages: BTreeMap<u64, (PartitionId, Offset)>,
    bytes: usize,
    clock: u64,
}

/// A batch from where a read began: one that is repeated begins there again.
#[derive(Debug, Clone)]
pub(crate) struct Begun {
    /// The first one is at `from`.
    pub(crate) records: Records,
    pub(crate) from: Offset,
    /// Offset of the batch's first record.
    pub(crate) base: Offset,
    /// Offset of its last record.
    pub(crate) last: Offset,
    /// Whether the records have their memory for themselves.
    pub(crate) is_apart: bool,
}

/// One that is kept.
#[derive(Debug, Clone)]
pub(crate) struct Rest {
    pub(crate) begun: Begun,
    /// The partition's when the batch was read.
    pub(crate) version: u64,
    /// Where the read ended.
    until: Offset,
    age: u64,
}

impl Unfinished {
    pub(crate) const fn new(node: Arc<Mutex<Kept>>) -> Self {
        Self {
            node,
            version: AtomicU64::new(0),
        }
    }

    /// To be asked before a batch is read that may be kept.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Stored records were cut off or replaced: nothing that was read before counts.
    pub(crate) fn forget(&self) {
        self.version.fetch_add(1, Ordering::AcqRel);
    }

    /// The rest of the batch that holds the record at `next`, from there on. None of a batch that begins there: whether
    /// that is read at all is decided again.
    pub(crate) fn at(&self, partition: PartitionId, next: Offset) -> Option<Rest> {
        let mut rest = self.node.lock().before(partition, next)?.clone();
        let begun = &mut rest.begun;
        if next <= begun.base || begun.last < next || rest.version != self.version() {
            return None;
        }
        begun.records.skip_to(next);
        begun.from = next;
        Some(rest)
    }

    /// Keeps a batch of which a read has taken the records before `until`.
    pub(crate) fn keep(&self, partition: PartitionId, begun: Begun, until: Offset, version: u64) {
        if version != self.version() {
            return;
        }
        let mut begun = begun;
        if !begun.is_apart {
            (begun.records, begun.is_apart) = (begun.records.detached(), true);
        }
        let rest = Rest {
            begun,
            version,
            until,
            age: 0,
        };
        self.node.lock().keep(partition, rest);
    }
}

impl Kept {
    fn before(&self, partition: PartitionId, next: Offset) -> Option<&Rest> {
        let keys = (partition, Offset::ZERO)..=(partition, next);
        self.rests.range(keys).next_back().map(|(_, rest)| rest)
    }

    fn keep(&mut self, partition: PartitionId, rest: Rest) {
        let (from, bytes) = (rest.begun.from, rest.bytes());
        // Most of the memory for decompressed batches is for those that are being read.
        let max = UNFINISHED_BYTES_MAX.min(expanded().bytes_max() / 8);
        if bytes > max {
            return;
        }
        // The same reader has gone on.
        let before = self.before(partition, from);
        if let Some(before) = before.filter(|before| from <= before.until) {
            self.remove((partition, before.begun.from));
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
        self.rests.insert((partition, from), Rest { age, ..rest });
    }

    fn remove(&mut self, key: (PartitionId, Offset)) {
        if let Some(rest) = self.rests.remove(&key) {
            self.bytes -= rest.bytes();
            self.ages.remove(&rest.age);
        }
    }
}

impl Rest {
    const fn bytes(&self) -> usize {
        self.begun.records.payload_len()
    }
}

#[cfg(test)]
mod tests {
    use model::{PartitionIndex, Record, Timestamp, TopicId};
    use wire::BatchBuilder;

    use super::*;

    fn partition(index: u32) -> PartitionId {
        PartitionId {
            topic: TopicId::from_bytes([1; 16]),
            index: PartitionIndex(index),
        }
    }

    fn offset(value: u64) -> Offset {
        Offset::new(value).unwrap()
    }

    /// Keeps a batch with offsets 0 to 99 as a read of ten records leaves it.
    fn keep(unfinished: &Unfinished, index: u32, from: u64, value_bytes: usize) {
        let mut builder = BatchBuilder::new(Timestamp::default());
        for _ in 0..100 {
            let record = Record {
                value: Some(vec![0; value_bytes].into()),
                ..Record::default()
            };
            builder.push(&record).unwrap();
        }
        let mut records = compress::records(&builder.build().unwrap()).unwrap();
        records.skip_to(offset(from));
        let begun = Begun {
            records,
            from: offset(from),
            base: offset(0),
            last: offset(99),
            is_apart: false,
        };
        unfinished.keep(partition(index), begun, offset(from + 10), 0);
    }

    fn next_of(unfinished: &Unfinished, index: u32, next: u64) -> Option<u64> {
        let mut rest = unfinished.at(partition(index), offset(next))?;
        Some(rest.begun.records.next().unwrap().unwrap().0.get())
    }

    #[test]
    fn a_reader_goes_on_where_it_was_and_may_repeat_its_last_read() {
        let unfinished = Unfinished::new(Arc::default());
        keep(&unfinished, 0, 20, 1);
        let rows = [
            (0, None),
            (19, None),
            (20, Some(20)),
            (30, Some(30)),
            (99, Some(99)),
            (100, None),
        ];
        for (next, found) in rows {
            assert_eq!(next_of(&unfinished, 0, next), found, "{next}");
            assert_eq!(next_of(&unfinished, 1, next), None, "{next}");
        }
        keep(&unfinished, 0, 30, 1);
        // Another reader is further on.
        keep(&unfinished, 0, 80, 1);
        assert_eq!(next_of(&unfinished, 0, 20), None);
        assert_eq!(next_of(&unfinished, 0, 40), Some(40));
        assert_eq!(unfinished.node.lock().rests.len(), 2);
    }

    #[test]
    fn nothing_is_served_that_was_cut_off_or_replaced() {
        let unfinished = Unfinished::new(Arc::default());
        keep(&unfinished, 0, 20, 1);
        unfinished.forget();
        assert_eq!(next_of(&unfinished, 0, 20), None);
        // Read before, and kept after.
        keep(&unfinished, 0, 30, 1);
        assert_eq!(next_of(&unfinished, 0, 30), None);
    }

    #[test]
    fn all_together_take_at_most_the_limit() {
        let unfinished = Unfinished::new(Arc::default());
        let count = 100;
        for index in 0..count {
            keep(&unfinished, index, 0, 9_000);
        }
        let kept = unfinished.node.lock();
        let bytes: usize = kept.rests.values().map(Rest::bytes).sum();
        assert_eq!(kept.bytes, bytes);
        assert_eq!(kept.ages.len(), kept.rests.len());
        assert!(
            (UNFINISHED_BYTES_MAX / 2..=UNFINISHED_BYTES_MAX).contains(&bytes),
            "{bytes}"
        );
        drop(kept);
        assert_eq!(next_of(&unfinished, 0, 1), None);
        assert_eq!(next_of(&unfinished, count - 1, 1), Some(1));
    }
}
