//! OffsetFetch, versions 1 to 9.
//!
//! A group or a partition that the request names several times appears only once in the response.

use std::collections::{HashMap, HashSet};

use broker::{CommittedOffset, OffsetError, PartitionMap};
use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{GroupId, OffsetFetchRequest, OffsetFetchResponse, TopicName};
use tasks::ConcurrentStreamExt as _;

use crate::commits;
use crate::convert::kafka_name;
use crate::membership::{
    GROUPS_IN_FLIGHT_MAX, at_coordinator, classic_code, distinct, group_name, offset_code,
    partition_index, partition_set, text,
};
use crate::session::Context;

const FIRST_VERSION_WITH_GROUP_ERROR: i16 = 2;
const FIRST_BATCHED_VERSION: i16 = 8;
const NO_OFFSET: i64 = -1;

type Wanted = Vec<(TopicName, Vec<i32>)>;
type Found = PartitionMap<Result<CommittedOffset, OffsetError>>;

pub(super) async fn handle(cx: &Context, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let response = OffsetFetchResponse::default();
    if cx.version >= FIRST_BATCHED_VERSION {
        let groups = stream::iter(distinct(request.groups, |it| &it.group_id))
            .map(|group| fetch_batched(cx, group, request.require_stable));
        return response.with_groups(groups.run_in_order(GROUPS_IN_FLIGHT_MAX).collect().await);
    }

    let wanted = request.topics.map(|topics| {
        let topics = topics.into_iter();
        topics.map(|it| (it.name, it.partition_indexes)).collect()
    });
    let topics = match fetch(
        cx,
        &request.group_id,
        wanted.as_ref(),
        request.require_stable,
    )
    .await
    {
        Ok(found) => rows(wanted, &found, 0),
        Err(code) if cx.version < FIRST_VERSION_WITH_GROUP_ERROR => {
            rows(wanted, &Found::default(), code.code())
        }
        Err(code) => return response.with_error_code(code.code()),
    };

    response.with_topics(topics.into_iter().map(unbatched).collect())
}

async fn fetch_batched(
    cx: &Context,
    group: OffsetFetchRequestGroup,
    must_be_stable: bool,
) -> OffsetFetchResponseGroup {
    let wanted = group.topics.map(|topics| {
        let topics = topics.into_iter();
        topics.map(|it| (it.name, it.partition_indexes)).collect()
    });
    let response = OffsetFetchResponseGroup::default();
    let response = response.with_group_id(GroupId(text(&group.group_id)));
    match fetch(cx, &group.group_id, wanted.as_ref(), must_be_stable).await {
        Ok(found) => response.with_topics(rows(wanted, &found, 0)),
        Err(code) => response.with_error_code(code.code()),
    }
}

async fn fetch(
    cx: &Context,
    group: &GroupId,
    wanted: Option<&Wanted>,
    must_be_stable: bool,
) -> Result<Found, ResponseError> {
    // Treat an invalid group name like an unknown group, which has no commits.
    let Ok(name) = group_name(group) else {
        return Ok(Found::default());
    };
    let partitions = wanted.map(|topics| {
        let topics = topics.iter();
        partition_set(topics.map(|(name, indexes)| (name.as_str(), indexes.iter().copied())))
    });
    let found = cx
        .client()
        .committed_offsets(name, partitions, must_be_stable);
    at_coordinator(cx, group, found)
        .await?
        .map_err(classic_code)
}

/// Lists the wanted partitions in request order, or all that were found. A wanted partition that was not found gets
/// `missing_code`.
fn rows(
    wanted: Option<Wanted>,
    found: &Found,
    missing_code: i16,
) -> Vec<OffsetFetchResponseTopics> {
    let wanted = wanted.unwrap_or_else(|| {
        let topics = found.0.iter().map(|(name, partitions)| {
            let indexes = partitions.keys().map(|index| index.0.cast_signed());
            (kafka_name(name), indexes.collect())
        });
        topics.collect()
    });

    let mut seen: HashMap<&str, HashSet<i32>> = HashMap::new();
    let topics = wanted.iter().map(|(name, indexes)| {
        let commits_of_topic = name.parse().ok().and_then(|it| found.0.get(&it));
        let seen = seen.entry(name.as_str()).or_default();
        let indexes = indexes.iter().filter(|index| seen.insert(**index));
        let partitions = indexes.map(|&index| {
            let row = OffsetFetchResponsePartitions::default()
                .with_partition_index(index)
                .with_committed_offset(NO_OFFSET);
            match partition_index(index).and_then(|index| commits_of_topic?.get(&index)) {
                Some(Ok(commit)) => {
                    let (offset, leader_epoch) = commits::shown(commit);
                    row.with_committed_offset(offset)
                        .with_committed_leader_epoch(leader_epoch)
                        .with_metadata(Some(text(&commit.metadata)))
                }
                Some(Err(error)) => row.with_error_code(offset_code(error)),
                None => row.with_error_code(missing_code),
            }
        });

        OffsetFetchResponseTopics::default()
            .with_name(TopicName(text(name)))
            .with_partitions(partitions.collect())
    });
    topics.collect()
}

fn unbatched(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|it| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(it.partition_index)
            .with_committed_offset(it.committed_offset)
            .with_committed_leader_epoch(it.committed_leader_epoch)
            .with_metadata(it.metadata)
            .with_error_code(it.error_code)
    });
    OffsetFetchResponseTopic::default()
        .with_name(topic.name)
        .with_partitions(partitions.collect())
}
