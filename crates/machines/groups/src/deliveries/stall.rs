//! Finds partitions in which a delivered record stays uncommitted.

use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId};

use super::DeliveryTracker;
use crate::InstanceId;

/// A partition's first record that was delivered and not committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionStall {
    pub partition: PartitionId,
    pub offset: Offset,
    /// The consumer that last claimed the partition.
    pub consumer: InstanceId,
    /// The time since the record was first delivered, or since a commit made it the first uncommitted record.
    /// Redeliveries do not reset it.
    pub age: Duration,
    /// True if another member has claimed the partition, and waits for the commit.
    pub is_awaited: bool,
}

impl DeliveryTracker {
    /// Returns the partitions whose first uncommitted record was delivered at least `age_min` ago.
    pub fn stalls(&self, now: Instant, age_min: Duration) -> Vec<PartitionStall> {
        let pending = self.first_uncommitted.iter();
        let old = pending.filter(|(_, (_, since))| now.since(*since) >= age_min);
        let stalls = old.filter_map(|(partition, (offset, since))| {
            let consumer = self.readers.get(partition)?;
            let hold = self.consumers.get(consumer)?.holds.get(partition);
            Some(PartitionStall {
                partition: *partition,
                offset: *offset,
                consumer: consumer.clone(),
                age: now.since(*since),
                is_awaited: hold.is_some_and(|hold| hold.wanted.is_some()),
            })
        });
        stalls.collect()
    }
}
