//! Moves the leadership of partitions back to their preferred leaders on request, without the usual delay.

use broker_partitions::topic::Topic;
use broker_remote::CALL_TIMEOUT;
use broker_topics::placement::CHANGES_PER_COMMAND_MAX;
use model::{NodeId, PartitionIndex, TopicId};
use sorted::SortedMap;
use tasks::join_all;

use crate::Replication;
use crate::in_sync::change;
use crate::rpc::Request;

impl Replication {
    /// Asks the leaders of these partitions to hand over to the preferred leaders. The caller reads the result from the
    /// catalog.
    pub async fn elect_preferred(&self, topic: &Topic, partitions: &[PartitionIndex]) {
        let mut by_leader = SortedMap::<NodeId, Vec<PartitionIndex>>::new();
        for index in partitions {
            if let Some(leader) = topic.partition(*index).and_then(|it| it.agreed().leader) {
                by_leader.entry(leader).or_default().push(*index);
            }
        }
        let revision = topic.agreed().changed;
        let topic = topic.id;
        let calls = by_leader.into_iter().map(async |(leader, partitions)| {
            if leader == self.node.id() {
                self.hand_over(topic, &partitions).await;
            } else {
                let request = Request::HandOver { topic, partitions };
                if let Err(error) = self.remote.request(leader, revision, request, CALL_TIMEOUT).await {
                    tracing::debug!(%leader, why = error.into_text(), "could not ask a leader to hand over");
                }
            }
        });
        join_all(calls).await;
    }

    /// Transfers leadership to the preferred leader, for each of these partitions that this node leads and whose
    /// preferred leader is in sync.
    pub(crate) async fn hand_over(&self, topic: TopicId, partitions: &[PartitionIndex]) {
        let Some(topic) = self.topics.by_id(topic) else {
            return;
        };
        let leaving = partitions.iter().filter_map(|index| {
            let replica = topic.led(*index)?;
            let agreed = topic.partition(*index)?.agreed();
            let next = agreed
                .preferred_leader()
                .filter(|it| *it != self.node.id() && agreed.isr.contains(it))?;
            let change = change(replica.id, &agreed, agreed.isr.clone(), Some(next));
            Some((replica, change))
        });
        for leaving in Vec::from_iter(leaving).chunks(CHANGES_PER_COMMAND_MAX) {
            self.propose_transfers(leaving.to_vec(), false).await;
        }
    }
}
