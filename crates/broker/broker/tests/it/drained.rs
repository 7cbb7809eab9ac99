//! Draining and removing a node loses no message that it acknowledged in a gossip topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use broker::{Acks, Broker, NodeChange, NodeState, Publish, PublishError};
use model::{NodeId, PartitionIndex, Sequence, Timestamp, TopicName};
use parking_lot::Mutex;
use tokio::time::sleep;
use wire::BatchBuilder;
use wire::batch::Producer;

use crate::gossip::{Reader, cluster_with, numbered_texts, send};
use crate::node::{AppendAcked, eventually, record};

const TIMEOUT: Duration = Duration::from_secs(20);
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
    (producer, number): (Producer, u32),
    topic: &TopicName,
    text: &str,
) -> Result<(), PublishError> {
    match client {
        Client::Records => {
            let publish = Publish::new(topic, vec![record(text)]);
            broker.publish(publish, Acks::Usual).await.map(drop)
        }
        Client::Batches => {
            let mut builder = BatchBuilder::new(Timestamp::default()).producer(Producer {
                base_sequence: Sequence::ZERO.wrapping_add(number),
                ..producer
            });
            builder.push(&record(text)).unwrap();
            let batch = builder.build().unwrap();
            broker
                .append_acked(topic, PartitionIndex(0), batch)
                .await
                .map(drop)
        }
    }
}

async fn check(client: Client) {
    let (hub, nodes, name) = cluster_with(3, 3).await;
    let grant = nodes[0].broker.new_producer().await.unwrap();
    let producer = Producer {
        id: grant.id,
        epoch: grant.epoch,
        base_sequence: Sequence::ZERO,
    };
    let (taken, count) = (
        Arc::new(Mutex::new(Vec::new())),
        Arc::new(AtomicUsize::new(0)),
    );
    let (acked, counted) = (Arc::clone(&taken), Arc::clone(&count));
    let (broker, topic) = (nodes[0].broker.clone(), name.clone());
    let publisher = tokio::spawn(async move {
        for number in 0.. {
            let text = format!("0:{number}");
            let sent = publish(&broker, client, (producer, number), &topic, &text).await;
            if let Err(error) = sent {
                return error;
            }
            acked.lock().push(text);
            counted.fetch_add(1, Ordering::SeqCst);
        }
        unreachable!()
    });
    let more = async || {
        let before = count.load(Ordering::SeqCst);
        eventually("more records are acknowledged", || {
            count.load(Ordering::SeqCst) > before + 20
        })
        .await;
    };
    more().await;
    let change = async |change| nodes[1].broker.change_node(NodeId(0), change).await;
    change(NodeChange::State(NodeState::Draining))
        .await
        .unwrap();
    more().await;
    let started = Instant::now();
    while let Err(error) = change(REMOVE).await {
        assert_eq!(error.code().as_str(), "node_in_use");
        assert!(started.elapsed() < TIMEOUT, "{error}");
    }
    // Other nodes stop talking to a removed node before it learns of its removal.
    hub.cut(NodeId(0), true);
    let refused = publisher.await.unwrap();
    // The outcome of the last publish may be unknown.
    let codes = ["leader_unavailable", "outcome_unknown"];
    assert!(codes.contains(&refused.code().as_str()), "{refused}");
    let (taken, mut reader) = (taken.lock().clone(), Reader::default());
    let started = Instant::now();
    loop {
        reader.read_from(&nodes[1].broker, &name).await;
        let read: BTreeSet<String> = reader.all().into_iter().collect();
        let lost: Vec<_> = taken.iter().filter(|it| !read.contains(*it)).collect();
        if lost.is_empty() {
            return;
        }
        assert!(started.elapsed() < TIMEOUT, "{lost:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removing_a_drained_node_loses_no_acknowledged_message() {
    check(Client::Records).await;
    check(Client::Batches).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_may_have_the_only_copy_of_messages_is_not_removed() {
    let (hub, nodes, name) = cluster_with(3, 3).await;
    let broker = &nodes[1].broker;
    let change = async |change| broker.change_node(NodeId(0), change).await;
    send(&nodes[0].broker, &name, &numbered_texts(0, 0..3)).await;
    // The isolated node still accepts messages.
    hub.cut(NodeId(0), true);
    send(&nodes[0].broker, &name, &numbered_texts(0, 3..6)).await;
    hub.fence(NodeId(0), true);
    let forget = NodeChange::ForgetDisk {
        lose_partitions: false,
    };
    for refused in [REMOVE, forget] {
        let error = change(refused).await.unwrap_err();
        assert!(error.to_string().contains("cut off"), "{error}");
    }
    // Reconnected and drained, the node hands off its records.
    hub.cut(NodeId(0), false);
    hub.fence(NodeId(0), false);
    change(NodeChange::State(NodeState::Draining))
        .await
        .unwrap();
    let mut reader = Reader::default();
    reader.read_all(broker, &name, 6).await;
    // From now on, publishes through it go to another node's origin log.
    let acks = [Acks::Usual, Acks::All, Acks::Copies(2)];
    for (number, acks) in acks.into_iter().enumerate() {
        let publish = Publish::new(&name, vec![record(&format!("0:{number}"))]);
        let started = Instant::now();
        let receipt = loop {
            let receipts = nodes[0].broker.publish(publish.clone(), acks).await;
            let receipt = receipts.unwrap().remove(0);
            if receipt.partition != PartitionIndex(0) {
                break receipt;
            }
            assert!(started.elapsed() < TIMEOUT);
            sleep(Duration::from_millis(5)).await;
        };
        assert!(receipt.copies >= [1, 2, 2][number], "{receipt:?}");
    }
    let started = Instant::now();
    while let Err(error) = change(REMOVE).await {
        assert!(started.elapsed() < TIMEOUT, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reactivated_node_stops_forwarding() {
    let (_hub, nodes, name) = cluster_with(2, 2).await;
    let own = |receipts: Vec<broker::Receipt>| receipts[0].partition == PartitionIndex(0);
    for (state, is_own) in [(NodeState::Draining, false), (NodeState::Active, true)] {
        let change = NodeChange::State(state);
        nodes[1]
            .broker
            .change_node(NodeId(0), change)
            .await
            .unwrap();
        let started = Instant::now();
        while own(send(&nodes[0].broker, &name, &numbered_texts(0, 0..1)).await) != is_own {
            assert!(started.elapsed() < TIMEOUT, "{state:?}");
            sleep(Duration::from_millis(5)).await;
        }
    }
}
