//! DeleteRecords, versions 0 to 2.
//!
//! - Any node accepts the request, and forwards it to the leaders.
//! - A gossip topic is refused with `POLICY_VIOLATION`, as is a topic whose cleanup policy lacks `delete`.

use broker::TrimError;
use door_kafka::error::KafkaError;
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use model::{Offset, PartitionIndex};
use sorted::SortedMap;

use crate::items::{ItemSequence, existing_name};

const HIGH_WATERMARK: i64 = -1;

type Outcome = Result<Offset, ResponseError>;

pub(super) async fn handle(cx: &Context, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    // As in Kafka, if a partition is named several times, its last offset is used.
    let mut asked: SortedMap<_, SortedMap<i32, i64>> = SortedMap::new();
    for topic in request.topics {
        let offsets = topic
            .partitions
            .iter()
            .map(|it| (it.partition_index, it.offset));
        asked.entry(topic.name).or_default().extend(offsets);
    }
    let mut sequence = ItemSequence::default();
    let mut topics = Vec::new();
    for (name, offsets) in asked {
        let outcomes = sequence.run(trim(cx, &name, &offsets)).await;
        let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error.code); offsets.len()]);
        let rows = offsets.into_keys().zip(outcomes).map(|(index, outcome)| {
            DeleteRecordsPartitionResult::default()
                .with_partition_index(index)
                .with_low_watermark(outcome.map_or(-1, Offset::to_wire))
                .with_error_code(outcome.err().map_or(0, |error| error.code()))
        });
        let topic = DeleteRecordsTopicResult::default().with_name(name);
        topics.push(topic.with_partitions(rows.collect()));
    }
    DeleteRecordsResponse::default().with_topics(topics)
}

async fn trim(
    cx: &Context,
    name: &str,
    offsets: &SortedMap<i32, i64>,
) -> Result<Vec<Outcome>, KafkaError> {
    let name = existing_name(name)?;
    // Map negative partitions and offsets to values that are too large for any topic, so that the broker reports its
    // usual errors for them.
    let partitions = offsets.iter().map(|(index, offset)| {
        let before = Offset::from_wire(*offset).unwrap_or(Offset::MAX);
        (
            PartitionIndex(index.cast_unsigned()),
            (*offset != HIGH_WATERMARK).then_some(before),
        )
    });
    let partitions: Vec<_> = partitions.collect();
    let code = |error| KafkaError::from(error).code;
    match cx.client().trim(&name, &partitions).await {
        Ok(starts) => Ok(starts.into_iter().map(|it| it.map_err(code)).collect()),
        Err(TrimError::Fetch(error)) => Err(error.into()),
        Err(refused) => Err(KafkaError::new(ResponseError::PolicyViolation, refused)),
    }
}
