//! Slow members: their commits count unless the group was reset in the meantime.

use std::time::Duration;

use broker::{GroupError, GroupPollRequest, ReadStart};
use model::PartitionIndex;
use test_broker::until;
use wire::cursor::Cursor;

use crate::calls::Calls as _;
use crate::fixtures::{assigned, group_poll, texts};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    a_lone_member_may_be_silent_for_longer_than_its_session,
    a_late_commit_does_not_undo_a_reset,
    a_member_reads_ahead_of_its_commits,
);

const SESSION: Duration = Duration::from_secs(1);

async fn until_empty(node: &Node) {
    let state = async || node.group("g").await.unwrap().state;
    until(state, |it| *it == "empty").await;
}

async fn a_lone_member_may_be_silent_for_longer_than_its_session(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["a", "b", "c"]).await;
    let polling = GroupPollRequest {
        max_records: 1,
        session_timeout: SESSION,
        ..group_poll(&name, "one")
    };
    let mut done = None;
    for text in ["a", "b", "c"] {
        let polling = GroupPollRequest {
            done: done.take(),
            ..polling.clone()
        };
        let polled = node.poll_group(polling).await;
        assert_eq!(texts(&polled.polled.records), [text]);
        if text == "c" {
            break;
        }
        until_empty(&node).await;
        match text {
            "b" => {
                let cursor = polled.polled.cursor;
                node.commit_as("one", cursor).await;
            }
            _ => done = Some(polled.polled.cursor),
        }
    }
}

async fn a_late_commit_does_not_undo_a_reset(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["a", "b"]).await;
    let polling = GroupPollRequest {
        session_timeout: SESSION,
        ..group_poll(&name, "one")
    };
    let polled = node.poll_group(polling.clone()).await.polled;
    until_empty(&node).await;
    let earliest = ReadStart::Earliest;
    let reset = node.reset_group("g", &name, &earliest).await;
    assert_eq!(reset.unwrap().commits[0].lag, Some(2));
    let late = GroupPollRequest {
        done: Some(polled.cursor.clone()),
        ..polling.clone()
    };
    let refused = node.group_poll(late, None).await.unwrap_err();
    assert_eq!(refused, GroupError::Rebalanced);
    assert_eq!(
        node.poll_group(polling).await.polled.records,
        polled.records
    );
}

async fn a_member_reads_ahead_of_its_commits(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["a"]).await;
    let polling = group_poll(&name, "one");
    let first = node.poll_group(polling.clone()).await.polled;
    node.send(&name, &["b"]).await;
    node.send_one(&name, 1, "c").await;
    let after = first.cursor.clone();
    let next = node.group_poll(polling.clone(), Some(after)).await;
    let next = next.unwrap().polled;
    let mut news = texts(&next.records);
    news.sort();
    assert_eq!(news, ["b", "c"]);
    // Only the `done` cursor is committed, not the read-ahead position.
    let finished = GroupPollRequest {
        done: Some(first.cursor),
        ..polling
    };
    let polled = node.group_poll(finished.clone(), Some(next.cursor));
    assert_eq!(polled.await.unwrap().polled.records, []);
    let again = node.poll_group(finished).await.polled;
    let mut again = texts(&again.records);
    again.sort();
    assert_eq!(again, ["b", "c"]);
}

/// The member commits with an outdated generation, but still owns a partition.
#[tokio::test(start_paused = true)]
async fn commits_count_as_heartbeats_during_a_rebalance() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    node.send(&name, &["a", "b"]).await;
    node.send_to(&name, 1, &["c", "d"]).await.unwrap();
    let polling = |consumer| GroupPollRequest {
        session_timeout: SESSION,
        ..group_poll(&name, consumer)
    };
    let one = node.poll_group(polling("one")).await.polled.cursor;
    let at = |index, next| Cursor::new(one.topic(), [(PartitionIndex(index), next)]);
    let next = |number| model::Offset::new(number).unwrap();
    let two = {
        let broker = node.broker.clone();
        let polling = polling("two");
        tokio::spawn(async move { assigned(&broker.poll_until(polling, 1).await) })
    };
    while !two.is_finished() {
        for index in [0, 1] {
            // The commit acts as a heartbeat, whether or not the member still owns the partition.
            let _ = node.try_commit("g", Some("one"), at(index, next(1))).await;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let lost = two.await.unwrap()[0];
    node.commit_as("one", at(1 - lost, next(2))).await;
    // A late commit in the lost partition is accepted, because the member received those records.
    node.commit_as("one", at(lost, next(2))).await;
    let commits = node.group("g").await.unwrap().commits;
    assert!(commits.iter().all(|it| it.lag == Some(0)), "{commits:?}");
}
