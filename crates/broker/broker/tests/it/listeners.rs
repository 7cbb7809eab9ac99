//! Nodes learn the addresses that other nodes advertise for their extra client ports.

use model::NodeId;
use sorted::SortedMap;
use test_broker::eventually;

use crate::cluster::{ClusterNode, Hub};

fn address(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

fn advertise(node: &ClusterNode, addresses: &[&str]) {
    let addresses = addresses.iter().map(|it| address(it));
    node.advertise_listeners(addresses.collect());
}

async fn until_known(node: &ClusterNode, index: usize, addresses: &[&str]) {
    let addresses = addresses.iter().map(|it| address(it));
    let expected = SortedMap::from_iter((0..).map(NodeId).zip(addresses));
    eventually(&format!("node {} knows {expected:?}", node.id), || {
        node.listener_addresses(index) == expected
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn listeners_are_matched_by_position() {
    let (hub, nodes) = Hub::of(3).await;
    let version = hub.catalog().version();
    advertise(&nodes[0], &["a:1", "a:2"]);
    advertise(&nodes[1], &["", "b:2"]);
    advertise(&nodes[2], &[]);
    until_known(&nodes[0], 0, &["a:1", "", ""]).await;
    until_known(&nodes[1], 1, &["a:2", "b:2", ""]).await;
    assert_eq!(hub.catalog().version(), version);
}
