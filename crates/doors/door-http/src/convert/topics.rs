//! Conversions of topics for producers and lists.

use broker::TopicDescription;
use http_api::{ModeName, PlacementAnswer, ProducerTopic, TopicSummary, UnavailableAnswer};
use model::Mode;

use super::nodes::numbers;

pub const fn mode_of(name: ModeName) -> Mode {
    match name {
        ModeName::Leader => Mode::Leader,
        ModeName::Gossip => Mode::Gossip,
    }
}

pub const fn mode_name(mode: Mode) -> ModeName {
    match mode {
        Mode::Leader => ModeName::Leader,
        Mode::Gossip => ModeName::Gossip,
    }
}

pub(crate) fn producer_topic(topic: &TopicDescription, is_new: bool) -> ProducerTopic {
    ProducerTopic {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        // Producers see one partition: a node appends all of a gossip topic's messages to its own origin log.
        partitions: match topic.mode {
            Mode::Gossip => 1,
            Mode::Leader => u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        },
        max_message_bytes: topic.effective.max_message_bytes as u64,
        mode: Some(mode_name(topic.mode)),
        is_new,
    }
}

pub(crate) fn topic_summary(topic: &TopicDescription) -> TopicSummary {
    let partitions = &topic.partitions;
    let totals = topic.totals();
    let placement = partitions.iter().map(|partition| PlacementAnswer {
        partition: partition.index.0,
        leader: partition.leader.map(|node| node.0),
        replicas: numbers(&partition.replicas),
        isr: numbers(&partition.isr),
    });
    TopicSummary {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        mode: mode_name(topic.mode),
        partitions: u32::try_from(partitions.len()).unwrap_or(u32::MAX),
        replication_factor: topic.replication_factor(),
        records: totals.records,
        bytes: totals.bytes,
        retention_ms: topic.effective.retention.map(door::millis),
        retention_bytes: topic.effective.retention_bytes,
        leaders: numbers(&topic.leaders()),
        placement: placement.collect(),
        health: topic.health.map(|health| health.as_str().into()),
        unavailable: silent(topic),
        created: topic.created.as_millis(),
    }
}

/// Returns the partitions whose leaders did not report their offsets.
pub fn silent(topic: &TopicDescription) -> Vec<UnavailableAnswer> {
    let silent = topic.all_partitions().filter_map(|partition| {
        Some(UnavailableAnswer {
            topic: None,
            partition: partition.index.0,
            node: partition.leader.map(|node| node.0),
            reason: broker::with_node_names(partition.silence.as_ref()?),
        })
    });
    silent.collect()
}
