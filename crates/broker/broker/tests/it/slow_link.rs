//! A backlog crosses a link of 1 Mbit/s at nearly its rate, and lets the messages of other topics pass.

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, ReadStart};
use model::{Mode, NodeId, TopicName};
use tokio::time::{Instant, sleep};

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{poll, publish_of, topic_in_mode};

const BYTES_PER_SECOND: usize = 125_000;
const BACKLOG_BYTES: usize = 2_000_000;
const OVERTAKING_MAX: Duration = Duration::from_secs(2);

/// Nodes that store the gossip topics `backlog` and `other`. Node 0 is behind the slow link.
struct Sites {
    hub: Arc<Hub>,
    nodes: Vec<ClusterNode>,
    backlog: TopicName,
    other: TopicName,
}

impl Sites {
    async fn new(count: u16) -> Self {
        let (hub, nodes, backlog) = Hub::with_gossip_topic(count, count).await;
        let other = topic_in_mode("other", Mode::Gossip, Some(count));
        let other = nodes[0].create(other).await.name;
        until_applied(&nodes).await;
        hub.throttle(NodeId(0), BYTES_PER_SECOND);
        Self {
            hub,
            nodes,
            backlog,
            other,
        }
    }

    async fn publish(&self, topic: &TopicName, messages: usize, bytes: usize) {
        for _ in 0..messages {
            let publish = publish_of(topic, &[&"x".repeat(bytes)]);
            self.nodes[0].publish(publish, Acks::Leader).await.unwrap();
        }
    }

    /// Returns the time until node 1 has this many messages of a topic.
    async fn time_to_receive(&self, topic: &TopicName, messages: usize) -> Duration {
        let started = Instant::now();
        let mut start = ReadStart::Earliest;
        let mut received = 0;
        while received < messages {
            assert!(
                started.elapsed().as_secs() < 300,
                "{received} of {messages}"
            );
            let polled = self.nodes[1].poll(poll(topic, start)).await.unwrap();
            received += polled.records.len();
            start = ReadStart::Cursor(polled.cursor);
            sleep(Duration::from_millis(50)).await;
        }
        started.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_gossip_backlog_drains_at_the_rate_of_the_link() {
    // The larger messages take longer than a push may go unacknowledged. A site that was down is pulled from.
    for (messages, was_down) in [(100, false), (100, true), (4, false), (4, true)] {
        let it = Sites::new(2).await;
        it.hub.set_down(NodeId(0), was_down);
        it.publish(&it.backlog, messages, BACKLOG_BYTES / messages)
            .await;
        it.hub.set_down(NodeId(0), false);
        let took = it.time_to_receive(&it.backlog, messages).await;
        let share = BACKLOG_BYTES as f64 / took.as_secs_f64() / BYTES_PER_SECOND as f64;
        assert!(
            (0.8..1.0).contains(&share),
            "{share:.2} with {messages} messages, {was_down}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_message_overtakes_a_gossip_backlog() {
    for (messages, was_down) in [(100, false), (100, true), (2, false), (2, true)] {
        let it = Sites::new(2).await;
        it.hub.set_down(NodeId(0), was_down);
        it.publish(&it.backlog, messages, BACKLOG_BYTES / messages)
            .await;
        it.hub.set_down(NodeId(0), false);
        for count in 1..=4 {
            sleep(Duration::from_millis(1300)).await;
            it.publish(&it.other, 1, 10).await;
            let took = it.time_to_receive(&it.other, count).await;
            assert!(took < OVERTAKING_MAX, "{took:?}, {messages}, {was_down}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_gossip_backlog_crosses_a_shared_uplink_once() {
    let clusters = [(3, false), (3, true), (5, false), (5, true)];
    for ((count, was_down), messages) in clusters.into_iter().flat_map(|it| [(it, 100), (it, 4)]) {
        let it = Sites::new(count).await;
        it.hub.set_down(NodeId(0), was_down);
        it.publish(&it.backlog, messages, BACKLOG_BYTES / messages)
            .await;
        it.hub.set_down(NodeId(0), false);
        let took = it.time_to_receive(&it.backlog, messages).await;
        let share = BACKLOG_BYTES as f64 / took.as_secs_f64() / BYTES_PER_SECOND as f64;
        assert!(
            share >= 0.8,
            "{share:.2} with {count} nodes, {messages}, {was_down}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_gossip_backlog_crosses_a_shared_downlink_once() {
    for (writer, messages) in [(1, 100), (2, 100), (3, 100), (1, 4), (2, 4), (3, 4)] {
        let it = Sites::new(4).await;
        it.hub.take_traffic(NodeId(0));
        for _ in 0..messages {
            let publish = publish_of(&it.backlog, &["x".repeat(BACKLOG_BYTES / messages)]);
            it.nodes[writer]
                .publish(publish, Acks::Leader)
                .await
                .unwrap();
        }
        sleep(Duration::from_secs(30)).await;
        let (_, received) = it.hub.take_traffic(NodeId(0));
        let share = received as f64 / BACKLOG_BYTES as f64;
        assert!(
            (1.0..1.2).contains(&share),
            "{share:.2} from {writer}, {messages} messages"
        );
    }
}
