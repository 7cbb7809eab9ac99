//! ListOffsets, versions 1 to 10.
//!
//! - Every node answers for every partition. Leader epochs of requests are ignored, and those of responses are -1.
//! - There is no tiered storage: the earliest local offset is the earliest, and there is no latest tiered one.

use std::collections::HashMap;

use broker::{FetchError, FoundOffset, OffsetQuery};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use model::{PartitionIndex, Timestamp};

use crate::convert::{isolation, topic_name};
use crate::error::read_error;
use crate::session::Context;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

pub(super) async fn handle(cx: &Context, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let mut mentions: HashMap<_, HashMap<i32, usize>> = HashMap::new();
    for topic in &request.topics {
        let counts = mentions.entry(&topic.name).or_default();
        for partition in &topic.partitions {
            *counts.entry(partition.partition_index).or_default() += 1;
        }
    }

    // For each partition, the error that keeps it from being looked up.
    let mut refusals = Vec::new();
    let mut queries = Vec::new();
    for topic in &request.topics {
        let name = topic_name(&topic.name).ok();
        let counts = mentions.get(&topic.name);
        let mut of_topic = Vec::new();
        for asked in &topic.partitions {
            let query = match counts.and_then(|it| it.get(&asked.partition_index)) {
                Some(2..) => Err(ResponseError::InvalidRequest),
                _ if name.is_none() => Err(ResponseError::UnknownTopicOrPartition),
                _ => query(cx.version, asked.timestamp),
            };
            let index = PartitionIndex(asked.partition_index.cast_unsigned());
            of_topic.extend(query.ok().map(|query| (index, query)));
            refusals.push(query.err());
        }
        queries.extend(
            name.filter(|_| !of_topic.is_empty())
                .map(|name| (name, of_topic)),
        );
    }

    let mut found = cx
        .client()
        .find_offsets(queries, isolation(request.isolation_level))
        .await
        .into_iter();
    let mut rows = refusals.into_iter().filter_map(|refusal| match refusal {
        Some(code) => Some(failed(code)),
        None => found.next().map(row),
    });

    let topics = request.topics.into_iter().map(|topic| {
        let rows = topic
            .partitions
            .iter()
            .zip(rows.by_ref())
            .map(|(asked, row)| {
                let row = row.with_partition_index(asked.partition_index);
                match asked.timestamp {
                    LATEST_TIERED => row.with_offset(-1),
                    _ => row,
                }
            });
        ListOffsetsTopicResponse::default()
            .with_partitions(rows.collect())
            .with_name(topic.name)
    });
    ListOffsetsResponse::default().with_topics(topics.collect())
}

/// Converts a request's timestamp to a query. Hark has no latest tiered offset, but a request for it is still looked up
/// like the latest offset, so that errors of the partition are reported.
fn query(version: i16, timestamp: i64) -> Result<OffsetQuery, ResponseError> {
    match (timestamp, version) {
        (LATEST, _) | (LATEST_TIERED, 9..) => Ok(OffsetQuery::Latest),
        (EARLIEST, _) | (EARLIEST_LOCAL, 8..) => Ok(OffsetQuery::Earliest),
        (MAX_TIMESTAMP, 7..) => Ok(OffsetQuery::MaxTimestamp),
        _ => Timestamp::from_millis(timestamp)
            .map(OffsetQuery::Time)
            .ok_or(ResponseError::UnsupportedVersion),
    }
}

fn row(found: Result<Option<FoundOffset>, FetchError>) -> ListOffsetsPartitionResponse {
    match found {
        Ok(Some(found)) => ListOffsetsPartitionResponse::default()
            .with_offset(found.offset.to_wire())
            .with_timestamp(found.timestamp.map_or(-1, Timestamp::as_millis)),
        Ok(None) => ListOffsetsPartitionResponse::default(),
        Err(error) => failed(read_error(&error)),
    }
}

fn failed(code: ResponseError) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse::default().with_error_code(code.code())
}
