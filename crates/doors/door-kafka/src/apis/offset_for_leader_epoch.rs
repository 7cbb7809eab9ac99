//! OffsetForLeaderEpoch, versions 2 to 4.
//!
//! - Every epoch ends at the partition's high watermark. Clients see only committed records, which no change of leader
//!   truncates, and they learn no epochs from this door.
//! - Every node answers for every partition.

use broker::OffsetQuery;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use model::PartitionIndex;

use crate::convert::topic_name;
use crate::error::read_error;
use crate::session::Context;

pub(super) async fn handle(
    cx: &Context,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let queries = request.topics.iter().filter_map(|topic| {
        let indexes = topic
            .partitions
            .iter()
            .map(|it| it.partition.cast_unsigned());
        let queries = indexes.map(|index| (PartitionIndex(index), OffsetQuery::Latest));
        Some((topic_name(&topic.topic).ok()?, queries.collect()))
    });
    let queries = queries.collect();
    let mut found = cx
        .client()
        .find_offsets(queries, broker::Isolation::Uncommitted)
        .await
        .into_iter();

    let topics = request.topics.into_iter().map(|topic| {
        let was_queried = topic_name(&topic.topic).is_ok();
        let rows = topic.partitions.iter().map(|asked| {
            let row = EpochEndOffset::default().with_partition(asked.partition);
            match was_queried.then(|| found.next()).flatten() {
                Some(Ok(Some(end))) if asked.leader_epoch >= 0 => row
                    .with_leader_epoch(asked.leader_epoch)
                    .with_end_offset(end.offset.to_wire()),
                Some(Ok(_)) => row,
                Some(Err(error)) => row.with_error_code(read_error(&error).code()),
                None => row.with_error_code(ResponseError::UnknownTopicOrPartition.code()),
            }
        });
        OffsetForLeaderTopicResult::default()
            .with_partitions(rows.collect())
            .with_topic(topic.topic)
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}
