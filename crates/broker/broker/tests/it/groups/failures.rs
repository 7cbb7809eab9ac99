//! Group failures: invalid requests, cancelled polls, a full disk and shutdown.

use std::sync::Arc;
use std::time::Duration;

use broker::{GroupError, GroupPoll};
use seglog::AppendError;
use wire::cursor::Cursor;

use super::{commit, group_poll, poll};
use crate::memory::MemoryStore;
use crate::node::{Engine, Node, at, error_code, texts};

#[tokio::test(start_paused = true)]
async fn invalid_names_timeouts_and_cursors_are_rejected() {
    let node = Node::new(Engine::Log).await;
    let name = node.topic("t", 1).await;
    let long = "x".repeat(250);
    for bad in ["", &long, "a\nb", "a\0"] {
        for (group, consumer) in [(bad, "one"), ("g", bad)] {
            let (group, consumer) = (group.to_owned(), consumer.to_owned());
            let poll = GroupPoll {
                group,
                consumer,
                ..group_poll(&name, "")
            };
            assert_eq!(
                node.broker.group_poll(poll, None).await.unwrap_err(),
                GroupError::InvalidName
            );
        }
    }
    for seconds in [0, 1801] {
        let session_timeout = Duration::from_secs(seconds);
        let poll = GroupPoll {
            session_timeout,
            ..group_poll(&name, "one")
        };
        assert_eq!(
            node.broker.group_poll(poll, None).await.unwrap_err(),
            GroupError::SessionTimeout
        );
    }
    let unknown = group_poll(&crate::node::topic("__u"), "one");
    assert_eq!(
        error_code!(node.broker.group_poll(unknown, None)),
        "unknown_topic"
    );
    let foreign = Cursor::new(model::TopicId::from_bytes([1; 16]), []);
    assert_eq!(error_code!(commit(&node, None, foreign)), "foreign_cursor");
    assert_eq!(node.broker.groups().await.groups, []);
}

/// A poll that is cancelled during its join leaves a valid member for the next poll.
#[tokio::test(start_paused = true)]
async fn a_dropped_poll_leaves_a_valid_member() {
    let node = Arc::new(Node::new(Engine::Log).await);
    let name = node.topic("t", 1).await;
    node.send(&name, &["a"]).await;
    for yields in 0..12 {
        let (polling, poll_of) = (Arc::clone(&node), group_poll(&name, "one"));
        let poll =
            tokio::spawn(async move { polling.broker.group_poll(poll_of, None).await.map(|_| ()) });
        for _ in 0..yields {
            tokio::task::yield_now().await;
        }
        poll.abort();
        let _ = poll.await;
    }
    let polled = poll(&node, group_poll(&name, "one")).await;
    assert_eq!(texts(&polled.polled.records), ["a"]);
    assert_eq!(at(&polled.polled.cursor, 0), Some(1));
    assert_eq!(node.broker.group("g").await.unwrap().members.len(), 1);
}

/// A commit that cannot be persisted fails, and leaves the committed offsets unchanged.
#[tokio::test(start_paused = true)]
async fn a_full_disk_refuses_commits_and_recovers() {
    let store = MemoryStore::new();
    let node = Node::on_memory(&store).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["a", "b"]).await;
    let polled = poll(&node, group_poll(&name, "one")).await;
    store.fail_with(Some(AppendError::Full));
    let refused = commit(&node, Some("one"), polled.polled.cursor.clone())
        .await
        .unwrap_err();
    assert_eq!(refused.code().as_str(), "commit_failed");
    let again = poll(&node, group_poll(&name, "one")).await;
    assert_eq!(
        again.polled.records, polled.polled.records,
        "reads still work"
    );
    store.fail_with(None);
    commit(&node, Some("one"), polled.polled.cursor)
        .await
        .unwrap();
    assert_eq!(
        poll(&node, group_poll(&name, "one")).await.polled.records,
        []
    );
}

#[tokio::test(start_paused = true)]
async fn group_requests_fail_after_shutdown() {
    let node = Node::new(Engine::Log).await;
    let name = node.topic("t", 1).await;
    let polled = poll(&node, group_poll(&name, "one")).await;
    node.broker.close().await;
    let late = commit(&node, Some("one"), polled.polled.cursor)
        .await
        .unwrap_err();
    assert!(
        matches!(late, GroupError::CoordinatorUnavailable(_)),
        "{late}"
    );
    assert!(
        node.broker
            .group_poll(group_poll(&name, "one"), None)
            .await
            .is_err()
    );
    assert!(
        node.broker
            .group_poll(group_poll(&name, "two"), None)
            .await
            .is_err()
    );
}
