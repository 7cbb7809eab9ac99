//! Emptying a topic, and the preview of a change that deletes records.

use std::time::Duration;

use broker::{Broker, DeletionReason, Reconfiguration, TopicChanges};
use futures_util::future::join_all;
use model::{Mode, PartitionId, TopicName};
use seglog::Store as _;
use test_broker::{options, until};

use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{texts, three_replicas, topic_in_mode};
use crate::node::{Engine, Node};

async fn until_stored(broker: &Broker, name: &TopicName, expected: &[&str]) {
    let stored = async || {
        let mut stored = texts(&broker.read_all(name).await);
        stored.sort();
        stored
    };
    until(stored, |it| it == expected).await;
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_emptied_on_all_nodes_whatever_modes_it_has_had() {
    let leader = Mode::Leader;
    let gossip = Mode::Gossip;
    for (first, then) in [
        (leader, leader),
        (gossip, gossip),
        (leader, gossip),
        (gossip, leader),
    ] {
        let (hub, nodes) = Hub::with_options(3, three_replicas()).await;
        let name = nodes[0]
            .create(topic_in_mode("t", first, Some(3)))
            .await
            .name;
        until_applied(&nodes).await;
        nodes[0].send(&name, &["a"]).await;
        if then != first {
            nodes[0].switch(&name, then, None).await;
            hub.until_switched(&nodes).await;
        }
        nodes[1].send(&name, &["b"]).await;
        until_stored(&nodes[2].broker, &name, &["a", "b"]).await;

        assert_eq!(nodes[2].empty_topic(&name).await.unwrap().deleted, 2);
        nodes[1].send(&name, &["c"]).await;
        for node in &nodes {
            until_stored(&node.broker, &name, &["c"]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_empties_its_replica_of_a_gossip_topic() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    nodes[0].send(&name, &["a"]).await;
    until_stored(&nodes[2].broker, &name, &["a"]).await;
    hub.cut(nodes[2].id, true);
    nodes[2].send(&name, &["unseen"]).await;
    nodes[0].empty_topic(&name).await.unwrap();
    hub.cut(nodes[2].id, false);
    for node in &nodes {
        until_stored(&node.broker, &name, &["unseen"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_copies_a_gossip_log_that_begins_inside_a_batch() {
    // The node lacks the partly deleted batch alone, or earlier ones too.
    for missed in [0, 2] {
        let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
        nodes[0].send(&name, &["a"]).await;
        until_stored(&nodes[1].broker, &name, &["a"]).await;
        hub.cut(nodes[1].id, true);
        for _ in 0..missed {
            nodes[0].send(&name, &["missed"]).await;
        }
        let kept = &nodes[0].send(&name, &["b", "c", "d"]).await[1];
        nodes[0]
            .delete_before(&name, kept.partition, kept.offset)
            .await;
        hub.cut(nodes[1].id, false);
        until_stored(&nodes[1].broker, &name, &["c", "d"]).await;
        nodes[0].send(&name, &["e"]).await;
        until_stored(&nodes[1].broker, &name, &["c", "d", "e"]).await;
    }
}

/// A node may learn a log's start before it gets any batch, as when a slow link carries the batch in fragments.
#[tokio::test(start_paused = true)]
async fn an_empty_gossip_log_that_ends_inside_a_batch_continues() {
    let (hub, mut nodes, name) = Hub::with_gossip_topic(2, 2).await;
    nodes[0].send(&name, &["a"]).await;
    until_stored(&nodes[1].broker, &name, &["a"]).await;
    let away = hub.crash(nodes.remove(1));
    let kept = &nodes[0].send(&name, &["b", "c", "d"]).await[1];
    let topic = nodes[0].topic_detailed(&name).await.unwrap().id;
    let index = kept.partition;
    away.store
        .set_end(PartitionId { topic, index }, kept.offset)
        .unwrap();
    let back = hub.restart(away, options()).await;
    until_stored(&back.broker, &name, &["c", "d"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_preview_names_what_a_change_would_delete_and_changes_nothing() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let none = Reconfiguration::default;
    let limit = |age: Option<u64>, bytes: Option<u64>| Reconfiguration {
        settings: TopicChanges {
            retention: age.map(Duration::from_secs).map(Some),
            retention_bytes: bytes.map(Some),
            ..TopicChanges::default()
        },
        ..none()
    };
    assert_eq!(
        node.preview(&name, limit(Some(60), None)).await.unwrap(),
        []
    );
    node.send(&name, &[&"x".repeat(5_000)]).await;
    let before = node.topic_detailed(&name).await.unwrap();
    for (change, expected) in [
        (none(), None),
        (limit(Some(60), None), Some(DeletionReason::Expired)),
        (limit(None, Some(2_000)), Some(DeletionReason::Excess)),
        (limit(None, Some(1 << 20)), None),
        (
            Reconfiguration {
                is_compacted: Some(true),
                ..none()
            },
            Some(DeletionReason::Superseded),
        ),
        (
            Reconfiguration {
                deletes_consumed: Some(true),
                ..none()
            },
            Some(DeletionReason::Consumed),
        ),
    ] {
        assert_eq!(
            node.preview(&name, change).await.unwrap(),
            expected.as_slice()
        );
    }
    assert_eq!(node.topic_detailed(&name).await.unwrap(), before);
}

#[tokio::test(start_paused = true)]
async fn deleted_records_of_a_gossip_topic_leave_every_node() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let kept = &nodes[0].send(&name, &["a", "b"]).await[1];
    for node in &nodes {
        until_stored(&node.broker, &name, &["a", "b"]).await;
    }
    hub.set_down(nodes[2].id, true);
    nodes[1]
        .delete_before(&name, kept.partition, kept.offset)
        .await;
    assert_eq!(texts(&nodes[0].read_all(&name).await), ["b"]);
    hub.set_down(nodes[2].id, false);
    until_stored(&nodes[2].broker, &name, &["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_deletions_in_a_gossip_topic_all_reach_a_node_that_was_away() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let mut kept = Vec::new();
    for node in &nodes[..2] {
        kept.push(node.send(&name, &["a", "b"]).await.remove(1));
    }
    until_stored(&nodes[2].broker, &name, &["a", "a", "b", "b"]).await;
    hub.set_down(nodes[2].id, true);
    let deletions = nodes.iter().zip(&kept);
    join_all(deletions.map(|(node, it)| node.delete_before(&name, it.partition, it.offset))).await;
    hub.set_down(nodes[2].id, false);
    until_stored(&nodes[2].broker, &name, &["b", "b"]).await;
}
