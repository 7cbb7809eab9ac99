//! Group failures: invalid requests, cancelled polls, a full disk and shutdown.

use std::time::Duration;

use broker::{GroupError, GroupPollRequest};
use seglog::AppendError;
use wire::cursor::Cursor;

use crate::calls::Calls as _;
use crate::fixtures::{assert_code, at, group_poll, texts, topic};
use crate::node::{Engine, Node};

#[tokio::test(start_paused = true)]
async fn invalid_names_timeouts_and_cursors_are_rejected() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let long = "x".repeat(250);
    for bad in ["", &long, "a\nb", "a\0"] {
        for (group, consumer) in [(bad, "one"), ("g", bad)] {
            let group = group.to_owned();
            let consumer = consumer.to_owned();
            let poll = GroupPollRequest {
                group,
                consumer,
                ..group_poll(&name, "")
            };
            let refused = node.group_poll(poll, None).await;
            assert_eq!(refused.unwrap_err(), GroupError::InvalidName);
        }
    }
    for seconds in [0, 1801] {
        let session_timeout = Duration::from_secs(seconds);
        let poll = GroupPollRequest {
            session_timeout,
            ..group_poll(&name, "one")
        };
        let refused = node.group_poll(poll, None).await;
        assert_eq!(refused.unwrap_err(), GroupError::SessionTimeout);
    }
    let unknown = group_poll(&topic("__hark"), "one");
    assert_code!(node.group_poll(unknown, None).await, "unknown_topic");
    let foreign = Cursor::new(model::TopicId::from_bytes([1; 16]), []);
    assert_code!(node.try_commit("g", None, foreign).await, "foreign_cursor");
    assert_eq!(node.groups().await.groups, []);
}

/// A poll that is cancelled during its join leaves a valid member for the next poll.
#[tokio::test(start_paused = true)]
async fn a_dropped_poll_leaves_a_valid_member() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["a"]).await;
    for yields in 0..12 {
        let poll = node.spawn_group_poll(group_poll(&name, "one"));
        for _ in 0..yields {
            tokio::task::yield_now().await;
        }
        poll.abort();
        let _ = poll.await;
    }
    let polled = node.poll_group(group_poll(&name, "one")).await;
    assert_eq!(texts(&polled.polled.records), ["a"]);
    assert_eq!(at(&polled.polled.cursor, 0), Some(1));
    assert_eq!(node.group("g").await.unwrap().members.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_poll_that_began_before_a_leave_does_not_rejoin() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    for yields in 1..12 {
        node.send(&name, &["a"]).await;
        let polled = node.poll_group(group_poll(&name, "one")).await;
        let poll = node.spawn_group_poll(GroupPollRequest {
            done: Some(polled.polled.cursor),
            ..group_poll(&name, "one")
        });
        for _ in 0..yields {
            tokio::task::yield_now().await;
        }
        node.group_unsubscribe("g", "one").await.unwrap();
        let _ = poll.await;
        assert_eq!(node.group("g").await.unwrap().members, [], "{yields}");
    }
}

/// A commit that cannot be persisted fails, and leaves the committed offsets unchanged.
#[tokio::test(start_paused = true)]
async fn a_full_disk_refuses_commits_and_recovers() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["a", "b"]).await;
    let polled = node.poll_group(group_poll(&name, "one")).await;
    store.fail_with(Some(AppendError::Full));
    let refused = node
        .try_commit("g", Some("one"), polled.polled.cursor.clone())
        .await;
    assert_code!(refused, "commit_failed");
    let again = node.poll_group(group_poll(&name, "one")).await;
    assert_eq!(
        again.polled.records, polled.polled.records,
        "reads still work"
    );
    store.fail_with(None);
    node.commit_as("one", polled.polled.cursor).await;
    assert_eq!(
        node.poll_group(group_poll(&name, "one"))
            .await
            .polled
            .records,
        []
    );
}

#[tokio::test(start_paused = true)]
async fn group_requests_fail_after_shutdown() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let polled = node.poll_group(group_poll(&name, "one")).await;
    node.close().await;
    let late = node
        .try_commit("g", Some("one"), polled.polled.cursor)
        .await
        .unwrap_err();
    assert!(
        matches!(late, GroupError::CoordinatorUnavailable(_)),
        "{late}"
    );
    for consumer in ["one", "two"] {
        let polled = node.group_poll(group_poll(&name, consumer), None);
        polled.await.unwrap_err();
    }
}
