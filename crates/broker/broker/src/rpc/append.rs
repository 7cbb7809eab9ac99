//! Appends the batches that another node forwards.

use broker_api::Acks;
use broker_partitions::replica::AppendOutcome;
use broker_remote::answer::not_leader;
use broker_remote::message::receipt::PeerReceipt;
use broker_remote::message::{PartitionEpoch, Response};
use model::TopicId;
use wire::Batch;

use crate::services::Services;

impl Services {
    pub(super) async fn serve_append(
        &self,
        topic: TopicId,
        partition: PartitionEpoch,
        batches: Vec<Batch>,
        acks: Acks,
    ) -> Result<Vec<AppendOutcome>, Response> {
        let topic = self.led_topic(topic, &[partition])?;
        let partition = topic.partition(partition.index);
        let partition = partition.ok_or_else(|| not_leader(&self.node, None))?;
        let appended = self
            .publish
            .append_forwarded(&topic, partition, batches, acks);
        Ok(appended.await)
    }

    /// Builds the response for a caller of an earlier release, in a form that the cluster version supports.
    pub(super) fn without_nodes(&self, outcomes: Vec<AppendOutcome>) -> Response {
        let outcomes = outcomes.into_iter().map(|it| it.map(PeerReceipt::from));
        let outcomes: Vec<_> = outcomes.collect();
        if self.node.catalog().version() == 0 {
            return Response::AppendOutcome(outcomes);
        }
        let copies = outcomes
            .iter()
            .map(|outcome| outcome.as_ref().map_or(0, |place| place.copies));
        Response::Published {
            copies: copies.collect(),
            outcomes,
        }
    }
}
