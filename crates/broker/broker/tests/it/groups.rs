//! Consumer groups: assignment, takeover, commits and fencing.

mod admin;
mod diagnosis;
mod failures;
mod handover;
mod lag;
mod late;
mod network_partition;
mod no_commit;
mod slow;

use std::time::Duration;

use broker::{GroupError, GroupPollRequest, GroupPollResponse, ReadStart};
use futures_util::FutureExt as _;
use model::TopicName;
use sorted::SortedSet;
use test_broker::eventually;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{
    assigned, group_poll, group_poll_after, lags, offset, subscription, texts, topic,
};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    one_member_reads_and_commits,
    uncommitted_records_are_redelivered,
    two_members_split_the_partitions,
    a_member_takes_over_from_one_that_left,
    a_member_takes_over_when_another_session_times_out,
    commits_and_members_outlive_a_restart,
    latest_is_resolved_at_the_first_poll,
);

async fn share(node: &Node, name: &TopicName) {
    let member = |consumer| node.poll_until(group_poll(name, consumer), 1);
    tokio::join!(member("one"), member("two"));
}

/// Starts a long poll of consumer `one`, and returns once it is waiting.
async fn one_waits(node: &Node, name: &TopicName) -> JoinHandle<GroupPollResponse> {
    let waiting = node.spawn_group_poll(GroupPollRequest {
        wait: Duration::from_secs(30),
        ..group_poll(name, "one")
    });
    node.until_waiting(1).await;
    waiting
}

async fn one_member_reads_and_commits(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["a", "b"]).await;
    node.send_one(&name, 1, "c").await;
    let polled = node.poll_group(group_poll(&name, "one")).await;
    assert_eq!(assigned(&polled), [0, 1]);
    let mut read = texts(&polled.polled.records);
    read.sort();
    assert_eq!(read, ["a", "b", "c"]);

    node.send(&name, &["d"]).await;
    let next = group_poll_after(&name, "one", polled.polled.cursor);
    let next = node.poll_group(next).await;
    assert_eq!(texts(&next.polled.records), ["d"]);
    node.commit_as("one", next.polled.cursor).await;
    let rest = node.poll_group(group_poll(&name, "one")).await;
    assert_eq!(texts(&rest.polled.records), [] as [&str; 0]);
    let group = node.group("g").await.unwrap();
    assert_eq!((group.state, group.members.len()), ("stable", 1));
    assert_eq!(lags(&group.commits), [(0, 3, Some(0)), (1, 1, Some(0))]);
    assert_eq!(node.monitor().counters().commits, 2);
}

async fn uncommitted_records_are_redelivered(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["a", "b", "c"]).await;
    for _ in 0..2 {
        let polled = node.poll_group(group_poll(&name, "one")).await;
        assert_eq!(texts(&polled.polled.records), ["a", "b", "c"]);
    }
    let at_most_once = GroupPollRequest {
        auto_commit: true,
        max_records: 2,
        ..group_poll(&name, "one")
    };
    let first = node.poll_group(at_most_once.clone()).await;
    let second = node.poll_group(at_most_once.clone()).await;
    let third = node.poll_group(at_most_once).await;
    assert_eq!(texts(&first.polled.records), ["a", "b"]);
    assert_eq!(texts(&second.polled.records), ["c"]);
    assert!(third.polled.records.is_empty());
}

async fn two_members_split_the_partitions(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 4).await;
    let alone = node.poll_group(group_poll(&name, "one")).await;
    assert_eq!(assigned(&alone).len(), 4);
    // When `two` joins, the waiting poll of `one` returns at once with its reduced assignment.
    let started = Instant::now();
    let waiting = one_waits(&node, &name).await;
    let two = node.poll_until(group_poll(&name, "two"), 2).await;
    let one = waiting.await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(10));
    assert!(one.assignment.generation > alone.assignment.generation);
    let held = |polled| assigned(polled).into_iter().collect::<SortedSet<_>>();
    assert_eq!((held(&one).len(), held(&two).len()), (2, 2));
    assert_eq!(held(&one).union(&held(&two)).count(), 4);

    for partition in 0..4 {
        node.send_one(&name, partition, &partition.to_string())
            .await;
    }
    let mut all = Vec::new();
    for consumer in ["one", "two"] {
        let polled = node.poll_group(group_poll(&name, consumer)).await;
        assert_eq!(polled.polled.records.len(), 2);
        all.extend(texts(&polled.polled.records));
    }
    all.sort();
    assert_eq!(all, ["0", "1", "2", "3"]);
}

async fn a_member_takes_over_from_one_that_left(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["a"]).await;
    share(&node, &name).await;
    node.group_unsubscribe("g", "one").await.unwrap();
    let two = node.poll_until(group_poll(&name, "two"), 2).await;
    assert_eq!(texts(&two.polled.records), ["a"]);
    let again = node.group_unsubscribe("g", "one").await.unwrap_err();
    let consumer = "one".to_owned();
    assert_eq!(again, GroupError::NotMember { consumer });
}

async fn a_member_takes_over_when_another_session_times_out(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    node.send(&name, &["a"]).await;
    node.send_one(&name, 1, "b").await;
    let session_timeout = Duration::from_secs(1);
    let short_session = |consumer| GroupPollRequest {
        session_timeout,
        ..group_poll(&name, consumer)
    };
    let (one, _) = tokio::join!(
        node.poll_until(short_session("one"), 1),
        node.poll_until(short_session("two"), 1),
    );
    let zombie = one.polled.cursor.clone();
    // Consumer `one` stops polling, so `two` gets both partitions.
    let two = node.poll_until(short_session("two"), 2).await;
    assert_eq!(two.polled.records.len(), 2);
    node.commit_as("two", two.polled.cursor.clone()).await;
    // The late commit of `one` is rejected. Its next poll rejoins without rewinding any offset.
    let late = node
        .try_commit("g", Some("one"), zombie.clone())
        .await
        .unwrap_err();
    assert!(
        matches!(late, GroupError::Rebalanced | GroupError::NotMember { .. }),
        "{late}"
    );
    let late = GroupPollRequest {
        done: Some(zombie),
        ..short_session("one")
    };
    assert_eq!(node.poll_group(late).await.polled.records, []);
    let commits = node.group("g").await.unwrap().commits;
    assert!(
        commits.iter().all(|commit| commit.lag == Some(0)),
        "{commits:?}"
    );
}

async fn commits_and_members_outlive_a_restart(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["a", "b"]).await;
    let first = GroupPollRequest {
        max_records: 1,
        ..group_poll(&name, "one")
    };
    let polled = node.poll_group(first).await;
    let generation = polled.assignment.generation;
    node.commit_as("one", polled.polled.cursor).await;
    let polled = node.poll_group(group_poll(&name, "one")).await;

    let node = node.reopen(engine).await;
    eventually("the group is read back", || {
        node.monitor().status().groups == 1
    })
    .await;
    // The consumer commits a cursor from before the restart.
    node.commit_as("one", polled.polled.cursor).await;
    let next = node.poll_group(group_poll(&name, "one")).await;
    assert_eq!(next.polled.records, []);
    assert_eq!(
        next.assignment.generation, generation,
        "the restart caused no rebalance"
    );
    let non_member = node
        .try_commit("g", Some("two"), next.polled.cursor)
        .await
        .unwrap_err();
    let consumer = "two".to_owned();
    assert_eq!(non_member, GroupError::NotMember { consumer });
}

async fn latest_is_resolved_at_the_first_poll(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["before"]).await;
    let latest = GroupPollRequest {
        start: ReadStart::Latest,
        ..group_poll(&name, "one")
    };
    assert_eq!(node.poll_group(latest.clone()).await.polled.records, []);
    node.send(&name, &["between"]).await;
    assert_eq!(
        texts(&node.poll_group(latest).await.polled.records),
        ["between"]
    );
}

#[tokio::test(start_paused = true)]
async fn creating_a_subscribed_topic_wakes_waiting_members() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let later = topic("later");
    let subscribe = subscription("g", &[&name, &later]);
    node.group_subscribe(subscribe).await.unwrap();
    let waiting = one_waits(&node, &name).await;
    node.add_topic("later", 2).await;
    let woken = waiting.await.unwrap();
    let names: Vec<_> = woken
        .assignment
        .partitions
        .iter()
        .map(|(name, _)| name)
        .collect();
    assert_eq!(names, [&later, &name]);
}

/// A poll with an older `done` cursor arrives while a newer commit is still in flight.
#[tokio::test(start_paused = true)]
async fn an_older_done_cursor_does_not_rewind_a_commit_in_flight() {
    for is_overtaken_by_a_poll in [false, true] {
        let (node, store) = Node::in_memory().await;
        let name = node.add_topic("t", 1).await;
        node.send(&name, &["a"]).await;
        let first = node.poll_group(group_poll(&name, "c")).await;
        node.send(&name, &["b"]).await;
        let both = node.poll_group(group_poll(&name, "c")).await;
        let poll_after = |done: &GroupPollResponse| {
            node.poll_group(group_poll_after(&name, "c", done.polled.cursor.clone()))
        };

        store.hold();
        let further = async {
            if is_overtaken_by_a_poll {
                drop(poll_after(&both).await);
            } else {
                node.commit_as("c", both.polled.cursor.clone()).await;
            }
        };
        let overtaken = async {
            eventually("the commit is in flight", || store.queued() == 1).await;
            let mut overtaken = Box::pin(poll_after(&first));
            assert!((&mut overtaken).now_or_never().is_none());
            store.release();
            overtaken.await
        };
        tokio::join!(further, overtaken);
        let commits = node.group("g").await.unwrap().commits;
        assert_eq!(commits[0].offset, offset(2));
    }
}
