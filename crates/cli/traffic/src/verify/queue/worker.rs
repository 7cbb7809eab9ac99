//! A test worker that leases jobs with take requests, and sends each request through a random node.
//!
//! It exercises every *answer* to a job: an ack, a nack, an extension of the lease, or a rejection.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use hark_client::{CallError, Request};
use http_api::{LeaseResultAnswer, LeasedRecordAnswer, LeasesAnswer, TakeAnswer, TakeRequest};
use model::ErrorCode;
use serde::de::DeserializeOwned;
use serde_json::json;
use terminal::exit::Outcome;
use tokio::time::{Instant, sleep};

use super::check::{JobId, Lease, RoundTrip};
use super::{LEASE, QueueRun};
use crate::message::texts;
use crate::random;
use crate::receive::{PAUSE, POLL_WAIT};
use crate::verify::findings::{Location, Problem, ReaderKind};

const JOBS_PER_TAKE_MAX: u32 = 20;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for which a worker avoids a node after a failed request.
const AVOID_TIME: Duration = Duration::from_secs(3);

struct Worker<'a> {
    queue: &'a QueueRun<'a>,
    id: u32,
    /// The node of the last failed request, and the time of the failure.
    failed_node: Option<(usize, Instant)>,
    /// Answers to send, each with the time at which it is due.
    agenda: Vec<(Instant, WorkerAction, Lease)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WorkerAction {
    Ack,
    Nack,
    /// A nack that does not count towards the job's maximum number of attempts.
    GiveBack,
    Extend,
    Reject,
}

pub(super) fn work<'a>(queue: &'a QueueRun<'_>, id: u32) -> LocalBoxFuture<'a, Outcome> {
    Box::pin(async move {
        let mut worker = Worker {
            queue,
            id,
            failed_node: None,
            agenda: Vec::new(),
        };
        while !queue.is_over.get() {
            use WorkerAction::{Extend, GiveBack, Nack, Reject};
            for answer in [Extend, Nack, GiveBack, Reject] {
                worker.answer(answer).await?;
            }
            // Half of the time, acks get a request of their own. Otherwise the next take request carries them.
            if random().is_multiple_of(2) {
                worker.answer(WorkerAction::Ack).await?;
            }
            worker.take().await?;
        }
        Ok(())
    })
}

impl Worker<'_> {
    async fn take(&mut self) -> Outcome {
        let acks = self.begin(WorkerAction::Ack);
        // A take request is a long poll, and the acks that it carries are confirmed only when it returns. So a request
        // with acks waits only briefly for new jobs.
        let wait = if acks.is_empty() { POLL_WAIT } else { PAUSE };
        let request = Request::post(&["take"]).json(&TakeRequest {
            topic: self.queue.name().to_owned(),
            group: self.queue.name().to_owned(),
            consumer: Some(format!("worker-{}", self.id)),
            max: Some((1 + random() % JOBS_PER_TAKE_MAX) as usize),
            timeout_ms: Some(wait.as_millis() as u64),
            ack: acks.iter().map(|it| it.text.clone()).collect(),
            ..TakeRequest::default()
        });

        let (taken, trip) = match self.send::<TakeAnswer<'static>>(request).await {
            Ok(response) => response,
            Err(error) => return self.retry(WorkerAction::Ack, acks, error).await,
        };

        self.on_results(WorkerAction::Ack, &acks, &taken.results, trip);
        for gap in &taken.gaps {
            self.queue.run.state.borrow_mut().remark_gap(gap);
        }
        for record in &taken.records {
            if let Some(lease) = self.receive(record, trip) {
                self.plan(lease);
            }
        }
        Ok(())
    }

    /// Checks a delivery. Returns `None` if its record is corrupted.
    fn receive(&self, leased: &LeasedRecordAnswer<'_>, take: RoundTrip) -> Option<Lease> {
        let queue = self.queue;
        let record = &leased.record;
        let traffic = &queue.run.traffic;
        let (key, value) = texts(record);
        let Some(message) = traffic.shape.read(key, value) else {
            let place = Location {
                partition: record.partition,
                offset: Some(record.offset),
                ..Location::default()
            };
            let findings = &mut queue.run.state.borrow_mut().findings;
            findings.note(Problem::Corrupted, place, ReaderKind::AtEnd);
            return None;
        };

        let lease = Lease {
            job: JobId::of(&message),
            key: record.key.as_deref().map(str::to_owned),
            text: leased.lease.clone(),
            duration: Duration::from_millis(leased.lease_ms),
        };

        let mut checker = queue.checker.borrow_mut();
        if checker.is_new(lease.job) {
            let time = take.received.saturating_sub(traffic.after(message.micros));
            queue.run.state.borrow_mut().delivered_after.note(time);
        }
        for problem in checker.on_delivery(&lease, take) {
            queue.report(problem, lease.job);
        }
        queue.run.state.borrow_mut().counts.delivered += 1;

        if let Some(last) = queue.last_delivery.replace(Some(Instant::now()))
            && last < traffic.ends.get()
        {
            let pause = traffic.ends.get().min(Instant::now()) - last;
            queue.count(|counts| counts.longest_pause = counts.longest_pause.max(pause));
        }
        Some(lease)
    }

    /// Decides how and when to answer a job.
    ///
    /// One job in 200 is always rejected and another always nacked, so that some jobs fail. Once the writers have
    /// finished, no answer is delayed, so that the queue drains soon.
    fn plan(&mut self, lease: Lease) {
        let now = Instant::now();
        let run = self.queue.run;
        let is_writing = run.traffic.written_at.get().is_none();
        let (delay, answer) = match (lease.job.number % 200, random() % 1_000) {
            (3, _) => (Duration::ZERO, WorkerAction::Reject),
            (7, _) | (_, 0..30) => (Duration::ZERO, WorkerAction::Nack),
            (_, 30..40) => (Duration::ZERO, WorkerAction::GiveBack),
            (_, 40..43) if is_writing => {
                self.agenda
                    .push((now + LEASE / 2, WorkerAction::Extend, lease.clone()));
                (LEASE + LEASE / 8, WorkerAction::Ack)
            }
            // An ack that races with the expiry of its lease.
            (_, 43..46) if is_writing => (LEASE - LEASE / 50, WorkerAction::Ack),
            (_, 46..50) if is_writing => return self.queue.count(|counts| counts.abandoned += 1),
            _ => (Duration::ZERO, WorkerAction::Ack),
        };
        self.agenda.push((now + delay, answer, lease));
    }

    /// Sends the answers of one kind that are due.
    async fn answer(&mut self, answer: WorkerAction) -> Outcome {
        let leases = self.begin(answer);
        if leases.is_empty() {
            return Ok(());
        }
        let texts: Vec<&str> = leases.iter().map(|it| it.text.as_str()).collect();
        let request = answer.request(self.queue.name(), &texts);
        match self.send::<LeasesAnswer>(request).await {
            Ok((response, trip)) => self.on_results(answer, &leases, &response.results, trip),
            Err(error) if self.is_refusal(&error) => {
                self.queue
                    .count(|counts| counts.refused += leases.len() as u64);
            }
            Err(error) => return self.retry(answer, leases, error).await,
        }
        Ok(())
    }

    /// Returns true if `error` means that the queue has refused all leases of a request.
    ///
    /// On a gossip topic, an unknown group counts as a refusal too. A fallback coordinator, which serves the queue
    /// while the regular one is unreachable, later forgets the leases that it has granted.
    fn is_refusal(&self, error: &CallError) -> bool {
        match error.code() {
            Some(ErrorCode::LeaseLost | ErrorCode::InvalidLease) => true,
            Some(ErrorCode::UnknownGroup) => self.queue.run.is_gossiped,
            _ => false,
        }
    }

    /// Removes the due answers of one kind from the agenda, and notifies the checker that they are being sent.
    fn begin(&mut self, answer: WorkerAction) -> Vec<Lease> {
        let now = Instant::now();
        let due = self
            .agenda
            .extract_if(.., |it| it.0 <= now && it.1 == answer);
        let leases: Vec<Lease> = due.map(|it| it.2).collect();
        let mut checker = self.queue.checker.borrow_mut();
        for lease in leases.iter().filter(|_| answer != WorkerAction::Extend) {
            // Cancel any planned extension of this lease. Its confirmation would make the checker regard the lease as
            // live again.
            self.agenda.retain(|it| it.2.text != lease.text);
            checker.release(lease);
            if answer == WorkerAction::Reject {
                checker.on_reject_sent(lease.job);
            }
        }
        leases
    }

    fn on_results(
        &self,
        answer: WorkerAction,
        leases: &[Lease],
        results: &[LeaseResultAnswer],
        trip: RoundTrip,
    ) {
        let mut checker = self.queue.checker.borrow_mut();
        for (lease, result) in leases.iter().zip(results) {
            self.queue.count(|counts| match answer {
                _ if !result.ok => counts.refused += 1,
                WorkerAction::Ack => counts.acked += 1,
                WorkerAction::Nack | WorkerAction::GiveBack => counts.nacked += 1,
                WorkerAction::Extend => counts.extended += 1,
                WorkerAction::Reject => counts.rejected += 1,
            });
            if result.ok && answer == WorkerAction::Ack {
                checker.on_ack_confirmed(lease.job, trip.received);
            } else if result.ok
                && answer == WorkerAction::Extend
                && let Some(problem) = checker.hold(lease, trip)
            {
                self.queue.report(problem, lease.job);
            }
        }
    }

    /// Schedules a retry of the answers whose outcome is unknown. Fails if the error is permanent.
    async fn retry(
        &mut self,
        answer: WorkerAction,
        leases: Vec<Lease>,
        error: CallError,
    ) -> Outcome {
        if !error.is_retryable() {
            return Err(error.into());
        }
        for lease in leases {
            if answer == WorkerAction::Ack && !matches!(error, CallError::Unreachable(_)) {
                self.queue.checker.borrow_mut().on_ack_unanswered(lease.job);
            }
            self.agenda.push((Instant::now(), answer, lease));
        }
        sleep(PAUSE).await;
        Ok(())
    }

    async fn send<T: DeserializeOwned>(
        &mut self,
        request: Request,
    ) -> Result<(T, RoundTrip), CallError> {
        let run = self.queue.run;
        let nodes = self.queue.nodes;
        let mut index = random() as usize % nodes.len().max(1);
        let is_avoided = |(node, at): (usize, Instant)| node == index && at.elapsed() < AVOID_TIME;
        if self.failed_node.is_some_and(is_avoided) {
            index = (index + 1) % nodes.len();
        }
        let Some(node) = nodes.get(index) else {
            return Err(CallError::Unreachable("no node is known".to_owned().into()));
        };
        let request = request.with_timeout(RESPONSE_TIMEOUT);
        let sent = run.elapsed();
        let response = node.client.ask::<T>(&request).await;
        let received = run.elapsed();
        if response.as_ref().is_err_and(CallError::is_retryable) {
            self.failed_node = Some((index, Instant::now()));
        }
        Ok((response?, RoundTrip { sent, received }))
    }
}

impl WorkerAction {
    fn request(self, group: &str, leases: &[&str]) -> Request {
        let route = match self {
            Self::Ack => "ack",
            Self::Nack | Self::GiveBack => "nack",
            Self::Extend => "extend",
            Self::Reject => "reject",
        };
        Request::post(&[route]).json(&match self {
            Self::GiveBack => json!({"group": group, "leases": leases, "count": false}),
            _ => json!({"group": group, "leases": leases}),
        })
    }
}
