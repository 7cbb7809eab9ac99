//! The age of a group's backlog, and the reasons why the group does not advance.

use std::time::Duration;

use broker::{GroupPollRequest, GroupReport, LoginOptions};
use model::Mode;
use test_broker::until;

use crate::calls::Calls as _;
use crate::fixtures::{group_poll, time};
use crate::node::{Engine, Node};

async fn report(node: &Node) -> GroupReport {
    let client = node.client(LoginOptions::default());
    client.group_report("g").await.unwrap()
}

fn reasons(report: &GroupReport) -> Vec<&str> {
    report.diagnosis.iter().map(|it| it.reason).collect()
}

#[tokio::test(start_paused = true)]
async fn a_consumer_is_diagnosed_as_not_committing_until_it_commits() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["a"]).await;
    let polling = GroupPollRequest {
        session_timeout: Duration::from_secs(600),
        ..group_poll(&name, "one")
    };
    node.poll_group(polling.clone()).await;
    assert_eq!(report(&node).await.diagnosis, []);

    node.clock.pass(Duration::from_secs(45));
    let silent = report(&node).await;
    assert_eq!(reasons(&silent), ["member_silent", "not_committing"]);
    let again = node.poll_group(polling).await;
    node.send(&name, &["b"]).await;
    let failing = report(&node).await;
    assert_eq!(reasons(&failing), ["not_committing"]);
    let message = &failing.diagnosis[0].message;
    let words = "'one' has not committed offset 0 in partition 0 of topic 't'";
    assert!(message.contains(words), "{message}");
    assert_eq!(failing.oldest_unread(), Some(time(1_000_000)));

    let cursor = again.polled.cursor;
    node.commit_as("one", cursor).await;
    let healthy = report(&node).await;
    assert_eq!(healthy.diagnosis, []);
    assert_eq!(healthy.oldest_unread(), Some(time(1_045_000)));
}

#[tokio::test(start_paused = true)]
async fn the_backlog_age_includes_records_from_before_a_mode_change() {
    // The limit of a predecessor's offsets derives from the time, so the clock must be realistic.
    const START: u64 = 1_800_000_000_000;
    let node = Node::new(Engine::Log).await;
    node.clock.set(START);
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["a"]).await;
    let polled = node.poll_group(group_poll(&name, "one")).await;
    let cursor = polled.polled.cursor;
    node.commit_as("one", cursor).await;
    assert_eq!(report(&node).await.oldest_unread(), None);

    node.clock.set(START + 1000);
    node.send(&name, &["b"]).await;
    node.switch(&name, Mode::Gossip, None).await;
    node.clock.set(START + 2000);
    node.send(&name, &["c"]).await;
    let report = until(async || report(&node).await, |it| it.group.lag() == Some(2)).await;
    assert_eq!(report.oldest_unread(), Some(time(START + 1000)));
    let positions = report
        .group
        .positions()
        .map(|it| (it.offset.get(), it.end.map(model::Offset::get), it.lag));
    assert_eq!(Vec::from_iter(positions), [(1, Some(3), Some(2))]);
    let found = reasons(&report);
    assert!(found.contains(&"waiting_for_predecessor"), "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn leaving_during_a_poll_keeps_the_time_of_its_commit() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["a"]).await;
    let polled = node.poll_group(group_poll(&name, "one")).await;
    let polling = GroupPollRequest {
        done: Some(polled.polled.cursor),
        wait: Duration::from_secs(30),
        ..group_poll(&name, "one")
    };
    let leave = async {
        node.until_waiting(1).await;
        node.group_unsubscribe("g", "one").await.unwrap();
    };
    let _ = tokio::join!(node.group_poll(polling, None), leave);
    assert_eq!(report(&node).await.group.committed, Some(time(1_000_000)));
}
