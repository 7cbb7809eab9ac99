//! Discovers the cluster's nodes and creates a client pinned to each.

use futures_util::future::join_all;
use hark_client::url::ServerUrl;
use hark_client::{CallError, Client, Request};
use http_api::{NodeAnswer, StatusAnswer};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

const NODES_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Node {
    pub name: String,
    url: ServerUrl,
    pub client: Client,
}

impl Node {
    fn new(name: String, url: ServerUrl, client: &Client) -> Self {
        Self {
            name,
            client: client.of_servers(vec![url.clone()]),
            url,
        }
    }

    async fn status(&self) -> Result<StatusAnswer, CallError> {
        self.client.ask(&Request::get(&["status"])).await
    }
}

pub(crate) fn named(client: &Client) -> Vec<Node> {
    let urls = client.named().into_iter();
    urls.map(|url| Node::new(url.place().to_owned(), url, client))
        .collect()
}

/// Returns the live nodes that are reachable, at their advertised address or at a `--server` address.
pub(crate) async fn find(client: &Client) -> Outcome<Vec<Node>> {
    let status: StatusAnswer = client.call(&Request::get(&["status"])).await?;
    let cluster = &status.cluster;
    let alive = cluster.nodes.iter().filter(|node| node.liveness == "alive");
    let found = alive
        .take(NODES_MAX)
        .map(|node| reach(client, node, &status));
    let nodes = Vec::from_iter(join_all(found).await.into_iter().flatten());
    if nodes.is_empty() {
        return Err(Failure::failed(
            "none of the cluster's nodes can be reached at their advertised addresses",
        ));
    }
    Ok(nodes)
}

/// Returns the first `--server`, at the address that the user gave, followed by the other reachable nodes.
pub(crate) async fn find_named_first(client: &Client) -> Outcome<Vec<Node>> {
    let status: StatusAnswer = client.call(&Request::get(&["status"])).await?;
    let cluster = &status.cluster;
    let named = client.named().into_iter().take(1);
    let named = named.map(|url| Node::new(format!("node {}", cluster.id), url, client));
    // Rotate the list, so that runs on different machines start with different nodes.
    let (before, after): (Vec<_>, _) = cluster.nodes.iter().partition(|it| it.id < cluster.id);
    let others = after.into_iter().chain(before);
    let others = others.filter(|node| node.id != cluster.id && node.liveness == "alive");
    let found = others
        .take(NODES_MAX - 1)
        .map(|node| reach(client, node, &status));
    let found = join_all(found).await.into_iter().flatten();
    Ok(named.chain(found).collect())
}

async fn reach(client: &Client, node: &NodeAnswer, of: &StatusAnswer) -> Option<Node> {
    let mut first_obstacle = None;
    for url in client.url_of(&node.http).into_iter().chain(client.named()) {
        let found = Node::new(format!("node {}", node.id), url, client);
        let obstacle = match found.status().await.map(|answer| answer.cluster) {
            Ok(it) if it.cluster == of.cluster.cluster && it.id == node.id => return Some(found),
            Ok(_) => format!("{} is another node here", node.http),
            Err(error) => error.to_string(),
        };
        first_obstacle.get_or_insert(obstacle);
    }
    let why = first_obstacle.unwrap_or_default();
    note(&format!("hark: node {} is left out: {why}", node.id));
    None
}

/// Returns each node's gossip redundancy since it started: bytes received per new byte. The ideal is 1.
pub(crate) async fn copies_received(nodes: &[Node]) -> Outcome<Vec<f64>> {
    let mut received = Vec::with_capacity(nodes.len());
    for node in nodes {
        let status: StatusAnswer = node.client.call(&Request::get(&["status"])).await?;
        let (new, again) = (
            status.counters.bytes_copied,
            status.counters.bytes_copied_again,
        );
        received.push((new + again) as f64 / new.max(1) as f64);
    }
    Ok(received)
}

/// Picks a node round-robin, and returns it with a client that starts there and fails over to the others.
pub(crate) fn beginning_at(nodes: &[Node], turn: usize) -> Outcome<(&Node, Client)> {
    let all = from(nodes, turn % nodes.len().max(1));
    let first = *all
        .first()
        .ok_or_else(|| Failure::failed("no node is known"))?;
    let urls = all.iter().map(|node| node.url.clone());
    Ok((first, first.client.of_servers(urls.collect())))
}

/// Returns all nodes, rotated to start at index `first`.
pub(crate) fn from(nodes: &[Node], first: usize) -> Vec<&Node> {
    let (before, after) = nodes.split_at(first.min(nodes.len()));
    after.iter().chain(before).collect()
}
