//! Members whose session times out: their late commits count, and later responses shrink to fit a session.

use std::time::Duration;

use broker::{GroupError, GroupPoll, Polled};
use model::TopicName;

use super::{commit, group_poll, poll, poll_until};
use crate::node::{Engine, Node, at};

fn short_session(name: &TopicName, consumer: &str) -> GroupPoll {
    GroupPoll {
        session_timeout: Duration::from_secs(1),
        ..group_poll(name, consumer)
    }
}

/// Lets `one` time out holding 100 of 200 records, and `two` take over. Returns both responses.
async fn take_over() -> (Node, TopicName, Polled, Polled) {
    let node = Node::new(Engine::Log).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["m"; 200]).await;
    let one = poll(&node, short_session(&name, "one")).await.polled;
    let two = poll_until(&node.broker, group_poll(&name, "two"), 1)
        .await
        .polled;
    assert_eq!((one.records.len(), two.records.len()), (100, 16));
    (node, name, one, two)
}

async fn committed(node: &Node) -> u64 {
    node.broker.group("g").await.unwrap().commits[0]
        .offset
        .get()
}

#[tokio::test(start_paused = true)]
async fn a_late_poll_commits_and_the_new_owner_skips_ahead() {
    let (node, name, one, two) = take_over().await;
    let finished = |consumer, batch: Polled| GroupPoll {
        done: Some(batch.cursor),
        ..group_poll(&name, consumer)
    };
    poll(&node, finished("one", one)).await;
    assert_eq!(committed(&node).await, 100);
    let next = poll_until(&node.broker, finished("two", two), 1)
        .await
        .polled;
    assert_eq!(next.records[0].offset.get(), 100);
}

#[tokio::test(start_paused = true)]
async fn the_new_owner_does_not_move_a_late_commit_back() {
    let (node, _, one, two) = take_over().await;
    commit(&node, Some("one"), one.cursor).await.unwrap();
    assert_eq!(at(&two.cursor, 0), Some(16));
    commit(&node, Some("two"), two.cursor).await.unwrap();
    assert_eq!(committed(&node).await, 100);
}

#[tokio::test(start_paused = true)]
async fn a_late_commit_needs_a_known_consumer_and_no_reset() {
    let (node, name, one, _) = take_over().await;
    let is_refused = async |consumer| {
        let result = commit(&node, Some(consumer), one.cursor.clone()).await;
        matches!(
            result,
            Err(GroupError::NotMember { .. } | GroupError::Rebalanced)
        )
    };
    assert!(is_refused("unknown").await);
    node.broker.group_unsubscribe("g", "two").await.unwrap();
    assert!(is_refused("two").await);
    let reset = node
        .broker
        .reset_group("g", &name, &broker::Start::Earliest);
    reset.await.unwrap();
    poll(&node, group_poll(&name, "two")).await;
    assert!(is_refused("one").await);
    assert_eq!(committed(&node).await, 0);
}

/// Each message takes longer than the session timeout, yet no poll may fail.
#[tokio::test(start_paused = true)]
async fn workers_that_are_slower_than_their_session_finish() {
    let node = Node::new(Engine::Log).await;
    let name = node.topic("t", 2).await;
    for partition in 0..2 {
        node.send_to(&name, partition, &["a", "b"]).await.unwrap();
    }
    let worker = async |consumer| {
        let mut polling = GroupPoll {
            max_records: 1,
            wait: Duration::from_millis(200),
            ..short_session(&name, consumer)
        };
        loop {
            let batch = poll(&node, polling.clone()).await.polled;
            if !batch.records.is_empty() {
                tokio::time::sleep(Duration::from_millis(1300)).await;
            }
            polling.done = Some(batch.cursor);
            let commits = node.broker.group("g").await.unwrap().commits;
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
