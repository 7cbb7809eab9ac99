//! The methods that create, describe, change and delete topics.

use std::time::Duration;

use broker::{
    ListKind, NewTopic, PartitionDescription, Reconfiguration, ReplicationChanges, TopicChanges,
    TopicDescription, TopicKind, TopicSettings,
};
use door::{Door, millis};
use door_grpc::error::GrpcError;
use door_grpc::fields::{self, narrow_to_u16, non_empty, topic_name};
use grpc_api::{
    ConfigureTopicRequest, CreateTopicRequest, Done, ListTopicsRequest, ListTopicsResponse,
    Partition, Placement, Predecessor, SwitchModeRequest, Topic, TopicConfig, TopicRequest,
    TopicSummary, Unavailable,
};

const CLEANUP: [&str; 2] = ["delete", "compact"];
const RETENTION_POLICY: [&str; 2] = ["limits", "consumed"];
const INTEGRITY: [&str; 2] = ["link", "signed"];
const STAMP: [&str; 2] = ["none", "publisher"];

pub(crate) async fn create(door: &Door, request: CreateTopicRequest) -> Result<Topic, GrpcError> {
    let client = door.client();
    let config = request.config.unwrap_or_default();
    let is_compacted = choice("cleanup", &config.cleanup, CLEANUP)? == Some(true);
    let is_signed = choice("integrity", &config.integrity, INTEGRITY)? == Some(true);
    let new = NewTopic {
        name: topic_name(&request.name)?,
        partitions: request.partitions,
        replication_factor: narrow_to_u16("replication_factor", request.replication_factor)?,
        mode: non_empty(&request.mode).map_or_else(|| Ok(client.default_mode()), fields::mode)?,
        in_sync_min: narrow_to_u16("min_isr", config.min_isr)?,
        settings: TopicSettings::default().with(&settings(&config)),
        kind: TopicKind::of(is_compacted, is_signed)?,
        deletes_consumed: choice(
            "retention_policy",
            &config.retention_policy,
            RETENTION_POLICY,
        )? == Some(true),
        stamps_publisher: choice("stamp", &config.stamp, STAMP)? == Some(true),
        mqtt_filter: non_empty(&request.mqtt_filter).map(str::to_owned),
    };
    Ok(topic(door, &client.create_topic(new).await?))
}

pub(crate) async fn list(
    door: &Door,
    _: ListTopicsRequest,
) -> Result<ListTopicsResponse, GrpcError> {
    let _memory = door.client().reserve_list(ListKind::Topics).await;
    let topics = door.client().topics_detailed().await;
    let topics = topics.iter().map(summary).collect();
    Ok(ListTopicsResponse {
        topics,
        node_names: fields::node_names(door),
    })
}

pub(crate) async fn describe(door: &Door, request: TopicRequest) -> Result<Topic, GrpcError> {
    let name = topic_name(&request.topic)?;
    let described = door.client().topic_detailed(&name).await?;
    let predecessors = described.predecessors.iter().map(|it| Predecessor {
        id: it.id.to_string(),
        mode: it.mode.as_str().to_owned(),
        partitions: u32::try_from(it.partitions.len()).unwrap_or(u32::MAX),
        records: it.totals().records,
        bytes: it.totals().bytes,
        until: it.until.as_millis(),
    });
    let totals = described.totals();
    Ok(Topic {
        records: Some(totals.records),
        bytes: Some(totals.bytes),
        predecessors: predecessors.collect(),
        ..topic(door, &described)
    })
}

pub(crate) async fn configure(
    door: &Door,
    request: ConfigureTopicRequest,
) -> Result<Topic, GrpcError> {
    let name = topic_name(&request.topic)?;
    let config = request.config.unwrap_or_default();
    for (field, value) in [("integrity", &config.integrity), ("stamp", &config.stamp)] {
        if !value.is_empty() {
            let why = format!("'{field}' is chosen when a topic is created");
            return Err(GrpcError::request(why));
        }
    }

    let mut changes = Reconfiguration {
        partitions: request.partitions,
        copies: ReplicationChanges {
            copies: narrow_to_u16("replication_factor", request.replication_factor)?.map(Some),
            in_sync_min: narrow_to_u16("min_isr", config.min_isr)?.map(Some),
        },
        is_compacted: choice("cleanup", &config.cleanup, CLEANUP)?,
        deletes_consumed: choice(
            "retention_policy",
            &config.retention_policy,
            RETENTION_POLICY,
        )?,
        settings: settings(&config),
    };
    for field in &request.reset {
        reset(&mut changes, field)?;
    }

    let changed = door.client().reconfigure(&name, changes).await?;
    Ok(topic(door, &changed))
}

pub(crate) async fn switch_mode(
    door: &Door,
    request: SwitchModeRequest,
) -> Result<Topic, GrpcError> {
    let name = topic_name(&request.topic)?;
    let mode = fields::mode(&request.mode)?;
    let switched = door.client().switch_mode(&name, mode, request.partitions);
    Ok(topic(door, &switched.await?))
}

pub(crate) async fn delete(door: &Door, request: TopicRequest) -> Result<Done, GrpcError> {
    door.client()
        .delete_topic(&topic_name(&request.topic)?)
        .await?;
    Ok(Done {})
}

/// Parses a setting that has the two values `off` and `on` into a boolean. Returns `None` if the field is not set.
fn choice(field: &str, text: &str, [off, on]: [&str; 2]) -> Result<Option<bool>, GrpcError> {
    match non_empty(text) {
        Some(word) if word != off && word != on => Err(GrpcError::request(format!(
            "'{field}' is '{off}' or '{on}'"
        ))),
        word => Ok(word.map(|word| word == on)),
    }
}

fn settings(config: &TopicConfig) -> TopicChanges {
    // Saturate: a size beyond `usize` exceeds every limit, so the broker rejects it.
    let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
    TopicChanges {
        retention: config.retention_ms.map(Duration::from_millis).map(Some),
        retention_bytes: config.retention_bytes.map(Some),
        segment_bytes: config.segment_bytes.map(Some),
        max_message_bytes: config.max_message_bytes.map(size).map(Some),
    }
}

fn reset(changes: &mut Reconfiguration, field: &str) -> Result<(), GrpcError> {
    let Reconfiguration {
        copies, settings, ..
    } = changes;
    let is_set_too = match field {
        "retention_ms" => settings.retention.replace(None).is_some(),
        "retention_bytes" => settings.retention_bytes.replace(None).is_some(),
        "segment_bytes" => settings.segment_bytes.replace(None).is_some(),
        "max_message_bytes" => settings.max_message_bytes.replace(None).is_some(),
        "min_isr" => copies.in_sync_min.replace(None).is_some(),
        "replication_factor" => copies.copies.replace(None).is_some(),
        "cleanup" => changes.is_compacted.replace(false).is_some(),
        "retention_policy" => changes.deletes_consumed.replace(false).is_some(),
        _ => return fields::check_reset(field, None),
    };
    fields::check_reset(field, Some(is_set_too))
}

fn topic(door: &Door, topic: &TopicDescription) -> Topic {
    let word = |[off, on]: [&str; 2], is_on| if is_on { on } else { off }.to_owned();
    let given = &topic.settings;
    let effective = &topic.effective;
    let config = TopicConfig {
        retention_ms: given.retention.map(millis),
        retention_bytes: given.retention_bytes,
        segment_bytes: given.segment_bytes,
        max_message_bytes: given.max_message_bytes.map(|bytes| bytes as u64),
        min_isr: topic.copies.in_sync_min.map(u32::from),
        cleanup: word(CLEANUP, topic.is_compacted),
        integrity: word(INTEGRITY, topic.is_signed),
        retention_policy: word(RETENTION_POLICY, topic.deletes_consumed),
        stamp: word(STAMP, topic.stamps_publisher),
    };

    let effective = TopicConfig {
        retention_ms: effective.retention.map(millis),
        retention_bytes: effective.retention_bytes,
        segment_bytes: Some(effective.segment_bytes),
        max_message_bytes: Some(effective.max_message_bytes as u64),
        min_isr: topic.effective_in_sync_min().map(u32::from),
        ..config.clone()
    };

    Topic {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        mode: topic.mode.as_str().to_owned(),
        replication_factor: topic.replication_factor().into(),
        created: topic.created.as_millis(),
        config: Some(config),
        effective: Some(effective),
        mqtt_filter: topic
            .mqtt_filter
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        partitions: topic.partitions.iter().map(partition).collect(),
        unavailable: silent(topic),
        node_names: fields::node_names(door),
        ..Topic::default()
    }
}

fn summary(topic: &TopicDescription) -> TopicSummary {
    let placement = topic.partitions.iter().map(|partition| Placement {
        partition: partition.index.0,
        leader: partition.leader.map(fields::node),
        replicas: fields::nodes(&partition.replicas),
        isr: fields::nodes(&partition.isr),
    });
    let totals = topic.totals();
    TopicSummary {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        mode: topic.mode.as_str().to_owned(),
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        replication_factor: topic.replication_factor().into(),
        records: totals.records,
        bytes: totals.bytes,
        leaders: fields::nodes(&topic.leaders()),
        placement: placement.collect(),
        unavailable: silent(topic),
        created: topic.created.as_millis(),
    }
}

fn partition(partition: &PartitionDescription) -> Partition {
    Partition {
        partition: partition.index.0,
        leader: partition.leader.map(fields::node),
        replicas: fields::nodes(&partition.replicas),
        isr: fields::nodes(&partition.isr),
        start: partition.held.map(|held| held.start.get()),
        end: partition.held.map(|held| held.end.get()),
        records: partition.records(),
        bytes: partition.held.map(|held| held.bytes),
        epoch: partition.leader_epoch.0,
        note: partition.note.clone().unwrap_or_default(),
    }
}

fn silent(topic: &TopicDescription) -> Vec<Unavailable> {
    let silent = topic.all_partitions().filter_map(|partition| {
        Some(Unavailable {
            reason: broker::with_node_names(partition.silence.as_ref()?),
            partition: partition.index.0,
            node: partition.leader.map(fields::node),
            topic: String::new(),
        })
    });
    silent.collect()
}
