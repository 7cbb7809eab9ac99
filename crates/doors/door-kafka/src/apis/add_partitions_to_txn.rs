//! AddPartitionsToTxn, versions 0 to 3. Later versions are sent only by Kafka's brokers.
//!
//! A partition of a gossip topic is accepted here, and its batches are refused later. That is because only the Produce
//! response has a field for an error message that can give the reason.

use broker::{AddedPartitions, PartitionMap, PublishError};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName};
use model::PartitionIndex;

use crate::convert::topic_name;
use crate::error::KafkaError;
use crate::membership::{partition_set, text};
use crate::session::Context;
use crate::transactional::{at_coordinator, producer, transaction_code, transactional_id};

const FIRST_WITH_PRODUCER_FENCED: i16 = 2;

pub(super) async fn handle(
    cx: &Context,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let refused = add(cx, &request).await;
    let topics = request.v3_and_below_topics.iter().map(|topic| {
        let name = topic_name(&topic.name).ok();
        let rows = topic.partitions.iter().map(|&index| {
            let code = match (&refused, &name) {
                (Ok(None), _) => 0,
                (Err(code), _) => code.code(),
                (Ok(Some(refused)), Some(name)) if index >= 0 => {
                    partition_code(refused.get(name, PartitionIndex(index.cast_unsigned()))).code()
                }
                (Ok(Some(_)), _) => ResponseError::UnknownTopicOrPartition.code(),
            };
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code)
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(TopicName(text(&topic.name)))
            .with_results_by_partition(rows.collect())
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect())
}

/// Adds the partitions to the transaction. Returns `None` if all were added. Otherwise returns the error of each
/// refused partition. If any topic name or index is invalid, adds nothing and returns an empty map.
async fn add(
    cx: &Context,
    request: &AddPartitionsToTxnRequest,
) -> Result<Option<PartitionMap<PublishError>>, ResponseError> {
    let id = transactional_id(&request.v3_and_below_transactional_id)?;
    let producer = producer(
        request.v3_and_below_producer_id.0,
        request.v3_and_below_producer_epoch,
    );
    let topics = &request.v3_and_below_topics;
    let is_valid = |it: &AddPartitionsToTxnTopic| {
        topic_name(&it.name).is_ok() && it.partitions.iter().all(|it| *it >= 0)
    };
    if !topics.iter().all(is_valid) {
        return Ok(Some(PartitionMap::default()));
    }
    let partitions = partition_set(
        topics
            .iter()
            .map(|it| (it.name.as_str(), it.partitions.iter().copied())),
    );
    let added = cx.client().enrol_partitions(id, producer, partitions);
    let added = at_coordinator(cx, &request.v3_and_below_transactional_id, added).await?;
    match added.map_err(|it| transaction_code(&it, cx.version >= FIRST_WITH_PRODUCER_FENCED))? {
        AddedPartitions::All(serial) => cx.session.serials.set(producer.id, serial),
        AddedPartitions::Refused(refused) => return Ok(Some(refused)),
    }
    Ok(None)
}

fn partition_code(error: Option<&PublishError>) -> ResponseError {
    match error.map(|it| KafkaError::from(it.clone()).code) {
        None => ResponseError::OperationNotAttempted,
        Some(code @ ResponseError::TopicAuthorizationFailed) => code,
        // Use this code for all other errors, because clients retry after it. They give up after the other codes that
        // an unavailable topic could get.
        Some(_) => ResponseError::UnknownTopicOrPartition,
    }
}
