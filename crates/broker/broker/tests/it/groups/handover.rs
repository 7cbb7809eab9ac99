//! Without failures, each message is processed once and each key in order, across rebalances and topic changes.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use broker::{Acks, Broker, Commit, GroupPoll, MemberOptions, Polled, Publish};
use model::{Mode, Record, TopicName};
use test_broker::{eventually, until};
use tokio::time::{sleep, timeout};

use super::{commit, group_poll, mine, poll, poll_until};
use crate::cluster::Hub;
use crate::node::{Engine, Node, record, texts, topic};

const KEYS: usize = 7;
const ROUND: usize = 70;

#[tokio::test(start_paused = true)]
async fn a_reassigned_partition_is_withheld_until_its_old_owner_commits() {
    let node = Node::new(Engine::Log).await;
    let name = node.topic("t", 2).await;
    let send = async |text| {
        for partition in 0..2 {
            node.send_to(&name, partition, &[text]).await.unwrap();
        }
    };
    send("old").await;
    let one = group_poll(&name, "one");
    let mut after = poll(&node, one.clone()).await.polled.cursor;
    let read_ahead = async || {
        let answer = node.broker.group_poll(one.clone(), Some(after.clone()));
        let answer = answer.await.unwrap();
        after = answer.polled.cursor.clone();
        mine(&answer).len()
    };
    let (_, two) = tokio::join!(
        until(read_ahead, |partitions| *partitions == 1),
        poll_until(&node.broker, group_poll(&name, "two"), 1)
    );
    assert_eq!(two.polled.records, []);
    assert_eq!(after.positions().len(), 2, "the cursor keeps what is held");

    send("new").await;
    let waiting = GroupPoll {
        wait: Duration::from_secs(30),
        ..group_poll(&name, "two")
    };
    let finish = async {
        let is_waiting = || node.broker.monitor().counters().polls_waiting == 1;
        eventually("the new owner waits", is_waiting).await;
        commit(&node, Some("one"), after.clone()).await.unwrap();
    };
    let (two, ()) = tokio::join!(poll(&node, waiting), finish);
    assert_eq!(texts(&two.polled.records), ["new"]);
    // A stream may still commit buffered cursors from before the handover.
    commit(&node, Some("two"), two.polled.cursor).await.unwrap();
    commit(&node, Some("one"), after).await.unwrap();
    let commits = node.broker.group("g").await.unwrap().commits;
    assert_eq!(commits.iter().map(|it| it.offset.get()).sum::<u64>(), 3);
}

#[tokio::test(start_paused = true)]
async fn max_uncommitted_pauses_a_member_until_it_commits() {
    let node = Node::new(Engine::Log).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["a", "b", "c"]).await;
    let read = async |after, wait| {
        let options = MemberOptions {
            after,
            max_uncommitted: Some(2),
            ..MemberOptions::default()
        };
        let poll = GroupPoll {
            wait,
            ..group_poll(&name, "one")
        };
        node.broker.group_poll(poll, options).await.unwrap().polled
    };
    let first = read(None, Duration::from_secs(30)).await;
    assert_eq!(texts(&first.records), ["a", "b"]);
    let paused = read(Some(first.cursor.clone()), Duration::ZERO).await;
    assert_eq!((paused.records.len(), &paused.cursor), (0, &first.cursor));
    let next = read(Some(paused.cursor), Duration::from_secs(30));
    let (next, committed) = tokio::join!(next, commit(&node, Some("one"), first.cursor));
    committed.unwrap();
    assert_eq!(texts(&next.records), ["c"]);
}

/// The message numbers of each key, appended once when a worker starts a message and once when it finishes.
type Steps = RefCell<BTreeMap<usize, Vec<usize>>>;

struct Worker<'a> {
    broker: &'a Broker,
    name: &'a TopicName,
    steps: &'a Steps,
    /// The number of responses that the worker buffers before processing one; 0 for a plain polling loop.
    read_ahead: usize,
}

impl Worker<'_> {
    /// Joins once `from` messages are processed in total, and leaves once `to` are.
    async fn run(&self, consumer: &str, from: usize, to: usize) {
        while done(self.steps) < from {
            sleep(Duration::from_millis(5)).await;
        }
        let mut poll = GroupPoll {
            max_records: 5,
            wait: Duration::from_millis(50),
            session_timeout: Duration::from_secs(60),
            ..group_poll(self.name, consumer)
        };
        let (mut after, mut buffer) = (None, VecDeque::new());
        while done(self.steps) < to {
            let answer = self.broker.group_poll(poll.clone(), after.clone());
            let polled = answer.await.unwrap().polled;
            if self.read_ahead == 0 {
                self.process(&polled).await;
                poll.done = Some(polled.cursor);
                continue;
            }
            after = Some(polled.cursor.clone());
            buffer.push_back(polled);
            if buffer.len() > self.read_ahead {
                self.finish(consumer, buffer.pop_front().unwrap()).await;
            }
        }
        if let Some(cursor) = poll.done {
            self.commit(consumer, cursor).await;
        }
        for polled in buffer {
            self.finish(consumer, polled).await;
        }
        self.broker.group_unsubscribe("g", consumer).await.unwrap();
    }

    async fn finish(&self, consumer: &str, polled: Polled) {
        self.process(&polled).await;
        self.commit(consumer, polled.cursor).await;
    }

    async fn process(&self, polled: &Polled) {
        for text in texts(&polled.records) {
            let number: usize = text.parse().unwrap();
            let step = || {
                self.steps
                    .borrow_mut()
                    .entry(number % KEYS)
                    .or_default()
                    .push(number);
            };
            step();
            sleep(Duration::from_millis(3)).await;
            step();
        }
    }

    async fn commit(&self, consumer: &str, cursor: wire::cursor::Cursor) {
        let (group, consumer) = ("g".to_owned(), Some(consumer.to_owned()));
        let commit = Commit {
            group,
            consumer,
            cursor,
        };
        self.broker.commit(commit).await.unwrap();
    }
}

fn done(steps: &Steps) -> usize {
    steps.borrow().values().map(Vec::len).sum::<usize>() / 2
}

#[tokio::test(start_paused = true)]
async fn keys_keep_their_order_while_the_group_and_the_topic_change() {
    let (_hub, nodes) = Hub::of(2).await;
    let (broker, name, steps) = (&nodes[0].broker, topic("t"), Steps::default());
    let publish = async |round: usize| {
        let keyed = |number: usize| Record {
            key: Some((number % KEYS).to_string().into()),
            ..record(&number.to_string())
        };
        let records = (round * ROUND..(round + 1) * ROUND).map(keyed).collect();
        let published = broker.publish(Publish::new(&name, records), Acks::Usual);
        published.await.unwrap();
        let is_begun = || done(&steps) > round * ROUND + 10;
        eventually("the round is being processed", is_begun).await;
    };
    let changes = async {
        publish(0).await;
        broker.repartition(&name, 4).await.unwrap();
        publish(1).await;
        broker.switch_mode(&name, Mode::Gossip, None).await.unwrap();
        publish(2).await;
        broker
            .switch_mode(&name, Mode::Leader, Some(3))
            .await
            .unwrap();
        publish(3).await;
    };
    let all = 4 * ROUND;
    // Columns: name, responses read ahead, and the processed counts at which the worker joins and leaves.
    let workers = [
        ("a", 3, 0, 170),
        ("b", 0, 5, all),
        ("c", 2, 90, all),
        ("d", 0, 100, 230),
        ("e", 3, 225, all),
    ];
    let workers = workers.map(async |(consumer, read_ahead, from, to)| {
        let broker = &nodes[read_ahead % 2].broker;
        let (name, steps) = (&name, &steps);
        let worker = Worker {
            broker,
            name,
            steps,
            read_ahead,
        };
        worker.run(consumer, from, to).await;
    });
    let run = async { tokio::join!(changes, futures_util::future::join_all(workers)) };
    let finished = timeout(Duration::from_secs(60), run).await;
    assert!(finished.is_ok(), "{steps:?}");
    for (key, steps) in steps.into_inner() {
        let expected = (key..all).step_by(KEYS).flat_map(|number| [number; 2]);
        assert_eq!(steps, Vec::from_iter(expected), "key {key}");
    }
}
