//! Members whose session times out: their late commits count, and later responses shrink to fit a session.

use std::time::Duration;

use broker::{GroupError, GroupPollRequest, PollResponse, ReadStart};
use model::TopicName;

use crate::calls::Calls as _;
use crate::fixtures::{at, group_poll, group_poll_after};
use crate::node::{Engine, Node};

fn short_session(name: &TopicName, consumer: &str) -> GroupPollRequest {
    GroupPollRequest {
        session_timeout: Duration::from_secs(1),
        ..group_poll(name, consumer)
    }
}

/// Lets `one` time out holding 100 of 200 records, and `two` take over. Returns both responses.
async fn take_over() -> (Node, TopicName, PollResponse, PollResponse) {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["m"; 200]).await;
    let one = node.poll_group(short_session(&name, "one")).await.polled;
    let two = node.poll_until(group_poll(&name, "two"), 1).await.polled;
    assert_eq!((one.records.len(), two.records.len()), (100, 16));
    (node, name, one, two)
}

async fn committed(node: &Node) -> u64 {
    node.group("g").await.unwrap().commits[0].offset.get()
}

#[tokio::test(start_paused = true)]
async fn a_late_poll_commits_and_the_new_owner_skips_ahead() {
    let (node, name, one, two) = take_over().await;
    let finished = |consumer, batch: PollResponse| group_poll_after(&name, consumer, batch.cursor);
    node.poll_group(finished("one", one)).await;
    assert_eq!(committed(&node).await, 100);
    let next = node.poll_until(finished("two", two), 1).await.polled;
    assert_eq!(next.records[0].offset.get(), 100);
}

#[tokio::test(start_paused = true)]
async fn the_new_owner_does_not_move_a_late_commit_back() {
    let (node, _, one, two) = take_over().await;
    node.commit_as("one", one.cursor).await;
    assert_eq!(at(&two.cursor, 0), Some(16));
    node.commit_as("two", two.cursor).await;
    assert_eq!(committed(&node).await, 100);
}

#[tokio::test(start_paused = true)]
async fn a_late_commit_needs_a_known_consumer_and_no_reset() {
    let (node, name, one, _) = take_over().await;
    let is_refused = async |consumer| {
        let result = node
            .try_commit("g", Some(consumer), one.cursor.clone())
            .await;
        matches!(
            result,
            Err(GroupError::NotMember { .. } | GroupError::Rebalanced)
        )
    };
    assert!(is_refused("unknown").await);
    node.group_unsubscribe("g", "two").await.unwrap();
    assert!(is_refused("two").await);
    let reset = node.reset_group("g", &name, &ReadStart::Earliest);
    reset.await.unwrap();
    node.poll_group(group_poll(&name, "two")).await;
    assert!(is_refused("one").await);
    assert_eq!(committed(&node).await, 0);
}

/// Each message takes longer than the session timeout, yet no poll may fail.
#[tokio::test(start_paused = true)]
async fn workers_that_are_slower_than_their_session_finish() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    for partition in 0..2 {
        node.send_to(&name, partition, &["a", "b"]).await.unwrap();
    }
    let worker = async |consumer| {
        let mut polling = GroupPollRequest {
            max_records: 1,
            wait: Duration::from_millis(200),
            ..short_session(&name, consumer)
        };
        loop {
            let batch = node.poll_group(polling.clone()).await.polled;
            if !batch.records.is_empty() {
                tokio::time::sleep(Duration::from_millis(1300)).await;
            }
            polling.done = Some(batch.cursor);
            let commits = node.group("g").await.unwrap().commits;
            if commits.iter().map(|it| it.offset.get()).sum::<u64>() == 4 {
                return;
            }
        }
    };
    let all = futures_util::future::join_all(["one", "two", "three"].map(worker));
    tokio::time::timeout(Duration::from_secs(60), all)
        .await
        .unwrap();
}
