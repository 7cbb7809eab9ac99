//! The rule that decides which record has a key's newest value. Lookups, retained messages and compaction all follow it.
//!
//! The rule has two steps. In each log, the last record of the key replaces the earlier ones, whatever their timestamps. Of the
//! records that remain, the one with the highest [rank](RecordVersion::outranks) is the value.
//!
//! No comparison of two records can do both steps, because it would not be transitive. So a table of keys keeps the last record
//! of each log. An outranked record becomes the value again if the winner is replaced by a record with an earlier timestamp.

use model::{Delivered, Offset, PartitionIndex, Timestamp};

/// The header that marks a key's current value when a reader receives it again, in place of an outranked record. The header
/// holds the partition and offset of that value.
pub const REPEAT_HEADER: &[u8] = b"hark-repeat-of";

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

    pub fn is_in_log_of(&self, other: &Self) -> bool {
        self.generation == other.generation && self.partition == other.partition
    }

    /// Compares the last records of two logs. The record of the later generation wins. Within a generation, the later timestamp
    /// wins.
    pub fn outranks(&self, other: &Self) -> bool {
        self.rank() > other.rank()
    }

    /// Returns a key's value, given its last record in each log.
    pub fn newest(last_records: impl IntoIterator<Item = Self>) -> Option<Self> {
        last_records.into_iter().max_by_key(Self::rank)
    }

    const fn rank(&self) -> (usize, Timestamp, Offset, PartitionIndex) {
        (self.generation, self.timestamp, self.offset, self.partition)
    }
}
