//! Commits a group's initial offsets in a topic. They are fixed for all partitions at the first poll, so that "latest"
//! means the same for every member and every later poll.

use std::sync::Arc;

use broker_api::error::{FetchError, GroupError};
use broker_api::{ReadStart, is_unresolved};
use broker_partitions::topic::Topic;
use groups::Request;
use model::{Offset, PartitionId, PartitionIndex};
use sorted::SortedMap;

use super::Groups;
use super::commit::Positions;
use super::coordinator::Coordinator;
use super::slot::{ConsumerSlot, Membership};

impl Groups {
    /// Commits initial offsets in partitions without a commit. Returns the group's commits in the partitions `mine`.
    pub(super) async fn commit_initial_offsets(
        &self,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        membership: &Membership,
        topic: &Arc<Topic>,
        mine: &[PartitionId],
        start: &ReadStart,
    ) -> Result<SortedMap<PartitionId, Offset>, GroupError> {
        let _lock = slot.beginning.lock().await;
        let mut known = coordinator.commits(&slot.group, None);
        known.retain(|id, _| id.topic == topic.id);
        let partitions: Vec<PartitionIndex> = match (known.is_empty(), topic.gains_partitions()) {
            (true, _) => topic.indexes().collect(),
            // Origin logs without a commit appeared after the group started, so they are read from the beginning.
            (false, true) => Vec::new(),
            // The leaders of these partitions were unreachable when the group started.
            (false, false) => {
                let unknown = mine.iter().filter(|id| !known.contains_key(id));
                let unknown = unknown.map(|id| id.index);
                // A partition that was added in place is read from its beginning too.
                unknown
                    .filter(|index| !self.topics.is_added(topic, *index))
                    .collect()
            }
        };
        if !partitions.is_empty() {
            let positions = self.initial_offsets(topic, &partitions, start).await?;
            self.commit_and_gossip(Request::Begin, coordinator, slot, membership, positions)
                .await?;
        }
        Ok(coordinator.commits(&slot.group, Some(mine.to_vec())))
    }

    /// Resolves `start` to current offsets, omitting unresolved partitions. An empty origin log starts at offset 0.
    pub(super) async fn initial_offsets(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &ReadStart,
    ) -> Result<Positions, FetchError> {
        let mut begun = self.read.located(topic, partitions, start).await?;
        begun.retain(|(_, at)| !is_unresolved(*at));
        Ok(with_empty_logs(topic, partitions, begun))
    }
}

/// Adds offset 0 for a gossip topic's empty origin logs, so that all their future records are read.
pub(super) fn with_empty_logs(
    topic: &Topic,
    partitions: &[PartitionIndex],
    found: Vec<(PartitionIndex, Offset)>,
) -> Positions {
    let mut places = SortedMap::from_iter(found);
    if topic.gains_partitions() {
        for index in partitions {
            places.entry(*index).or_default();
        }
    }
    let places = places.into_iter();
    places
        .map(|(index, at)| (topic.partition_id(index), at))
        .collect()
}
