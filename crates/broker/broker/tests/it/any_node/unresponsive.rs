//! Reads while a leader is dead, hung, behind on the catalog, or has damaged records.

use std::time::Duration;

use broker::{GapReason, PollRequest, ReadStart};
use model::{NodeId, PartitionId, PartitionIndex};
use tokio::time::{Instant, timeout};

use super::{LONG, led_by, polled, sorted, wait};
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{after, assert_code, at, offset, peek, texts, time};

#[tokio::test(start_paused = true)]
async fn a_dead_leader_affects_only_its_partitions() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let partition_of = |node: u16| led_by(&nodes[0].broker, &name, NodeId(node))[0];
    for owner in 0..3 {
        let text = format!("first of {owner}");
        nodes[0].send_one(&name, partition_of(owner), &text).await;
    }
    hub.cut(NodeId(2), true);
    let read = polled(&nodes[0], wait(&name, ReadStart::Earliest)).await;
    assert_eq!(sorted(&read.records), ["first of 0", "first of 1"]);
    assert!(read.gaps.is_empty());
    assert_eq!(
        at(&read.cursor, partition_of(2)),
        None,
        "the partition is still unread"
    );

    // A waiting poll still returns the records of live leaders.
    let latest = polled(&nodes[0], peek(&name, ReadStart::Latest)).await;
    let waiting = nodes[0].spawn_poll(wait(&name, after(&latest)));
    nodes[1]
        .send_one(&name, partition_of(1), "second of 1")
        .await;
    let woken = waiting.await.unwrap().unwrap();
    assert_eq!(texts(&woken.records), ["second of 1"]);

    // Reads fail if they need only the dead leader, or need all leaders.
    let only = PollRequest {
        partitions: Some(vec![PartitionIndex(partition_of(2))]),
        ..wait(&name, ReadStart::Latest)
    };
    let begun = Instant::now();
    for start in [
        ReadStart::Earliest,
        ReadStart::Latest,
        ReadStart::Offset(offset(0)),
    ] {
        let poll = PollRequest {
            start,
            ..only.clone()
        };
        let silent = timeout(LONG, nodes[0].poll(poll)).await.unwrap();
        assert_code!(silent, "leader_unavailable");
    }
    assert!(begun.elapsed() < Duration::from_secs(10));
    assert_code!(nodes[0].last(&name).await, "leader_unavailable");
    let refused = nodes[0].poll(peek(&name, ReadStart::Time(time(0)))).await;
    assert_code!(refused, "leader_unavailable");

    // Once the leader is back, the cursor reads its partition from the start.
    hub.cut(NodeId(2), false);
    let read = polled(&nodes[1], wait(&name, after(&read))).await;
    assert_eq!(sorted(&read.records), ["first of 2", "second of 1"]);
    // A cursor that started at "latest" uses the end offset from the leader's first response.
    let read = polled(&nodes[1], peek(&name, after(&woken))).await;
    assert!(read.records.is_empty());
    nodes[0]
        .send_one(&name, partition_of(2), "second of 2")
        .await;
    let read = polled(&nodes[1], wait(&name, after(&read))).await;
    assert_eq!(texts(&read.records), ["second of 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_hung_leader_delays_polls_only_briefly() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let partition_of = |node: u16| led_by(&nodes[0].broker, &name, NodeId(node))[0];
    hub.mute(NodeId(2));
    let mut start = ReadStart::Earliest;
    for owner in [0, 1, 0, 1] {
        nodes[0].send_one(&name, partition_of(owner), "there").await;
        let begun = Instant::now();
        let read = polled(&nodes[0], wait(&name, start)).await;
        assert_eq!(texts(&read.records), ["there"]);
        let waited = begun.elapsed();
        assert!(waited < Duration::from_secs(1), "{waited:?}");
        start = after(&read);
    }
    // A waiting poll returns new records at once, although its request to the hung node is pending.
    let waiting = nodes[0].spawn_poll(wait(&name, start));
    nodes[1].until_waiting(1).await;
    let begun = Instant::now();
    nodes[0].send_one(&name, partition_of(1), "news").await;
    let read = waiting.await.unwrap().unwrap();
    assert_eq!(texts(&read.records), ["news"]);
    let waited = begun.elapsed();
    assert!(waited < Duration::from_secs(1), "{waited:?}");
    let begun = Instant::now();
    let read = polled(&nodes[0], peek(&name, after(&read))).await;
    assert!(read.records.is_empty());
    let waited = begun.elapsed();
    assert!(waited < Duration::from_secs(4), "{waited:?}");
}

/// A poll that waits for an unreachable leader succeeds if the leader returns in time.
#[tokio::test(start_paused = true)]
async fn a_poll_outlasts_a_short_outage() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    nodes[1].send_one(&name, partition, "a").await;
    let poll = PollRequest {
        partitions: Some(vec![PartitionIndex(partition)]),
        start: ReadStart::Offset(offset(0)),
        ..wait(&name, ReadStart::Earliest)
    };
    hub.cut(NodeId(1), true);
    let waiting = nodes[0].spawn_poll(poll);
    nodes[0].until_waiting(1).await;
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
    let name = nodes[0].add_topic("t", 6).await;
    let elsewhere = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    // The leader does not know the topic yet, so the read fails instead of returning nothing.
    assert_code!(nodes[0].last(&name).await, "leader_unavailable");
    // The leader learns of the topic while the publish is waiting.
    let (sent, ()) = tokio::join!(nodes[0].send_one(&name, elsewhere, "a"), async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        hub.set_stale(NodeId(1), false);
    });
    assert_eq!(sent.offset.get(), 0);
    // A third node refreshes its catalog when a client names the unknown topic.
    let read = polled(&nodes[2], wait(&name, ReadStart::Earliest)).await;
    assert_eq!(texts(&read.records), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn remote_damage_is_reported_once_and_skipped() {
    let (_hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    for number in 0..3 {
        nodes[0]
            .send_one(&name, partition, &number.to_string())
            .await;
    }
    let id = PartitionId {
        topic: nodes[1].topic(&name).unwrap().id,
        index: PartitionIndex(partition),
    };
    nodes[1].store.engine().damage(id, 1);
    let mut start = ReadStart::Earliest;
    let mut read = Vec::new();
    let mut gaps = Vec::new();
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
