//! AlterShareGroupOffsets, version 0.
//!
//! - An offset outside a partition is clamped to the partition's first offset or its end.
//! - The group must be empty. A worker that uses another door counts as a member while it has a lease in the topic, or
//!   waits for one.
//! - If the group is a queue that was not created as a share group, the client also needs `Alter` on the group.
//! - Topics are changed one after the other. So a response with an error for the whole group may leave earlier topics
//!   changed.

use broker::{Operation, Resource, TopicRoute};
use door_kafka::convert::uuid;
use door_kafka::error::{KafkaError, invalid_request, status};
use door_kafka::membership::{partition_index, text};
use door_kafka::session::Context;
use door_kafka::share::group_error;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as AskedPartition,
    AlterShareGroupOffsetsRequestTopic as AskedTopic,
};
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as PartitionRow,
    AlterShareGroupOffsetsResponseTopic as TopicRow,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, TopicName,
};
use model::{Offset, PartitionIndex};
use sorted::SortedMap;

use crate::items::{distinct, existing_name};

pub(super) async fn handle(
    cx: &Context,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let response = AlterShareGroupOffsetsResponse::default();
    match alter_all(cx, &request.group_id, request.topics).await {
        Ok(rows) => response.with_responses(rows),
        Err(error) => response
            .with_error_code(error.code.code())
            .with_error_message(Some(error.message)),
    }
}

async fn alter_all(
    cx: &Context,
    group: &str,
    topics: Vec<AskedTopic>,
) -> Result<Vec<TopicRow>, KafkaError> {
    let client = cx.client();
    let allowed = client.check(Operation::Read, Resource::Group(group));
    allowed.map_err(|it| group_error(it.into()))?;
    let refreshed = client.refresh_topics().await;
    refreshed.map_err(|it| KafkaError::new(ResponseError::CoordinatorNotAvailable, it))?;

    let mut rows = Vec::new();
    for (topic, unique) in distinct(topics, |it| it.topic_name.clone()) {
        let route = unique.and_then(|()| route(cx, &topic.topic_name));
        let targets: Vec<_> = topic
            .partitions
            .iter()
            .map(|it| target(route.as_ref().map_err(Clone::clone)?, it))
            .collect();
        let offsets = SortedMap::from_iter(targets.iter().flatten().copied());
        if let (Ok(route), false) = (&route, offsets.is_empty()) {
            let moved = client.share_seek(group, route.name.clone(), offsets.into_iter().collect());
            moved.await.map_err(group_error)?;
        }

        let partitions = topic
            .partitions
            .iter()
            .zip(&targets)
            .map(|(asked, target)| {
                let (code, message) = status(target);
                PartitionRow::default()
                    .with_partition_index(asked.partition_index)
                    .with_error_code(code)
                    .with_error_message(message)
            });
        let row = TopicRow::default()
            .with_topic_name(TopicName(text(&topic.topic_name)))
            .with_topic_id(route.map(|it| uuid(it.id)).unwrap_or_default());
        rows.push(row.with_partitions(partitions.collect()));
    }

    Ok(rows)
}

fn route(cx: &Context, name: &str) -> Result<TopicRoute, KafkaError> {
    let name = existing_name(name)?;
    cx.client().check(Operation::Read, Resource::Topic(&name))?;
    Ok(cx.client().route(&name)?)
}

fn target(
    route: &TopicRoute,
    asked: &AskedPartition,
) -> Result<(PartitionIndex, Offset), KafkaError> {
    let index = partition_index(asked.partition_index)
        .filter(|it| (it.0 as usize) < route.partitions.len());
    let unknown = || {
        KafkaError::new(
            ResponseError::UnknownTopicOrPartition,
            "the topic lacks this partition",
        )
    };
    let offset = Offset::from_wire(asked.start_offset);
    Ok((
        index.ok_or_else(unknown)?,
        offset.ok_or_else(|| invalid_request("a start offset must not be negative"))?,
    ))
}
