//! Lists the partitions that a response lacks because they cannot be read now.

use broker_api::error::Outage;
use broker_api::{GroupPollResponse, PartitionOutage, PollResponse};
use broker_partitions::topic::Topic;
use model::{NodeId, PartitionIndex};

use super::ReadService;

impl ReadService {
    /// Returns the partitions that need a leader, but have no leader or a leader that is known to be down. Sends no
    /// request.
    pub(crate) fn away(
        &self,
        topic: &Topic,
        partitions: impl IntoIterator<Item = PartitionIndex>,
    ) -> Vec<PartitionOutage> {
        let partitions = partitions.into_iter().filter(|it| !topic.is_local(*it));
        let away = partitions.filter_map(|index| {
            let reason = match topic.partition(index)?.agreed().leader {
                Some(node) if self.node.cluster.is_down(node) => Outage::Down(node),
                Some(_) => return None,
                None => Outage::NoLeader,
            };
            Some(topic.unavailable(index, &reason))
        });
        away.collect()
    }

    pub fn with_unavailable(&self, mut answer: GroupPollResponse) -> GroupPollResponse {
        let polled = &mut answer.polled;
        if let Some(topic) = self.topics.by_id(polled.cursor.topic()) {
            let held = answer.assignment.partitions.iter();
            let held = held.filter(|(name, _)| *name == topic.name);
            let held = held.flat_map(|(_, partitions)| partitions.iter().copied());
            polled.unavailable = self.away(&topic, held);
        }
        answer
    }

    /// Adds the unavailable partitions to a response from `node`. Partitions with an in-sync replica there need no
    /// leader.
    pub(super) fn with_unavailable_on(
        &self,
        node: NodeId,
        asked: Option<Vec<PartitionIndex>>,
        mut polled: PollResponse,
    ) -> PollResponse {
        if let Some(topic) = self.topics.by_id(polled.cursor.topic()) {
            let asked = asked.unwrap_or_else(|| topic.indexes().collect());
            let has_replica = |index: PartitionIndex| {
                let partition = topic.partition(index);
                partition.is_some_and(|partition| partition.agreed().isr.contains(&node))
            };
            let read_elsewhere = asked.into_iter().filter(|index| !has_replica(*index));
            polled.unavailable = self.away(&topic, read_elsewhere);
        }
        polled
    }
}
