//! Provisional topics, which a first publish creates on a node without a majority.

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Acks, Broker, BrokerOptions, GroupPollRequest, NewTopic, Publish, ReadStart, TopicSettings,
};
use catalog::Command;
use model::{Mode, NodeId, PartitionIndex, TopicId, TopicName};
use seglog::Store as _;
use test_broker::{eventually, options};
use tokio::time::Instant;
use wire::cursor::Cursor;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{group_poll, keyed, message_limit, poll, producer_batch, texts, topic};

const DEADLINE: Duration = Duration::from_secs(30);

/// Five nodes, with nodes 3 and 4 on the minority side of a network partition.
struct Split {
    hub: Arc<Hub>,
    nodes: Vec<ClusterNode>,
    name: TopicName,
}

fn gossiping() -> BrokerOptions {
    BrokerOptions {
        default_mode: Mode::Gossip,
        ..options()
    }
}

fn fence_minority(hub: &Hub, fenced: bool) {
    for node in hub.catalog().nodes().filter(|node| node.id >= NodeId(3)) {
        hub.fence(node.id, fenced);
    }
}

impl Split {
    async fn new() -> Self {
        let hub = Hub::registered(5);
        let version = catalog::NEWEST_VERSION;
        hub.agree(&Command::RaiseVersion { version }).unwrap();
        let mut nodes = Vec::new();
        for id in 0..5 {
            nodes.push(hub.start(NodeId(id), gossiping()).await);
        }
        hub.part([NodeId(3), NodeId(4)]);
        (3..5).for_each(|id| hub.move_to_minority(NodeId(id)));
        fence_minority(&hub, true);
        let name = topic("news");
        Self { hub, nodes, name }
    }

    fn broker(&self, node: usize) -> &Broker {
        &self.nodes[node].broker
    }

    fn heal(&self) {
        self.hub.part([]);
        fence_minority(&self.hub, false);
        for id in (3..5).map(NodeId) {
            self.hub.return_to_majority(id);
            self.hub.set_unregistered(id, false);
            self.hub.cut(id, false);
        }
    }

    async fn send(&self, node: usize, text: &str) {
        self.broker(node).send_texts(&self.name, &[text]).await;
    }

    async fn create(&self, mode: Mode, settings: TopicSettings) {
        let new = NewTopic {
            mode,
            settings,
            ..NewTopic::named(self.name.clone())
        };
        self.broker(0).create(new).await;
    }

    async fn read(&self, node: usize, mut start: ReadStart, count: usize) -> (Vec<String>, Cursor) {
        let began = Instant::now();
        let mut read = Vec::new();
        loop {
            let polled = self.broker(node).poll(poll(&self.name, start)).await;
            let polled = polled.unwrap();
            read.extend(texts(&polled.records));
            if read.len() >= count {
                return (read, polled.cursor);
            }
            assert!(began.elapsed() < DEADLINE, "node {node} has {read:?}");
            start = ReadStart::Cursor(polled.cursor);
        }
    }

    /// Waits until no node has a log of this topic.
    async fn until_dropped(&self, id: TopicId) {
        let has_log = |it: &ClusterNode| it.store.partitions().iter().any(|log| log.topic == id);
        eventually("the logs are dropped", || !self.nodes.iter().any(has_log)).await;
    }

    async fn assert_everywhere(&self, expected: &[&str]) {
        for node in 0..self.nodes.len() {
            let (mut read, _) = self.read(node, ReadStart::Earliest, expected.len()).await;
            read.sort();
            assert_eq!(read, expected, "node {node}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn both_sides_create_one_topic_and_cursors_stay_valid() {
    let split = Split::new().await;
    let early = split.read(4, ReadStart::Latest, 1);
    let ((read, cursor), ()) = tokio::join!(biased; early, split.send(3, "a"));
    assert_eq!(read, ["a"]);
    split.send(0, "b").await;
    split.heal();
    assert_eq!(split.read(4, ReadStart::Cursor(cursor), 1).await.0, ["b"]);
    split.assert_everywhere(&["a", "b"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_provisional_topic_survives_a_crash_and_is_adopted() {
    let mut split = Split::new().await;
    split.hub.cut(NodeId(4), true);
    split.send(4, "a").await;
    let crashed = split.hub.crash(split.nodes.remove(4));
    split.hub.set_unregistered(NodeId(4), true);
    let restarted = split.hub.restart(crashed, gossiping()).await;
    split.nodes.push(restarted);
    split.send(4, "b").await;
    assert_eq!(split.read(4, ReadStart::Earliest, 2).await.0, ["a", "b"]);
    split.heal();
    split.assert_everywhere(&["a", "b"]).await;
}

#[tokio::test(start_paused = true)]
async fn messages_are_merged_into_the_topic_that_took_the_name() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let split = Split::new().await;
        split.send(3, "a").await;
        split.send(4, "b").await;
        let names = std::slice::from_ref(&split.name);
        let subscribed = split.broker(3).subscribe_node(names, None, true);
        subscribed.await.unwrap();
        let (_, cursor) = split.read(3, ReadStart::Earliest, 2).await;
        split.create(mode, TopicSettings::default()).await;
        split.send(0, "c").await;
        split.heal();
        split.until_dropped(cursor.topic()).await;
        split.assert_everywhere(&["a", "b", "c"]).await;
        let listed = split.broker(3).subscribers();
        assert!(listed[0].nodes.contains(&NodeId(3)), "{listed:?}");
        // A reader of the provisional topic starts over.
        assert_eq!(split.read(0, ReadStart::Cursor(cursor), 3).await.0.len(), 3);
        assert_eq!(split.hub.catalog().topic(&split.name).unwrap().mode, mode);
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_and_a_group_continue_in_order_across_the_merge() {
    let split = Split::new().await;
    let producer = split.broker(3).new_producer_for(&split.name).await.unwrap();
    let send = async |number: i32| {
        let batch = producer_batch(producer.grant, number, &[&number.to_string()]);
        let broker = split.broker(3);
        let id = Some(producer.topic.id);
        let appended = broker.append(&split.name, id, PartitionIndex(0), batch, Acks::Usual);
        appended.await.unwrap();
    };
    let mut done = None;
    let mut consume_until = async |last: &str| {
        let began = Instant::now();
        let mut read = Vec::<String>::new();
        while read.last().is_none_or(|text| text != last) {
            assert!(began.elapsed() < DEADLINE, "{read:?}");
            let poll = GroupPollRequest {
                done: done.take(),
                wait: Duration::from_millis(200),
                ..group_poll(&split.name, "c")
            };
            let polled = split.broker(3).poll_group(poll).await.polled;
            read.extend(texts(&polled.records));
            done = Some(polled.cursor);
        }
        read
    };
    send(0).await;
    assert_eq!(consume_until("0").await, ["0"]);
    split.create(Mode::Leader, TopicSettings::default()).await;
    split.heal();
    for number in 1..50 {
        send(number).await;
    }
    split.until_dropped(producer.topic.id).await;
    send(50).await;
    let expected: Vec<_> = (0..=50).map(|number| number.to_string()).collect();
    assert_eq!(split.read(1, ReadStart::Earliest, 51).await.0, expected);
    assert_eq!(consume_until("50").await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_on_the_other_side_loses_no_message() {
    let split = Split::new().await;
    split.send(3, "a").await;
    let (_, cursor) = split.read(4, ReadStart::Earliest, 1).await;
    split.send(0, "deleted").await;
    split.broker(0).delete_topic(&split.name).await.unwrap();
    split.heal();
    split.until_dropped(cursor.topic()).await;
    split.assert_everywhere(&["a"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_is_merged_when_its_origin_was_removed() {
    let mut split = Split::new().await;
    split.send(4, "a").await;
    let (_, cursor) = split.read(3, ReadStart::Earliest, 1).await;
    drop(split.hub.crash(split.nodes.remove(4)));
    split.create(Mode::Gossip, TopicSettings::default()).await;
    let remove = Command::RemoveNode {
        id: NodeId(4),
        lose_partitions: true,
    };
    split.hub.agree(&remove).unwrap();
    split.heal();
    split.until_dropped(cursor.topic()).await;
    split.assert_everywhere(&["a"]).await;
}

#[tokio::test(start_paused = true)]
async fn merged_batches_fit_the_size_limit_of_the_target() {
    let split = Split::new().await;
    let expected: Vec<_> = (0..100).map(|number| format!("{number:0100}")).collect();
    for text in &expected {
        split.send(3, text).await;
    }
    let settings = message_limit(1024);
    split.create(Mode::Leader, settings).await;
    split.heal();
    assert_eq!(split.read(0, ReadStart::Earliest, 100).await.0, expected);
}

#[tokio::test(start_paused = true)]
async fn a_merge_into_a_compacted_topic_replaces_no_newer_value() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let split = Split::new().await;
        let name = &split.name;
        let first = split.broker(0);
        let records = vec![keyed("a", "replaced"), keyed("b", "kept")];
        split.broker(3).submit(Publish::new(name, records)).await;
        split.send(3, "no key").await;
        split.create(mode, TopicSettings::default()).await;
        first.set_compaction(name, true).await.unwrap();
        let newer = vec![keyed("a", "newer")];
        first.submit(Publish::new(name, newer)).await;
        split.heal();
        let (mut read, _) = split.read(0, ReadStart::Earliest, 3).await;
        read.sort();
        assert_eq!(read, ["kept", "newer", "no key"], "{mode:?}");
    }
}
