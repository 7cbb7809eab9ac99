//! `hark verify --queue`: workers process the writers' messages as the jobs of a work queue.
//!
//! ```text
//! writers ─► topic ─► queue ─► workers, through random nodes ─► check
//!                       └────► failed topic ─► the list of failed jobs ─► check
//! ```

mod check;
mod worker;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures_util::future::{try_join, try_join_all};
use hark_client::{CallError, Client, Request};
use http_api::{GroupAnswer, QueueMessagesAnswer};
use serde::Serialize;
use terminal::exit::Outcome;
use terminal::text::counted;
use tokio::time::{Instant, sleep};

use self::check::{JobId, QueueChecker};
use super::findings::{Problem, ReaderKind};
use super::outages::millis;
use super::run::Run;
use crate::message::texts;
use crate::nodes::Node;
use crate::receive::{PAUSE, SILENCE_MAX};

/// The lease duration. It is short, so that abandoned jobs are redelivered soon.
pub const LEASE: Duration = Duration::from_secs(2);
pub const MAX_ATTEMPTS: u32 = 5;
pub const RETRY_MS: u64 = 20;
const FAILED_PER_PAGE: usize = 1_000;

/// The state that the workers share.
struct QueueRun<'a> {
    run: &'a Run,
    nodes: &'a [Node],
    checker: RefCell<QueueChecker>,
    last_delivery: Cell<Option<Instant>>,
    is_over: Cell<bool>,
}

/// Counters of the workers' activity. An ack, nack, extension or rejection is counted once the queue has confirmed it.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct QueueCounts {
    pub workers: u32,
    pub acked: u64,
    pub nacked: u64,
    pub extended: u64,
    pub rejected: u64,
    /// Leases that a worker allowed to expire.
    pub abandoned: u64,
    /// Acks, nacks, extensions and rejections that the queue refused because their lease had ended.
    pub refused: u64,
    /// Jobs that the queue lists as failed.
    pub failed: u64,
    /// The longest time between two deliveries while the writers ran.
    #[serde(serialize_with = "millis", rename = "longest_pause_ms")]
    pub longest_pause: Duration,
}

/// Returns the kinds of problem that a run checks for. There are fewer for a gossip topic, whose queue may redeliver
/// finished jobs and lease two jobs with the same key at once.
pub const fn problems(is_gossiped: bool) -> &'static [Problem] {
    use Problem::{Corrupted, Lost, Overlapping, Redelivered, Reordered};
    if is_gossiped {
        &[Lost, Corrupted]
    } else {
        &[Lost, Redelivered, Overlapping, Reordered, Corrupted]
    }
}

pub fn failed_topic(topic: &str) -> String {
    format!("{topic}-failed")
}

/// Runs the workers until `writing` has ended and the queue is drained.
pub async fn process(
    run: &Run,
    workers: u32,
    nodes: &[Node],
    client: &Client,
    writing: impl Future<Output = Outcome>,
) -> Outcome {
    let queue = QueueRun {
        run,
        nodes,
        checker: RefCell::new(QueueChecker::default()),
        last_delivery: Cell::new(None),
        is_over: Cell::new(false),
    };
    queue.count(|counts| counts.workers = workers);
    let draining = async {
        writing.await?;
        queue.until_drained(client).await?;
        queue.is_over.set(true);
        Ok(())
    };
    let working = try_join_all((0..workers).map(|id| worker::work(&queue, id)));
    try_join(draining, working).await?;
    for job in queue.unfinished() {
        queue.report(Problem::Lost, job);
    }
    Ok(())
}

impl QueueRun<'_> {
    fn name(&self) -> &str {
        self.run.traffic.topic.as_str()
    }

    fn count(&self, change: impl FnOnce(&mut QueueCounts)) {
        change(self.run.state.borrow_mut().queue.get_or_insert_default());
    }

    fn report(&self, problem: Problem, job: JobId) {
        if problems(self.run.is_gossiped).contains(&problem) {
            let findings = &mut self.run.state.borrow_mut().findings;
            findings.note(problem, job.location(), ReaderKind::AtEnd);
        }
    }

    fn unfinished(&self) -> Vec<JobId> {
        let state = self.run.state.borrow();
        self.checker.borrow().unfinished(state.written.ends())
    }

    /// Waits until both the queue and the checker regard all jobs as finished. Gives up when the number of unfinished
    /// jobs has not decreased for `SILENCE_MAX`.
    async fn until_drained(&self, client: &Client) -> Outcome {
        let mut least = u64::MAX;
        let mut progressed = Instant::now();
        loop {
            let lag = self.lag(client).await;
            if let Ok(Some(lag)) = lag
                && lag < least
            {
                least = lag;
                progressed = Instant::now();
            }
            let is_stuck = progressed.elapsed() >= SILENCE_MAX;
            if is_stuck || lag == Ok(Some(0)) {
                let listed = self.list_failed(client).await;
                if is_stuck || (listed.is_ok() && self.unfinished().is_empty()) {
                    listed?;
                    self.end_drain(lag?);
                    return Ok(());
                }
            }
            sleep(PAUSE).await;
        }
    }

    fn end_drain(&self, lag: Option<u64>) {
        let mut state = self.run.state.borrow_mut();
        let written = self.run.traffic.written_at.get();
        state.converged_after = written.map(|at| at.elapsed()).unwrap_or_default();
        match lag {
            Some(0) => {}
            Some(lag) => state.remark(format!("the queue is stuck with {}", counted(lag, "job"))),
            None => state.remark("the queue does not know its backlog".to_owned()),
        }
    }

    /// Returns the number of jobs that are neither acknowledged nor failed, if the queue knows it.
    async fn lag(&self, client: &Client) -> Result<Option<u64>, CallError> {
        let request = Request::get(&["admin", "groups", self.name()]);
        Ok(client.call::<GroupAnswer>(&request).await?.lag)
    }

    async fn list_failed(&self, client: &Client) -> Result<(), CallError> {
        let mut after = None;
        loop {
            let request = Request::get(&["admin", "groups", self.name(), "messages"])
                .query("state", "failed")
                .query("max", FAILED_PER_PAGE)
                .query_opt("after", after);
            let page: QueueMessagesAnswer<'static> = client.call(&request).await?;
            for failed in &page.messages {
                let (key, value) = failed.record.as_ref().map(texts).unwrap_or_default();
                // An unreadable entry is skipped, so the checker regards its job as unfinished.
                let Some(message) = self.run.traffic.shape.read(key, value) else {
                    continue;
                };
                let is_exhausted = failed.attempts >= MAX_ATTEMPTS;
                let job = JobId::of(&message);
                let is_new = self.checker.borrow_mut().on_failed(job, is_exhausted);
                self.count(|counts| counts.failed += u64::from(is_new));
            }
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }
}
