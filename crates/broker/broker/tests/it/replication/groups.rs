//! Group state survives a coordinator failover, and an upgrade from the legacy groups log.

use std::time::Duration;

use broker::BrokerOptions;
use catalog::{Command, PartitionChange};
use groups::StateRecord;
use model::{NodeId, Offset, PartitionId, PartitionIndex, Record, Timestamp, TopicId};
use seglog::{Appender as _, PartitionSettings, Store};
use test_broker::options;
use tokio::time::Instant;
use wire::BatchBuilder;
use wire::cursor::Cursor;

use super::Replicas;
use crate::calls::Calls as _;
use crate::fixtures::{group_poll, offset, three_replicas};
use crate::memory::MemoryStore;
use crate::node::Node;

fn cursor(topic: TopicId, at: u64) -> Cursor {
    Cursor::new(topic, [(PartitionIndex(0), offset(at))])
}

#[tokio::test(start_paused = true)]
async fn a_group_outlives_its_coordinator() {
    let cluster = Replicas::new(3, Some(3), three_replicas()).await;
    for text in ["a", "b", "c"] {
        cluster.send(NodeId(0), text).await.unwrap();
    }
    cluster.nodes[0]
        .commit_for("g", cursor(cluster.id.topic, 1))
        .await;
    let first = cluster.replicated_coordinator().await;
    cluster.hub.set_down(first, true);
    let other = cluster.node(cluster.other_than(first));
    let known = other.group("g").await.unwrap().commits;
    assert_eq!(Vec::from_iter(known.iter().map(|it| it.offset.get())), [1]);
    other.commit_for("g", cursor(cluster.id.topic, 2)).await;
    cluster.hub.set_down(first, false);
    let back = &cluster.node(first).broker;
    let known = back.group("g").await.unwrap().commits;
    assert_eq!(Vec::from_iter(known.iter().map(|it| it.offset.get())), [2]);
}

/// Polls neither fail nor stall when the coordinator moves back to the preferred leader.
#[tokio::test(start_paused = true)]
async fn polls_continue_while_a_coordinator_moves() {
    let three = BrokerOptions {
        default_copies: 3,
        preferred_leader_delay: Duration::from_millis(300),
        ..options()
    };
    let cluster = Replicas::new(3, Some(3), three).await;
    let other = cluster.other_than(cluster.leader());
    let broker = cluster.node(other).broker.clone();
    let mut polling = group_poll(&cluster.name, "one");
    polling.wait = Duration::from_millis(50);
    broker.poll_group(polling.clone()).await;
    let preferred = cluster.replicated_coordinator().await;
    let next = cluster.other_than(preferred);
    let state = cluster.group_state();
    let moved = PartitionChange {
        partition: cluster.group_partition(),
        expected_epoch: state.epoch,
        replicas: state.replicas.clone(),
        isr: state.isr.clone(),
        leader: Some(next),
    };
    let changes = vec![moved];
    cluster
        .hub
        .agree(&Command::ChangePartitions { changes })
        .unwrap();
    let mut slowest = Duration::ZERO;
    let mut after = 0;
    while after < 5 {
        let begun = Instant::now();
        broker.poll_group(polling.clone()).await;
        slowest = slowest.max(begun.elapsed());
        after += usize::from(cluster.group_state().leader == Some(preferred));
    }
    assert!(slowest < Duration::from_secs(3), "{slowest:?}");
}

/// Writes commits to the legacy log in which earlier releases kept all groups of a node.
fn write_legacy_log(store: &MemoryStore, of: TopicId, groups: &[(&str, u64)]) {
    let log = PartitionId {
        topic: TopicId::from_bytes(*b"hark-__groups-v1"),
        index: PartitionIndex(0),
    };
    let settings = PartitionSettings::default();
    store.create_partitions(&[log], settings).unwrap();
    let mut builder = BatchBuilder::new(Timestamp::default());
    for (group, at) in groups {
        let record = StateRecord::Commit {
            group: group.parse().unwrap(),
            partition: PartitionId {
                topic: of,
                index: PartitionIndex(0),
            },
            value: Some(groups::Commit {
                offset: offset(*at),
                leader_epoch: None,
                metadata: "".into(),
            }),
        };
        let record = Record {
            key: Some(record.key()),
            value: record.value(),
            ..Record::default()
        };
        builder.push(&record).unwrap();
    }
    let batch = builder
        .build()
        .unwrap()
        .placed_at(Offset::ZERO, Default::default());
    store
        .append(log, batch, Box::new(|done| done.unwrap()))
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn groups_of_an_earlier_release_are_migrated() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    let id = node.topic(&name).unwrap().id;
    let groups = [("a", 1), ("b", 2), ("c", 3), ("a", 4)];
    write_legacy_log(&store, id, &groups);
    // The clock advances only after the append.
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(store.partitions().len(), 2);
    // The first commit creates `__groups`, which migrates the legacy groups.
    node.commit_for("new", cursor(id, 0)).await;
    let mut known = Vec::new();
    for group in node.groups().await.groups {
        known.push((group.name, group.commits[0].offset.get()));
    }
    let expected = [("a", 4), ("b", 2), ("c", 3), ("new", 0)];
    assert_eq!(known, expected.map(|(name, at)| (name.to_owned(), at)));
    node.commit_for("a", cursor(id, 5)).await;
    let node = node.reopen_on(store).await.unwrap();
    let commits = node.group("a").await.unwrap().commits;
    assert_eq!(commits[0].offset.get(), 5, "the migration runs only once");
}
