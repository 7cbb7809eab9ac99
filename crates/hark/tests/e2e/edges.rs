//! Edge nodes as processes.

mod stolen;

use std::net::TcpStream;

use futures_util::future::join_all;
use http_api::NodeAnswer;
use serde_json::json;
use sorted::SortedSet;

use crate::fixtures::{Cluster, Node, node, run};
use crate::until;

const HUBS: usize = 3;

fn edge(hubs: &Cluster, id: usize) -> Node {
    let mut edge = node(&hubs.path(&format!("edge{id}")));
    edge.join(id, &hubs.peers());
    edge.options(["--edge", "--kafka", "off", "--mqtt", "off"]);
    edge
}

async fn start_all(nodes: &mut [Node]) {
    let started = join_all(nodes.iter_mut().map(Node::up)).await;
    started.into_iter().for_each(Result::unwrap);
}

async fn publish(node: &Node, message: String) {
    let body = json!({"topic": "sales", "message": message});
    node.post("/publish", Some(body)).await.unwrap();
}

async fn messages(node: &Node) -> Vec<String> {
    let polled = node
        .get("/poll?topic=sales&from=earliest&max=1000&timeout_ms=0")
        .await
        .unwrap();
    let records = polled["records"].as_array().unwrap().iter();
    records
        .map(|it| it["message"].as_str().unwrap().to_owned())
        .collect()
}

async fn until_has(node: &Node, expected: &SortedSet<String>) {
    until("the node has every message", async || {
        messages(node).await.len() >= expected.len()
    })
    .await;
    let mut found = messages(node).await;
    found.sort_unstable();
    assert!(found.iter().eq(expected), "{found:?}");
}

async fn edges_seen_by(hub: &Node) -> Vec<NodeAnswer> {
    let mut nodes = hub.status().await.unwrap().cluster.nodes;
    nodes.retain(|it| it.edge.is_some());
    nodes
}

#[tokio::test]
async fn three_hubs_and_many_edge_nodes_work_apart_and_together() {
    let count = test_support::scaled(3, 30);
    let mut hubs = Cluster::form(HUBS).await;
    run(&hubs.servers(), "topic create sales --mode gossip").ok();
    run(&hubs.servers(), "topic create orders --partitions 6").ok();
    let mut edges = Vec::from_iter((HUBS..HUBS + count).map(|id| edge(&hubs, id)));
    let mut expected = SortedSet::new();
    start_all(&mut edges).await;
    for (number, edge) in edges.iter().enumerate() {
        assert!(
            TcpStream::connect(edge.peer).is_err(),
            "an edge node listens"
        );
        publish(edge, format!("online {number}")).await;
        expected.insert(format!("online {number}"));
    }
    until_has(&hubs.nodes[0], &expected).await;

    // The hubs without the edge nodes.
    edges.iter_mut().for_each(Node::kill);
    until("all edge nodes are away", async || {
        let seen = edges_seen_by(&hubs.nodes[0]).await;
        seen.iter().filter(|it| it.liveness == "away").count() == count
    })
    .await;
    assert!(
        edges_seen_by(&hubs.nodes[0])
            .await
            .iter()
            .all(|it| it.role == "learner" && !it.fenced)
    );
    run(&hubs.servers(), "pub orders meanwhile").ok();
    run(&hubs.servers(), "topic create later").ok();
    let status = hubs.nodes[0].status().await.unwrap();
    assert_eq!(
        (status.partitions_lacking, status.partitions_unavailable),
        (0, 0)
    );

    // The edge nodes without the hubs.
    start_all(&mut edges).await;
    hubs.nodes.iter_mut().for_each(Node::kill);
    for (number, edge) in edges.iter().enumerate() {
        publish(edge, format!("offline {number}")).await;
        expected.insert(format!("offline {number}"));
        assert!(edge.status().await.unwrap().unsent_messages >= 1);
    }

    start_all(&mut hubs.nodes).await;
    for node in hubs.nodes.iter().chain(edges.first()) {
        until_has(node, &expected).await;
    }
    until("the hub knows that everything is sent", async || {
        let seen = edges_seen_by(&hubs.nodes[0]).await;
        seen.iter().all(|it| {
            it.liveness == "alive" && it.edge.is_some_and(|it| it.unsent_messages == Some(0))
        })
    })
    .await;
}

#[tokio::test]
async fn an_edge_node_waits_for_its_cluster_and_keeps_its_role() {
    let mut hubs = Cluster::new(1);
    let mut edge = edge(&hubs, 1);
    edge.start().unwrap();
    until("the edge node waits", async || {
        edge.printed().contains("no cluster yet")
    })
    .await;
    hubs.introduce();
    hubs.node(0).up().await.unwrap();
    edge.ready().await.unwrap();
    hubs.node(0).stop().await.unwrap();
    assert_eq!(edges_seen_by(&edge).await[0].role, "learner");
    edge.stop().await.unwrap();

    let mut as_hub = node(&edge.data);
    let (_, printed) = as_hub.refused().await.unwrap();
    assert!(printed.contains("belongs to an edge node"), "{printed}");
}

#[tokio::test]
async fn a_hub_that_restarts_as_an_edge_node_gives_up_its_vote_and_its_replicas() {
    let mut cluster = Cluster::form(4).await;
    run(&cluster.servers(), "topic create orders --partitions 8").ok();
    run(&cluster.servers(), "pub orders before").ok();
    let nodes = cluster.nodes[0].status().await.unwrap().cluster.nodes;
    let voter = usize::from(nodes.iter().find(|it| it.role == "voter").unwrap().id);
    cluster.node(voter).stop().await.unwrap();
    cluster.node(voter).options(["--edge"]);
    cluster.node(voter).up().await.unwrap();

    let hub = &cluster.nodes[(voter + 1) % 4];
    until("the hubs have taken over", async || {
        let replicas = hub.get("/replicas/orders").await.unwrap();
        let mut partitions = replicas["partitions"].as_array().unwrap().iter();
        let holds = partitions.any(|it| it["replicas"].as_array().unwrap().contains(&json!(voter)));
        !holds
            && edges_seen_by(hub)
                .await
                .iter()
                .any(|it| it.role == "learner")
    })
    .await;
    let read = run(
        &cluster.nodes[voter].url(),
        "sub orders --from earliest -n 1",
    )
    .ok();
    assert_eq!(read, "before\n");
}
