//! The rule that decides which record has a key's newest value. Lookups, retained messages and compaction all follow
//! it.
//!
//! The rule has two steps. First, within each log, the last record of the key replaces the earlier ones, regardless of
//! their timestamps. Second, among the remaining records, the one with the highest [rank](RecordVersion::outranks) is
//! the key's value.
//!
//! The two steps cannot be merged into one comparison of two records, because that comparison would not be transitive.
//! So a table of keys must keep the key's last record from each log, not just the winner. An outranked record becomes
//! the value again if the winner is replaced by a record with an earlier timestamp.

use model::{Delivered, Offset, PartitionIndex, Timestamp};

/// The header that marks a redelivered record. Its value is the record's original `PARTITION:OFFSET`.
///
/// A reader that reaches an outranked record receives the key's current value again in its place, so the last record
/// that it receives for a key is the newest value.
pub const REPEAT_HEADER: &[u8] = b"hark-repeat-of";

/// The version of a record, which ranks it among the records with the same key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordVersion {
    /// The number of times that the topic's mode or partition count had changed when the record was written.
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

    /// Returns true if this record wins over `other`, the key's last record in another log.
    ///
    /// The later generation wins. Within a generation, the later timestamp wins. The offset and then the partition
    /// break ties.
    pub fn outranks(&self, other: &Self) -> bool {
        self.rank() > other.rank()
    }

    /// Returns the version of a key's current value, given the key's last record in each log.
    pub fn newest(last_records: impl IntoIterator<Item = Self>) -> Option<Self> {
        last_records.into_iter().max_by_key(Self::rank)
    }

    const fn rank(&self) -> (usize, Timestamp, Offset, PartitionIndex) {
        (self.generation, self.timestamp, self.offset, self.partition)
    }
}
