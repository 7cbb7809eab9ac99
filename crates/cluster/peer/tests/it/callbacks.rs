//! A hub calls an edge node over a connection that the edge node has opened.

use bytes::Bytes;
use catalog::{Encryption, PeerIdentity};
use model::NodeId;
use peer::{CallError, DeliveryState, PeerSecurity, Service};
use tokio::task::JoinHandle;

use crate::node::{Node, TIMEOUT, claim, eventually};

const HUB: NodeId = NodeId(1);
const EDGE: NodeId = NodeId(2);

async fn edge(boot: u8) -> Node {
    let boot = catalog::edge_boot_id(catalog::new_boot_id([boot; 16], Encryption::Off));
    Node::start(
        PeerIdentity {
            boot,
            ..claim(EDGE.0)
        },
        PeerSecurity::loopback(),
    )
    .await
}

fn connect(from: &Node, hub: &Node) -> JoinHandle<Result<String, CallError>> {
    let peers = from.peers.clone();
    let address = hub.address.clone();
    tokio::spawn(async move { peers.serve_callbacks(HUB, &address, || ()).await })
}

async fn until_open(hub: &Node, is_open: bool) {
    let is_so = || {
        hub.peers
            .callback(EDGE)
            .is_some_and(|it| it.is_open == is_open)
    };
    eventually("the callback connection has changed", is_so).await;
}

async fn call_back(hub: &Node) -> Result<Bytes, CallError> {
    hub.peers
        .call_back(EDGE, Service::Broker, "hello".into(), TIMEOUT)
        .await
}

#[tokio::test]
async fn an_edge_node_is_called_only_while_it_is_connected() {
    let hub = Node::plain(HUB.0).await;
    let edge = edge(1).await;
    for count in 1..=2 {
        assert_eq!(
            call_back(&hub).await.unwrap_err().delivery(),
            DeliveryState::NotSent
        );
        let serving = connect(&edge, &hub);
        until_open(&hub, true).await;
        call_back(&hub).await.unwrap();
        assert_eq!(edge.service.seen() as u64, count);
        assert_eq!(edge.peers.callback(HUB).unwrap().count, count);
        edge.peers.close_callback(HUB);
        serving.await.unwrap().unwrap();
        until_open(&hub, false).await;
    }
}

#[tokio::test]
async fn a_second_process_does_not_displace_a_connected_edge_node() {
    let hub = Node::plain(HUB.0).await;
    let first = edge(1).await;
    let second = edge(2).await;
    let _serving = connect(&first, &hub);
    until_open(&hub, true).await;
    drop(connect(&second, &hub).await.unwrap());
    call_back(&hub).await.unwrap();
    assert_eq!((first.service.seen(), second.service.seen()), (1, 0));
}

#[tokio::test]
async fn a_hub_cannot_open_a_callback_connection() {
    let hub = Node::plain(HUB.0).await;
    let other = Node::plain(EDGE.0).await;
    drop(connect(&other, &hub).await.unwrap());
    assert_eq!(hub.peers.callback(EDGE), None);
}
