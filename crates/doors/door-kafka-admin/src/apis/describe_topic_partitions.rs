//! DescribeTopicPartitions, version 0: the same topics as in `Metadata`, in pages. Hark has no eligible leader replicas
//! (KIP-966), so those lists are always empty.

use std::ops::Range;

use broker::{Resource, TopicRoute};
use door_kafka::apis::metadata::{find, partition_row};
use door_kafka::brokers::{Broker, brokers};
use door_kafka::convert::{authorized_operations, kafka_name, uuid};
use door_kafka::error::CloseReason;
use door_kafka::session::Context;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use sorted::Order as _;

/// The default of Kafka's `max.request.partition.size.limit`.
const PAGE_PARTITIONS_MAX: i32 = 2_000;

pub(super) async fn handle(
    cx: &Context,
    request: DescribeTopicPartitionsRequest,
) -> Result<Option<DescribeTopicPartitionsResponse>, CloseReason> {
    let mut brokers = brokers(cx).map_err(|denied| CloseReason::Refused(denied.into()))?;
    brokers.retain(|broker| !broker.is_fenced);

    let (from, first) = request
        .cursor
        .map(|it| (it.topic_name, it.partition_index))
        .unwrap_or_default();
    let found = if request.topics.is_empty() {
        cx.client().routes().into_iter().map(Ok).collect()
    } else {
        let names = request
            .topics
            .into_iter()
            .map(|it| it.name)
            .filter(|it| *it >= from);
        let topics = names.map(|it| MetadataRequestTopic::default().with_name(Some(it)));
        find(cx, topics.collect(), false).await
    };

    let mut response = DescribeTopicPartitionsResponse::default();
    let mut routes = Vec::new();
    for topic in found {
        match topic {
            Ok(route) => routes.extend((route.name.as_str() >= from.as_str()).then_some(route)),
            Err(failed) => response.topics.push(
                DescribeTopicPartitionsResponseTopic::default()
                    .with_name(failed.name)
                    .with_error_code(failed.error_code),
            ),
        }
    }
    routes.order_by(|a, b| a.name.cmp(&b.name));

    let mut left = request
        .response_partition_limit
        .clamp(1, PAGE_PARTITIONS_MAX);
    for route in routes {
        let count = i32::try_from(route.partitions.len()).unwrap_or(i32::MAX);
        let start = if route.name.as_str() == from.as_str() {
            first.clamp(0, count)
        } else {
            0
        };
        let end = count.min(start + left);
        if left > 0 {
            response
                .topics
                .push(topic_row(cx, &route, start..end, &brokers));
        }

        left -= end - start;
        if end < count {
            response.next_cursor = Some(
                Cursor::default()
                    .with_topic_name(kafka_name(&route.name))
                    .with_partition_index(end),
            );
            break;
        }
    }

    Ok(Some(response))
}

fn topic_row(
    cx: &Context,
    route: &TopicRoute,
    indexes: Range<i32>,
    brokers: &[Broker],
) -> DescribeTopicPartitionsResponseTopic {
    let partitions = (0..)
        .zip(&route.partitions)
        .filter(|(index, _)| indexes.contains(index));
    let partitions = partitions.map(|(index, partition)| {
        let row = partition_row(partition, brokers);
        DescribeTopicPartitionsResponsePartition::default()
            .with_partition_index(index)
            .with_leader_id(row.leader_id)
            .with_leader_epoch(-1)
            .with_replica_nodes(row.replica_nodes)
            .with_isr_nodes(row.isr_nodes)
            .with_offline_replicas(row.offline_replicas)
            .with_eligible_leader_replicas(Some(Vec::new()))
            .with_last_known_elr(Some(Vec::new()))
    });
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(kafka_name(&route.name)))
        .with_topic_id(uuid(route.id))
        .with_partitions(partitions.collect())
        .with_topic_authorized_operations(authorized_operations(
            cx.client(),
            Resource::Topic(&route.name),
        ))
}
