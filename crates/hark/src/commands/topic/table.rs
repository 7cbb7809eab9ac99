//! Output tables of `hark topic`.

use http_api::{
    CleanupName, IntegrityName, ModeName, NodeNameMap, RetentionPolicyName, TopicAnswer,
    TopicSummary, TopicsAnswer, UnavailableAnswer,
};
use sorted::SortedSet;
use terminal::output::Table;
use terminal::text::{escaped, or_dash, or_unknown};
use terminal::time::rfc3339;
use terminal::units::{Size, Span};

use super::NOTES_MAX;

pub(super) fn list(answer: &TopicsAnswer) -> Table {
    let node_names = &answer.node_names;
    let mut table = Table::new(&[
        "TOPIC",
        "MODE",
        "PARTITIONS",
        "COPIES",
        "RECORDS",
        "SIZE",
        "CREATED",
        "LEADERS",
        "ISR",
        "BEHIND",
    ]);

    for topic in &answer.topics {
        let more = incomplete(&topic.unavailable);
        let (in_sync, behind) = replicas_by_state(topic);
        table.row([
            topic.name.clone(),
            mode(topic.mode).to_owned(),
            topic.partitions.to_string(),
            topic.replication_factor.to_string(),
            format!("{}{more}", topic.records),
            format!("{}{more}", Size(topic.bytes)),
            rfc3339(topic.created),
            nodes(node_names, &topic.leaders),
            nodes(node_names, &in_sync),
            nodes(node_names, &behind),
        ]);
    }
    table
}

/// Returns the `+` that marks totals which exclude unavailable partitions.
const fn incomplete(unavailable: &[UnavailableAnswer]) -> &'static str {
    if unavailable.is_empty() { "" } else { "+" }
}

/// Returns the nodes whose replicas of a topic are all in sync, and the nodes with at least one that is not.
fn replicas_by_state(topic: &TopicSummary) -> (Vec<u16>, Vec<u16>) {
    let mut in_sync = SortedSet::<u16>::new();
    let mut behind = SortedSet::new();
    for partition in &topic.placement {
        let replicas = partition.replicas.iter();
        let isr = &partition.isr;
        behind.extend(replicas.filter(|node| !isr.contains(node)));
        in_sync.extend(isr);
    }
    let in_sync = in_sync.difference(&behind).copied().collect();
    (in_sync, behind.into_iter().collect())
}

/// Returns the whole output of `hark topic describe`.
pub(super) fn description(topic: &TopicAnswer) -> String {
    let mut parts = match topic.mode {
        ModeName::Leader => partitions(topic).text(),
        ModeName::Gossip => logs(topic).text(),
    };
    let notes = (topic.partitions.iter()).filter_map(|it| Some((it.partition, it.note.as_ref()?)));
    for (partition, note) in notes.take(NOTES_MAX) {
        parts += &format!("\npartition {partition}: {}", escaped(note));
    }
    let has_logs = topic.mode == ModeName::Gossip && !topic.partitions.is_empty();
    let mut sections = vec![summary(topic).text(), parts];
    sections.extend(has_logs.then(|| ABOUT_LOGS.to_owned()));
    sections.extend((!topic.predecessors.is_empty()).then(|| predecessors(topic).text()));
    sections.extend((!topic.publishers.is_empty()).then(|| publishers(topic).text()));
    sections.join("\n\n")
}

/// Lists a topic's predecessors, which hold the records from before a change of mode or partition count.
fn predecessors(topic: &TopicAnswer) -> Table {
    let mut table = Table::new(&["BEFORE", "MODE", "PARTITIONS", "RECORDS", "SIZE"]);
    for predecessor in &topic.predecessors {
        table.row([
            rfc3339(predecessor.until),
            mode(predecessor.mode).to_owned(),
            predecessor.partitions.to_string(),
            predecessor.records.to_string(),
            Size(predecessor.bytes).to_string(),
        ]);
    }
    table
}

const ABOUT_LOGS: &str = "Each node writes its own log, which is a partition to readers.";

/// Lists the origin logs of a gossip topic, one for each node that has written to it.
fn logs(topic: &TopicAnswer) -> Table {
    let header = [
        "LOG",
        "WRITTEN BY",
        "KEPT BY",
        "UP",
        "END",
        "RECORDS",
        "SIZE",
    ];
    let mut table = Table::new(&header);

    for log in &topic.partitions {
        table.row([
            log.partition.to_string(),
            or_dash(
                log.leader
                    .map(|id| format!("node {}", topic.node_names.label(id))),
            ),
            nodes(&topic.node_names, &log.replicas),
            nodes(&topic.node_names, &log.isr),
            or_unknown(log.end),
            or_unknown(log.records),
            or_unknown(log.bytes.map(Size)),
        ]);
    }
    table
}

fn partitions(topic: &TopicAnswer) -> Table {
    let mut table = Table::new(&[
        "PARTITION",
        "LEADER",
        "REPLICAS",
        "ISR",
        "START",
        "END",
        "RECORDS",
        "SIZE",
        "EPOCH",
        "LEADER HTTP",
    ]);

    for partition in &topic.partitions {
        let bounds = partition.start.zip(partition.end);
        // Earlier releases do not report a record count, so estimate it from the offsets.
        let counted = bounds.map(|(start, end)| end.saturating_sub(start));
        let records = partition.records.or(counted);
        table.row([
            partition.partition.to_string(),
            or_dash(partition.leader.map(|id| topic.node_names.label(id))),
            nodes(&topic.node_names, &partition.replicas),
            nodes(&topic.node_names, &partition.isr),
            or_unknown(partition.start),
            or_unknown(partition.end),
            or_unknown(records),
            or_unknown(partition.bytes.map(Size)),
            partition.epoch.to_string(),
            or_dash(partition.leader_http.as_ref()),
        ]);
    }
    table
}

fn publishers(topic: &TopicAnswer) -> Table {
    let mut table = Table::new(&["PUBLISHER", "PROGRAM", "PRODUCER", "MESSAGES", "LAST"]);
    for publisher in &topic.publishers {
        table.row([
            publisher.client.clone(),
            or_dash(publisher.agent.as_ref()),
            or_dash(publisher.producer_id),
            publisher.records.to_string(),
            rfc3339(publisher.last),
        ]);
    }
    table
}

fn nodes(names: &NodeNameMap, ids: &[u16]) -> String {
    match ids {
        [] => "-".to_owned(),
        ids => names.labels(ids).join(","),
    }
}

pub(super) fn summary(topic: &TopicAnswer) -> Table {
    let own = &topic.config;
    let effective = &topic.effective;
    let time = |millis| Span(std::time::Duration::from_millis(millis)).to_string();
    let size = |bytes| Size(bytes).to_string();
    let in_sync_min = setting(own.min_isr, effective.min_isr, |it| it.to_string());
    let cleanup = match effective.cleanup {
        Some(CleanupName::Compact) => "compact",
        Some(CleanupName::Delete) | None => "delete",
    };
    let integrity = match effective.integrity {
        Some(IntegrityName::Signed) => "signed",
        Some(IntegrityName::Link) | None => "link",
    };
    let policy = match effective.retention_policy {
        Some(RetentionPolicyName::Consumed) => "consumed",
        Some(RetentionPolicyName::Limits) | None => "limits",
    };
    let parts = match topic.mode {
        ModeName::Leader => "partitions",
        ModeName::Gossip => "logs",
    };

    let rows = [
        ("id", topic.id.clone()),
        ("mode", mode(topic.mode).to_owned()),
        (parts, topic.partitions.len().to_string()),
        ("copies", topic.replication_factor.to_string()),
        ("min-isr", in_sync_min),
        ("created", rfc3339(topic.created)),
        ("cleanup", cleanup.to_owned()),
        ("integrity", integrity.to_owned()),
        (
            "retention",
            setting(own.retention_ms, effective.retention_ms, time),
        ),
        (
            "retention-bytes",
            setting(own.retention_bytes, effective.retention_bytes, size),
        ),
        ("retention-policy", policy.to_owned()),
        (
            "segment-bytes",
            setting(own.segment_bytes, effective.segment_bytes, size),
        ),
        (
            "max-message-bytes",
            setting(own.max_message_bytes, effective.max_message_bytes, size),
        ),
    ];

    let mut table = Table::new(&["TOPIC", &topic.name]);
    let is_shown = |name: &str| name != "min-isr" || topic.mode == ModeName::Leader;
    let rows = rows.into_iter().filter(|(name, _)| is_shown(name));
    rows.for_each(|(name, value)| table.row([name, &value]));

    if effective.stamp.is_some() {
        table.row(["stamp", "publisher"]);
    }
    if let Some(filter) = &topic.mqtt_filter {
        table.row(["mqtt-filter", filter]);
    }
    if let Some((records, bytes)) = topic.records.zip(topic.bytes) {
        let more = incomplete(&topic.unavailable);
        table.row(["records", &format!("{records}{more}")]);
        table.row(["size", &format!("{}{more}", Size(bytes))]);
    }
    table
}

/// Formats a setting's effective value, marked as the default unless the topic overrides it.
fn setting<T>(own: Option<T>, effective: Option<T>, show: impl Fn(T) -> String) -> String {
    let value = effective.map_or_else(|| "no limit".to_owned(), show);
    match own {
        Some(_) => value,
        None => format!("{value} (default)"),
    }
}

pub(super) const fn mode(mode: ModeName) -> &'static str {
    match mode {
        ModeName::Leader => "leader",
        ModeName::Gossip => "gossip",
    }
}
