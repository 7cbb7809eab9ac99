//! Members that read without committing.

use std::time::Duration;

use broker::{GroupPollRequest, MemberOptions, ReadStart};
use test_broker::Retry;
use wire::cursor::Cursor;

use crate::calls::Calls as _;
use crate::fixtures::{group_poll, texts};
use crate::node::{Engine, Node};

async fn look(
    node: &Node,
    poll: &GroupPollRequest,
    after: &mut Option<Cursor>,
    count: usize,
) -> Vec<String> {
    let mut seen = Vec::new();
    let retry = Retry::start();
    loop {
        let options = MemberOptions {
            after: after.take(),
            never_commits: true,
            ..MemberOptions::default()
        };
        let answer = node.group_poll(poll.clone(), options).await.unwrap();
        seen.extend(texts(&answer.polled.records));
        *after = Some(answer.polled.cursor);
        if seen.len() >= count && answer.assignment.generation > 0 {
            return seen;
        }
        retry.pause(&seen).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_never_commits_follows_a_repartitioning() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["a", "b", "c"]).await;
    let polling = GroupPollRequest {
        max_records: 1,
        wait: Duration::from_millis(50),
        ..group_poll(&name, "one")
    };
    let first = node.poll_group(polling.clone()).await.polled;
    node.commit_as("one", first.cursor).await;
    node.repartition(&name, 2).await.unwrap();
    node.send(&name, &["d"]).await;
    for _ in 0..2 {
        assert_eq!(look(&node, &polling, &mut None, 3).await, ["b", "c", "d"]);
    }
    assert_eq!(texts(&node.poll_group(polling).await.polled.records), ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_never_commits_stores_no_initial_offsets() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    node.send(&name, &["before"]).await;
    let latest = GroupPollRequest {
        start: ReadStart::Latest,
        ..group_poll(&name, "one")
    };
    let mut after = None;
    assert_eq!(look(&node, &latest, &mut after, 0).await, [""; 0]);
    node.send(&name, &["between"]).await;
    assert_eq!(look(&node, &latest, &mut after, 1).await, ["between"]);
    assert_eq!(node.group("g").await.unwrap().commits, []);
}
