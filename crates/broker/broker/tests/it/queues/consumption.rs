//! Retention by consumption: a topic deletes what all its readers have finished, and nothing else.

use std::time::Duration;

use broker::{
    Acks, Broker, NewTopic, Publish, QueueSettingsChange, Reconfiguration, TopicSettings, Verdict,
};
use model::{Mode, TopicName};
use test_broker::until;
use tokio::time::sleep;

use super::failed::REJECT;
use super::{ack, answer, create, request, send, take};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{
    assert_code, frequent_retention, group_poll, new_topic, record, texts, three_replicas, topic,
    topic_in_mode,
};
use crate::node::{Engine, Node};

/// Longer than the interval between two deletions.
const SEVERAL_PASSES: Duration = Duration::from_secs(30);

fn consumed(new: NewTopic) -> NewTopic {
    NewTopic {
        deletes_consumed: true,
        ..new
    }
}

async fn stored(broker: &Broker) -> Vec<String> {
    texts(&broker.read_all(&topic("t")).await)
}

/// Checks that the topic comes to have exactly these records through every node, and keeps them.
async fn keeps(nodes: &[ClusterNode], expected: &[&str]) {
    for node in nodes {
        until(async || stored(&node.broker).await, |it| it == expected).await;
    }
    sleep(SEVERAL_PASSES).await;
    for node in nodes {
        assert_eq!(stored(&node.broker).await, expected);
    }
}

async fn read_as_group(broker: &Broker, name: &TopicName) {
    let poll = || broker.poll_group(group_poll(name, "c"));
    let polled = until(async || poll().await, |it| !it.polled.records.is_empty()).await;
    broker.commit_as("c", polled.polled.cursor).await;
}

#[tokio::test(start_paused = true)]
async fn a_record_stays_until_every_queue_and_group_has_finished_it() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes) = Hub::with_options(3, three_replicas()).await;
        let new = NewTopic {
            partitions: (mode == Mode::Leader).then_some(1),
            ..topic_in_mode("t", mode, Some(3))
        };
        let name = nodes[0].create(consumed(new)).await.name;
        until_applied(&nodes).await;
        let broker = &nodes[1].broker;
        send(broker, &["a", "b"]).await;
        keeps(&nodes, &["a", "b"]).await;

        create(broker, QueueSettingsChange::default()).await;
        read_as_group(broker, &name).await;
        send(broker, &["c", "d"]).await;
        keeps(&nodes, &["a", "b", "c", "d"]).await;

        let [a, b, c, d] = take(broker, ["a", "b", "c", "d"]).await;
        answer(broker, &b, REJECT).await.unwrap();
        for job in [a, c, d] {
            ack(broker, &job).await;
        }
        keeps(&nodes, &["b", "c", "d"]).await;
        broker.redrive("q", None).await.unwrap();
        let [b] = take(broker, ["b"]).await;
        ack(broker, &b).await;
        keeps(&nodes, &["c", "d"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_consumer_dies_before_its_first_commit_keeps_its_records() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes) = Hub::of(1).await;
        let name = nodes[0]
            .create(consumed(topic_in_mode("t", mode, None)))
            .await
            .name;
        let broker = &nodes[0].broker;
        send(broker, &["a"]).await;
        let poll = async || broker.poll_group(group_poll(&name, "c")).await;
        until(poll, |it| !it.polled.records.is_empty()).await;
        sleep(SEVERAL_PASSES).await;
        let [job] = take(broker, ["a"]).await;
        ack(broker, &job).await;
        keeps(&nodes, &["a"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_policy_holds_across_changes_of_mode() {
    let (hub, nodes) = Hub::with_options(3, three_replicas()).await;
    let name = nodes[0].create(consumed(new_topic("t", 1))).await.name;
    let broker = &nodes[1].broker;
    until_applied(&nodes).await;
    create(broker, QueueSettingsChange::default()).await;
    for (text, mode) in [("a1", Mode::Gossip), ("a2", Mode::Leader)] {
        send(broker, &[text]).await;
        until(
            async || broker.switch_mode(&name, mode, None).await,
            Result::is_ok,
        )
        .await
        .unwrap();
        hub.until_switched(&nodes).await;
    }
    send(broker, &["a3"]).await;
    let all = ["a1", "a2", "a3"];
    for (at, text) in all.into_iter().enumerate() {
        let [job] = take(broker, [text]).await;
        keeps(&nodes, &all[at..]).await;
        ack(broker, &job).await;
    }
    keeps(&nodes, &[]).await;
    assert_eq!(broker.empty_topic(&name).await.unwrap().deleted, 0);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_while_a_coordinator_is_unreachable() {
    let (hub, nodes) = Hub::with_options(3, three_replicas()).await;
    let name = nodes[0]
        .create(consumed(topic_in_mode("t", Mode::Gossip, Some(3))))
        .await
        .name;
    until_applied(&nodes).await;
    let broker = &nodes[0].broker;
    create(broker, QueueSettingsChange::default()).await;
    send(broker, &["a"]).await;
    read_as_group(broker, &name).await;
    keeps(&nodes, &["a"]).await;
    for node in &nodes {
        hub.cut(node.id, true);
        keeps(&nodes, &["a"]).await;
        hub.cut(node.id, false);
    }
}

#[tokio::test(start_paused = true)]
async fn at_its_limits_a_topic_refuses_publishes_and_drops_no_work() {
    let node = Node::with(Engine::Log, frequent_retention(100)).await;
    let settings = TopicSettings {
        retention: Some(Duration::from_secs(1)),
        retention_bytes: Some(100_000),
        ..TopicSettings::default()
    };
    let new = NewTopic {
        settings,
        ..new_topic("t", 1)
    };
    let name = node.create(consumed(new)).await.name;
    create(&node.broker, QueueSettingsChange::default()).await;
    let publish = async || {
        node.publish(
            Publish::new(&name, vec![record(&"x".repeat(10_000))]),
            Acks::Usual,
        )
        .await
    };
    for _ in 0..10 {
        publish().await.unwrap();
    }
    assert_code!(publish().await, "topic_full");
    node.clock.pass(SEVERAL_PASSES);
    sleep(SEVERAL_PASSES).await;

    let jobs = node
        .take(request(100, SEVERAL_PASSES))
        .await
        .unwrap()
        .records;
    assert_eq!(jobs.len(), 10);
    for job in &jobs {
        answer(&node.broker, job, Verdict::Ack).await.unwrap();
    }
    until(publish, Result::is_ok).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_policy_excludes_compaction() {
    let node = Node::new(Engine::Log).await;
    let name = node.create(consumed(new_topic("t", 1))).await.name;
    assert_code!(node.set_compaction(&name, true).await, "invalid_setting");
    let both = Reconfiguration {
        partitions: Some(3),
        is_compacted: Some(true),
        ..Reconfiguration::default()
    };
    assert_code!(node.preview(&name, both.clone()).await, "invalid_setting");
    assert_code!(node.reconfigure(&name, both).await, "invalid_setting");
    assert_eq!(
        node.topic_detailed(&name).await.unwrap().partitions.len(),
        1
    );
    let change = |deletes_consumed, is_compacted| Reconfiguration {
        deletes_consumed: Some(deletes_consumed),
        is_compacted,
        ..Reconfiguration::default()
    };
    node.reconfigure(&name, change(false, Some(true)))
        .await
        .unwrap();
    assert_code!(
        node.reconfigure(&name, change(true, None)).await,
        "invalid_setting"
    );
}
