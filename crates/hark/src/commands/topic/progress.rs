//! `hark topic progress`: the records that each node lacks, and the state of a change of mode or partitions.

use hark_client::Request;
use http_api::{NodeProgressAnswer, ProgressAnswer, SwitchAnswer};
use model::TopicName;
use terminal::context::Context;
use terminal::exit::Outcome;
use terminal::output::{Format, Table};
use terminal::text::{escaped, or_unknown, yes_or_no};
use terminal::time::{ago, rfc3339};

use super::table::mode;

pub(super) async fn show(name: &TopicName, context: &mut Context) -> Outcome {
    let request = Request::get(&["admin", "topics", name.as_str(), "progress"]);
    let progress: ProgressAnswer = context.client.call(&request).await?;
    if context.out.format == Format::Json {
        return context.out.json(&progress);
    }
    let mut sections = vec![headline(&progress), nodes(&progress).text()];
    if let Some(switch) = &progress.switch {
        sections.push(switch_lines(switch, &progress).join("\n"));
    }
    context.out.line(&sections.join("\n\n"))
}

fn headline(progress: &ProgressAnswer) -> String {
    let records: u64 = progress.logs.iter().map(|log| log.records).sum();
    let state = if progress.converged {
        "converged"
    } else {
        "not converged"
    };
    let node = progress.node_names.label(progress.node);
    let period = progress.switch.as_ref().map_or("", |_| " since the change");
    format!(
        "{}: {state}, as seen from node {node}; records{period}: {records}",
        progress.topic
    )
}

fn nodes(progress: &ProgressAnswer) -> Table {
    let mut table = Table::new(&["NODE", "ROLE", "REACHABLE", "HEARD", "LOGS", "BEHIND"]);
    for node in &progress.nodes {
        table.row([
            progress.node_names.label(node.node),
            node.role.to_string(),
            yes_or_no(node.reachable).to_owned(),
            heard(node, progress.time),
            node.logs.len().to_string(),
            behind(node),
        ]);
    }
    table
}

fn heard(node: &NodeProgressAnswer, now: i64) -> String {
    match node.heard {
        _ if node.reachable => "now".to_owned(),
        Some(heard) => ago(heard, now),
        None => "never".to_owned(),
    }
}

/// Formats the total number of records that a node is missing in all logs. A `+` marks a total that excludes logs of
/// unknown state.
fn behind(node: &NodeProgressAnswer) -> String {
    let known: u64 = node.logs.iter().filter_map(|log| log.behind).sum();
    if node.logs.iter().all(|log| log.behind.is_some()) {
        known.to_string()
    } else if known == 0 {
        "?".to_owned()
    } else {
        format!("{known}+")
    }
}

fn switch_lines(switch: &SwitchAnswer, progress: &ProgressAnswer) -> Vec<String> {
    let change = if switch.from == switch.to {
        format!(
            "from {} to {} partitions",
            switch.from_partitions,
            progress.logs.len()
        )
    } else {
        format!("from {} to {} mode", mode(switch.from), mode(switch.to))
    };
    let state = if switch.done { "done" } else { "in progress" };
    let mut lines = vec![format!(
        "the change {change} at {} is {state}",
        rfc3339(switch.time)
    )];

    for node in switch.nodes.iter().filter(|node| node.state != "switched") {
        let label = progress.node_names.label(node.node);
        lines.push(format!("  node {label}: {}", escaped(&node.state)));
    }

    for group in &switch.groups {
        let name = escaped(&group.name);
        let remaining = or_unknown(group.remaining);
        lines.push(format!(
            "  group {name}: earlier records to commit: {remaining}"
        ));
    }
    let unlisted = switch
        .groups_total
        .saturating_sub(switch.groups.len() as u64);
    if unlisted > 0 {
        lines.push(format!("  more groups: {unlisted}"));
    }
    if switch.groups_incomplete {
        lines.push("  groups may be missing, because a coordinator did not respond".to_owned());
    }

    lines
}
