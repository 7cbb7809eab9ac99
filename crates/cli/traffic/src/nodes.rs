//! Discovers the cluster's nodes and creates a client pinned to each.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use hark_client::url::ServerUrl;
use hark_client::{CallError, Client, Request};
use http_api::{ClusterAnswer, NodeAnswer, StatusAnswer};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use tokio::time::timeout;

const NODES_MAX: usize = 16;
const NAME_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub struct Node {
    /// The node's label in logs and in JSON: `node 2`, or an address.
    pub name: String,
    /// The name that the node was started with.
    given_name: Option<String>,
    url: ServerUrl,
    pub client: Client,
}

impl Node {
    fn new(name: String, url: ServerUrl, client: &Client) -> Self {
        Self {
            name,
            given_name: None,
            client: client.of_servers(vec![url.clone()]),
            url,
        }
    }

    fn member(id: u16, of: &StatusAnswer, url: ServerUrl, client: &Client) -> Self {
        Self {
            given_name: of.cluster.node_name(id).map(str::to_owned),
            ..Self::new(format!("node {id}"), url, client)
        }
    }

    async fn status(&self) -> Result<StatusAnswer, CallError> {
        self.client.ask(&Request::get(&["status"])).await
    }
}

/// Returns the servers given with `--server`. A server that does not report its name promptly is labelled with its
/// address.
pub async fn named(client: &Client) -> Vec<Node> {
    let nodes = client.named().into_iter().map(async |url| {
        let mut node = Node::new(url.place().to_owned(), url, client);
        if let Ok(Ok(status)) = timeout(NAME_TIMEOUT, node.status()).await {
            let cluster = status.cluster;
            node.given_name = cluster.node_name(cluster.id).map(str::to_owned);
        }
        node
    });
    join_all(nodes).await
}

/// Returns the nodes with these names or ids. Fails unless all of them can be reached.
pub async fn select(client: &Client, wanted: &[String]) -> Outcome<Vec<Node>> {
    let status: StatusAnswer = client.call(&Request::get(&["status"])).await?;
    let mut selected = Vec::new();
    for text in wanted {
        let node = resolve(text, &status.cluster)?;
        let reached = reach(client, node, &status).await.map_err(|why| {
            let node = status.cluster.node_label(node.id);
            Failure::failed(format!(
                "--node: cannot reach node {node}; start it, or add its address to --server: {why}"
            ))
        });
        selected.push(reached?);
    }
    Ok(selected)
}

fn resolve<'a>(text: &str, cluster: &'a ClusterAnswer) -> Outcome<&'a NodeAnswer> {
    let why = match cluster.find_nodes(text)[..] {
        [node] => return Ok(node),
        [] => format!("no node has the name or id '{text}'"),
        _ => format!("several nodes are named '{text}', so use an id"),
    };
    let known = cluster.nodes.iter().map(|node| match &node.name {
        Some(name) => format!("{name} ({})", node.id),
        None => node.id.to_string(),
    });
    let known = Vec::from_iter(known).join(", ");
    Err(Failure::refused(format!(
        "--node: {why}; the nodes are {known}"
    )))
}

/// Returns a map from each node's label ([`Node::name`]) to the name that it was given. Omits nodes without a name.
pub fn names(nodes: &[Node]) -> BTreeMap<String, String> {
    let named = nodes
        .iter()
        .filter_map(|it| Some((it.name.clone(), it.given_name.clone()?)));
    named.collect()
}

/// Returns up to `NODES_MAX` live nodes that are reachable, at their advertised address or at a `--server` address.
/// Omits edge nodes, except the one that answers the status request.
pub async fn find(client: &Client) -> Outcome<Vec<Node>> {
    let status: StatusAnswer = client.call(&Request::get(&["status"])).await?;
    let cluster = &status.cluster;
    let alive = cluster
        .nodes
        .iter()
        .filter(|node| node.liveness == "alive" && (node.edge.is_none() || node.id == cluster.id));
    let found = alive
        .take(NODES_MAX)
        .map(|node| reach_or_note(client, node, &status));
    let nodes = Vec::from_iter(join_all(found).await.into_iter().flatten());
    if nodes.is_empty() {
        return Err(Failure::failed(
            "none of the cluster's nodes can be reached at their advertised addresses; add their addresses to --server",
        ));
    }
    Ok(nodes)
}

/// Returns the first `--server`, at the address that the user gave, followed by the other reachable nodes.
pub async fn find_named_first(client: &Client) -> Outcome<Vec<Node>> {
    let status: StatusAnswer = client.call(&Request::get(&["status"])).await?;
    let cluster = &status.cluster;
    let named = client.named().into_iter().take(1);
    let named = named.map(|url| Node::member(cluster.id, &status, url, client));
    // Continue in id order after the first server, so that runs with different first servers use the other nodes in
    // different orders.
    let (before, after): (Vec<_>, _) = cluster.nodes.iter().partition(|it| it.id < cluster.id);
    let others = after.into_iter().chain(before);
    let others = others
        .filter(|node| node.id != cluster.id && node.liveness == "alive" && node.edge.is_none());
    let found = others
        .take(NODES_MAX - 1)
        .map(|node| reach_or_note(client, node, &status));
    let found = join_all(found).await.into_iter().flatten();
    Ok(named.chain(found).collect())
}

async fn reach_or_note(client: &Client, node: &NodeAnswer, of: &StatusAnswer) -> Option<Node> {
    let reached = reach(client, node, of).await;
    let label = of.cluster.node_label(node.id);
    let left_out = |why: &String| note(&format!("hark: node {label} is left out: {why}"));
    reached.inspect_err(left_out).ok()
}

/// Connects to a node at its advertised address, or else at a `--server` address. If all attempts fail, returns the
/// first error.
async fn reach(client: &Client, node: &NodeAnswer, of: &StatusAnswer) -> Result<Node, String> {
    let mut first_obstacle = None;
    for url in client.url_of(&node.http).into_iter().chain(client.named()) {
        let found = Node::member(node.id, of, url, client);
        let obstacle = match found.status().await.map(|answer| answer.cluster) {
            Ok(it) if it.cluster == of.cluster.cluster && it.id == node.id => return Ok(found),
            Ok(_) => format!("{} is another node here", node.http),
            // Keep only the first line of the error. The remaining lines give advice about `--server`, which is not the
            // problem here.
            Err(error) => error.to_string().lines().take(1).collect(),
        };
        first_obstacle.get_or_insert(obstacle);
    }
    Err(first_obstacle.unwrap_or_default())
}

/// Returns each node's gossip redundancy since it started: bytes received per new byte. The ideal is 1.
pub async fn copies_received(nodes: &[Node]) -> Outcome<Vec<f64>> {
    let mut received = Vec::with_capacity(nodes.len());
    for node in nodes {
        let status: StatusAnswer = node.client.call(&Request::get(&["status"])).await?;
        let new = status.counters.bytes_copied;
        let again = status.counters.bytes_copied_again;
        received.push((new + again) as f64 / new.max(1) as f64);
    }
    Ok(received)
}

/// Returns the node at index `turn`, modulo the number of nodes, with a client that starts at that node and fails over
/// to the others.
pub(crate) fn beginning_at(nodes: &[Node], turn: usize) -> Outcome<(&Node, Client)> {
    let all = from(nodes, turn % nodes.len().max(1));
    let first = *all
        .first()
        .ok_or_else(|| Failure::failed("no node is known"))?;
    let urls = all.iter().map(|node| node.url.clone());
    Ok((first, first.client.of_servers(urls.collect())))
}

/// Returns all nodes, rotated to start at index `first`.
pub fn from(nodes: &[Node], first: usize) -> Vec<&Node> {
    let (before, after) = nodes.split_at(first.min(nodes.len()));
    after.iter().chain(before).collect()
}
