//! A node that stores a gossip topic serves all of it by itself, whatever changes the topic has been through.

use broker::{BrokerOptions, NewTopic, ReadStart};
use links::prelude::*;
use model::{Mode, NodeId, TopicName};
use seglog::Store as _;
use test_broker::options;
use tokio::time::sleep;

use super::{EDGE, OTHER_EDGE, SETTLE, Sites};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{frequent_retention, group_poll, replicated_topic, texts, topic_in_mode};

/// Creates a topic, and writes one message before each change and one at the end. Returns their texts.
async fn with_past(hub: &ClusterNode, new: NewTopic, changes: &[Mode]) -> (TopicName, Vec<String>) {
    let name = hub.create(new).await.name;
    let all = Vec::from_iter((0..=changes.len()).map(|it| it.to_string()));
    for (number, text) in all.iter().enumerate() {
        hub.send_texts(&name, &[text]).await;
        if let Some(mode) = changes.get(number) {
            hub.switch(&name, *mode, None).await;
        }
    }
    (name, all)
}

async fn subscribe(node: &ClusterNode, name: &TopicName, is_on: bool) {
    let names = [name.clone()];
    node.subscribe_node(&names, None, is_on).await.unwrap();
    sleep(SETTLE).await;
}

fn stored_logs(node: &ClusterNode, hub: &Hub, name: &TopicName) -> usize {
    let catalog = hub.catalog();
    let links = catalog.before(catalog.topic(name).unwrap().id);
    let logs = node.store.partitions().into_iter();
    logs.filter(|it| links.contains(&it.topic)).count()
}

#[tokio::test(start_paused = true)]
async fn a_subscribed_edge_node_serves_the_whole_topic_while_it_is_away() {
    let pasts = [
        (replicated_topic("t", 3, 1), vec![Mode::Gossip]),
        (
            topic_in_mode("t", Mode::Gossip, Some(1)),
            vec![Mode::Leader, Mode::Gossip],
        ),
    ];
    for (new, changes) in pasts {
        let mut it = Sites::new().await;
        let (name, mut expected) = with_past(&it.nodes[0], new, &changes).await;
        until_applied(&it.nodes).await;
        subscribe(it.node(OTHER_EDGE), &name, true).await;
        it.set_away(OTHER_EDGE, true);
        let crashed = it.hub.crash(it.nodes.pop().unwrap());
        let edge = it.hub.restart(crashed, options()).await;
        edge.send_texts(&name, &["away"]).await;
        expected.push("away".to_owned());
        expected.sort();

        let mut found = texts(&edge.read_all(&name).await);
        found.sort();
        assert_eq!(found, expected, "{changes:?}");
        let polled = edge.peek(&name, ReadStart::Earliest).await.unwrap();
        assert_eq!(polled.unavailable, []);
        let mut poll = group_poll(&name, "a");
        poll.start = ReadStart::Earliest;
        let of_group = test_broker::until(
            async || edge.group_poll(poll.clone(), None).await,
            |it| it.as_ref().is_ok_and(|it| !it.polled.records.is_empty()),
        );
        assert_eq!(texts(&of_group.await.unwrap().polled.records), ["0"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_edge_node_that_has_no_reader_copies_nothing() {
    let it = Sites::new().await;
    let (name, _) = with_past(&it.nodes[0], replicated_topic("t", 3, 1), &[Mode::Gossip]).await;
    sleep(SETTLE).await;
    assert_eq!(stored_logs(it.node(EDGE), &it.hub, &name), 0);
}

#[tokio::test(start_paused = true)]
async fn emptying_a_topic_reaches_the_copies_of_a_node_that_was_away() {
    let it = Sites::new().await;
    let (name, _) = with_past(&it.nodes[0], replicated_topic("t", 3, 1), &[Mode::Gossip]).await;
    until_applied(&it.nodes).await;
    for node in &it.nodes {
        subscribe(node, &name, true).await;
    }
    it.set_away(EDGE, true);
    it.nodes[0].empty_topic(&name).await.unwrap();
    for hub in &it.nodes[..3] {
        assert_eq!(hub.read_all(&name).await, []);
    }
    assert_eq!(it.node(EDGE).read_all(&name).await.len(), 2);
    it.set_away(EDGE, false);
    sleep(SETTLE).await;
    assert_eq!(it.node(EDGE).read_all(&name).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_hub_keeps_its_copies_only_while_it_stores_the_topic() {
    let options = BrokerOptions {
        default_copies: 1,
        ..frequent_retention(1_000)
    };
    let (hub, nodes) = Hub::with_options(4, options).await;
    let (name, expected) = with_past(&nodes[0], replicated_topic("t", 1, 1), &[Mode::Gossip]).await;
    hub.until_switched(&nodes).await;
    sleep(SETTLE).await;
    let other = nodes
        .iter()
        .find(|it| stored_logs(it, &hub, &name) == 0)
        .unwrap();
    subscribe(other, &name, true).await;
    assert_eq!(stored_logs(other, &hub, &name), 1);
    for id in (0..4).map(NodeId) {
        hub.cut(id, id != other.id);
    }
    assert_eq!(texts(&other.read_all(&name).await), expected);
    (0..4).for_each(|id| hub.cut(NodeId(id), false));
    subscribe(other, &name, false).await;
    assert_eq!(stored_logs(other, &hub, &name), 0);
}

#[tokio::test(start_paused = true)]
async fn a_reader_on_an_edge_node_passes_logs_whose_records_are_all_deleted() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let it = Sites::new().await;
        let hub = &it.nodes[0];
        let changes = [Mode::Leader, mode];
        let (name, _) = with_past(hub, topic_in_mode("t", Mode::Gossip, None), &changes).await;
        hub.empty_topic(&name).await.unwrap();
        hub.send_texts(&name, &["new"]).await;
        sleep(SETTLE).await;
        assert_eq!(
            texts(&it.node(OTHER_EDGE).read_all(&name).await),
            ["new"],
            "{mode:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_continues_a_predecessor_is_uploaded_while_a_hub_is_down() {
    let it = Sites::new().await;
    it.publish(EDGE, 1).await;
    for mode in [Mode::Leader, Mode::Gossip] {
        it.nodes[0].switch(&it.name, mode, None).await;
        it.hub.until_switched(&it.nodes).await;
    }
    it.hub.set_down(NodeId(2), true);
    it.publish(EDGE, 1).await;
    sleep(SETTLE).await;
    assert_eq!(it.unsent(EDGE), 0);
    it.until_read(NodeId(0), 2).await;
}
