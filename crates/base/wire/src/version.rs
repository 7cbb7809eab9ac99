//! The rule that decides which record has a key's newest value. Lookups, retained messages and compaction all follow it.

use model::{Delivered, Offset, PartitionIndex, Timestamp};

/// The place of a record among those with the same key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordVersion {
    /// The number of changes of mode or partitions that the topic had been through when the record was written.
    pub generation: usize,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp: Timestamp,
}

impl RecordVersion {
    pub fn of(generation: usize, delivered: &Delivered) -> Self {
        Self {
            generation,
            partition: delivered.partition,
            offset: delivered.offset,
            timestamp: delivered.record.timestamp.unwrap_or_default(),
        }
    }

    /// Returns true if this record is newer. Within a log that is the later one, and across logs the one with the later
    /// timestamp. A record from after a change is newer than all from before it.
    pub fn supersedes(&self, other: &Self) -> bool {
        let order = |it: &Self| (it.generation, it.timestamp, it.offset, it.partition);
        match (self.generation, self.partition) == (other.generation, other.partition) {
            true => self.offset > other.offset,
            false => order(self) > order(other),
        }
    }
}
