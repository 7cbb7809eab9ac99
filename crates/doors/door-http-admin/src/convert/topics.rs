//! Conversions for topics and their settings.

use std::time::Duration;

use broker::{
    Client, Lag, NewTopic, PartitionDescription, Reconfiguration, ReplicationChanges, Resource,
    TopicChanges, TopicDescription, TopicKind, TopicSettings,
};
use door::millis;
use door_http::convert::{mode_name, mode_of, node_names, numbers, silent};
use door_http::error::HttpError;
use door_http::input::topic_name;
use http_api::{
    CleanupName, ConfigRequest, CreateTopicRequest, FollowerAnswer, IntegrityName, PartitionAnswer,
    PredecessorAnswer, PublisherAnswer, RetentionPolicyName, StampName, TopicAnswer, TopicConfig,
};
use model::{Mode, Timestamp};

use super::cluster::Addresses;
use crate::access::allowed;

pub(crate) fn new_topic(
    request: &CreateTopicRequest,
    default_mode: Mode,
) -> Result<NewTopic, HttpError> {
    let config = &request.config;
    let name = topic_name(&request.name)?;
    let kind = TopicKind::of(
        config.cleanup == Some(CleanupName::Compact),
        config.integrity == Some(IntegrityName::Signed),
    )?;
    Ok(NewTopic {
        partitions: request.partitions,
        replication_factor: request.replication_factor,
        in_sync_min: request.config.min_isr,
        mode: request.mode.map_or(default_mode, mode_of),
        settings: TopicSettings {
            retention: config.retention_ms.map(Duration::from_millis),
            retention_bytes: config.retention_bytes,
            segment_bytes: config.segment_bytes,
            max_message_bytes: config.max_message_bytes.map(clamped),
        },
        name,
        kind,
        deletes_consumed: config.retention_policy == Some(RetentionPolicyName::Consumed),
        stamps_publisher: config.stamp == Some(StampName::Publisher),
        mqtt_filter: request.mqtt_filter.clone(),
    })
}

pub(crate) fn changes(request: &ConfigRequest) -> Reconfiguration {
    Reconfiguration {
        partitions: request.partitions,
        copies: ReplicationChanges {
            copies: request.replication_factor,
            in_sync_min: request.min_isr,
        },
        is_compacted: request.cleanup.map(|set| set == Some(CleanupName::Compact)),
        deletes_consumed: request
            .retention_policy
            .map(|set| set == Some(RetentionPolicyName::Consumed)),
        settings: TopicChanges {
            retention: request
                .retention_ms
                .map(|set| set.map(Duration::from_millis)),
            retention_bytes: request.retention_bytes,
            segment_bytes: request.segment_bytes,
            max_message_bytes: request.max_message_bytes.map(|set| set.map(clamped)),
        },
    }
}

/// Converts a size, saturating: a size beyond `usize` exceeds every limit, so the broker rejects it.
fn clamped(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

pub(crate) fn topic_answer(topic: &TopicDescription, client: &Client) -> TopicAnswer {
    let partitions = topic.partitions.iter();
    let addresses = client.addresses();
    TopicAnswer {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        mode: mode_name(topic.mode),
        replication_factor: topic.replication_factor(),
        created: topic.created.as_millis(),
        config: config(topic),
        effective: effective(topic),
        mqtt_filter: topic.mqtt_filter.as_ref().map(ToString::to_string),
        partitions: partitions
            .map(|partition| partition_answer(partition, &addresses))
            .collect(),
        unavailable: silent(topic),
        publishers: Vec::new(),
        records: None,
        bytes: None,
        predecessors: Vec::new(),
        health: topic.health.map(|health| health.as_str().into()),
        allowed: None,
        node_names: node_names(client),
    }
}

/// Converts a topic with its totals and publishers. `topic` must come from `Client::topic_detailed`, which collects
/// them from the other nodes.
pub(crate) fn topic_details(topic: &TopicDescription, client: &Client) -> TopicAnswer {
    let predecessors = topic.predecessors.iter().map(|it| PredecessorAnswer {
        id: it.id.to_string(),
        mode: mode_name(it.mode),
        partitions: u32::try_from(it.partitions.len()).unwrap_or(u32::MAX),
        records: it.totals().records,
        bytes: it.totals().bytes,
        until: it.until.as_millis(),
    });
    let totals = topic.totals();
    TopicAnswer {
        publishers: publishers(topic, client.now()),
        records: Some(totals.records),
        bytes: Some(totals.bytes),
        predecessors: predecessors.collect(),
        allowed: Some(allowed(client, Resource::Topic(&topic.name))),
        ..topic_answer(topic, client)
    }
}

fn publishers(topic: &TopicDescription, now: Timestamp) -> Vec<PublisherAnswer> {
    let publishers = topic.publishers.iter().map(|publisher| PublisherAnswer {
        client: publisher.client.clone(),
        agent: publisher.agent.clone(),
        producer_id: publisher.producer,
        last: now.before(publisher.silent).as_millis(),
        records: publisher.records,
    });
    publishers.collect()
}

fn config(topic: &TopicDescription) -> TopicConfig {
    let settings = &topic.settings;
    TopicConfig {
        retention_ms: settings.retention.map(millis),
        retention_bytes: settings.retention_bytes,
        segment_bytes: settings.segment_bytes,
        max_message_bytes: settings.max_message_bytes.map(|bytes| bytes as u64),
        min_isr: topic.copies.in_sync_min,
        cleanup: cleanup(topic),
        integrity: integrity(topic),
        stamp: topic.stamps_publisher.then_some(StampName::Publisher),
        retention_policy: topic
            .deletes_consumed
            .then_some(RetentionPolicyName::Consumed),
    }
}

fn effective(topic: &TopicDescription) -> TopicConfig {
    let settings = &topic.effective;
    TopicConfig {
        retention_ms: settings.retention.map(millis),
        retention_bytes: settings.retention_bytes,
        segment_bytes: Some(settings.segment_bytes),
        max_message_bytes: Some(settings.max_message_bytes as u64),
        min_isr: topic.effective_in_sync_min(),
        cleanup: cleanup(topic),
        integrity: integrity(topic),
        stamp: topic.stamps_publisher.then_some(StampName::Publisher),
        retention_policy: topic
            .deletes_consumed
            .then_some(RetentionPolicyName::Consumed),
    }
}

/// Returns `None` unless the topic is compacted, because clients of earlier releases do not know the field.
fn cleanup(topic: &TopicDescription) -> Option<CleanupName> {
    topic.is_compacted.then_some(CleanupName::Compact)
}

fn integrity(topic: &TopicDescription) -> Option<IntegrityName> {
    topic.is_signed.then_some(IntegrityName::Signed)
}

pub(crate) fn partition_answer(
    partition: &PartitionDescription,
    addresses: &Addresses,
) -> PartitionAnswer {
    PartitionAnswer {
        partition: partition.index.0,
        leader: partition.leader.map(|node| node.0),
        leader_http: partition.leader.and_then(|id| addresses.get(&id).cloned()),
        replicas: numbers(&partition.replicas),
        isr: numbers(&partition.isr),
        start: partition.held.map(|held| held.start.get()),
        end: partition.held.map(|held| held.end.get()),
        records: partition.records(),
        bytes: partition.held.map(|held| held.bytes),
        epoch: partition.leader_epoch.0,
        followers: followers(&partition.lags),
        note: partition.note.clone(),
    }
}

pub(crate) fn followers(lags: &[Lag]) -> Vec<FollowerAnswer> {
    let follower = |lag: &Lag| FollowerAnswer {
        node: lag.node.0,
        lag: lag.records,
        lag_ms: lag.time.map(millis),
    };
    lags.iter().map(follower).collect()
}
