//! Queries the nodes of a local cluster, and prints the output of `hark local`.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use files::data_directory::ADMIN_TOKEN;
use futures_util::future::OptionFuture;
use hark_client::{Access, Client, Login, Request};
use http_api::{NodeAnswer, StatusAnswer};
use model::NodeId;
use serde::Serialize;
use serde_json::json;
use sorted::SortedMap;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::{Format, Out, Table};
use terminal::text::{counted, or_dash};
use user_input::access::read_secret;

use super::cluster::{LocalCluster, LocalNode};
use super::{NODE_TIMEOUT, forming};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that `hark local start` waits for a node that already serves reads to register with the cluster, after
/// which the node accepts writes too.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);
const LOG_LINES: usize = 40;

#[derive(Debug, Serialize)]
struct ClusterStatus {
    controller: Option<u16>,
    nodes: Vec<LocalNodeStatus>,
}

#[derive(Debug, Serialize)]
struct LocalNodeStatus {
    id: u16,
    running: bool,
    pid: Option<i32>,
    http: String,
    /// The address for Kafka clients, if the node responded.
    kafka: Option<String>,
    /// The address for MQTT clients, if the node responded.
    mqtt: Option<String>,
    peer: String,
    data: String,
    controller: bool,
    /// The cluster's view of the node, if any node responded.
    cluster: Option<NodeAnswer>,
}

pub(crate) async fn formed(
    cluster: &mut LocalCluster,
    timeout: Duration,
    out: &mut Out,
) -> Outcome {
    let begun = Instant::now();
    forming::wait(cluster, timeout).await?;
    if out.format == Format::Json {
        return status(cluster, out).await;
    }
    let took = begun.elapsed();
    let first = cluster.nodes().next().map(|node| ask(cluster, node));
    let status = OptionFuture::from(first).await.flatten();
    out.line(&try_out(cluster, status.as_ref(), took))
}

/// Waits until a node responds, and then briefly until it has registered with the cluster. Prints that it has started.
pub(crate) async fn print_started(cluster: &LocalCluster, id: NodeId, out: &mut Out) -> Outcome {
    let node = cluster.node(id)?;
    let mut text = format!("started node {id} on http://{}", node.http);
    if let Some(what) = registered(cluster, node).await? {
        text += &format!("; it answers readers, and waits for {what}");
    }
    out.show_text(&json!({ "started": [id.0] }), || text)
}

/// Waits for a node to respond and be registered. Returns what it is still waiting for, if anything.
async fn registered(cluster: &LocalCluster, node: &LocalNode) -> Outcome<Option<String>> {
    let begun = Instant::now();
    loop {
        match ask(cluster, node).await {
            Some(status) if status.waits_for.is_none() => return Ok(None),
            Some(status) if begun.elapsed() >= REGISTRATION_TIMEOUT => return Ok(status.waits_for),
            None if !node.is_running() => return Err(ended(cluster, node)),
            None if begun.elapsed() >= NODE_TIMEOUT => {
                let id = node.id();
                let logs = cluster.command(&format!("logs {}", id.argument()));
                let why =
                    format!("node {id} has not answered within {NODE_TIMEOUT:?}; see `{logs}`");
                return Err(Failure::failed(why));
            }
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

pub(crate) async fn status(cluster: &LocalCluster, out: &mut Out) -> Outcome {
    let statuses = fetch_statuses(cluster).await;
    // Use the most current view: one with a controller, then the highest revision.
    let known = statuses
        .values()
        .max_by_key(|status| (status.cluster.controller.is_some(), status.cluster.revision));
    let controller = known.and_then(|status| status.cluster.controller);
    let nodes = cluster.nodes().map(|node| LocalNodeStatus {
        id: node.id().0,
        running: node.is_running(),
        pid: node.pid(),
        http: format!("http://{}", node.http),
        kafka: statuses.get(&node.id().0).and_then(|it| it.kafka.clone()),
        mqtt: statuses.get(&node.id().0).and_then(|it| it.mqtt.clone()),
        peer: node.peer.to_string(),
        data: cluster.data(node).display().to_string(),
        controller: controller == Some(node.id().0),
        cluster: known.and_then(|status| status.cluster.node(node.id().0).cloned()),
    });
    let answer = ClusterStatus {
        controller,
        nodes: nodes.collect(),
    };
    out.show(&answer, || table(&answer))
}

/// Reports that these nodes were stopped. `how` is `stopped` or `killed`.
pub(crate) fn print_stopped(how: &str, ids: &[NodeId], wiped: bool, out: &mut Out) -> Outcome {
    let ids: Vec<u16> = ids.iter().map(|id| id.0).collect();
    let names: Vec<String> = ids.iter().map(u16::to_string).collect();
    let what = match names.as_slice() {
        [] => "no node was running".to_owned(),
        [one] => format!("{how} node {one}"),
        several => format!("{how} nodes {}", several.join(", ")),
    };
    let data = if wiped { "; their data is removed" } else { "" };
    out.show_text(&json!({ "stopped": ids }), || what + data)
}

/// Prints a node's standard output and error, and then the end of its log file.
pub(crate) fn logs(cluster: &LocalCluster, node: &LocalNode, out: &mut Out) -> Outcome {
    let output = std::fs::read_to_string(cluster.output_file(node)).unwrap_or_default();
    output.lines().try_for_each(|line| out.line(line))?;
    let Some(log) = newest_log(cluster, node)? else {
        return Ok(());
    };
    let text = std::fs::read(&log).while_doing(format_args!("read {}", log.display()))?;
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    let last = lines.iter().skip(lines.len().saturating_sub(LOG_LINES));
    last.copied().try_for_each(|line| out.line(line))
}

fn newest_log(cluster: &LocalCluster, node: &LocalNode) -> Outcome<Option<std::path::PathBuf>> {
    let dir = cluster.data(node).join("logs");
    let Ok(entries) = std::fs::read_dir(&dir) else {
        return Ok(None);
    };
    let mut logs = Vec::new();
    for entry in entries {
        let entry = entry.while_doing(format_args!("list {}", dir.display()))?;
        let changed = entry.metadata().and_then(|data| data.modified());
        logs.push((changed.ok(), entry.path()));
    }
    Ok(logs.into_iter().max().map(|(_, path)| path))
}

pub(crate) async fn fetch_statuses(cluster: &LocalCluster) -> SortedMap<u16, StatusAnswer> {
    let asked = cluster.nodes().filter(|node| node.is_running());
    let asked = asked.map(async |node| Some((node.id().0, ask(cluster, node).await?)));
    let answers = futures_util::future::join_all(asked).await;
    answers.into_iter().flatten().collect()
}

/// Requests a node's status with its admin token, which works whether or not login is required.
async fn ask(cluster: &LocalCluster, node: &LocalNode) -> Option<StatusAnswer> {
    let token = read_secret(&cluster.data(node).join(ADMIN_TOKEN));
    let access = Access {
        login: token.ok().map(Login::Token),
        ..Access::default()
    };
    let client = Client::with_access(&format!("http://{}", node.http).into(), access).ok()?;
    let request = Request::get(&["status"]);
    let answer = tokio::time::timeout(STATUS_TIMEOUT, client.ask(&request)).await;
    answer.ok()?.ok()
}

/// Returns the error for a node that exited during startup, with its output.
pub(crate) fn ended(cluster: &LocalCluster, node: &LocalNode) -> Failure {
    let output = std::fs::read_to_string(cluster.output_file(node)).unwrap_or_default();
    Failure::failed(format!(
        "node {} has ended; its data is in {}, and it said:\n{}",
        node.id(),
        cluster.data(node).display(),
        output.trim()
    ))
}

/// Returns the text that lists the nodes of a newly formed cluster, and commands to try on it. `status` is the status
/// of the first node.
pub fn try_out(cluster: &LocalCluster, status: Option<&StatusAnswer>, took: Duration) -> String {
    let mut servers = cluster.nodes().map(|node| node.http.to_string());
    let first = servers.next().unwrap_or_default();
    let others: Vec<String> = servers.collect();
    let mut text = format!(
        "{}, formed in {:.1} s:\n",
        counted(others.len() as u64 + 1, "node"),
        took.as_secs_f64()
    );

    for node in cluster.nodes() {
        let _ = writeln!(text, "  node {}  http://{}", node.id(), node.http);
    }
    if let Some(address) = status.and_then(|it| it.kafka.as_ref()) {
        let _ = writeln!(text, "Kafka clients connect to {address}.");
    }
    if let Some(address) = status.and_then(|it| it.mqtt.as_ref()) {
        let _ = writeln!(text, "MQTT clients connect to {address}.");
    }

    let last = others.last().unwrap_or(&first);
    let id = cluster
        .nodes()
        .next()
        .map_or(NodeId(0), LocalNode::id)
        .argument();
    let _ = write!(
        text,
        "\nOpen any node in a browser, or try:\n  \
         hark --server {first} topic create orders --partitions 12\n  \
         echo hello | hark --server {first} pub orders\n  \
         hark --server {last} sub orders --from earliest --count 1\n  \
         {} && {} && {}\n  \
         {}",
        cluster.command(&format!("kill {id}")),
        cluster.command("status"),
        cluster.command(&format!("start {id}")),
        cluster.command("down")
    );
    text
}

fn table(answer: &ClusterStatus) -> Table {
    let mut table = Table::new(&[
        "NODE", "PROCESS", "HTTP", "LIVENESS", "ROLE", "KAFKA", "MQTT", "DATA",
    ]);
    for node in &answer.nodes {
        let process = match node.pid {
            Some(pid) => pid.to_string(),
            None => "not running".to_owned(),
        };
        let view = |get: fn(&NodeAnswer) -> &str| node.cluster.as_ref().map_or("-", get).to_owned();
        let role = if node.controller {
            "controller".to_owned()
        } else {
            view(|it| &it.role)
        };

        table.row([
            node.id.to_string(),
            process,
            node.http.clone(),
            view(|it| &it.liveness),
            role,
            or_dash(node.kafka.as_ref()),
            or_dash(node.mqtt.as_ref()),
            node.data.clone(),
        ]);
    }
    table
}
