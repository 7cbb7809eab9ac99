//! DescribeProducers, version 0.
//!
//! Any node responds for any partition. A partition that the request names several times appears once in the response.
//! Hark has no coordinator epochs, so that field is always -1.

use broker::ActiveProducer;
use door_kafka::convert::topic_name;
use door_kafka::error::{KafkaError, read_error};
use door_kafka::membership::{partition_index, text};
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, TopicName};
use model::Offset;
use sorted::{SortedMap, SortedSet};

pub(super) async fn handle(
    cx: &Context,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut asked = SortedMap::<&str, SortedSet<i32>>::new();
    for topic in &request.topics {
        asked
            .entry(&topic.name)
            .or_default()
            .extend(&topic.partition_indexes);
    }
    let mut topics = Vec::with_capacity(asked.len());
    for (name, indexes) in asked {
        let partitions = rows(cx, name, indexes).await;
        topics.push(
            TopicResponse::default()
                .with_name(TopicName(text(name)))
                .with_partitions(partitions),
        );
    }
    DescribeProducersResponse::default().with_topics(topics)
}

async fn rows(cx: &Context, name: &str, indexes: SortedSet<i32>) -> Vec<PartitionResponse> {
    let valid = indexes
        .iter()
        .copied()
        .filter_map(partition_index)
        .collect();
    let mut found = match topic_name(name) {
        Ok(name) => cx
            .client()
            .active_producers(&name, valid)
            .await
            .map_err(|it| read_error(&it)),
        Err(KafkaError { code, .. }) => Err(code),
    };

    let row = |index| {
        let producers = found.as_mut().map_err(|code| *code).and_then(|found| {
            let producers = partition_index(index).and_then(|it| found.remove(&it));
            producers
                .ok_or(ResponseError::UnknownTopicOrPartition)?
                .map_err(|it| read_error(&it))
        });
        let row = PartitionResponse::default().with_partition_index(index);
        match producers {
            Ok(producers) => row.with_active_producers(producers.iter().map(state).collect()),
            Err(code) => row.with_error_code(code.code()),
        }
    };
    indexes.into_iter().map(row).collect()
}

fn state(producer: &ActiveProducer) -> ProducerState {
    ProducerState::default()
        .with_producer_id(producer.id.0.cast_signed().into())
        .with_producer_epoch(producer.epoch.0.into())
        .with_last_sequence((producer.next_sequence.to_wire() - 1) & i32::MAX)
        .with_last_timestamp(producer.last_timestamp.as_millis())
        .with_coordinator_epoch(-1)
        .with_current_txn_start_offset(producer.open_since.map_or(-1, Offset::to_wire))
}
