//! Keeps a queue from filling up with the messages of one partition, such as messages that are blocked behind that
//! partition's busy keys.
//!
//! The last quarter of the queue's capacity is reserved for the partitions that have few open messages. The other
//! partitions are *crowded*, and are not read until there is more room.

use model::PartitionIndex;

use super::QueueHost;
use super::host::{HostState, OPEN_MESSAGES_MIN};

const RESERVE_DIVISOR: usize = 4;

#[derive(Debug)]
pub(super) struct CrowdedPartitions {
    pub(super) crowded: Vec<PartitionIndex>,
    pub(super) partitions: u32,
    /// The number of messages that may be opened in the partitions that are not crowded.
    pub(super) room: usize,
}

impl CrowdedPartitions {
    pub(super) fn others(&self) -> Vec<PartitionIndex> {
        let all = (0..self.partitions).map(PartitionIndex);
        all.filter(|it| self.crowded.binary_search(it).is_err())
            .collect()
    }
}

impl QueueHost {
    /// Returns the number of messages that may be opened in any partition, without using the reserved capacity.
    pub(super) fn unreserved_room(&self, state: &HostState) -> usize {
        state.room().saturating_sub(reserve(state))
    }

    /// Returns the crowded partitions and the room for the others. Returns `None` if no partition is crowded, or if all
    /// are.
    pub(super) fn crowding(&self, state: &HostState) -> Option<CrowdedPartitions> {
        if self.unreserved_room(state) > 0 {
            return None;
        }
        let id = state.queue.cursor().topic();
        // If the topic has gained partitions, all its partitions must be read, to preserve the order of each key's
        // messages.
        if self.has_grown(id) && state.queue.settings().key_order {
            return None;
        }

        let partitions = self.services.topics.by_id(id)?.partition_count();
        let few = reserve(state) / partitions.max(1) as usize;
        let counts = state
            .queue
            .open_by_partition()
            .filter(|(partition, open)| partition.topic == id && *open > few);
        let counts = Vec::from_iter(counts);
        let elsewhere =
            state.queue.open_count() - counts.iter().map(|(_, open)| open).sum::<usize>();

        // The partitions that are not crowded may always have `OPEN_MESSAGES_MIN` open messages, even if other queues
        // have used up the node's memory.
        let guaranteed = OPEN_MESSAGES_MIN
            .saturating_sub(elsewhere)
            .min(state.queue.room());

        (1..partitions as usize)
            .contains(&counts.len())
            .then(|| CrowdedPartitions {
                crowded: counts
                    .iter()
                    .map(|(partition, _)| partition.index)
                    .collect(),
                partitions,
                room: state.room().max(guaranteed),
            })
    }
}

fn reserve(state: &HostState) -> usize {
    (state.queue.open_count() + state.room()) / RESERVE_DIVISOR
}
