//! The clients of a queue: publishers, workers and an operator. Each request goes through a random node.

use std::time::Duration;

use broker::{
    Acks, Broker, GroupError, Lease, LeaseAnswer, LeaseRequest, LeaseResult, LeasedRecord, Publish,
    ReadStart, Verdict,
};
use futures_util::future::{BoxFuture, join_all};
use model::{Instant, Mode, Record};
use simcluster::REQUEST_TIMEOUT;
use tokio::time::{sleep, timeout};

use super::super::check::Q5;
use super::ledger::position;
use super::{QUEUE, Workload};
use crate::check::ensure;

const ANSWER_ATTEMPTS: usize = 3;

impl Workload {
    pub(super) async fn publish(self) {
        loop {
            self.world.think(200).await;
            let Some((_, life, broker)) = self.world.any_broker() else {
                continue;
            };
            let records: Vec<_> = (0..=self.world.below(3)).map(|_| self.new_job()).collect();
            let published = broker.publish(Publish::new(&self.topic, records.clone()), Acks::Usual);
            let Some(Ok(receipts)) = life.request(published).await else {
                continue;
            };
            for (receipt, record) in receipts.iter().zip(&records) {
                self.world.lock().history.acknowledged += 1;
                let position = (receipt.partition, receipt.offset);
                let added = self.ledger.lock().add(position, record);
                self.world.record_violation(added);
            }
        }
    }

    fn new_job(&self) -> Record {
        let number = self.world.next_batch();
        let key = self
            .world
            .chance(85)
            .then(|| self.world.below(self.plan.keys));
        Record {
            key: key.map(|key| format!("key-{key}").into()),
            value: Some(number.to_string().into()),
            ..Record::default()
        }
    }

    /// Runs one worker, which leases a few jobs at a time and processes them concurrently.
    pub(super) async fn work(self, worker: u32) {
        let mut acks = Vec::new();
        loop {
            self.world.think(30).await;
            let jobs = self.take(worker, &acks).await.unwrap_or_default();
            let finished = join_all(jobs.iter().map(|job| self.process(job))).await;
            acks = finished.into_iter().flatten().collect();
        }
    }

    async fn take(&self, worker: u32, acks: &[Lease]) -> Option<Vec<LeasedRecord>> {
        let take = LeaseRequest {
            group: QUEUE.to_owned(),
            consumer: format!("worker-{worker}"),
            topic: self.topic.clone(),
            start: ReadStart::Earliest,
            max_records: 1 + self.world.below(4) as usize,
            wait: Duration::from_millis([0, 400, 1_200][self.world.below(3) as usize]),
            lease: self.world.chance(50).then(|| self.millis(1_000, 4_000)),
            acks: acks.iter().map(Lease::to_string).collect(),
            skips_catch_up: worker.is_multiple_of(2) && !acks.is_empty(),
        };
        let is_cancelled = self.world.chance(8) && !self.ledger.lock().is_calm;
        let time_limit = if is_cancelled {
            self.millis(0, 15)
        } else {
            REQUEST_TIMEOUT
        };
        let sent = self.world.now();
        let taken = self.request(|broker| {
            for lease in acks {
                self.ledger.lock().on_answer_sent(*lease, &Verdict::Ack);
            }
            broker.take(take)
        });
        let taken = timeout(time_limit, taken).await.ok()??;
        for (lease, result) in acks.iter().zip(taken.acks) {
            self.record_result(*lease, &Verdict::Ack, result, sent);
        }
        for job in &taken.records {
            let position = position(job);
            let lease = job.lease;
            let mut state = self.world.lock();
            state.report.deliveries += 1;
            state.note(format_args!(
                "worker {worker} takes {position:?} as {lease}, attempt {}, for {:?}",
                job.attempt, job.duration
            ));
            drop(state);
            let checked = self.ledger.lock().on_delivery(job, sent, self.world.now());
            self.world.record_violation(checked);
        }
        Some(taken.records)
    }

    /// Simulates the work on a job, and usually sends a random verdict. Returns the lease if the worker's next request
    /// for jobs should carry the ack instead.
    async fn process(&self, job: &LeasedRecord) -> Option<Lease> {
        if self.ledger.lock().is_calm {
            return Some(job.lease);
        }
        self.world.think(30).await;
        let verdict = match self.world.below(100) {
            // The worker dies.
            0..3 => return None,
            // The worker overruns its lease.
            3..5 => {
                sleep(job.duration + self.millis(0, 100)).await;
                Verdict::Ack
            }
            5..10 => {
                for _ in 0..2 {
                    sleep(job.duration * 2 / 5).await;
                    // Never request a shorter lease. If that request were delayed, it would shorten a later extension.
                    let lease = self.world.chance(30).then_some(job.duration * 2);
                    self.answer(job.lease, Verdict::Extend { lease }).await;
                }
                sleep(job.duration * 2 / 5).await;
                Verdict::Ack
            }
            10..22 => Verdict::Nack {
                delay: self.world.chance(50).then(|| self.millis(0, 300)),
                counts: self.world.chance(80),
                reason: None,
            },
            22..26 => Verdict::Reject { reason: None },
            26..55 => return Some(job.lease),
            _ => Verdict::Ack,
        };
        self.answer(job.lease, verdict).await;
        None
    }

    /// Sends an answer, and repeats it a few times while its outcome is unknown.
    async fn answer(&self, lease: Lease, verdict: Verdict) {
        for _ in 0..ANSWER_ATTEMPTS {
            let sent = self.world.now();
            let results = self.request(|broker| {
                self.ledger.lock().on_answer_sent(lease, &verdict);
                broker.answer(LeaseAnswer {
                    group: QUEUE.to_owned(),
                    leases: vec![lease.to_string()],
                    verdict: verdict.clone(),
                })
            });
            if let Some(results) = results.await {
                return self.record_result(lease, &verdict, results[0], sent);
            }
            self.world.think(100).await;
        }
    }

    fn record_result(&self, lease: Lease, verdict: &Verdict, result: LeaseResult, sent: Instant) {
        let text = format_args!("{verdict:?} for {lease}: {result:?}");
        self.world.note(text);
        let now = self.world.now();
        let checked = self
            .ledger
            .lock()
            .on_result(lease, verdict, result, sent, now);
        self.world.record_violation(checked);
    }

    pub(super) async fn redrive_periodically(self) {
        loop {
            self.world.think(3_000).await;
            let max = self.world.chance(50).then(|| 1 + self.world.below(5));
            self.redrive(max).await;
        }
    }

    pub(super) async fn redrive(&self, max: Option<u64>) {
        self.ledger.lock().has_redriven = true;
        if let Some(redriven) = self.request(|broker| broker.redrive(QUEUE, max)).await {
            let mut state = self.world.lock();
            state.report.redriven += redriven.count;
            state.note(format_args!("{redriven:?}"));
        }
    }

    pub(super) async fn move_coordinator(self) {
        let mut rng = self.world.lock().rng.fork();
        loop {
            self.world.think(2_500).await;
            self.world.lock().hand_over_coordinator(QUEUE, &mut rng);
        }
    }

    /// Makes one attempt. Returns `None` if it fails or its outcome is unknown, and does not call `send` if the node is down.
    pub(super) async fn request<T>(
        &self,
        send: impl FnOnce(&Broker) -> BoxFuture<'_, Result<T, GroupError>>,
    ) -> Option<T> {
        let (machine, life, broker) = self.world.any_broker()?;
        let response = life.request(send(&broker)).await?;
        if let Err(error) = &response {
            let text = format!("a request failed on node {machine}: {error}");
            self.world.note(format_args!("{text}"));
            let is_expected = error.code().is_transient() || self.plan.mode == Mode::Gossip;
            self.world
                .record_violation(ensure(is_expected, Q5, || text));
        }
        response.ok()
    }

    fn millis(&self, min: u64, max: u64) -> Duration {
        Duration::from_millis(min + self.world.below(max - min + 1))
    }
}
