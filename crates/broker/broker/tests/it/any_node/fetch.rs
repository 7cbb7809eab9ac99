//! Deleting records and fetching batches through nodes that do not lead the partition.

use std::sync::Arc;
use std::time::Duration;

use broker::{FetchError, GapReason, PartitionBatches, ReadRequest, ReadStart};
use catalog::Command;
use model::{NodeId, Offset, PartitionIndex, TopicName};
use sorted::SortedSet;
use test_broker::eventually;
use tokio::time::{Instant, timeout};
use wire::cursor::Cursor;

use super::{LONG, led_by, polled, spread};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, polls_waiting};
use crate::fixtures::{after, assert_code, at, offset, peek, texts};

/// Creates three partitions on three nodes with five records each, and deletes the first two through a non-leader.
async fn trimmed() -> (Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    for partition in 0..3 {
        for number in 0..5 {
            let text = format!("{partition} {number}");
            nodes[0].send_one(&name, partition, &text).await;
        }
        let leader = nodes[0].topic(&name).unwrap().partitions[partition as usize].leader;
        let other = nodes.iter().find(|node| Some(node.id) != leader).unwrap();
        let index = PartitionIndex(partition);
        let left = other.delete_records(&name, index, offset(2)).await;
        let left = left.unwrap().held.unwrap();
        assert_eq!((left.start.get(), left.end.get()), (2, 5));
    }
    (hub, nodes, name)
}

fn fetch(
    name: &TopicName,
    positions: &[(u32, u64)],
    min_bytes: usize,
    wait: Duration,
) -> ReadRequest {
    ReadRequest {
        min_bytes,
        wait,
        ..crate::fixtures::fetch(name, positions)
    }
}

/// Returns each partition with its number of batches, or its error code.
fn batch_counts(parts: &[PartitionBatches]) -> Vec<(u32, Result<usize, &'static str>)> {
    let counts = parts.iter().map(|part| {
        let count = part.batches.as_ref().map(Vec::len);
        (part.index.0, count.map_err(|error| error.code().as_str()))
    });
    counts.collect()
}

#[tokio::test(start_paused = true)]
async fn records_deleted_through_one_node_are_gone_for_all() {
    let (_hub, nodes, name) = trimmed().await;
    for node in &nodes {
        let latest = node.resolve(&name, &ReadStart::Latest).await.unwrap();
        let ends = (0..3).map(|partition| at(&latest, partition));
        assert_eq!(ends.collect::<Vec<_>>(), [Some(5); 3]);
        let early = node.resolve(&name, &ReadStart::Offset(offset(1))).await;
        assert_code!(early, "offset_out_of_range");

        let zeros = (0..3).map(|partition| (PartitionIndex(partition), Offset::ZERO));
        let from_zero = ReadStart::Cursor(Cursor::new(latest.topic(), zeros));
        let read = polled(node, peek(&name, from_zero)).await;
        assert_eq!(read.records.len(), 9);
        let gaps = read.gaps.iter();
        let gaps: SortedSet<_> = gaps
            .map(|g| (g.partition.0, g.from.get(), g.to.get()))
            .collect();
        assert_eq!(gaps, SortedSet::from([(0, 0, 2), (1, 0, 2), (2, 0, 2)]));
        assert!(read.gaps.iter().all(|gap| gap.reason == GapReason::Deleted));

        let index = PartitionIndex(0);
        let beyond = node.delete_records(&name, index, offset(6)).await;
        let expected = FetchError::OutOfRange {
            partition: index,
            wanted: offset(6),
            start: offset(2),
            end: offset(5),
        };
        assert_eq!(beyond.unwrap_err(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn batches_are_fetched_through_any_node() {
    let (hub, nodes, name) = trimmed().await;
    let some = [(2, 2), (0, 4), (1, 0), (7, 0)];
    for node in &nodes {
        let parts = node.fetch(fetch(&name, &some, 1, Duration::ZERO)).await;
        let bounds = parts.iter().map(|part| (part.start.get(), part.end.get()));
        assert_eq!(bounds.collect::<Vec<_>>(), [(2, 5), (2, 5), (2, 5), (0, 0)]);
        let expected = [
            (2, Ok(3)),
            (0, Ok(1)),
            (1, Err("offset_out_of_range")),
            (7, Err("unknown_partition")),
        ];
        assert_eq!(batch_counts(&parts), expected);
    }
    hub.cut(NodeId(1), true);
    let lost = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    let fetch = fetch(&name, &[(0, 2), (1, 2), (2, 2)], 1 << 20, LONG);
    let parts = timeout(LONG, nodes[0].fetch(fetch)).await.unwrap();
    let expected = (0..3).map(|partition| {
        if partition == lost {
            (partition, Err("leader_unavailable"))
        } else {
            (partition, Ok(3))
        }
    });
    assert_eq!(batch_counts(&parts), Vec::from_iter(expected));
    let index = PartitionIndex(lost);
    let refused = nodes[0].delete_records(&name, index, offset(3)).await;
    assert_code!(refused, "leader_unavailable");
}

#[tokio::test(start_paused = true)]
async fn min_bytes_counts_the_batches_of_all_leaders() {
    let (_hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let waiting = nodes[0].spawn_fetch(fetch(&name, &[(0, 0), (1, 0), (2, 0)], 1_500, LONG));
    let long = "x".repeat(600);
    for partition in 0..3 {
        eventually("the read waits", || nodes[0].polls_waiting() > 0).await;
        nodes[1].send_one(&name, partition, &long).await;
    }
    let parts = waiting.await.unwrap();
    let batches = parts
        .iter()
        .map(|part| part.batches.as_ref().unwrap().len());
    assert_eq!(batches.sum::<usize>(), 3);
}

/// A partition restarts empty on a new leader. Waiting fetches on all nodes fail at once instead of seeing an empty
/// log.
#[tokio::test(start_paused = true)]
async fn waiting_fetches_fail_when_their_partition_restarts_on_a_new_leader() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let partition = led_by(&nodes[0].broker, &name, NodeId(1))[0];
    nodes[0].send_one(&name, partition, "lost").await;
    let waiting =
        [0, 1, 2].map(|node| nodes[node].spawn_fetch(fetch(&name, &[(partition, 1)], 1, LONG)));
    eventually("all wait", || polls_waiting(&nodes) >= 5).await;
    hub.agree(&Command::RemoveNode {
        id: NodeId(1),
        lose_partitions: true,
    })
    .unwrap();
    for waiting in waiting {
        let fetched = timeout(LONG / 2, waiting).await.unwrap().unwrap();
        let error = fetched[0].batches.as_ref().unwrap_err();
        // Either the new log starts after the requested offset, or the new leader is not ready yet.
        let codes = ["offset_out_of_range", "leader_unavailable"];
        assert!(codes.contains(&error.code().as_str()), "{error}");
    }
}

/// A node whose catalog still has the old topic accepts cursors and commits for the recreated topic.
#[tokio::test(start_paused = true)]
async fn a_stale_node_accepts_a_cursor_of_a_recreated_topic() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let old = nodes[1].resolve(&name, &ReadStart::Latest).await.unwrap();
    nodes[0].commit_for("g0", old.clone()).await;
    for again in 0..2 {
        hub.set_stale(NodeId(0), true);
        nodes[1].delete_topic(&name).await.unwrap();
        spread(&nodes[1..], "t", 2).await;
        let partition = led_by(&nodes[1].broker, &name, NodeId(1))[0];
        nodes[1].send_one(&name, partition, "new").await;
        let read = polled(&nodes[1], peek(&name, ReadStart::Earliest)).await;
        assert_eq!(texts(&read.records), ["new"]);
        if again == 0 {
            let polled = polled(&nodes[0], peek(&name, after(&read))).await;
            assert!(polled.records.is_empty());
        } else {
            // The node with the stale catalog coordinates some of these groups.
            for group in 0..8 {
                let group = format!("g{group}");
                nodes[0].commit_for(&group, read.cursor.clone()).await;
            }
        }
        // A cursor of the deleted topic continues at the first record of the new one.
        let restarted = polled(&nodes[0], peek(&name, ReadStart::Cursor(old.clone()))).await;
        assert_eq!(texts(&restarted.records), ["new"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_leader_does_not_delay_a_fetch() {
    let (hub, nodes, name) = Hub::with_spread_topic(3, 3).await;
    let [first, second, mute] =
        [0, 1, 2].map(|node| led_by(&nodes[0].broker, &name, NodeId(node))[0]);
    nodes[0].send_one(&name, first, "a").await;
    nodes[0].send_one(&name, second, "b").await;
    hub.mute(NodeId(2));
    let begun = Instant::now();
    let all = [(first, 0), (second, 0), (mute, 0)];
    let fetched = nodes[0].fetch(fetch(&name, &all, 1, LONG)).await;
    let expected = [
        (first, Ok(1)),
        (second, Ok(1)),
        (mute, Err("leader_unavailable")),
    ];
    assert_eq!(batch_counts(&fetched), expected);
    assert!(begun.elapsed() < Duration::from_secs(2));
}

/// A fetch waits for a dead leader before failing, so that a retrying client does not spin.
#[tokio::test(start_paused = true)]
async fn a_fetch_waits_for_an_unreachable_leader_before_it_fails() {
    let (hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    let [local, gone] = [0, 1].map(|node| led_by(&nodes[0].broker, &name, NodeId(node))[0]);
    nodes[1].send_one(&name, gone, "a").await;
    hub.cut(NodeId(1), true);
    let both = [(local, 0), (gone, 0)];
    let reported = [(local, Ok(0)), (gone, Err("leader_unavailable"))];
    for (wait, at_least) in [(Duration::from_millis(60), 60), (LONG, 1_000)] {
        let begun = Instant::now();
        let fetched = nodes[0].fetch(fetch(&name, &both, 1, wait)).await;
        let waited = begun.elapsed();
        assert_eq!(batch_counts(&fetched), reported);
        assert!(waited >= Duration::from_millis(at_least), "{waited:?}");
        assert!(waited < LONG / 2, "{waited:?}");
    }
    let waiting = nodes[0].spawn_fetch(fetch(&name, &both, 1, LONG));
    nodes[0].until_waiting(1).await;
    hub.cut(NodeId(1), false);
    let fetched = batch_counts(&waiting.await.unwrap());
    assert_eq!(fetched, [(local, Ok(0)), (gone, Ok(1))]);
}

/// A partition that is listed twice is read from both offsets, whether its leader is local or remote.
#[tokio::test(start_paused = true)]
async fn a_partition_may_be_requested_twice() {
    let (_hub, nodes, name) = Hub::with_spread_topic(2, 2).await;
    for (node, other) in [(0, 1), (1, 0)] {
        let partition = led_by(&nodes[0].broker, &name, NodeId(node))[0];
        for text in ["a", "b"] {
            nodes[0].send_one(&name, partition, text).await;
        }
        for broker in [&nodes[usize::from(node)].broker, &nodes[other].broker] {
            let twice = fetch(&name, &[(partition, 1), (partition, 0)], 1, LONG);
            let reported = batch_counts(&broker.fetch(twice).await);
            assert_eq!(reported, [(partition, Ok(1)), (partition, Ok(2))]);
        }
    }
}
