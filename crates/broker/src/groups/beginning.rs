//! Where a group begins in a topic. That is decided once, for all partitions, when its first member reads: "latest" must not
//! mean something later for another member, at the next poll, or for a partition that comes later.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Offset, PartitionId, PartitionIndex};

use super::Groups;
use super::commit::Positions;
use super::coordinator::Coordinator;
use super::slot::{Membership, Slot};
use crate::api::{Start, is_unresolved};
use crate::error::{FetchError, GroupError};
use crate::topic::Topic;

impl Groups {
    /// Commits where the group begins in partitions without a commit. Gives its commits in those of the member.
    pub(super) async fn begin_group(
        &self,
        coordinator: &Coordinator,
        slot: &Slot,
        membership: &Membership,
        topic: &Arc<Topic>,
        mine: &[PartitionId],
        start: &Start,
    ) -> Result<BTreeMap<PartitionId, Offset>, GroupError> {
        let _in_turn = slot.beginning.lock().await;
        let mut known = coordinator.commits(&slot.group, None);
        known.retain(|id, _| id.topic == topic.id);
        let partitions: Vec<PartitionIndex> = match (known.is_empty(), topic.gains_partitions()) {
            (true, _) => topic.indexes().collect(),
            // The others came later, with nodes that had published nothing before.
            (false, true) => Vec::new(),
            // Their leaders were silent when the group began.
            (false, false) => {
                let unknown = mine.iter().filter(|id| !known.contains_key(id));
                unknown.map(|id| id.index).collect()
            }
        };
        if !partitions.is_empty() {
            let positions = self.beginnings(topic, &partitions, start).await?;
            let gossiped = self.in_gossiped(&positions);
            coordinator.begin_at(slot, membership, positions).await?;
            self.progress.advance(&slot.group, &gossiped);
        }
        Ok(coordinator.commits(&slot.group, Some(mine.to_vec())))
    }

    /// The places of a start as they are now, without those that are not known. A log of a gossiped topic that holds nothing
    /// yet is read from its very beginning.
    async fn beginnings(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &Start,
    ) -> Result<Positions, FetchError> {
        let mut begun = self.read.located(topic, partitions, start).await?;
        begun.retain(|(_, at)| !is_unresolved(*at));
        Ok(with_empty_logs(topic, partitions, begun))
    }
}

/// Adds the logs of a gossiped topic that hold nothing yet: all that they will have is to come.
pub(super) fn with_empty_logs(
    topic: &Topic,
    partitions: &[PartitionIndex],
    found: Vec<(PartitionIndex, Offset)>,
) -> Positions {
    let mut places: BTreeMap<PartitionIndex, Offset> = found.into_iter().collect();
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
