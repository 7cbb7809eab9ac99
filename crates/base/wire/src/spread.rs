//! The partitioner for records without a key.

use model::PartitionIndex;

/// Limits a *run*: consecutive records that go to the same partition. A run ends at this fraction (1/n) of the average
/// bytes per partition so far, or at `RUN_BYTES_MAX` if that is less.
const RUNS: usize = 8;
const RUN_BYTES_MAX: usize = 512 * 1024;

/// A round-robin partitioner that gets stickier with volume. The first records rotate one by one, so that readers share
/// them evenly. Later records go to a partition in runs, which yields large batches.
#[derive(Debug, Clone)]
pub struct RoundRobinPartitioner {
    partitions: u32,
    current: u32,
    run_bytes: usize,
    total_bytes: usize,
}

impl RoundRobinPartitioner {
    /// Creates a partitioner that starts at partition `first % partitions`.
    pub fn new(partitions: u32, first: u64) -> Self {
        let partitions = partitions.max(1);
        Self {
            partitions,
            current: u32::try_from(first % u64::from(partitions)).unwrap_or(0),
            run_bytes: 0,
            total_bytes: 0,
        }
    }

    /// Returns the partition for the next record, whose size is `bytes`.
    pub fn place(&mut self, bytes: usize) -> PartitionIndex {
        let each = self.total_bytes / usize::try_from(self.partitions).unwrap_or(usize::MAX);
        let longest = (each / RUNS).min(RUN_BYTES_MAX);
        if self.run_bytes > 0 && self.run_bytes >= longest {
            self.skip();
        }
        // Count an empty record as one byte, so that empty records also rotate.
        let bytes = bytes.max(1);
        self.run_bytes = self.run_bytes.saturating_add(bytes);
        self.total_bytes = self.total_bytes.saturating_add(bytes);
        PartitionIndex(self.current)
    }

    /// Advances to the next partition and returns it, for example because the current partition is unavailable.
    pub fn skip(&mut self) -> PartitionIndex {
        self.run_bytes = 0;
        self.current = (self.current + 1) % self.partitions;
        PartitionIndex(self.current)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    fn counts(partitions: u32, records: usize, bytes: usize) -> Vec<usize> {
        let mut spread = RoundRobinPartitioner::new(partitions, 7);
        let mut counts = vec![0; partitions as usize];
        for _ in 0..records {
            counts[spread.place(bytes).0 as usize] += 1;
        }
        counts
    }

    #[test]
    fn every_partition_gets_its_share() {
        for partitions in [1, 3, 8, 60, 1_000] {
            for (records, bytes) in [
                (30, 10),
                (300, 0),
                (300, 1_000),
                (20_000, 10),
                (99_999, 1_000),
            ] {
                let fair = records / partitions as usize;
                for count in counts(partitions, records, bytes) {
                    let off = count.abs_diff(fair);
                    assert!(off <= 1 + fair / 4, "{count} of {records}, to {partitions}");
                }
            }
        }
    }

    #[test]
    fn many_records_are_placed_in_long_runs() {
        let mut spread = RoundRobinPartitioner::new(4, 0);
        let placed: Vec<_> = (0..100_000).map(|_| spread.place(1_000)).collect();
        let changes = placed.windows(2).filter(|pair| pair[0] != pair[1]).count();
        assert!(changes < 500, "{changes} runs");
    }

    #[test]
    fn skipping_advances_to_the_next_partition() {
        let mut spread = RoundRobinPartitioner::new(3, 1);
        assert_eq!(spread.place(1), PartitionIndex(1));
        assert_eq!(spread.skip(), PartitionIndex(2));
        assert_eq!(spread.place(1), PartitionIndex(2));
        assert_eq!(spread.place(1), PartitionIndex(0));
    }
}
