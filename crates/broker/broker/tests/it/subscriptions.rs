//! Nodes subscribe to topics by name, in either mode, and all nodes list the subscriptions.

use std::sync::Arc;

use broker::{Broker, NewTopic};
use model::limits::TOPICS_AWAITED_MAX;
use model::{Mode, NodeId, TopicName};
use test_broker::{eventually, options};

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{assert_code, assert_mentions, numbered_texts, topic};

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
    let changed = through.subscribe_node(topics, Some(NodeId(node)), is_on);
    changed.await.unwrap();
}

async fn restart(hub: &Arc<Hub>, node: ClusterNode) -> ClusterNode {
    hub.restart(hub.crash(node), options()).await
}

#[tokio::test(start_paused = true)]
async fn a_subscription_lasts_from_before_the_topic_until_its_deletion() {
    let (hub, mut nodes) = Hub::of(3).await;
    let name = topic("news");
    set(&nodes[0], &name, 2, true).await;
    assert_eq!(listed(&nodes[0].broker, &name), Some(vec![2]));
    until_listed(&nodes, &name, Some(&[2])).await;

    let admin = nodes[0].broker.clone();
    admin.create(NewTopic::named(name.clone())).await;
    admin.repartition(&name, 3).await.unwrap();
    admin.switch(&name, Mode::Gossip, None).await;
    until_listed(&nodes, &name, Some(&[2])).await;
    admin.switch(&name, Mode::Leader, None).await;
    let last = nodes.pop().unwrap();
    nodes.push(restart(&hub, last).await);
    assert_eq!(nodes[2].monitor().status().subscriptions, [topic("news")]);
    until_listed(&nodes, &name, Some(&[2])).await;

    set(&nodes[1], &name, 1, true).await;
    set(&nodes[1], &name, 2, false).await;
    let last = nodes.pop().unwrap();
    nodes.push(restart(&hub, last).await);
    until_listed(&nodes, &name, Some(&[1])).await;

    admin.delete_topic(&name).await.unwrap();
    until_listed(&nodes, &name, None).await;
    admin.create(NewTopic::named(name.clone())).await;
    until_listed(&nodes, &name, Some(&[])).await;
}

#[tokio::test(start_paused = true)]
async fn a_subscribed_node_gets_the_messages_once_the_topic_is_gossiped() {
    let (_hub, nodes) = Hub::of(3).await;
    let name = topic("news");
    let admin = &nodes[0].broker;
    admin.create(NewTopic::named(name.clone())).await;
    for node in 0..3 {
        set(&nodes[0], &name, node, true).await;
    }
    let switched = admin.switch(&name, Mode::Gossip, None).await;
    assert_eq!(switched.homes, 1);
    until_applied(&nodes).await;
    admin.send_texts(&name, &numbered_texts(0, 0..5)).await;
    for node in &nodes {
        let stored = || node.topic(&name).unwrap().totals().records;
        eventually("the messages are stored without a reader", || stored() == 5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_waits_for_an_unreachable_node() {
    let (hub, mut nodes, kept) = Hub::with_gossip_topic(3, 3).await;
    let cancelled = topic("other");
    hub.part([NodeId(2)]);
    set(&nodes[0], &kept, 2, true).await;
    set(&nodes[0], &cancelled, 2, true).await;
    let first = nodes.remove(0);
    nodes.insert(0, restart(&hub, first).await);
    until_listed(&nodes[..2], &cancelled, Some(&[2])).await;
    set(&nodes[1], &cancelled, 2, false).await;

    hub.part([]);
    let own = || nodes[2].monitor().status().subscriptions;
    eventually("the subscription is delivered", || !own().is_empty()).await;
    assert_eq!(own(), std::slice::from_ref(&kept));
    until_listed(&nodes, &cancelled, None).await;
    set(&nodes[0], &kept, 2, false).await;
    until_listed(&nodes, &kept, Some(&[])).await;

    // Only the node itself can end a subscription that it holds.
    set(&nodes[0], &kept, 2, true).await;
    hub.part([NodeId(2)]);
    let topics = [kept];
    let ended = nodes[0].subscribe_node(&topics, Some(NodeId(2)), false);
    assert_code!(ended.await, "cluster_unavailable");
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
    let broker = &nodes[0].broker;
    let other = Some(NodeId(1));
    let refused = broker
        .subscribe_node(&names, other, true)
        .await
        .unwrap_err();
    assert_mentions(refused, "at most 1000");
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
    let (hub, mut nodes, gossiped) = Hub::with_gossip_topic(1, 1).await;
    let awaited = topic("later");
    set(&nodes[0], &gossiped, 0, true).await;
    set(&nodes[0], &awaited, 0, true).await;
    let crashed = hub.crash(nodes.remove(0));
    // Keep only what earlier releases wrote: the log of `__subscriptions` and the table `awaited`.
    let database = rusqlite::Connection::open(crashed.dir.path().join("hark.db")).unwrap();
    database.execute("DROP TABLE profiles", []).unwrap();
    drop(database);
    nodes.push(hub.restart(crashed, options()).await);
    until_listed(&nodes, &gossiped, Some(&[0])).await;
    until_listed(&nodes, &awaited, Some(&[0])).await;
}
