//! Every node knows the names of all nodes, and resolves them to ids.

use std::sync::Arc;

use broker::NodeIdSyntax::{Lenient, Strict};
use broker::{BrokerOptions, NodeIdSyntax};
use model::NodeId;
use test_broker::{eventually, options};

use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::topic;

fn named(name: &str) -> BrokerOptions {
    BrokerOptions {
        node_name: (!name.is_empty()).then(|| name.to_owned()),
        ..options()
    }
}

/// Starts a node for each name, and waits until all nodes know all names. An empty name means an unnamed node.
async fn cluster(names: &[&str]) -> (Arc<Hub>, Vec<ClusterNode>) {
    let hub = Hub::new(1);
    let mut nodes = Vec::new();
    for (id, name) in (0..).map(NodeId).zip(names) {
        hub.register(id);
        nodes.push(hub.start(id, named(name)).await);
    }
    for node in &nodes {
        until_known(node, names).await;
    }
    (hub, nodes)
}

async fn until_known(node: &ClusterNode, names: &[&str]) {
    eventually(&format!("node {} knows {names:?}", node.id), || {
        let known = node.node_names();
        let mut expected = (0..).map(NodeId).zip(names);
        expected.all(|(id, name)| known.of(id).unwrap_or_default() == *name)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn ids_and_names_resolve_to_one_node_or_fail() {
    let (_hub, nodes) =
        cluster(&["A", "twin", "twin", "011", "100", "0", "42", "a", "Web", ""]).await;
    let names = nodes[9].node_names();
    let cases: [(&str, NodeIdSyntax, Result<u16, &str>); 17] = [
        ("A", Strict, Ok(0)),
        ("a", Strict, Ok(7)),
        ("WEB", Strict, Ok(8)),
        ("twin", Lenient, Err("use one of their ids: 1, 2")),
        ("011", Strict, Ok(3)),
        ("100", Strict, Ok(4)),
        ("0", Strict, Ok(0)),
        ("42", Strict, Ok(6)),
        ("0b101010", Strict, Ok(42)),
        ("0b11", Strict, Ok(3)),
        ("101", Strict, Ok(101)),
        ("101", Lenient, Ok(5)),
        ("007", Lenient, Ok(7)),
        ("010", Strict, Err("no node has the name or id '010'")),
        ("+3", Lenient, Err("no node has")),
        ("65536", Lenient, Err("no node has")),
        (
            "B",
            Lenient,
            Err("the nodes are A (0), twin (1), twin (2), 011 (3)"),
        ),
    ];
    for (text, syntax, expected) in cases {
        match (names.resolve(text, syntax), expected) {
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
            (resolved, _) => assert_eq!(resolved.ok(), expected.ok().map(NodeId), "{text}"),
        }
    }
    let shown = Vec::from_iter(names.unambiguous().into_values());
    assert_eq!(shown, ["A", "011", "100", "42", "a", "Web"]);
}

#[tokio::test(start_paused = true)]
async fn names_of_nodes_that_are_down_are_stored_and_relayed() {
    let (hub, mut nodes) = cluster(&["A", "B", "C"]).await;
    hub.forget(NodeId(2));
    nodes.pop();
    let crashed = hub.crash(nodes.remove(1));
    hub.part([NodeId(1)]);
    let renamed = hub.restart(crashed, named("Z")).await;
    until_known(&renamed, &["A", "Z", "C"]).await;

    hub.part([]);
    hub.register(NodeId(3));
    let new = hub.start(NodeId(3), options()).await;
    for node in [&nodes[0], &new] {
        until_known(node, &["A", "Z", "C", ""]).await;
    }
    assert!(new.resolve_node("B", Lenient).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_new_disk_recovers_its_subscriptions_under_its_new_name() {
    let (hub, mut nodes) = cluster(&["A", "B"]).await;
    let topics = [topic("news")];
    nodes[0]
        .subscribe_node(&topics, Some(NodeId(1)), true)
        .await
        .unwrap();
    // Restarting the other node too resets the exchange, as a new incarnation does in a real cluster.
    hub.forget(NodeId(1));
    nodes.pop();
    let crashed = hub.crash(nodes.remove(0));
    let replaced = hub.start(NodeId(1), named("C")).await;
    let first = hub.restart(crashed, named("A")).await;
    until_known(&first, &["A", "C"]).await;
    assert_eq!(replaced.monitor().status().subscriptions, topics);
}
