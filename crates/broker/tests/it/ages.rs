//! How long messages are kept, whatever the clocks say.

use std::time::Duration;

use broker::{Acks, BrokerOptions, Publish, Start, TopicSettings};
use model::{Record, Timestamp, TopicName};

use crate::node::{Engine, Node, eventually, on_both, options, record, texts};

on_both!(
    the_clocks_of_publishers_delete_nothing,
    a_clock_that_is_set_deletes_nothing,
    time_passes_while_a_node_is_away,
    what_was_kept_without_a_limit_has_an_age,
);

const HOUR_MS: u64 = 3_600_000;

fn often() -> BrokerOptions {
    BrokerOptions {
        retention_interval: Duration::from_millis(10),
        ..options()
    }
}

async fn kept_for(node: &Node, name: &str, retention: Option<Duration>) -> TopicName {
    let settings = TopicSettings {
        retention,
        ..TopicSettings::default()
    };
    node.topic_with(name, 1, settings).await
}

/// Waits until the node has looked for old messages, and has deleted some.
async fn until_looked(node: &Node) {
    let name = kept_for(node, "moment", Some(Duration::from_millis(1))).await;
    node.say(&name, &["short-lived"]).await;
    eventually("it is gone", || start(node, &name) == 1).await;
    node.broker.delete_topic(&name).await.unwrap();
}

fn start(node: &Node, name: &TopicName) -> u64 {
    let topic = node.broker.topic(name).unwrap();
    topic.partitions[0].held.unwrap().start.get()
}

async fn the_clocks_of_publishers_delete_nothing(engine: Engine) {
    let node = Node::with(engine, often()).await;
    node.clock.set(100 * HOUR_MS);
    let name = kept_for(&node, "t", Some(Duration::from_millis(HOUR_MS))).await;
    for hours in [0, 76, 100, 124, 10_000] {
        let publish = Publish::new(
            &name,
            vec![Record {
                timestamp: Timestamp::from_millis(hours * 3_600_000),
                ..record(&hours.to_string())
            }],
        );
        node.broker.publish(publish, Acks::Usual).await.unwrap();
    }
    until_looked(&node).await;
    let all = ["0", "76", "100", "124", "10000"];
    assert_eq!(texts(&node.read_all(&name).await), all);
    node.clock.pass(Duration::from_millis(HOUR_MS));
    eventually("all go together", || start(&node, &name) == 5).await;
}

async fn a_clock_that_is_set_deletes_nothing(engine: Engine) {
    let node = Node::with(engine, often()).await;
    let name = kept_for(&node, "t", Some(Duration::from_millis(HOUR_MS))).await;
    node.say(&name, &["a"]).await;
    until_looked(&node).await;
    for hour in [1_000, 1, 5_000] {
        node.clock.set(hour * HOUR_MS);
        until_looked(&node).await;
        node.say(&name, &["b"]).await;
        assert_eq!(start(&node, &name), 0, "{hour}");
    }
}

async fn time_passes_while_a_node_is_away(engine: Engine) {
    let node = Node::with(engine, often()).await;
    let long = kept_for(&node, "long", Some(Duration::from_millis(10 * HOUR_MS))).await;
    let short = kept_for(&node, "short", Some(Duration::from_millis(2 * HOUR_MS))).await;
    for name in [&long, &short] {
        node.say(name, &["a"]).await;
    }
    let away = |hours: u64| 1_000_000 + hours * HOUR_MS;
    let node = node.reopen_at(engine, often(), away(1)).await;
    node.say(&short, &["b"]).await;
    until_looked(&node).await;
    assert_eq!((start(&node, &long), start(&node, &short)), (0, 0));
    let node = node.reopen_at(engine, often(), away(3)).await;
    eventually("what is too old goes", || start(&node, &short) > 0).await;
    assert_eq!(start(&node, &long), 0);
    let node = node.reopen_at(engine, often(), away(12)).await;
    eventually("the rest, too", || start(&node, &long) == 1).await;
}

async fn what_was_kept_without_a_limit_has_an_age(engine: Engine) {
    let node = Node::with(engine, often()).await;
    let name = kept_for(&node, "t", None).await;
    node.say(&name, &["old"]).await;
    until_looked(&node).await;
    node.clock.pass(Duration::from_millis(20 * HOUR_MS));
    let changes = broker::TopicChanges {
        retention: Some(Some(Duration::from_millis(10 * HOUR_MS))),
        ..Default::default()
    };
    node.broker.configure_topic(&name, changes).await.unwrap();
    eventually("it is old enough", || start(&node, &name) == 1).await;
    node.say(&name, &["new"]).await;
    until_looked(&node).await;
    let polled = node.peek(&name, Start::Earliest).await.unwrap();
    assert_eq!(texts(&polled.records), ["new"]);
}
