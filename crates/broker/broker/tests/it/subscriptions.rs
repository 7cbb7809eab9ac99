//! Nodes subscribe to topics by name, in either mode, and all nodes list the subscriptions.

use std::sync::Arc;

use broker::{Broker, NewTopic};
use model::limits::TOPICS_AWAITED_MAX;
use model::{Mode, NodeId, TopicName};
use test_broker::{eventually, options};

use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::gossip::{cluster_with, numbered_texts, send};
use crate::node::topic;

fn listed(broker: &Broker, name: &TopicName) -> Option<Vec<u16>> {
    let entry = broker
        .subscribers()
        .into_iter()
        .find(|it| it.topic == *name)?;
    Some(entry.nodes.iter().map(|node| node.0).collect())
}

async fn until_listed(nodes: &[ClusterNode], name: &TopicName, expected: Option<&[u16]>) {
    for node in nodes {
        let what = format!("node {} lists {name} with {expected:?}", node.id);
        eventually(&what, || listed(&node.broker, name).as_deref() == expected).await;
    }
}

async fn set(through: &ClusterNode, name: &TopicName, node: u16, is_on: bool) {
    let topics = std::slice::from_ref(name);
    let changed = through
        .broker
        .subscribe_node(topics, Some(NodeId(node)), is_on);
    changed.await.unwrap();
}

async fn restart(hub: &Arc<Hub>, node: ClusterNode) -> ClusterNode {
    let id = node.id;
    hub.forget(id);
    let (dir, store) = node.crash();
    hub.start_on(id, dir, store, options()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_subscription_lasts_from_before_the_topic_until_its_deletion() {
    let (hub, mut nodes) = Hub::of(3).await;
    let name = topic("news");
    set(&nodes[0], &name, 2, true).await;
    assert_eq!(listed(&nodes[0].broker, &name), Some(vec![2]));
    until_listed(&nodes, &name, Some(&[2])).await;

    let admin = nodes[0].broker.clone();
    admin
        .create_topic(NewTopic::named(name.clone()))
        .await
        .unwrap();
    admin.repartition(&name, 3).await.unwrap();
    admin.switch_mode(&name, Mode::Gossip, None).await.unwrap();
    until_listed(&nodes, &name, Some(&[2])).await;
    admin.switch_mode(&name, Mode::Leader, None).await.unwrap();
    let last = nodes.pop().unwrap();
    nodes.push(restart(&hub, last).await);
    assert_eq!(
        nodes[2].broker.monitor().status().subscriptions,
        [topic("news")]
    );
    until_listed(&nodes, &name, Some(&[2])).await;

    set(&nodes[1], &name, 1, true).await;
    set(&nodes[1], &name, 2, false).await;
    let last = nodes.pop().unwrap();
    nodes.push(restart(&hub, last).await);
    until_listed(&nodes, &name, Some(&[1])).await;

    admin.delete_topic(&name).await.unwrap();
    until_listed(&nodes, &name, None).await;
    admin
        .create_topic(NewTopic::named(name.clone()))
        .await
        .unwrap();
    until_listed(&nodes, &name, Some(&[])).await;
}

#[tokio::test(start_paused = true)]
async fn a_subscribed_node_gets_the_messages_once_the_topic_is_gossiped() {
    let (_hub, nodes) = Hub::of(3).await;
    let (name, admin) = (topic("news"), &nodes[0].broker);
    admin
        .create_topic(NewTopic::named(name.clone()))
        .await
        .unwrap();
    for node in 0..3 {
        set(&nodes[0], &name, node, true).await;
    }
    let switched = admin.switch_mode(&name, Mode::Gossip, None).await.unwrap();
    assert_eq!(switched.homes, 1);
    until_applied(&nodes).await;
    send(admin, &name, &numbered_texts(0, 0..5)).await;
    for node in &nodes {
        let stored = || node.broker.topic(&name).unwrap().totals().records;
        eventually("the messages are stored without a reader", || stored() == 5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_waits_for_an_unreachable_node() {
    let (hub, mut nodes, kept) = cluster_with(3, 3).await;
    let cancelled = topic("other");
    hub.part([NodeId(2)]);
    set(&nodes[0], &kept, 2, true).await;
    set(&nodes[0], &cancelled, 2, true).await;
    let first = nodes.remove(0);
    nodes.insert(0, restart(&hub, first).await);
    until_listed(&nodes[..2], &cancelled, Some(&[2])).await;
    set(&nodes[1], &cancelled, 2, false).await;

    hub.part([]);
    let own = || nodes[2].broker.monitor().status().subscriptions;
    eventually("the subscription is delivered", || !own().is_empty()).await;
    assert_eq!(own(), std::slice::from_ref(&kept));
    until_listed(&nodes, &cancelled, None).await;
    set(&nodes[0], &kept, 2, false).await;
    until_listed(&nodes, &kept, Some(&[])).await;

    // Only the node itself can end a subscription that it holds.
    set(&nodes[0], &kept, 2, true).await;
    hub.part([NodeId(2)]);
    let topics = [kept];
    let ended = nodes[0]
        .broker
        .subscribe_node(&topics, Some(NodeId(2)), false);
    assert_eq!(
        ended.await.unwrap_err().code().as_str(),
        "cluster_unavailable"
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_majority_subscribes_to_a_new_topic() {
    let (hub, nodes) = Hub::of(2).await;
    hub.move_to_minority(NodeId(1));
    set(&nodes[1], &topic("news"), 1, true).await;
    until_listed(&nodes, &topic("news"), Some(&[1])).await;
}

#[tokio::test(start_paused = true)]
async fn subscribing_to_too_many_topics_changes_nothing() {
    let (_hub, nodes) = Hub::of(2).await;
    let names = (0..=TOPICS_AWAITED_MAX).map(|number| topic(&format!("t{number}")));
    let names: Vec<TopicName> = names.collect();
    let (broker, other) = (&nodes[0].broker, Some(NodeId(1)));
    let refused = broker
        .subscribe_node(&names, other, true)
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("at most 1000"), "{refused}");
    assert_eq!(broker.subscribers(), []);
    // Repeating an accepted request does not count again.
    for _ in 0..2 {
        broker
            .subscribe_node(&names[1..], other, true)
            .await
            .unwrap();
    }
    assert_eq!(broker.subscribers().len(), TOPICS_AWAITED_MAX);
}

#[tokio::test(start_paused = true)]
async fn subscriptions_stored_by_an_earlier_release_are_kept() {
    let (hub, mut nodes, gossiped) = cluster_with(1, 1).await;
    let awaited = topic("later");
    set(&nodes[0], &gossiped, 0, true).await;
    set(&nodes[0], &awaited, 0, true).await;
    hub.forget(NodeId(0));
    let (dir, store) = nodes.remove(0).crash();
    // Keep only what earlier releases wrote: the log of `__subscriptions` and the table `awaited`.
    let database = rusqlite::Connection::open(dir.path().join("hark.db")).unwrap();
    database.execute("DROP TABLE profiles", []).unwrap();
    drop(database);
    nodes.push(
        hub.start_on(NodeId(0), dir, store, options())
            .await
            .unwrap(),
    );
    until_listed(&nodes, &gossiped, Some(&[0])).await;
    until_listed(&nodes, &awaited, Some(&[0])).await;
}
