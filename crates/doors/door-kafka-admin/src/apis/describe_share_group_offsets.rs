//! DescribeShareGroupOffsets, versions 0 and 1.
//!
//! The start offset and the lag ignore failed messages. As in Kafka, a group that does not exist has no offsets.

use std::collections::HashMap;

use broker::{Operation, Resource, SharePosition, ShareProgress};
use door_kafka::convert::{kafka_name, topic_name, uuid};
use door_kafka::membership::{GROUPS_IN_FLIGHT_MAX, distinct, text};
use door_kafka::session::Context;
use door_kafka::share::group_error;
use door_kafka::share::messages::{AnyShareOffsetsRequest, AnyShareOffsetsResponse};
use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as AskedGroup,
    DescribeShareGroupOffsetsRequestTopic as AskedTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupRow,
    DescribeShareGroupOffsetsResponsePartition as PartitionRow,
    DescribeShareGroupOffsetsResponseTopic as TopicRow,
};
use kafka_protocol::messages::{DescribeShareGroupOffsetsResponse, GroupId, TopicName};
use tasks::ConcurrentStreamExt as _;

const UNKNOWN: i64 = -1;

pub(super) async fn handle(
    cx: &Context,
    request: AnyShareOffsetsRequest,
) -> AnyShareOffsetsResponse {
    let groups = stream::iter(distinct(request.0.groups, |it| &it.group_id));
    let groups = groups
        .map(|it| describe(cx, it))
        .run_in_order(GROUPS_IN_FLIGHT_MAX);
    let (groups, lags): (Vec<_>, Vec<_>) = groups.unzip().await;
    AnyShareOffsetsResponse {
        response: DescribeShareGroupOffsetsResponse::default().with_groups(groups),
        lags: lags.concat(),
    }
}

/// Returns the row of one group, and the lag of each of its partitions.
async fn describe(cx: &Context, asked: AskedGroup) -> (GroupRow, Vec<i64>) {
    let mut row = GroupRow::default().with_group_id(GroupId(text(&asked.group_id)));
    let progress = match cx
        .client()
        .share_progress(&asked.group_id)
        .await
        .map_err(group_error)
    {
        Ok(progress) => progress,
        Err(error) if error.code == ResponseError::GroupIdNotFound => Vec::new(),
        Err(error) => {
            row.error_code = error.code.code();
            row.error_message = Some(error.message);
            return (row, Vec::new());
        }
    };

    let whole = |it: &ShareProgress| {
        AskedTopic::default()
            .with_topic_name(kafka_name(&it.name))
            .with_partitions((0..).take(it.partitions.len()).collect())
    };
    let topics = asked
        .topics
        .unwrap_or_else(|| progress.iter().map(whole).collect());

    let by_name = HashMap::<_, _>::from_iter(progress.iter().map(|it| (it.name.as_str(), it)));
    let mut lags = Vec::new();
    for topic in topics {
        let of_topic = by_name.get(topic.topic_name.as_str()).copied();
        row.topics.push(topic_row(cx, &topic, of_topic, &mut lags));
    }
    (row, lags)
}

fn topic_row(
    cx: &Context,
    asked: &AskedTopic,
    progress: Option<&ShareProgress>,
    lags: &mut Vec<i64>,
) -> TopicRow {
    let is_denied = topic_name(&asked.topic_name).is_ok_and(|it| {
        cx.client()
            .check(Operation::Describe, Resource::Topic(&it))
            .is_err()
    });
    let code = if is_denied {
        ResponseError::TopicAuthorizationFailed.code()
    } else {
        0
    };

    let partition = |index: &i32| {
        let position: Option<&SharePosition> = progress
            .zip(usize::try_from(*index).ok())
            .and_then(|(it, at)| it.partitions.get(at));
        lags.push(
            position
                .and_then(|it| it.lag)
                .map_or(UNKNOWN, u64::cast_signed),
        );
        PartitionRow::default()
            .with_partition_index(*index)
            .with_start_offset(position.map_or(UNKNOWN, |it| it.start.to_wire()))
            .with_leader_epoch(-1)
            .with_error_code(code)
    };

    TopicRow::default()
        .with_topic_name(TopicName(text(&asked.topic_name)))
        .with_topic_id(progress.map(|it| uuid(it.id)).unwrap_or_default())
        .with_partitions(asked.partitions.iter().map(partition).collect())
}
