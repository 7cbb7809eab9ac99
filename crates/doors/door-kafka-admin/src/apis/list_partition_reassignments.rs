//! ListPartitionReassignments, version 0. Lists the replicas that Hark itself is moving.

use std::collections::HashSet;

use broker::ReplicaMove;
use door_kafka::convert::{broker_id, kafka_name};
use door_kafka::error::KafkaError;
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use model::NodeId;

#[expect(clippy::unused_async, reason = "the table awaits every handler")]
pub(super) async fn handle(
    cx: &Context,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let response = ListPartitionReassignmentsResponse::default();
    let all = match cx.client().replica_moves() {
        Ok(all) => all,
        Err(denied) => {
            let code = ResponseError::ClusterAuthorizationFailed.code();
            return response
                .with_error_code(code)
                .with_error_message(Some(KafkaError::from(denied).message));
        }
    };

    let asked = request.topics.as_ref().map(|topics| {
        let partitions = topics.iter().flat_map(|it| {
            it.partition_indexes
                .iter()
                .map(|index| (it.name.as_str(), *index))
        });
        HashSet::<_>::from_iter(partitions)
    });

    let topics = all.iter().filter_map(|(name, moves)| {
        let mut rows = Vec::from_iter(moves.iter().map(row));
        rows.retain(|row| {
            asked
                .as_ref()
                .is_none_or(|it| it.contains(&(name.as_str(), row.partition_index)))
        });
        (!rows.is_empty()).then(|| {
            OngoingTopicReassignment::default()
                .with_name(kafka_name(name))
                .with_partitions(rows)
        })
    });

    response
        .with_error_message(None)
        .with_topics(topics.collect())
}

fn row(moving: &ReplicaMove) -> OngoingPartitionReassignment {
    let ids = |nodes: &[NodeId]| nodes.iter().copied().map(broker_id).collect();
    OngoingPartitionReassignment::default()
        .with_partition_index(moving.partition.0.cast_signed())
        .with_replicas(ids(&moving.replicas))
        .with_adding_replicas(ids(&moving.adding))
        .with_removing_replicas(ids(&moving.removing))
}
