//! The groups log is rewritten, so that overwritten commits do not accumulate.

use std::time::Duration;

use broker::{Broker, GroupCommit};
use model::limits::{COMMIT_POSITIONS_IN_FLIGHT_MAX, GROUPS_PARTITIONS};
use model::{PartitionId, PartitionIndex, TopicId, TopicName};
use seglog::Store;
use test_broker::eventually;
use tokio::time::timeout;
use wire::cursor::Cursor;

use crate::calls::Calls as _;
use crate::fixtures::offset;
use crate::node::{Engine, Node};

/// Enough partitions for one commit to take almost a megabyte.
const PARTITIONS: u32 = 10_000;
const ROUNDS: usize = 40;

/// Commits all partitions repeatedly for a group without members, which needs no published records.
async fn commit_much(node: &Node, name: &TopicName) {
    for round in 0..ROUNDS {
        commit_all(node, name, round as u64).await;
    }
}

async fn commit_all(node: &Broker, name: &TopicName, at: u64) {
    let id = node.topic(name).unwrap().id;
    let positions = (0..PARTITIONS).map(|n| (PartitionIndex(n), offset(at)));
    node.commit_for("g", Cursor::new(id, positions)).await;
}

fn log_of_groups() -> PartitionId {
    PartitionId {
        topic: TopicId::from_bytes(*b"hark-__groups-at"),
        index: wire::partition_for_key(b"g", GROUPS_PARTITIONS),
    }
}

async fn assert_last_round(node: &Node) {
    let commits = node.group("g").await.unwrap().commits;
    assert_eq!(commits.len(), PARTITIONS as usize);
    let last = offset(ROUNDS as u64 - 1);
    let is_last = |commit: &GroupCommit| commit.offset == last;
    assert!(commits.iter().all(is_last));
}

#[tokio::test(start_paused = true)]
async fn overwritten_commits_are_deleted_and_the_last_ones_survive_a_restart() {
    let (node, store) = Node::on_log().await;
    let name = node.add_topic("t", PARTITIONS).await;
    commit_much(&node, &name).await;
    let log = log_of_groups();
    let bounds = || store.bounds(log).unwrap();
    eventually("the log is rewritten", || bounds().start.get() > 0).await;
    // The log holds only the live state and the commits since the rewrite.
    assert!(bounds().end.since(bounds().start) < u64::from(PARTITIONS) * ROUNDS as u64 / 4 * 3);
    assert_last_round(&node).await;

    drop(store);
    let node = node.reopen(Engine::Log).await;
    assert_last_round(&node).await;
}

/// Cancelled commits must not exhaust the memory of a node whose disk hangs.
#[tokio::test(start_paused = true)]
async fn commits_in_flight_are_bounded() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", PARTITIONS).await;
    store.hold();
    let commits = (0..30).map(|_| {
        let node = node.broker.clone();
        let name = name.clone();
        tokio::spawn(async move { commit_all(&node, &name, 1).await })
    });
    let commits: Vec<_> = commits.collect();
    let most = COMMIT_POSITIONS_IN_FLIGHT_MAX / PARTITIONS as usize;
    eventually("commits are queued up to the limit", || {
        store.queued() == most
    })
    .await;
    // Cancel the callers; their writes stay in flight.
    for commit in commits {
        commit.abort();
        let _ = commit.await;
    }
    let next = commit_all(&node, &name, 2);
    assert!(timeout(Duration::from_millis(50), next).await.is_err());
    assert_eq!(store.queued(), most);
    store.release();
    commit_all(&node, &name, 3).await;
    let commits = node.group("g").await.unwrap().commits;
    assert!(commits.iter().all(|commit| commit.offset == offset(3)));
}

/// Concurrent large commits trigger a rewrite, and a restart restores the last commit.
#[tokio::test(start_paused = true)]
async fn a_commit_in_flight_during_a_rewrite_survives_a_crash() {
    let (node, store) = Node::in_memory().await;
    let partitions = 5_000;
    let name = node.add_topic("t", partitions).await;
    let id = node.topic(&name).unwrap().id;
    let log = log_of_groups();
    let mut round = 0;
    let is_whole = || store.bounds(log).ok().is_none_or(|it| it.start.get() == 0);
    while is_whole() {
        round += 1;
        let cursor = |at| {
            let positions = (0..partitions).map(|index| (PartitionIndex(index), offset(at)));
            Cursor::new(id, positions)
        };
        // The second commit is in flight while the first may trigger the rewrite.
        let (one, two) = tokio::join!(
            node.try_commit("g", None, cursor(2 * round)),
            node.try_commit("g", None, cursor(2 * round + 1)),
        );
        one.and(two).unwrap();
        assert!(round < 1_000, "it grows indefinitely");
    }
    let node = node.reopen_on(store).await.unwrap();
    let commits = node.group("g").await.unwrap().commits;
    assert_eq!(commits.len(), partitions as usize);
    assert!(
        commits
            .iter()
            .all(|commit| commit.offset == offset(2 * round + 1))
    );
}
