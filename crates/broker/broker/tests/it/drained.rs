//! Draining and removing a node loses no message that it acknowledged in a gossip topic.

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, Broker, NodeChange, NodeState, ProducerGrant, PublishError};
use model::{NodeId, PartitionIndex, TopicName};
use seglog::Store as _;
use sorted::SortedSet;
use test_broker::{Retry, eventually, options, until};
use tokio::time::sleep;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{assert_mentions, numbered_texts, producer_batch, publish_of, texts};
use crate::gossip::Reader;
use crate::load::Load;

const DRAIN: NodeChange = NodeChange::State(NodeState::Draining);
const REMOVE: NodeChange = NodeChange::Remove {
    lose_partitions: false,
};

#[derive(Debug, Clone, Copy)]
enum Client {
    /// Records, as over HTTP.
    Records,
    /// Batches with a producer id, as `hark pub` sends them.
    Batches,
}

async fn publish(
    broker: &Broker,
    client: Client,
    grant: ProducerGrant,
    number: i32,
    topic: &TopicName,
    text: &str,
) -> Result<(), PublishError> {
    match client {
        Client::Records => {
            let published = broker.publish(publish_of(topic, &[text]), Acks::Usual);
            published.await.map(drop)
        }
        Client::Batches => {
            let batch = producer_batch(grant, number, &[text]);
            broker.append_to(topic, 0, batch).await.map(drop)
        }
    }
}

async fn check(client: Client) {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let grant = nodes[0].new_producer().await.unwrap();
    let load = Load::default();
    let broker = nodes[0].broker.clone();
    let topic = name.clone();
    let publisher = tokio::spawn(load.clone().run(move |number| {
        let broker = broker.clone();
        let topic = topic.clone();
        let text = format!("0:{number}");
        async move { publish(&broker, client, grant, number as i32, &topic, &text).await }
    }));
    load.until_more(20).await;
    let change = async |change| nodes[1].change_node(NodeId(0), change).await;
    change(DRAIN).await.unwrap();
    load.until_more(20).await;
    let retry = Retry::start();
    while let Err(error) = change(REMOVE).await {
        assert_eq!(error.code().as_str(), "node_in_use");
        retry.pause(&error).await;
    }
    // Other nodes stop talking to a removed node before it learns of its removal.
    hub.cut(NodeId(0), true);
    let (count, result) = publisher.await.unwrap();
    let refused = result.unwrap_err();
    // The outcome of the last publish may be unknown.
    let codes = ["leader_unavailable", "outcome_unknown"];
    assert!(codes.contains(&refused.code().as_str()), "{refused}");
    let taken = Vec::from_iter((0..count).map(|it| format!("0:{it}")));
    let mut reader = Reader::default();
    let lost = async || {
        reader.read_from(&nodes[1].broker, &name).await;
        let read: SortedSet<String> = reader.all().into_iter().collect();
        Vec::from_iter(taken.iter().filter(|it| !read.contains(*it)).cloned())
    };
    until(lost, Vec::is_empty).await;
}

#[tokio::test(start_paused = true)]
async fn removing_a_drained_node_loses_no_acknowledged_message() {
    check(Client::Records).await;
    check(Client::Batches).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_may_have_the_only_copy_of_messages_is_not_removed() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let broker = &nodes[1].broker;
    let change = async |change| broker.change_node(NodeId(0), change).await;
    nodes[0].send_texts(&name, &numbered_texts(0, 0..3)).await;
    // The isolated node still accepts messages.
    hub.cut(NodeId(0), true);
    nodes[0].send_texts(&name, &numbered_texts(0, 3..6)).await;
    hub.fence(NodeId(0), true);
    let forget = NodeChange::ForgetDisk {
        lose_partitions: false,
    };
    for refused in [REMOVE, forget] {
        let error = change(refused).await.unwrap_err();
        assert_mentions(error, "cut off");
    }
    // Reconnected and drained, the node hands off its records.
    hub.set_down(NodeId(0), false);
    change(DRAIN).await.unwrap();
    Reader::of(broker, &name, 6).await;
    // From now on, publishes through it go to another node's origin log.
    let acks = [Acks::Usual, Acks::All, Acks::Copies(2)];
    for (number, acks) in acks.into_iter().enumerate() {
        let publish = publish_of(&name, &[&format!("0:{number}")]);
        let send = async || nodes[0].publish(publish.clone(), acks).await.unwrap();
        let receipts = until(send, |it| it[0].partition != PartitionIndex(0)).await;
        let receipt = &receipts[0];
        assert!(receipt.copies >= [1, 2, 2][number], "{receipt:?}");
    }
    until(async || change(REMOVE).await, Result::is_ok)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_reactivated_node_stops_forwarding() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    for (state, is_own) in [(NodeState::Draining, false), (NodeState::Active, true)] {
        let change = NodeChange::State(state);
        nodes[1].change_node(NodeId(0), change).await.unwrap();
        let publish = async || nodes[0].send_texts(&name, &numbered_texts(0, 0..1)).await;
        until(publish, |it| {
            (it[0].partition == PartitionIndex(0)) == is_own
        })
        .await;
    }
}

/// Publishes through node 0, and drains it until it has given up its log.
async fn drained_of_its_log() -> (Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    nodes[0].send_texts(&name, &["a", "b"]).await;
    let id = hub.catalog().topic(&name).unwrap().id;
    nodes[1].change_node(NodeId(0), DRAIN).await.unwrap();
    eventually("the drained node has no log of the topic", || {
        nodes[0].store.partitions().iter().all(|it| it.topic != id)
    })
    .await;
    (hub, nodes, name)
}

#[tokio::test(start_paused = true)]
async fn a_drained_node_gives_up_its_log_and_takes_it_back() {
    let (hub, nodes, name) = drained_of_its_log().await;
    let active = NodeChange::State(NodeState::Active);
    nodes[1].change_node(NodeId(0), active).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    hub.cut(NodeId(0), true);
    let receipt = nodes[0].send_texts(&name, &["c"]).await.remove(0);
    assert_eq!((receipt.partition.0, receipt.offset.get()), (0, 2));
    assert_eq!(texts(&nodes[0].read_all(&name).await), ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_take_its_log_back_uses_no_offset_twice() {
    let (hub, mut nodes, name) = drained_of_its_log().await;
    let crashed = hub.crash(nodes.remove(0));
    let active = NodeChange::State(NodeState::Active);
    nodes[0].change_node(NodeId(0), active).await.unwrap();
    hub.cut(NodeId(0), true);
    let alone = hub.restart(crashed, options()).await;
    assert!(alone.send_texts(&name, &["c"]).await[0].offset.get() > 2);
    hub.cut(NodeId(0), false);
    let all = async || texts(&nodes[0].read_all(&name).await);
    until(all, |it| *it == ["a", "b", "c"]).await;
}
