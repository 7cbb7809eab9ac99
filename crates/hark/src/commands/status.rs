//! `hark status`: shows a node's state and its view of the cluster.

use std::time::Duration;

use hark_client::Request;
use http_api::{CountersAnswer, StatusAnswer};
use model::NodeId;
use node::majority;
use terminal::advice;
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::{Format, Table, note};
use terminal::text::counted;
use terminal::time::{rfc3339, rough};
use terminal::units::Size;

use super::node::{cluster_rows, nodes_table};

pub(crate) async fn run(mut context: Context) -> Outcome {
    let request = Request::get(&["status"]);
    let status: StatusAnswer = match context.client.ask(&request).await {
        Ok(status) => status,
        // Do not retry: the user may be investigating why this node does not start.
        Err(error) if error.code() == Some(model::ErrorCode::NotRegistered) => {
            return Err(error.into());
        }
        Err(_) => context.client.call(&request).await?,
    };

    if context.out.format == Format::Json {
        context.out.json(&status)?;
    } else {
        let summary = advice::adapt(&table(&status).text(), &context.program);
        context.out.line(&summary)?;
        context.out.line("")?;
        context.out.line(&nodes_table(&status.cluster).text())?;
        if let Some(lost) = lost_majority(&status) {
            context.out.line("")?;
            context.out.line(&advice::adapt(&lost, &context.program))?;
        }
    }
    context.out.flush()?;
    for warning in &status.warnings {
        note(&format!("warning: {warning}"));
    }

    // Edge nodes are expected to be disconnected at times, so a disconnected one counts as healthy. The exception is
    // one that reports a problem in `reason`, such as being refused by the hubs.
    let is_healthy = status.cluster.has_majority || (is_away(&status) && status.reason.is_none());
    if !is_healthy {
        // The explanation has already been printed.
        return Err(Failure::new(Exit::NoMajority, ""));
    }
    Ok(())
}

fn table(status: &StatusAnswer) -> Table {
    let counters = &status.counters;
    let uptime = rough(Duration::from_millis(status.uptime_ms));
    let kafka = status.kafka.as_deref().unwrap_or("not supported");
    let mqtt = status.mqtt.as_deref().unwrap_or("not supported");
    let rows: [(&str, String); 23] = [
        ("version", status.version.clone()),
        ("health", health(status)),
        ("clients", protection(status)),
        ("kafka", kafka.to_owned()),
        ("mqtt", mqtt.to_owned()),
        ("store", format!("{}, {}", status.store, status.storage_id)),
        ("disk", disk(status)),
        (
            "running",
            format!("{uptime}, since {}", rfc3339(status.started)),
        ),
        ("topics", status.topics.to_string()),
        (
            "partitions",
            format!("{}, {} led here", status.partitions, status.partitions_led),
        ),
        ("copies", copies(status)),
        ("unsent", unsent(status)),
        ("subscriptions", subscriptions(status)),
        ("read recently", topic_list(&status.recent_reads)),
        ("groups", format!("{} coordinated here", status.groups)),
        ("connections", status.connections.to_string()),
        (
            "published",
            traffic(counters.records_published, counters.bytes_published),
        ),
        (
            "delivered",
            traffic(counters.records_delivered, counters.bytes_delivered),
        ),
        ("failed", counters.publishes_failed.to_string()),
        ("commits", counters.commits.to_string()),
        ("calls", calls(counters)),
        ("waiting polls", counters.polls_waiting.to_string()),
        ("in flight", Size(counters.bytes_in_flight).to_string()),
    ];

    let mut table = Table::new(&["NODE", &status.node]);
    cluster_rows(&status.cluster)
        .into_iter()
        .chain(rows)
        .for_each(|(name, value)| table.row([name, &value]));
    table
}

/// Formats the login and TLS modes. Earlier releases support neither and omit both fields.
fn protection(status: &StatusAnswer) -> String {
    let login = match status.login.as_deref().unwrap_or("off") {
        "off" => "off (no user: every client may do everything)",
        "optional" => "optional (rules for anonymous)",
        other => other,
    };
    let until = status
        .certificate_expires
        .map(|end| format!(" (certificate until {})", rfc3339(end)));
    let tls = status.tls.as_deref().unwrap_or("off");
    format!("login {login}, TLS {tls}{}", until.unwrap_or_default())
}

fn health(status: &StatusAnswer) -> String {
    let own = &status.health;
    let mut text = match (&status.reason, &status.waits_for) {
        (Some(reason), _) if own == "ok" => reason.clone(),
        (Some(reason), _) => format!("{own}: {reason}"),
        (None, _) if is_away(status) => format!("{own}; {}", majority::AWAY),
        (None, Some(what)) => format!("{own}, read only: waiting for {what}"),
        (None, None) if !status.cluster.has_majority => {
            format!("{own}, but no majority of the voters answers")
        }
        (None, None) => own.to_string(),
    };

    for clock in &status.clocks_off {
        let by = rough(Duration::from_millis(clock.ahead_ms.unsigned_abs()));
        let way = if clock.ahead_ms < 0 {
            "behind"
        } else {
            "ahead of"
        };
        let node = status.cluster.node_label(clock.node);
        text = format!("{text}; the clock of node {node} is {by} {way} the others");
    }

    if status.partitions_unavailable > 0 && !is_away(status) {
        let count = status.partitions_unavailable;
        let total = status.partitions;
        let away = counted(count, "partition");
        let away = format!(
            "{away} of {total} cannot be read or written: {}",
            down(status)
        );
        // Replace "ok" instead of appending to it: a row that starts with "ok" would hide the unavailable partitions.
        text = match text.as_str() {
            "ok" => away,
            _ => format!("{text}; {away}"),
        };
    }

    let failures = storage_failures(status).join("; ");
    if failures.is_empty() {
        text
    } else if text == "ok" {
        format!("ok, but {failures}")
    } else {
        format!("{text}; {failures}")
    }
}

fn is_away(status: &StatusAnswer) -> bool {
    let own = status.cluster.node(status.cluster.id);
    own.is_some_and(|it| it.edge.is_some()) && !status.cluster.has_majority
}

fn disk(status: &StatusAnswer) -> String {
    let own = status.cluster.node(status.cluster.id);
    match own.and_then(|node| node.disk) {
        Some(disk) => {
            let used = Size(disk.used_bytes);
            let free = Size(disk.free_bytes);
            format!("{used} used, {free} free")
        }
        None => "not known".to_owned(),
    }
}

fn storage_failures(status: &StatusAnswer) -> Vec<String> {
    let nodes = status.cluster.nodes.iter();
    let others = nodes.filter(|node| node.id != status.cluster.id);
    let label = |id| status.cluster.node_label(id);
    let storage_failures = others.filter_map(|node| match node.health.as_deref() {
        Some("disk_full") => Some(format!("the disk of node {} is full", label(node.id))),
        Some("disk_slow") => Some(format!(
            "the disk of node {} hangs or is very slow",
            label(node.id)
        )),
        Some("stopped") => Some(format!("the store of node {} has stopped", label(node.id))),
        _ => None,
    });
    storage_failures.collect()
}

fn down(status: &StatusAnswer) -> String {
    let nodes = status.cluster.nodes.iter();
    let down = nodes.filter(|node| node.fenced || node.liveness == "down");
    let ids: Vec<String> = down
        .map(|node| status.cluster.node_label(node.id))
        .collect();
    match ids.as_slice() {
        [] => "no node leads them".to_owned(),
        [one] => format!("node {one} is down"),
        ids => format!("nodes {} are down", ids.join(", ")),
    }
}

/// Explains a lost majority, unless the health row already shows that the node is waiting.
fn lost_majority(status: &StatusAnswer) -> Option<String> {
    if status.cluster.has_majority || status.waits_for.is_some() || is_away(status) {
        return None;
    }
    let silent = status.cluster.silent_voters.iter().copied().map(NodeId);
    let lost = majority::lost(&silent.collect::<Vec<_>>());
    let mut lost = redact::mentions::name_nodes(&lost, |id| status.cluster.node_name(id));
    if let Some(first) = lost.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    Some(format!("{lost}."))
}

fn unsent(status: &StatusAnswer) -> String {
    let unsent = counted(status.unsent_messages, "gossip message");
    match status.discarded_messages {
        0 => unsent,
        discarded => format!("{unsent}; {discarded} were deleted before another node had them"),
    }
}

fn subscriptions(status: &StatusAnswer) -> String {
    let mut explicit = status.subscriptions.clone();
    explicit.retain(|topic| !status.recent_reads.contains(topic));
    topic_list(&explicit)
}

fn topic_list(topics: &[String]) -> String {
    match topics {
        [] => "none".to_owned(),
        topics => topics.join(", "),
    }
}

fn copies(status: &StatusAnswer) -> String {
    let away = status.partitions_unavailable;
    match status.partitions_lacking {
        0 if away > 0 => format!("{} without a live replica", counted(away, "partition")),
        0 if !status.cluster.has_majority => "not known without a majority".to_owned(),
        0 => "all in sync".to_owned(),
        1 => "1 partition is under-replicated; see `hark topic describe TOPIC`".to_owned(),
        lacking => {
            format!("{lacking} partitions are under-replicated; see `hark topic describe TOPIC`")
        }
    }
}

fn calls(counters: &CountersAnswer) -> String {
    format!(
        "{} to other nodes ({} failed), {} from them",
        counters.calls_sent, counters.calls_failed, counters.calls_answered
    )
}

fn traffic(records: u64, bytes: u64) -> String {
    format!("{}, {}", counted(records, "record"), Size(bytes))
}
