//! The nodes of the cluster, each with a client that talks to it alone.

use client::{Client, Request};
use http_api::StatusAnswer;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

/// Nodes that are read through, at most.
const NODES_MAX: usize = 16;

/// One node.
#[derive(Debug)]
pub(super) struct Node {
    /// Its id, for people.
    pub name: String,
    /// As `host:port`.
    address: String,
    pub client: Client,
}

/// All nodes that are alive and can be reached from here.
pub(super) async fn find(client: &Client) -> Outcome<Vec<Node>> {
    let status: StatusAnswer = client.call(&Request::get(&["status"])).await?;
    let cluster = &status.cluster;
    let alive = cluster.nodes.iter().filter(|node| node.liveness == "alive");
    let mut nodes = Vec::new();
    for node in alive.take(NODES_MAX) {
        let found = Node {
            name: format!("node {}", node.id),
            client: client.of_nodes(&[&node.http])?,
            address: node.http.clone(),
        };
        match found
            .client
            .ask::<StatusAnswer>(&Request::get(&["status"]))
            .await
        {
            Ok(answer) if answer.cluster.cluster == cluster.cluster => nodes.push(found),
            Ok(_) => note(&format!(
                "hark: {} is another cluster's here",
                found.address
            )),
            Err(error) => note(&format!("hark: node {} is left out: {error}", node.id)),
        }
    }
    if nodes.is_empty() {
        return Err(Failure::failed(
            "none of the cluster's nodes can be reached where they say they are",
        ));
    }
    Ok(nodes)
}

/// How often each node got a message of a gossiped topic from others since it has started: once is enough.
pub(super) async fn copies_received(nodes: &[Node]) -> Outcome<Vec<f64>> {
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

/// Clients that each begin at another node, and know all.
pub(super) fn for_writers(nodes: &[Node]) -> Outcome<Vec<Client>> {
    let addresses = |first| {
        from(nodes, first)
            .into_iter()
            .map(|node| node.address.as_str())
    };
    let clients = nodes.iter().enumerate();
    let clients =
        clients.map(|(first, node)| node.client.of_nodes(&Vec::from_iter(addresses(first))));
    Ok(clients.collect::<Result<_, _>>()?)
}

/// All nodes, beginning with this one.
pub(super) fn from(nodes: &[Node], first: usize) -> Vec<&Node> {
    let (before, after) = nodes.split_at(first.min(nodes.len()));
    after.iter().chain(before).collect()
}
