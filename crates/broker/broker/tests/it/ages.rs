//! Retention by age, with wrong, jumping and restarted clocks.

use std::time::Duration;

use broker::{Publish, ReadStart, TopicChanges, TopicSettings};
use model::TopicName;
use test_broker::eventually;

use crate::calls::Calls as _;
use crate::fixtures::{frequent_retention, texts, timed};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    retention_ignores_record_timestamps,
    retention_ignores_jumps_of_the_wall_clock,
    downtime_counts_towards_retention,
    a_new_retention_time_applies_to_old_records,
);

const HOUR_MS: u64 = 3_600_000;

async fn topic_with_retention(node: &Node, name: &str, retention: Option<Duration>) -> TopicName {
    let settings = TopicSettings {
        retention,
        ..TopicSettings::default()
    };
    node.add_topic_with(name, 1, settings).await
}

/// Waits for a retention pass, by watching a short-lived record expire.
async fn until_retention_pass(node: &Node) {
    let name = topic_with_retention(node, "moment", Some(Duration::from_millis(1))).await;
    node.send(&name, &["short-lived"]).await;
    eventually("the record expires", || start(node, &name) == 1).await;
    node.delete_topic(&name).await.unwrap();
}

fn start(node: &Node, name: &TopicName) -> u64 {
    node.extent(name, 0).start.get()
}

async fn retention_ignores_record_timestamps(engine: Engine) {
    let node = Node::with(engine, frequent_retention(10)).await;
    node.clock.set(100 * HOUR_MS);
    let name = topic_with_retention(&node, "t", Some(Duration::from_millis(HOUR_MS))).await;
    for hours in [0, 76, 100, 124, 10_000] {
        let publish = Publish::new(&name, vec![timed(hours * HOUR_MS, &hours.to_string())]);
        node.submit(publish).await;
    }
    until_retention_pass(&node).await;
    let all = ["0", "76", "100", "124", "10000"];
    assert_eq!(texts(&node.read_all(&name).await), all);
    node.clock.pass(Duration::from_millis(HOUR_MS));
    eventually("all records expire together", || start(&node, &name) == 5).await;
}

async fn retention_ignores_jumps_of_the_wall_clock(engine: Engine) {
    let node = Node::with(engine, frequent_retention(10)).await;
    let name = topic_with_retention(&node, "t", Some(Duration::from_millis(HOUR_MS))).await;
    node.send(&name, &["a"]).await;
    until_retention_pass(&node).await;
    for hour in [1_000, 1, 5_000] {
        node.clock.set(hour * HOUR_MS);
        until_retention_pass(&node).await;
        node.send(&name, &["b"]).await;
        assert_eq!(start(&node, &name), 0, "{hour}");
    }
}

async fn downtime_counts_towards_retention(engine: Engine) {
    let node = Node::with(engine, frequent_retention(10)).await;
    let long = topic_with_retention(&node, "long", Some(Duration::from_millis(10 * HOUR_MS))).await;
    let short =
        topic_with_retention(&node, "short", Some(Duration::from_millis(2 * HOUR_MS))).await;
    for name in [&long, &short] {
        node.send(name, &["a"]).await;
    }
    let away = |hours: u64| 1_000_000 + hours * HOUR_MS;
    let node = node
        .reopen_at(engine, frequent_retention(10), away(1))
        .await;
    node.send(&short, &["b"]).await;
    until_retention_pass(&node).await;
    assert_eq!((start(&node, &long), start(&node, &short)), (0, 0));
    let node = node
        .reopen_at(engine, frequent_retention(10), away(3))
        .await;
    eventually("the old record expires", || start(&node, &short) > 0).await;
    assert_eq!(start(&node, &long), 0);
    let node = node
        .reopen_at(engine, frequent_retention(10), away(12))
        .await;
    eventually("the long-lived record expires", || start(&node, &long) == 1).await;
}

async fn a_new_retention_time_applies_to_old_records(engine: Engine) {
    let node = Node::with(engine, frequent_retention(10)).await;
    let name = topic_with_retention(&node, "t", None).await;
    node.send(&name, &["old"]).await;
    until_retention_pass(&node).await;
    node.clock.pass(Duration::from_millis(20 * HOUR_MS));
    let changes = TopicChanges {
        retention: Some(Some(Duration::from_millis(10 * HOUR_MS))),
        ..Default::default()
    };
    node.configure_topic(&name, changes).await.unwrap();
    eventually("the record expires", || start(&node, &name) == 1).await;
    node.send(&name, &["new"]).await;
    until_retention_pass(&node).await;
    let polled = node.peek(&name, ReadStart::Earliest).await.unwrap();
    assert_eq!(texts(&polled.records), ["new"]);
}
