//! Reads while a leader is dead, hung, behind on the catalog, or has damaged records.

use std::time::Duration;

use broker::{GapReason, Poll, Start};
use model::{NodeId, PartitionId, PartitionIndex};
use tokio::time::{Instant, timeout};

use super::{LONG, led_by, peek, polled, send, sorted, spawn_poll, spread, wait};
use crate::cluster::Hub;
use crate::node::{after, at, offset, texts, time, topic, until_waiting};
use crate::reconcile::new_topic;

#[tokio::test(start_paused = true)]
async fn a_dead_leader_affects_only_its_partitions() {
    let (hub, nodes) = Hub::of(3).await;
    let name = spread(&nodes, "t", 3).await;
    let partition_of = |node: u16| led_by(&nodes[0].broker, &name, NodeId(node))[0];
    for owner in 0..3 {
        let text = format!("first of {owner}");
        send(&nodes[0].broker, &name, partition_of(owner), &text).await;
    }
    hub.cut(NodeId(2), true);
    let read = polled(&nodes[0], wait(&name, Start::Earliest)).await;
    assert_eq!(sorted(&read.records), ["first of 0", "first of 1"]);
    assert!(read.gaps.is_empty());
    assert_eq!(
        at(&read.cursor, partition_of(2)),
        None,
        "the partition is still unread"
    );

    // A waiting poll still returns the records of live leaders.
    let latest = polled(&nodes[0], peek(&name, Start::Latest)).await;
    let waiting = spawn_poll(&nodes[0], wait(&name, after(&latest)));
    send(&nodes[1].broker, &name, partition_of(1), "second of 1").await;
    let woken = waiting.await.unwrap().unwrap();
    assert_eq!(texts(&woken.records), ["second of 1"]);

    // Reads fail if they need only the dead leader, or need all leaders.
    let only = Poll {
        partitions: Some(vec![PartitionIndex(partition_of(2))]),
        ..wait(&name, Start::Latest)
    };
    let begun = Instant::now();
    for start in [Start::Earliest, Start::Latest, Start::Offset(offset(0))] {
        let poll = Poll {
            start,
            ..only.clone()
        };
        let silent = timeout(LONG, nodes[0].broker.poll(poll)).await.unwrap();
        assert_eq!(silent.unwrap_err().code().as_str(), "leader_unavailable");
    }
    assert!(begun.elapsed() < Duration::from_secs(10));
    let refused = nodes[0].broker.last(&name).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "leader_unavailable");
    let refused = nodes[0]
        .broker
        .poll(peek(&name, Start::Time(time(0))))
        .await;
    assert_eq!(refused.unwrap_err().code().as_str(), "leader_unavailable");

    // Once the leader is back, the cursor reads its partition from the start.
    hub.cut(NodeId(2), false);
    let read = polled(&nodes[1], wait(&name, after(&read))).await;
    assert_eq!(sorted(&read.records), ["first of 2", "second of 1"]);
    // A cursor that started at "latest" uses the end offset from the leader's first response.
    let read = polled(&nodes[1], peek(&name, after(&woken))).await;
    assert!(read.records.is_empty());
    send(&nodes[0].broker, &name, partition_of(2), "second of 2").await;
    let read = polled(&nodes[1], wait(&name, after(&read))).await;
    assert_eq!(texts(&read.records), ["second of 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_hung_leader_delays_polls_only_briefly() {
    let (hub, nodes) = Hub::of(3).await;
    let name = spread(&nodes, "t", 3).await;
    let partition_of = |node: u16| led_by(&nodes[0].broker, &name, NodeId(node))[0];
    hub.mute(NodeId(2));
    let mut start = Start::Earliest;
    for owner in [0, 1, 0, 1] {
        send(&nodes[0].broker, &name, partition_of(owner), "there").await;
        let begun = Instant::now();
        let read = polled(&nodes[0], wait(&name, start)).await;
        assert_eq!(texts(&read.records), ["there"]);
        assert!(
            begun.elapsed() < Duration::from_secs(1),
            "{:?}",
            begun.elapsed()
        );
        start = after(&read);
    }
    // A waiting poll returns new records at once, although its request to the hung node is pending.
    let waiting = spawn_poll(&nodes[0], wait(&name, start));
    until_waiting(&nodes[1].broker, 1).await;
    let begun = Instant::now();
    send(&nodes[0].broker, &name, partition_of(1), "news").await;
    let read = waiting.await.unwrap().unwrap();
    assert_eq!(texts(&read.records), ["news"]);
    assert!(
        begun.elapsed() < Duration::from_secs(1),
        "{:?}",
        begun.elapsed()
    );
    let begun = Instant::now();
    let read = polled(&nodes[0], peek(&name, after(&read))).await;
    assert!(read.records.is_empty());
    assert!(
        begun.elapsed() < Duration::from_secs(4),
        "{:?}",
        begun.elapsed()
    );
}

/// A poll that waits for an unreachable leader succeeds if the leader returns in time.
#[tokio::test(start_paused = true)]
async fn a_poll_outlasts_a_short_outage() {
    let (hub, nodes) = Hub::of(2).await;
    let name = spread(&nodes, "t", 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    send(&nodes[1].broker, &name, partition, "a").await;
    let poll = Poll {
        partitions: Some(vec![PartitionIndex(partition)]),
        start: Start::Offset(offset(0)),
        ..wait(&name, Start::Earliest)
    };
    hub.cut(NodeId(1), true);
    let waiting = spawn_poll(&nodes[0], poll);
    until_waiting(&nodes[0].broker, 1).await;
    hub.cut(NodeId(1), false);
    let read = waiting.await.unwrap().unwrap();
    assert_eq!(texts(&read.records), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_just_created_through_another_node_is_served() {
    let (hub, nodes) = Hub::of(3).await;
    for node in &nodes[1..] {
        hub.set_stale(node.id, true);
    }
    let name = topic("t");
    let new = new_topic(name.as_str(), 6);
    nodes[0].broker.create_topic(new).await.unwrap();
    let elsewhere = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    // The leader does not know the topic yet, so the read fails instead of returning nothing.
    let early = nodes[0].broker.last(&name).await.unwrap_err();
    assert_eq!(early.code().as_str(), "leader_unavailable");
    // The leader learns of the topic while the publish is waiting.
    let (sent, ()) = tokio::join!(send(&nodes[0].broker, &name, elsewhere, "a"), async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        hub.set_stale(NodeId(1), false);
    });
    assert_eq!(sent.offset.get(), 0);
    // A third node refreshes its catalog when a client names the unknown topic.
    let read = polled(&nodes[2], wait(&name, Start::Earliest)).await;
    assert_eq!(texts(&read.records), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn remote_damage_is_reported_once_and_skipped() {
    let (_hub, nodes) = Hub::of(2).await;
    let name = spread(&nodes, "t", 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    for number in 0..3 {
        send(&nodes[0].broker, &name, partition, &number.to_string()).await;
    }
    let id = PartitionId {
        topic: nodes[1].broker.topic(&name).unwrap().id,
        index: PartitionIndex(partition),
    };
    nodes[1].store.engine().damage(id, 1);
    let (mut start, mut read, mut gaps) = (Start::Earliest, Vec::new(), Vec::new());
    for _ in 0..4 {
        let polled = polled(&nodes[0], peek(&name, start)).await;
        read.extend(texts(&polled.records));
        gaps.extend(polled.gaps.clone());
        start = after(&polled);
    }
    assert_eq!(read, ["0", "2"]);
    assert_eq!(gaps.len(), 1);
    assert_eq!(gaps[0].reason, GapReason::Damaged);
    assert_eq!((gaps[0].from.get(), gaps[0].to.get()), (1, 2));
}
