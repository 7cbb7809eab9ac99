//! Publishers that give up on a node early, and one reader of each kind. Each request goes through a random node.

use std::time::Duration;

use broker::{
    Acks, Broker, GroupPollRequest, LeaseRequest, Publish, ReadOrder, ReadRequest, ReadStart,
};
use futures_util::future::join;
use model::{PartitionIndex, Sequence};
use tokio::task::JoinHandle;
use wire::batch::Producer;

use super::super::contents::BatchNumber;
use super::super::publishers::{append, record_with_id};
use super::super::readers::{POLL_WAIT, poll_of};
use super::{Reader, Workload};

impl Workload {
    pub(super) fn spawn_publishers(&self) -> Vec<JoinHandle<()>> {
        vec![
            tokio::spawn(self.clone().publish_batches()),
            tokio::spawn(self.clone().publish_batches()),
            tokio::spawn(self.clone().publish_with_ids()),
            tokio::spawn(self.clone().publish_with_ids()),
        ]
    }

    pub(super) fn spawn_readers(&self) -> Vec<JoinHandle<()>> {
        vec![
            tokio::spawn(self.clone().follow(Reader::Cursor, ReadOrder::Partition)),
            tokio::spawn(self.clone().follow(Reader::ByTime, ReadOrder::Time)),
            tokio::spawn(self.clone().consume("one")),
            tokio::spawn(self.clone().consume("two")),
            tokio::spawn(self.clone().work("one")),
            tokio::spawn(self.clone().work("two")),
        ]
    }

    async fn publish_batches(self) {
        let grant = self.world.grant().await;
        let mut next = Sequence::ZERO;
        loop {
            let number = self.world.next_batch();
            let records = 1 + self.world.below(2) as u32;
            let producer = Producer {
                id: grant.id,
                epoch: grant.epoch,
                base_sequence: next,
            };
            let batch = self.world.batch(Some(producer), number, records);

            let send = |broker: Broker| {
                let topic = self.topic.clone();
                let batch = batch.clone();
                async move {
                    let appended = append(&broker, &topic.name, topic.id, PartitionIndex(0), batch);
                    appended.await.is_ok()
                }
            };
            self.deliver(number, send).await;
            next = next.wrapping_add(records);
        }
    }

    async fn publish_with_ids(self) {
        loop {
            let number = self.world.next_batch();
            let publish = Publish::new(&self.topic.name, vec![record_with_id(number)]);
            let send = |broker: Broker| {
                let publish = publish.clone();
                async move { broker.publish(publish, Acks::Usual).await.is_ok() }
            };
            self.deliver(number, send).await;
        }
    }

    /// Repeats a publish until it succeeds. Half of the attempts go to a second node before the first has had time to respond.
    async fn deliver<F: Future<Output = bool>>(
        &self,
        number: BatchNumber,
        send: impl Fn(Broker) -> F,
    ) {
        let attempt = async || self.world.request(&send).await == Some(true);
        loop {
            self.world.think(150).await;
            let is_hedged = self.world.chance(50);
            let second = async {
                self.world.think(2).await;
                is_hedged && attempt().await
            };
            if join(attempt(), second).await != (false, false) {
                break;
            }
        }

        self.ledger.lock().acknowledged.insert(number);
        self.world.lock().history.acknowledged += 1;
    }

    async fn follow(self, reader: Reader, order: ReadOrder) {
        let mut start = ReadStart::Earliest;
        loop {
            self.world.think(100).await;
            let request = ReadRequest {
                order,
                ..poll_of(&self.topic.name, start.clone(), 20, POLL_WAIT).into()
            };
            let polled = self
                .world
                .request(async |broker| broker.poll(request).await);
            if let Some(Ok(polled)) = polled.await {
                polled
                    .records
                    .iter()
                    .for_each(|it| self.receive(reader, it));
                start = ReadStart::Cursor(polled.cursor);
            }
        }
    }

    /// Runs a member of a group. Each poll commits the records of the previous one.
    async fn consume(self, consumer: &str) {
        let mut done = None;
        loop {
            self.world.think(100).await;
            let poll = GroupPollRequest {
                group: "group".to_owned(),
                consumer: consumer.to_owned(),
                topic: self.topic.name.clone(),
                done: done.take(),
                start: ReadStart::Earliest,
                auto_commit: false,
                max_records: 20,
                wait: POLL_WAIT,
                session_timeout: Duration::from_secs(3),
            };
            let polled = self
                .world
                .request(async |broker| broker.group_poll(poll, None).await);
            if let Some(Ok(answer)) = polled.await {
                let records = answer.polled.records.iter();
                records.for_each(|it| self.receive(Reader::Group, it));
                done = Some(answer.polled.cursor);
            }
        }
    }

    /// Runs a worker that ignores some jobs on their first delivery. Those stay unfinished while later jobs are
    /// acknowledged.
    async fn work(self, worker: &str) {
        let mut acks = Vec::new();
        loop {
            self.world.think(100).await;
            let take = LeaseRequest {
                group: "queue".to_owned(),
                consumer: worker.to_owned(),
                topic: self.topic.name.clone(),
                start: ReadStart::Earliest,
                max_records: 10,
                wait: POLL_WAIT,
                lease: Some(Duration::from_secs(3)),
                acks: std::mem::take(&mut acks),
                skips_catch_up: false,
            };
            let taken = self.world.request(async |broker| broker.take(take).await);
            let Some(Ok(taken)) = taken.await else {
                continue;
            };

            for job in &taken.records {
                if job.attempt > 1 || self.world.chance(75) {
                    self.receive(Reader::Queue, &job.delivered);
                    acks.push(job.lease.to_string());
                }
            }
        }
    }
}
