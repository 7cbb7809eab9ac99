//! Output tables of `hark topic`.

use std::collections::BTreeSet;

use http_api::{
    CleanupName, IntegrityName, ModeName, NodeNameMap, TopicAnswer, TopicSummary, TopicsAnswer,
};
use terminal::output::Table;
use terminal::text::escaped;
use terminal::time::rfc3339;
use terminal::units::{Size, Span};

pub(super) fn list(
    TopicsAnswer {
        topics, node_names, ..
    }: &TopicsAnswer,
) -> Table {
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
    for topic in topics {
        // A `+` marks totals that exclude unavailable partitions.
        let more = if topic.unavailable.is_empty() {
            ""
        } else {
            "+"
        };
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

/// Returns the nodes whose replicas of a topic are all in sync, and the nodes with at least one that is not.
fn replicas_by_state(topic: &TopicSummary) -> (Vec<u16>, Vec<u16>) {
    let (mut in_sync, mut behind) = (BTreeSet::new(), BTreeSet::new());
    for partition in &topic.placement {
        let isr: BTreeSet<u16> = partition.isr.iter().copied().collect();
        behind.extend(
            partition
                .replicas
                .iter()
                .copied()
                .filter(|node| !isr.contains(node)),
        );
        in_sync.extend(isr);
    }
    let in_sync = in_sync.difference(&behind).copied().collect();
    (in_sync, behind.into_iter().collect())
}

/// Lists a topic's predecessors, which hold the records from before a change of mode or partition count.
pub(super) fn predecessors(topic: &TopicAnswer) -> Table {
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

pub(super) const ABOUT_LOGS: &str = "Each node writes its own log, which is a partition to readers. Offsets in \
    it begin at the time when the node started to write, so they are large, and they have gaps.";

/// Lists the origin logs of a gossip topic, one for each node that has written to it.
pub(super) fn logs(topic: &TopicAnswer) -> Table {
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
            log.leader.map_or_else(
                || "-".to_owned(),
                |id| format!("node {}", topic.node_names.label(id)),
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

pub(super) fn partitions(topic: &TopicAnswer) -> Table {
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
        // Earlier releases do not report a record count.
        let counted = bounds.map(|(start, end)| end.saturating_sub(start));
        let records = partition.records.or(counted);
        table.row([
            partition.partition.to_string(),
            partition
                .leader
                .map_or_else(|| "-".to_owned(), |id| topic.node_names.label(id)),
            nodes(&topic.node_names, &partition.replicas),
            nodes(&topic.node_names, &partition.isr),
            or_unknown(partition.start),
            or_unknown(partition.end),
            or_unknown(records),
            or_unknown(partition.bytes.map(Size)),
            partition.epoch.to_string(),
            partition
                .leader_http
                .clone()
                .unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    table
}

pub(super) fn publishers(topic: &TopicAnswer) -> Table {
    let mut table = Table::new(&["PUBLISHER", "PROGRAM", "PRODUCER", "MESSAGES", "LAST"]);
    for publisher in &topic.publishers {
        let producer = publisher.producer_id.map(|id| id.to_string());
        table.row([
            publisher.client.clone(),
            publisher
                .agent
                .as_deref()
                .map_or_else(|| "-".to_owned(), |it| escaped(it).into_owned()),
            producer.unwrap_or_else(|| "-".to_owned()),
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

pub(super) fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "?".to_owned(), |value| value.to_string())
}

pub(super) fn summary(topic: &TopicAnswer) -> Table {
    let (own, effective) = (&topic.config, &topic.effective);
    let time = |millis| Span(std::time::Duration::from_millis(millis)).to_string();
    let size = |bytes| Size(bytes).to_string();
    let in_sync_min = setting(
        own.min_isr.map(u64::from),
        effective.min_isr.map(u64::from),
        |copies| copies.to_string(),
    );
    let cleanup = match effective.cleanup {
        Some(CleanupName::Compact) => "compact",
        Some(CleanupName::Delete) | None => "delete",
    };
    let integrity = match effective.integrity {
        Some(IntegrityName::Signed) => "signed",
        Some(IntegrityName::Link) | None => "link",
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
    if let Some((records, bytes)) = topic.records.zip(topic.bytes) {
        let more = if topic.unavailable.is_empty() {
            ""
        } else {
            "+"
        };
        table.row(["records", &format!("{records}{more}")]);
        table.row(["size", &format!("{}{more}", Size(bytes))]);
    }
    table
}

/// Formats a setting's effective value, marked as the default unless the topic overrides it.
fn setting(own: Option<u64>, effective: Option<u64>, show: impl Fn(u64) -> String) -> String {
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
