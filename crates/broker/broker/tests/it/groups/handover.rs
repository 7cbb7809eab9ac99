//! Without failures, each message is processed once and each key in order, across rebalances and topic changes.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use broker::{Broker, GroupPollRequest, MemberOptions, PollResponse, Publish};
use model::{Mode, TopicName};
use sorted::SortedMap;
use test_broker::{eventually, until};
use tokio::time::{sleep, timeout};

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{assigned, group_poll, keyed, texts, topic};
use crate::node::{Engine, Node};

const KEYS: usize = 7;
const ROUND: usize = 70;

#[tokio::test(start_paused = true)]
async fn a_reassigned_partition_is_withheld_until_its_old_owner_commits() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    let send = async |text| {
        for partition in 0..2 {
            node.send_one(&name, partition, text).await;
        }
    };
    send("old").await;
    let one = group_poll(&name, "one");
    let mut after = node.poll_group(one.clone()).await.polled.cursor;
    let read_ahead = async || {
        let answer = node.group_poll(one.clone(), Some(after.clone()));
        let answer = answer.await.unwrap();
        after = answer.polled.cursor.clone();
        assigned(&answer).len()
    };
    let (_, two) = tokio::join!(
        until(read_ahead, |partitions| *partitions == 1),
        node.poll_until(group_poll(&name, "two"), 1)
    );
    assert_eq!(two.polled.records, []);
    assert_eq!(after.positions().len(), 2, "the cursor keeps what is held");

    send("new").await;
    let waiting = GroupPollRequest {
        wait: Duration::from_secs(30),
        ..group_poll(&name, "two")
    };
    let finish = async {
        node.until_waiting(1).await;
        node.commit_as("one", after.clone()).await;
    };
    let (two, ()) = tokio::join!(node.poll_group(waiting), finish);
    assert_eq!(texts(&two.polled.records), ["new"]);
    // A stream may still commit buffered cursors from before the handover.
    node.commit_as("two", two.polled.cursor).await;
    node.commit_as("one", after).await;
    let commits = node.group("g").await.unwrap().commits;
    assert_eq!(commits.iter().map(|it| it.offset.get()).sum::<u64>(), 3);
}

#[tokio::test(start_paused = true)]
async fn max_uncommitted_pauses_a_member_until_it_commits() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["a", "b", "c"]).await;
    let read = async |after, wait| {
        let options = MemberOptions {
            after,
            max_uncommitted: Some(2),
            ..MemberOptions::default()
        };
        let poll = GroupPollRequest {
            wait,
            ..group_poll(&name, "one")
        };
        node.group_poll(poll, options).await.unwrap().polled
    };
    let first = read(None, Duration::from_secs(30)).await;
    assert_eq!(texts(&first.records), ["a", "b"]);
    let paused = read(Some(first.cursor.clone()), Duration::ZERO).await;
    assert_eq!((paused.records.len(), &paused.cursor), (0, &first.cursor));
    let next = read(Some(paused.cursor), Duration::from_secs(30));
    let (next, committed) = tokio::join!(next, node.try_commit("g", Some("one"), first.cursor));
    committed.unwrap();
    assert_eq!(texts(&next.records), ["c"]);
}

/// The message numbers of each key, appended once when a worker starts a message and once when it finishes.
type Steps = RefCell<SortedMap<usize, Vec<usize>>>;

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
        let mut poll = GroupPollRequest {
            max_records: 5,
            wait: Duration::from_millis(50),
            session_timeout: Duration::from_secs(60),
            ..group_poll(self.name, consumer)
        };
        let mut after = None;
        let mut buffer = VecDeque::new();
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
            self.broker.commit_as(consumer, cursor).await;
        }
        for polled in buffer {
            self.finish(consumer, polled).await;
        }
        self.broker.group_unsubscribe("g", consumer).await.unwrap();
    }

    async fn finish(&self, consumer: &str, polled: PollResponse) {
        self.process(&polled).await;
        self.broker.commit_as(consumer, polled.cursor).await;
    }

    async fn process(&self, polled: &PollResponse) {
        for text in texts(&polled.records) {
            let number: usize = text.parse().unwrap();
            let step = || {
                let mut steps = self.steps.borrow_mut();
                steps.entry(number % KEYS).or_default().push(number);
            };
            step();
            sleep(Duration::from_millis(3)).await;
            step();
        }
    }
}

fn done(steps: &Steps) -> usize {
    steps.borrow().values().map(Vec::len).sum::<usize>() / 2
}

#[tokio::test(start_paused = true)]
async fn keys_keep_their_order_while_the_group_and_the_topic_change() {
    let (_hub, nodes) = Hub::of(2).await;
    let broker = &nodes[0].broker;
    let name = topic("t");
    let steps = Steps::default();
    let publish = async |round: usize| {
        let record = |it: usize| keyed(&(it % KEYS).to_string(), &it.to_string());
        let records = (round * ROUND..(round + 1) * ROUND).map(record).collect();
        broker.submit(Publish::new(&name, records)).await;
        let is_begun = || done(&steps) > round * ROUND + 10;
        eventually("the round is being processed", is_begun).await;
    };
    let changes = async {
        publish(0).await;
        broker.repartition(&name, 4).await.unwrap();
        publish(1).await;
        broker.switch(&name, Mode::Gossip, None).await;
        publish(2).await;
        broker.switch(&name, Mode::Leader, Some(3)).await;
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
        let name = &name;
        let steps = &steps;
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
