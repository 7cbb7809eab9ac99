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

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker::{Broker, Commit, GroupError, GroupPoll, GroupPolled, GroupSubscribe, Start};
use futures_util::FutureExt as _;
use model::TopicName;
use test_broker::{Retry, eventually};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use wire::cursor::Cursor;

use crate::memory::MemoryStore;
use crate::node::{Engine, Node, offset, on_both_engines, texts, until_waiting};

on_both_engines!(
    one_member_reads_and_commits,
    uncommitted_records_are_redelivered,
    two_members_split_the_partitions,
    a_member_takes_over_from_one_that_left,
    a_member_takes_over_when_another_session_times_out,
    commits_and_members_outlive_a_restart,
    latest_is_resolved_at_the_first_poll,
);

pub(crate) fn group_poll(topic: &TopicName, consumer: &str) -> GroupPoll {
    GroupPoll {
        group: "g".to_owned(),
        consumer: consumer.to_owned(),
        topic: topic.clone(),
        done: None,
        start: Start::Earliest,
        auto_commit: false,
        max_records: 100,
        wait: Duration::ZERO,
        session_timeout: Duration::from_secs(10),
    }
}

async fn poll(node: &Node, poll: GroupPoll) -> GroupPolled {
    node.broker.group_poll(poll, None).await.unwrap()
}

pub(crate) fn mine(polled: &GroupPolled) -> Vec<u32> {
    let partitions = polled
        .assignment
        .partitions
        .iter()
        .flat_map(|(_, indexes)| indexes);
    partitions.map(|index| index.0).collect()
}

pub(crate) async fn commit(
    node: &Node,
    consumer: Option<&str>,
    cursor: Cursor,
) -> Result<(), GroupError> {
    let consumer = consumer.map(str::to_owned);
    let commit = Commit {
        group: "g".to_owned(),
        consumer,
        cursor,
    };
    node.broker.commit(commit).await
}

pub(crate) async fn poll_until(
    broker: &Broker,
    polling: GroupPoll,
    partitions: usize,
) -> GroupPolled {
    let retry = Retry::start();
    loop {
        let polled = broker.group_poll(polling.clone(), None).await.unwrap();
        if mine(&polled).len() == partitions {
            return polled;
        }
        retry.pause(&polled.assignment).await;
    }
}

async fn share(node: &Node, name: &TopicName) {
    tokio::join!(
        poll_until(&node.broker, group_poll(name, "one"), 1),
        poll_until(&node.broker, group_poll(name, "two"), 1),
    );
}

/// Starts a long poll of consumer `one`, and returns once it is waiting.
async fn one_waits(node: &Arc<Node>, name: &TopicName) -> JoinHandle<GroupPolled> {
    let polling = GroupPoll {
        wait: Duration::from_secs(30),
        ..group_poll(name, "one")
    };
    let waiting = {
        let node = Arc::clone(node);
        tokio::spawn(async move { poll(&node, polling).await })
    };
    until_waiting(&node.broker, 1).await;
    waiting
}

async fn one_member_reads_and_commits(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 2).await;
    node.send(&name, &["a", "b"]).await;
    node.send_to(&name, 1, &["c"]).await.unwrap();
    let polled = poll(&node, group_poll(&name, "one")).await;
    assert_eq!(mine(&polled), [0, 1]);
    let mut read = texts(&polled.polled.records);
    read.sort();
    assert_eq!(read, ["a", "b", "c"]);

    node.send(&name, &["d"]).await;
    let done = Some(polled.polled.cursor.clone());
    let next = poll(
        &node,
        GroupPoll {
            done,
            ..group_poll(&name, "one")
        },
    )
    .await;
    assert_eq!(texts(&next.polled.records), ["d"]);
    commit(&node, Some("one"), next.polled.cursor)
        .await
        .unwrap();
    let rest = poll(&node, group_poll(&name, "one")).await;
    assert_eq!(texts(&rest.polled.records), [] as [&str; 0]);
    let group = node.broker.group("g").await.unwrap();
    assert_eq!((group.state, group.members.len()), ("stable", 1));
    let lags: Vec<_> = group
        .commits
        .iter()
        .map(|c| (c.partition.0, c.offset.get(), c.lag))
        .collect();
    assert_eq!(lags, [(0, 3, Some(0)), (1, 1, Some(0))]);
    assert_eq!(node.broker.monitor().counters().commits, 2);
}

async fn uncommitted_records_are_redelivered(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["a", "b", "c"]).await;
    for _ in 0..2 {
        let polled = poll(&node, group_poll(&name, "one")).await;
        assert_eq!(texts(&polled.polled.records), ["a", "b", "c"]);
    }
    let at_most_once = GroupPoll {
        auto_commit: true,
        max_records: 2,
        ..group_poll(&name, "one")
    };
    let first = poll(&node, at_most_once.clone()).await;
    let second = poll(&node, at_most_once.clone()).await;
    let third = poll(&node, at_most_once).await;
    assert_eq!(texts(&first.polled.records), ["a", "b"]);
    assert_eq!(texts(&second.polled.records), ["c"]);
    assert!(third.polled.records.is_empty());
}

async fn two_members_split_the_partitions(engine: Engine) {
    let node = Arc::new(Node::new(engine).await);
    let name = node.topic("t", 4).await;
    let alone = poll(&node, group_poll(&name, "one")).await;
    assert_eq!(mine(&alone).len(), 4);
    // When `two` joins, the waiting poll of `one` returns at once with its reduced assignment.
    let started = Instant::now();
    let waiting = one_waits(&node, &name).await;
    let two = poll_until(&node.broker, group_poll(&name, "two"), 2).await;
    let one = waiting.await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(10));
    assert!(one.assignment.generation > alone.assignment.generation);
    let held = |polled| mine(polled).into_iter().collect::<BTreeSet<_>>();
    assert_eq!((held(&one).len(), held(&two).len()), (2, 2));
    assert_eq!(held(&one).union(&held(&two)).count(), 4);

    for partition in 0..4 {
        node.send_to(&name, partition, &[&partition.to_string()])
            .await
            .unwrap();
    }
    let mut all = Vec::new();
    for consumer in ["one", "two"] {
        let polled = poll(&node, group_poll(&name, consumer)).await;
        assert_eq!(polled.polled.records.len(), 2);
        all.extend(texts(&polled.polled.records));
    }
    all.sort();
    assert_eq!(all, ["0", "1", "2", "3"]);
}

async fn a_member_takes_over_from_one_that_left(engine: Engine) {
    let node = Arc::new(Node::new(engine).await);
    let name = node.topic("t", 2).await;
    node.send(&name, &["a"]).await;
    share(&node, &name).await;
    node.broker.group_unsubscribe("g", "one").await.unwrap();
    let two = poll_until(&node.broker, group_poll(&name, "two"), 2).await;
    assert_eq!(texts(&two.polled.records), ["a"]);
    let again = node.broker.group_unsubscribe("g", "one").await.unwrap_err();
    assert_eq!(
        again,
        GroupError::NotMember {
            consumer: "one".to_owned()
        }
    );
}

async fn a_member_takes_over_when_another_session_times_out(engine: Engine) {
    let node = Arc::new(Node::new(engine).await);
    let name = node.topic("t", 2).await;
    node.send(&name, &["a"]).await;
    node.send_to(&name, 1, &["b"]).await.unwrap();
    let session_timeout = Duration::from_secs(1);
    let short_session = |consumer| GroupPoll {
        session_timeout,
        ..group_poll(&name, consumer)
    };
    let (one, _) = tokio::join!(
        poll_until(&node.broker, short_session("one"), 1),
        poll_until(&node.broker, short_session("two"), 1),
    );
    let zombie = one.polled.cursor.clone();
    // Consumer `one` stops polling, so `two` gets both partitions.
    let two = poll_until(&node.broker, short_session("two"), 2).await;
    assert_eq!(two.polled.records.len(), 2);
    commit(&node, Some("two"), two.polled.cursor.clone())
        .await
        .unwrap();
    // The late commit of `one` is rejected. Its next poll rejoins without rewinding any offset.
    let late = commit(&node, Some("one"), zombie.clone())
        .await
        .unwrap_err();
    assert!(
        matches!(late, GroupError::Rebalanced | GroupError::NotMember { .. }),
        "{late}"
    );
    let late = GroupPoll {
        done: Some(zombie),
        ..short_session("one")
    };
    assert_eq!(poll(&node, late).await.polled.records, []);
    let commits = node.broker.group("g").await.unwrap().commits;
    assert!(
        commits.iter().all(|commit| commit.lag == Some(0)),
        "{commits:?}"
    );
}

async fn commits_and_members_outlive_a_restart(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["a", "b"]).await;
    let polled = poll(
        &node,
        GroupPoll {
            max_records: 1,
            ..group_poll(&name, "one")
        },
    )
    .await;
    let generation = polled.assignment.generation;
    commit(&node, Some("one"), polled.polled.cursor)
        .await
        .unwrap();
    let polled = poll(&node, group_poll(&name, "one")).await;

    let node = node.reopen(engine).await;
    eventually("the group is read back", || {
        node.broker.monitor().status().groups == 1
    })
    .await;
    // The consumer commits a cursor from before the restart.
    commit(&node, Some("one"), polled.polled.cursor)
        .await
        .unwrap();
    let next = poll(&node, group_poll(&name, "one")).await;
    assert_eq!(next.polled.records, []);
    assert_eq!(
        next.assignment.generation, generation,
        "the restart caused no rebalance"
    );
    let non_member = commit(&node, Some("two"), next.polled.cursor)
        .await
        .unwrap_err();
    assert_eq!(
        non_member,
        GroupError::NotMember {
            consumer: "two".to_owned()
        }
    );
}

async fn latest_is_resolved_at_the_first_poll(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["before"]).await;
    let latest = GroupPoll {
        start: Start::Latest,
        ..group_poll(&name, "one")
    };
    assert_eq!(poll(&node, latest.clone()).await.polled.records, []);
    node.send(&name, &["between"]).await;
    assert_eq!(
        texts(&poll(&node, latest).await.polled.records),
        ["between"]
    );
}

#[tokio::test(start_paused = true)]
async fn creating_a_subscribed_topic_wakes_waiting_members() {
    let node = Arc::new(Node::new(Engine::Log).await);
    let name = node.topic("t", 1).await;
    let later = crate::node::topic("later");
    let subscribe = GroupSubscribe {
        group: "g".to_owned(),
        consumer: "one".to_owned(),
        topics: vec![name.clone(), later.clone()],
        session_timeout: Duration::from_secs(10),
    };
    node.broker.group_subscribe(subscribe).await.unwrap();
    let waiting = one_waits(&node, &name).await;
    node.topic("later", 2).await;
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
        let store = MemoryStore::new();
        let node = Node::on_memory(&store).await;
        let name = node.topic("t", 1).await;
        node.send(&name, &["a"]).await;
        let first = poll(&node, group_poll(&name, "c")).await;
        node.send(&name, &["b"]).await;
        let both = poll(&node, group_poll(&name, "c")).await;
        let poll_after = |done: &GroupPolled| {
            let done = Some(done.polled.cursor.clone());
            poll(
                &node,
                GroupPoll {
                    done,
                    ..group_poll(&name, "c")
                },
            )
        };

        store.hold();
        let further = async {
            match is_overtaken_by_a_poll {
                true => drop(poll_after(&both).await),
                false => commit(&node, Some("c"), both.polled.cursor.clone())
                    .await
                    .unwrap(),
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
        let commits = node.broker.group("g").await.unwrap().commits;
        assert_eq!(commits[0].offset, offset(2));
    }
}
