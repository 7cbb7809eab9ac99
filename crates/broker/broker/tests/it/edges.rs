//! Edge nodes: each message crosses their links once, idle links are silent, and no hub depends on them.

mod disk;
mod past;
mod stolen;

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, BrokerOptions, NodeChange, ReadStart, TopicHealth};
use broker_gossip::rpc::{PushedBatches, Request};
use broker_remote::message::encode_request;
use futures_util::FutureExt as _;
use model::{Mode, NodeId, Offset, PartitionId, PartitionIndex, TopicName};
use test_broker::{eventually, options};
use tokio::time::{sleep, timeout};

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::conditions::{look_up, set, value_of};
use crate::fixtures::{assert_mentions, group_poll, publish_of, replicated_topic, texts, topic};
use crate::scheduled::delay;

const EDGE: NodeId = NodeId(3);
const OTHER_EDGE: NodeId = NodeId(4);
const MESSAGE_BYTES: usize = 10_000;
const SETTLE: Duration = Duration::from_secs(20);

/// Three hubs and two edge nodes, with a gossip topic on all hubs.
struct Sites {
    hub: Arc<Hub>,
    nodes: Vec<ClusterNode>,
    name: TopicName,
}

impl Sites {
    async fn new() -> Self {
        let (hub, mut nodes, name) = Hub::with_gossip_topic(3, 3).await;
        for id in [EDGE, OTHER_EDGE] {
            hub.register_edge(id);
            let options = BrokerOptions {
                default_mode: Mode::Gossip,
                default_copies: 3,
                ..options()
            };
            nodes.push(hub.start(id, options).await);
        }
        until_applied(&nodes).await;
        sleep(SETTLE).await;
        Self { hub, nodes, name }
    }

    fn node(&self, id: NodeId) -> &ClusterNode {
        &self.nodes[usize::from(id.0)]
    }

    fn set_away(&self, id: NodeId, is_away: bool) {
        self.hub.cut(id, is_away);
        if is_away {
            self.hub.move_to_minority(id);
        } else {
            self.hub.return_to_majority(id);
        }
    }

    async fn publish(&self, through: NodeId, messages: usize) {
        for _ in 0..messages {
            let publish = publish_of(&self.name, &["x".repeat(MESSAGE_BYTES)]);
            self.node(through)
                .publish(publish, Acks::Leader)
                .await
                .unwrap();
        }
    }

    async fn until_read(&self, on: NodeId, messages: usize) {
        let count = async || self.node(on).read_all(&self.name).await.len();
        test_broker::until(count, |count| *count == messages).await;
    }

    fn unsent(&self, on: NodeId) -> u64 {
        self.node(on).monitor().status().unsent_messages
    }
}

/// Checks that `bytes` is the size of these messages, with a tenth for headers and internal topics.
#[track_caller]
fn assert_once(bytes: usize, messages: usize) {
    let share = bytes as f64 / (messages * MESSAGE_BYTES) as f64;
    assert!((1.0..1.1).contains(&share), "{share:.2}");
}

#[tokio::test(start_paused = true)]
async fn each_message_is_uploaded_once() {
    for (was_away, is_slow) in [(false, false), (true, false), (false, true), (true, true)] {
        let it = Sites::new().await;
        if is_slow {
            it.hub.throttle(EDGE, 125_000);
        }
        it.hub.take_traffic(EDGE);
        it.set_away(EDGE, was_away);
        it.publish(EDGE, 100).await;
        it.set_away(EDGE, false);
        for hub in 0..3 {
            it.until_read(NodeId(hub), 100).await;
        }
        sleep(SETTLE).await;
        let (sent, received) = it.hub.take_traffic(EDGE);
        assert_once(sent, 100);
        assert!(received < 2 * MESSAGE_BYTES, "{received}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_subscribed_edge_node_downloads_and_does_so_once() {
    let it = Sites::new().await;
    it.publish(NodeId(0), 25).await;
    it.hub.take_traffic(EDGE);
    it.hub.take_traffic(OTHER_EDGE);
    it.until_read(EDGE, 25).await;
    it.publish(NodeId(1), 25).await;
    it.publish(OTHER_EDGE, 25).await;
    it.until_read(EDGE, 75).await;
    it.set_away(EDGE, true);
    it.publish(NodeId(2), 25).await;
    sleep(SETTLE).await;
    it.set_away(EDGE, false);
    sleep(SETTLE).await;
    assert_once(it.hub.take_traffic(EDGE).1, 100);
    assert!(it.hub.take_traffic(OTHER_EDGE).1 < MESSAGE_BYTES);
    it.until_read(EDGE, 100).await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_link_carries_almost_nothing() {
    let it = Sites::new().await;
    it.publish(EDGE, 1).await;
    it.until_read(EDGE, 1).await;
    sleep(Duration::from_secs(60)).await;
    it.hub.take_traffic(EDGE);
    sleep(Duration::from_secs(200)).await;
    let (sent, received) = it.hub.take_traffic(EDGE);
    assert!(sent + received < 1000, "{sent} and {received} bytes");
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_registered_during_an_unnoticed_gap_of_the_link_is_still_sent() {
    let mut it = Sites::new().await;
    it.publish(EDGE, 1).await;
    it.until_read(EDGE, 1).await;
    sleep(SETTLE).await;
    // The subscription outlasts a restart, so the next read registers the topic and changes nothing else.
    let stopped = it.hub.crash(it.nodes.remove(3));
    it.nodes.insert(3, it.hub.restart(stopped, options()).await);
    sleep(SETTLE).await;

    // No other task runs during the gap.
    it.set_away(EDGE, true);
    drop(
        it.node(EDGE)
            .peek(&it.name, ReadStart::Earliest)
            .now_or_never(),
    );
    it.set_away(EDGE, false);
    it.publish(EDGE, 1).await;
    timeout(Duration::from_secs(2), it.until_read(NodeId(0), 2))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn another_hub_takes_over_from_each_parent_that_fails() {
    let it = Sites::new().await;
    for hub in (0..3).map(NodeId) {
        it.publish(EDGE, 1).await;
        it.hub.set_down(hub, true);
        it.publish(EDGE, 1).await;
        let other = NodeId((hub.0 + 1) % 3);
        let count = usize::from(hub.0) * 3;
        it.until_read(other, count + 2).await;
        it.publish(other, 1).await;
        it.until_read(EDGE, count + 3).await;
        // `other` fails next, and must not be the only hub with its message.
        it.until_read(NodeId((hub.0 + 2) % 3), count + 3).await;
        it.hub.set_down(hub, false);
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_continues_after_the_parent_has_sent_a_part_of_it_back() {
    let it = Sites::new().await;
    it.publish(EDGE, 1).await;
    it.until_read(EDGE, 1).await;
    sleep(SETTLE).await;
    let hubs = &it.nodes[..3];
    hubs.iter().for_each(|hub| hub.store.hold());
    // The second message waits for the push of the first.
    for _ in 0..2 {
        it.publish(EDGE, 1).await;
        sleep(Duration::from_millis(10)).await;
    }
    let catalog = it.hub.catalog();
    let log = PartitionId {
        topic: catalog.topic(&it.name).unwrap().id,
        index: PartitionIndex(catalog.node(EDGE).unwrap().slot.0),
    };
    let parts = vec![PushedBatches {
        log,
        scope: 0,
        start: Offset::ZERO,
        batches: Vec::new(),
    }];
    let echo = encode_request(0, &Request::Push { parts });
    for hub in (0..3).map(NodeId) {
        it.node(EDGE).rpc().answer(hub, echo.clone()).await;
    }
    hubs.iter().for_each(|hub| hub.store.release());
    it.until_read(NodeId(0), 3).await;
}

#[tokio::test(start_paused = true)]
async fn another_hub_takes_over_from_each_parent_whose_disk_hangs() {
    for sick in (0..3).map(NodeId) {
        let it = Sites::new().await;
        let well = NodeId((sick.0 + 1) % 3);
        it.nodes.iter().for_each(ClusterNode::report_health);
        it.publish(well, 1).await;
        it.until_read(EDGE, 1).await;
        it.node(sick).store.hold();
        it.publish(well, 1).await;
        let detected = tokio::time::Instant::now() + Duration::from_secs(5);
        let read = tokio::time::timeout_at(detected, it.until_read(EDGE, 2));
        read.await.unwrap();
        // If the sick hub was no parent, the message has come before anyone knew of the disk.
        tokio::time::sleep_until(detected).await;
        it.publish(EDGE, 1).await;
        timeout(Duration::from_secs(1), it.until_read(well, 3))
            .await
            .unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_messages_are_delivered_after_a_start_without_the_link_or_counted_as_lost() {
    let mut it = Sites::new().await;
    it.set_away(EDGE, true);
    for (text, seconds) in [("soon", 5), ("later", 3_600), ("last", 7_200)] {
        delay(it.node(EDGE), &it.name, text, Duration::from_secs(seconds)).await;
    }
    let stopped = it.hub.crash(it.nodes.remove(3));
    it.nodes.insert(3, it.hub.restart(stopped, options()).await);
    timeout(SETTLE, it.until_read(EDGE, 1)).await.unwrap();

    it.nodes[0].delete_topic(&it.name).await.unwrap();
    it.set_away(EDGE, false);
    let discarded = || it.node(EDGE).monitor().status().discarded_messages;
    eventually("the loss is counted", || discarded() == 3).await;

    it.node(EDGE).close().await;
    let stopped = it.hub.crash(it.nodes.remove(3));
    let restarted = it.hub.restart(stopped, options()).await;
    assert_eq!(restarted.monitor().status().discarded_messages, 3);
}

#[tokio::test(start_paused = true)]
async fn hubs_miss_nothing_while_edge_nodes_are_away() {
    let it = Sites::new().await;
    it.publish(EDGE, 1).await;
    it.until_read(EDGE, 1).await;
    let led = it.nodes[0]
        .create(replicated_topic("orders", 12, 3))
        .await
        .name;
    sleep(SETTLE).await;
    it.set_away(EDGE, true);
    it.set_away(OTHER_EDGE, true);

    let catalog = it.hub.catalog();
    assert_eq!([EDGE, OTHER_EDGE].map(|id| catalog.load(id).holds), [0, 0]);
    for name in [&it.name, &led] {
        let receipts = it.nodes[1]
            .publish(publish_of(name, &["a"]), Acks::All)
            .await;
        assert_eq!(receipts.unwrap()[0].copies, 3);
        let described = it.nodes[1].topic_detailed(name).await.unwrap();
        assert_eq!(described.health, Some(TopicHealth::Ok));
        assert!(
            described
                .partitions
                .iter()
                .all(|it| it.isr.len() == it.replicas.len())
        );
    }
    let too_many = it.nodes[0]
        .create_topic(replicated_topic("wide", 1, 4))
        .await;
    assert!(too_many.is_err());
    let routes = |on: NodeId| {
        Vec::from_iter(
            it.node(on)
                .node_routes()
                .unwrap()
                .nodes
                .iter()
                .map(|it| it.id.0),
        )
    };
    assert_eq!((routes(NodeId(0)), routes(EDGE)), (vec![0, 1, 2], vec![3]));
}

#[tokio::test(start_paused = true)]
async fn an_edge_node_stands_in_for_the_coordinators_of_kafka_groups() {
    let it = Sites::new().await;
    let coordinators = it.node(EDGE).group_coordinators(&["a", "b", "c"]).await;
    assert_eq!(coordinators, [Ok(EDGE), Ok(EDGE), Ok(EDGE)]);
}

#[tokio::test(start_paused = true)]
async fn an_absent_edge_node_creates_topics_and_serves_groups() {
    let it = Sites::new().await;
    it.nodes[0]
        .poll_group(group_poll(&it.name, "at the hub"))
        .await;
    until_applied(&it.nodes).await;
    it.set_away(EDGE, true);
    let edge = it.node(EDGE);
    let name = topic("local");
    edge.send_texts(&name, &["a", "b"]).await;
    let read = async || texts(&edge.poll_group(group_poll(&name, "c")).await.polled.records);
    test_broker::until(read, |texts| texts == &["a", "b"]).await;

    it.set_away(EDGE, false);
    eventually("the topic is adopted", || {
        it.hub.catalog().topic(&name).is_some()
    })
    .await;
    until_applied(&it.nodes).await;
    let read = async || {
        texts(
            &it.nodes[1]
                .poll_from(&name, ReadStart::Earliest)
                .await
                .records,
        )
    };
    test_broker::until(read, |texts| texts == &["a", "b"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_continues_from_its_commits_when_the_link_drops() {
    let it = Sites::new().await;
    let edge = it.node(EDGE);
    edge.send_texts(&it.name, &["a"]).await;
    let poll = async || edge.poll_group(group_poll(&it.name, "c")).await.polled;
    let polled = test_broker::until(poll, |it| !it.records.is_empty()).await;
    edge.commit_as("c", polled.cursor).await;
    sleep(SETTLE).await;

    it.set_away(EDGE, true);
    edge.send_texts(&it.name, &["b"]).await;
    let polled = test_broker::until(poll, |it| !it.records.is_empty()).await;
    assert_eq!(texts(&polled.records), ["b"]);
    assert_eq!(edge.readiness().obstacle(), None);
}

#[tokio::test(start_paused = true)]
async fn an_occasional_reader_downloads_only_what_is_new() {
    let it = Sites::new().await;
    it.hub.take_traffic(EDGE);
    for round in 1..=2 {
        it.publish(NodeId(0), 50).await;
        sleep(SETTLE).await;
        assert_eq!(it.node(EDGE).read_all(&it.name).await.len(), round * 50);
        sleep(Duration::from_secs(330)).await;
    }
    assert_once(it.hub.take_traffic(EDGE).1, 100);
}

#[tokio::test(start_paused = true)]
async fn a_hub_subscribes_an_edge_node() {
    let it = Sites::new().await;
    let topics = [it.name.clone()];
    it.nodes[0]
        .subscribe_node(&topics, Some(OTHER_EDGE), true)
        .await
        .unwrap();
    let is_subscribed = || it.node(OTHER_EDGE).monitor().status().subscriptions == topics;
    eventually("the subscription has arrived", is_subscribed).await;
}

#[tokio::test(start_paused = true)]
async fn hubs_remember_the_last_visit_and_the_backlog_across_a_restart() {
    let mut it = Sites::new().await;
    it.hub.throttle(EDGE, 10_000);
    it.publish(EDGE, 100).await;
    sleep(Duration::from_secs(25)).await;
    it.set_away(EDGE, true);
    sleep(Duration::from_secs(60)).await;
    let report = it.nodes[0].monitor().edge_report(EDGE).unwrap();
    assert!(
        (it.unsent(EDGE)..100).contains(&report.unsent_messages),
        "{report:?}"
    );
    assert!(it.unsent(EDGE) > 50);

    let crashed = it.hub.crash(it.nodes.remove(0));
    it.nodes.insert(0, it.hub.restart(crashed, options()).await);
    let reported = || it.nodes[0].monitor().edge_report(EDGE);
    eventually("the report is restored", || reported() == Some(report)).await;
    it.set_away(EDGE, false);
    sleep(Duration::from_secs(120)).await;
    assert!(
        reported().is_some_and(|it| it.unsent_messages == 0 && it.last_seen > report.last_seen)
    );
}

#[tokio::test(start_paused = true)]
async fn unsent_messages_are_counted_across_a_restart_and_when_their_topic_is_deleted() {
    let mut it = Sites::new().await;
    it.publish(EDGE, 5).await;
    eventually("all are sent", || it.unsent(EDGE) == 0).await;
    it.set_away(EDGE, true);
    it.publish(EDGE, 3).await;
    assert_eq!(it.unsent(EDGE), 3);

    let edge = it.nodes.remove(3);
    edge.close().await;
    let stopped = it.hub.crash(edge);
    it.nodes.insert(3, it.hub.restart(stopped, options()).await);
    assert_eq!(it.unsent(EDGE), 3);
    it.nodes[0].delete_topic(&it.name).await.unwrap();
    it.set_away(EDGE, false);
    let discarded = || it.node(EDGE).monitor().status().discarded_messages;
    eventually("the loss is counted", || discarded() == 3).await;
    assert_eq!(it.unsent(EDGE), 0);
}

#[tokio::test(start_paused = true)]
async fn an_absent_edge_node_is_removed_only_with_consent_to_the_loss() {
    let it = Sites::new().await;
    let remove =
        |lose_partitions| it.nodes[0].change_node(EDGE, NodeChange::Remove { lose_partitions });
    assert!(remove(true).await.is_err());
    it.set_away(EDGE, true);
    assert!(remove(false).await.is_err());
    remove(true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lookup_on_an_edge_node_names_a_hub_that_is_cut_off() {
    let sites = Sites::new().await;
    let away = NodeId(2);
    set(sites.node(away), &sites.name, "old").await;
    let value = value_of(sites.node(EDGE), &sites.name).await;
    assert_eq!(value.unwrap(), "old");

    sites.hub.set_down(away, true);
    set(sites.node(away), &sites.name, "new").await;
    let found = look_up(sites.node(EDGE), &sites.name).await;
    assert_eq!(found.unavailable.len(), 1);
    assert_mentions(&found.unavailable[0].reason, "node 2 does not answer");
}
