//! ElectLeaders, versions 0 to 2.
//!
//! - In a preferred election the old leader first commits the batches in flight, so no produce request for them fails.
//! - An unclean election never takes place: only `hark node remove --lose-partitions` gives up records.

use broker::{Operation, PartitionRoute, Resource, TopicRoute};
use door_kafka::convert::kafka_name;
use door_kafka::error::{KafkaError, status};
use door_kafka::session::Context;
use kafka_protocol::ResponseError::{self, ElectionNotNeeded};
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use model::PartitionIndex;

use crate::items::{ItemSequence, existing_name};

const PREFERRED: i8 = 0;

type Outcome = Result<(), KafkaError>;

pub(super) async fn handle(cx: &Context, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let client = cx.client();
    let is_preferred = request.election_type == PREFERRED;
    let allowed = client
        .check(Operation::Alter, Resource::Cluster)
        .map_err(|it| KafkaError::from(it).denied_as(ResponseError::ClusterAuthorizationFailed));

    // If the list of topics is null, the request applies to all partitions, and the response omits those that need no
    // election.
    let topics: Vec<_> = match request.topic_partitions {
        Some(topics) => topics
            .into_iter()
            .map(|it| (it.topic, it.partitions))
            .collect(),
        None => client
            .routes()
            .iter()
            .map(|it| (kafka_name(&it.name), in_need(it, is_preferred)))
            .filter(|(_, indexes)| !indexes.is_empty())
            .collect(),
    };

    let mut response = ElectLeadersResponse::default();
    let mut sequence = ItemSequence::default();
    for (name, indexes) in topics {
        let elected = async {
            allowed.clone()?;
            elect(cx, &name, &indexes, is_preferred).await
        };
        let outcomes = sequence
            .run(elected)
            .await
            .unwrap_or_else(|error| vec![Err(error); indexes.len()]);

        let rows = indexes.iter().zip(&outcomes).map(|(index, outcome)| {
            let (code, message) = status(outcome);
            PartitionResult::default()
                .with_partition_id(*index)
                .with_error_code(code)
                .with_error_message(message)
        });
        response.replica_election_results.push(
            ReplicaElectionResult::default()
                .with_topic(name)
                .with_partition_result(rows.collect()),
        );
    }

    // Version 0 has no top-level error code for the whole request.
    response.with_error_code(if cx.version > 0 {
        status(&allowed).0
    } else {
        0
    })
}

async fn elect(
    cx: &Context,
    name: &str,
    indexes: &[i32],
    is_preferred: bool,
) -> Result<Vec<Outcome>, KafkaError> {
    let name = existing_name(name)?;
    // With an empty list of partitions, this call elects nothing and returns the topic's routes.
    let before = cx.client().elect_preferred_leaders(&name, &[]).await?;
    let needed = in_need(&before, is_preferred);

    let due = indexes
        .iter()
        .filter(|it| is_preferred && needed.binary_search(it).is_ok());
    let due = Vec::from_iter(due.map(|it| PartitionIndex(it.cast_unsigned())));
    let remaining = if due.is_empty() {
        needed.clone()
    } else {
        in_need(
            &cx.client().elect_preferred_leaders(&name, &due).await?,
            is_preferred,
        )
    };

    let outcome = |index: &i32| {
        let (code, why) = if index.cast_unsigned() as usize >= before.partitions.len() {
            (
                ResponseError::UnknownTopicOrPartition,
                "the topic has no such partition",
            )
        } else if needed.binary_search(index).is_err() {
            (ElectionNotNeeded, "the partition needs no election")
        } else if remaining.binary_search(index).is_err() {
            return Ok(());
        } else if is_preferred {
            (
                ResponseError::PreferredLeaderNotAvailable,
                "the preferred leader is down or not in sync",
            )
        } else {
            (
                ResponseError::EligibleLeadersNotAvailable,
                "only an in-sync replica can lead; see `hark node remove --lose-partitions`",
            )
        };
        Err(KafkaError::new(code, why))
    };
    Ok(indexes.iter().map(outcome).collect())
}

/// Returns the partitions that need an election, in ascending order: for a preferred election those that their first
/// replica does not lead, and otherwise those without a leader.
fn in_need(route: &TopicRoute, is_preferred: bool) -> Vec<i32> {
    let needs = |it: &PartitionRoute| {
        if is_preferred {
            it.leader != it.replicas.first().copied()
        } else {
            it.leader.is_none()
        }
    };
    let partitions = (0..).zip(&route.partitions);
    partitions
        .filter(|(_, it)| needs(it))
        .map(|(index, _)| index)
        .collect()
}
