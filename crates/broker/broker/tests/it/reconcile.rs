//! Nodes apply the catalog: they create, change and drop their replicas of topics.

use std::time::Duration;

use broker::{ReadStart, TopicChanges, TopicError};
use model::{NodeId, PartitionId, PartitionIndex, TopicId, TopicName};
use seglog::{Health, Store};
use test_broker::{eventually, until};
use tokio::time::{Instant, timeout};

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{assert_code, assert_mentions, new_topic, texts, topic};

pub(crate) fn first_led_by(topic: &broker::TopicDescription, node: NodeId) -> PartitionIndex {
    let led = topic.partitions.iter().find(|it| it.leader == Some(node));
    led.unwrap().index
}

pub(crate) fn held(node: &ClusterNode, id: TopicId) -> Vec<u32> {
    let held = node.store.partitions().into_iter();
    let held = held.filter(|partition| partition.topic == id);
    let mut held: Vec<u32> = held.map(|partition| partition.index.0).collect();
    held.sort_unstable();
    held
}

pub(crate) async fn knows(node: &ClusterNode, name: &TopicName) {
    eventually("the node follows", || node.topic(name).is_ok()).await;
}

#[tokio::test(start_paused = true)]
async fn each_node_creates_its_partitions() {
    let (_hub, nodes) = Hub::of(3).await;
    let name = topic("t");
    let id = nodes[0].create(new_topic("t", 6)).await.id;
    let mut all = Vec::new();
    for node in &nodes {
        knows(node, &name).await;
        let described = node.topic(&name).unwrap();
        assert_eq!(described.partitions.len(), 6);
        let mine = described.partitions.iter().filter(|p| p.held.is_some());
        let mine: Vec<u32> = mine.map(|p| p.index.0).collect();
        for partition in &described.partitions {
            assert_eq!(partition.held.is_some(), partition.leader == Some(node.id));
            assert_eq!(partition.replicas, Vec::from_iter(partition.leader));
            assert_eq!(partition.isr, partition.replicas);
        }
        assert_eq!(held(node, id), mine);
        assert_eq!(node.monitor().status().partitions.led, mine.len());
        let status = node.monitor().status();
        assert_eq!((status.topics, status.partitions.all), (1, 6));
        all.extend(mine);
    }
    all.sort_unstable();
    assert_eq!(all, [0, 1, 2, 3, 4, 5], "each is somewhere, and once");
    assert!(
        nodes.iter().all(|node| !held(node, id).is_empty()),
        "spread"
    );
}

#[tokio::test(start_paused = true)]
async fn topic_changes_reach_every_node() {
    let (_hub, nodes) = Hub::of(2).await;
    let name = topic("t");
    let id = nodes[0].create(new_topic("t", 4)).await.id;
    knows(&nodes[1], &name).await;
    let changes = TopicChanges {
        max_message_bytes: Some(Some(200)),
        ..TopicChanges::default()
    };
    nodes[1].configure_topic(&name, changes).await.unwrap();
    let limit = || nodes[0].topic(&name).unwrap().effective.max_message_bytes;
    eventually("the setting holds everywhere", || limit() == 200).await;
    nodes[1].delete_topic(&name).await.unwrap();
    for node in &nodes {
        eventually("the topic is gone", || node.topic(&name).is_err()).await;
        eventually("its records are gone", || held(node, id).is_empty()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_created_through_another_node_is_found_at_once() {
    let (hub, nodes) = Hub::of(2).await;
    let name = topic("t");
    hub.set_stale(NodeId(1), true);
    nodes[0].create(new_topic("t", 2)).await;
    let local = nodes[1].topic(&name).unwrap_err();
    assert_eq!(
        local.code().as_str(),
        "unknown_topic",
        "it has not heard of it"
    );
    let found = nodes[1].topic_detailed(&name).await.unwrap();
    assert!(
        found
            .partitions
            .iter()
            .all(|partition| partition.held.is_some())
    );
    assert_code!(nodes[1].topic_detailed(&topic("u")).await, "unknown_topic");
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_reports_unknown_topics_as_unavailable() {
    let (hub, nodes) = Hub::of(2).await;
    nodes[0].create(new_topic("t", 2)).await;
    knows(&nodes[1], &topic("t")).await;
    hub.cut(NodeId(1), true);
    let broker = &nodes[1].broker;
    let unsure = broker.topic_detailed(&topic("u")).await;
    assert_code!(unsure, "cluster_unavailable");
    let unsure = broker.resolve(&topic("u"), &ReadStart::Earliest).await;
    assert_code!(unsure, "cluster_unavailable");
    let refused = broker.create_topic(new_topic("u", 1)).await;
    assert_code!(refused, "cluster_unavailable");
    let described = broker.topic_detailed(&topic("t")).await.unwrap();
    for partition in described.partitions {
        let is_mine = partition.leader == Some(NodeId(1));
        assert_eq!(
            partition.held.is_some(),
            is_mine,
            "only local extents are reported"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn publishers_on_several_nodes_create_one_topic() {
    let (hub, nodes) = Hub::of(3).await;
    for round in 0..10 {
        let name = topic(&format!("t{round}"));
        let publishing = nodes.iter().map(|node| {
            let broker = node.broker.clone();
            let topic = name.clone();
            tokio::spawn(async move { broker.new_producer_for(&topic).await })
        });
        let mut ids = Vec::new();
        let mut shared = 0;
        for found in publishing.collect::<Vec<_>>() {
            let broker::TopicProducerGrant { topic, is_new, .. } = found.await.unwrap().unwrap();
            ids.push(topic.id);
            shared += usize::from(is_new);
        }
        ids.dedup();
        assert_eq!((ids.len(), shared), (1, 1));
    }
    assert_eq!(hub.catalog().topics().count(), 10);
}

#[tokio::test(start_paused = true)]
async fn producer_ids_are_unique_across_nodes() {
    let (_hub, nodes) = Hub::of(2).await;
    let mut ids = Vec::new();
    for _ in 0..3 {
        for node in &nodes {
            ids.push(node.new_producer().await.unwrap().id);
        }
    }
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_node_allocates_producer_ids_without_a_majority() {
    let (hub, nodes) = Hub::of(2).await;
    hub.until_ids_allocated(&nodes).await;
    hub.move_to_minority(nodes[0].id);
    let granted = timeout(Duration::from_secs(10), nodes[0].new_producer()).await;
    granted.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_prevents_topic_creation() {
    let (hub, nodes) = Hub::of(1).await;
    nodes[0].store.set_health(Health::Full);
    let refused = nodes[0].create_topic(new_topic("t", 1)).await;
    assert_eq!(refused.unwrap_err(), TopicError::Full);
    assert_eq!(hub.catalog().topics().count(), 0);
    nodes[0].store.set_health(Health::Ok);
    nodes[0].create(new_topic("t", 1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_full_disk_creates_its_partitions_once_it_has_space() {
    let (_hub, nodes) = Hub::of(2).await;
    nodes[1].store.set_health(Health::Full);
    let created = nodes[0].create(new_topic("t", 4)).await;
    knows(&nodes[1], &topic("t")).await;
    let theirs = first_led_by(&created, NodeId(1));
    let publish = async || nodes[1].send_to(&topic("t"), theirs.0, &["x"]).await;
    assert_code!(publish().await, "disk_full");
    // A publish through another node fails at once, with the leader's reason.
    let begun = Instant::now();
    let refused = nodes[0]
        .send_to(&topic("t"), theirs.0, &["x"])
        .await
        .unwrap_err();
    assert_eq!(refused.code().as_str(), "leader_unavailable");
    assert_mentions(refused, "disk is full");
    assert!(begun.elapsed() < Duration::from_secs(1));
    nodes[1].store.set_health(Health::Ok);
    eventually("the partition is created", || {
        !held(&nodes[1], created.id).is_empty()
    })
    .await;
    until(publish, Result::is_ok).await.unwrap();
}

/// A node keeps serving its partitions while creating new ones is slow.
#[tokio::test(start_paused = true)]
async fn a_slow_topic_creation_delays_no_other_topic() {
    let (_hub, nodes) = Hub::of(2).await;
    let [old, new] = ["old", "new"].map(|name| new_topic(name, 4));
    let created = nodes[0].create(old).await;
    knows(&nodes[1], &topic("old")).await;
    let theirs = first_led_by(&created, NodeId(1));
    let broker = nodes[0].broker.clone();
    let gate = &nodes[1].store.creation_gate;
    gate.close();
    let creating = tokio::spawn(async move { broker.create_topic(new).await });
    gate.until_blocked(1).await;
    nodes[0].send_one(&topic("old"), theirs.0, "x").await;
    assert_eq!(texts(&nodes[0].read_all(&topic("old")).await), ["x"]);
    assert_eq!(gate.blocked(), 1);
    gate.open();
    creating.await.unwrap().unwrap();
    knows(&nodes[1], &topic("new")).await;
}

/// After concurrent creations and deletions through all nodes, each node stores exactly its partitions in the catalog.
#[tokio::test(start_paused = true)]
async fn nodes_converge_after_concurrent_changes() {
    let (hub, nodes) = Hub::of(3).await;
    let working = (0..6_usize).map(|worker| {
        let broker = nodes[worker % 3].broker.clone();
        tokio::spawn(async move {
            for step in 0..30 {
                let name = format!("t{}", (worker * 7 + step * 5) % 4);
                // Most of these requests lose a race and fail.
                match (worker + step) % 4 {
                    0 => drop(broker.delete_topic(&topic(&name)).await),
                    1 => drop(broker.new_producer_for(&topic(&name)).await),
                    2 => drop(broker.create_topic(new_topic(&name, 5)).await),
                    _ => drop(broker.send_to(&topic(&name), 0, &["x"]).await),
                }
            }
        })
    });
    for worker in working.collect::<Vec<_>>() {
        worker.await.unwrap();
    }
    // The catalog is read again for each check, because the balancer may still move partitions.
    let has_converged = |node: &ClusterNode| {
        let catalog = hub.catalog();
        let led = catalog.partitions().filter(|it| it.2.is_led_by(node.id));
        let placed = catalog
            .held_by(node.id)
            .map(|(topic, index, _)| PartitionId {
                topic: topic.id,
                index,
            });
        let mut expected = Vec::from_iter(placed);
        expected.sort_unstable();
        let mut held = node.store.partitions();
        // A replica that has moved away stays until the next retention pass.
        let has_moved = |id| {
            catalog
                .partition(id)
                .is_some_and(|it| !it.is_held_by(node.id))
        };
        held.retain(|id| held_by_topics(*id) && !has_moved(*id));
        held.sort_unstable();
        let known = node.topics().into_iter().map(|topic| topic.name);
        held == expected
            && known.eq(catalog.topics().map(|topic| topic.name.clone()))
            && node.monitor().status().partitions.led == led.count()
    };
    let all = || nodes.iter().all(has_converged);
    eventually("each node has its topics and partitions", all).await;
}

fn held_by_topics(id: PartitionId) -> bool {
    id.topic != TopicId::from_bytes(*b"hark-__groups-v1")
}
