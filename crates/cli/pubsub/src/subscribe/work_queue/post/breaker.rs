//! A circuit breaker with slow start. It decides which job may send a request, and distinguishes a failing job from an
//! outage of the endpoint.
//!
//! A *job* is the delivery of one message. A *fault* is a failure that may mean an outage; see [`FaultKind`]. After a
//! fault, all requests pause. One job at a time then probes the endpoint, starting with the job that has the fewest
//! faults. If a single job causes the faults, the request of another job succeeds, which shows that the endpoint works.
//! Only on that evidence is the failing job *charged*: its failure counts as one of its message's delivery attempts.

use std::collections::VecDeque;
use std::time::Duration;

use hark_client::Backoff;
use tokio::time::Instant;

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The maximum backoff of a job that is rate limited while other jobs succeed.
const JOB_PAUSE_MAX: Duration = Duration::from_secs(300);
/// The maximum number of extra messages that the worker leases in order to find one that the endpoint accepts. It
/// leases one for each failing job.
const SUSPECTS_MAX: usize = 32;
/// The number of strikes at which a job's failure counts as a delivery attempt.
///
/// A job gets a strike when it alone fails after another job has succeeded. A single strike is common at the start of
/// an outage.
const STRIKES_MAX: u32 = 2;
const CHARGED_IDS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct CircuitBreaker {
    /// The limit of concurrent requests. It is 1 after a fault, and grows by 1 with each response.
    window: usize,
    window_max: usize,
    is_down: bool,
    paused_until: Instant,
    backoff: Backoff,
    /// The number of responses that have shown the endpoint to work.
    responses: u64,
    failing: FailingJobs,
    /// The ids of the most recent jobs whose failure counted as a delivery attempt. If the queue redelivers one of
    /// them, its next failure counts too, without waiting for another job to succeed.
    charged: VecDeque<String>,
    /// The jobs in the order of their arrival.
    jobs: Vec<Job>,
    next_ticket: Ticket,
}

/// Identifies a job from [`CircuitBreaker::join`] to [`CircuitBreaker::leave`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ticket(u64);

#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    pub(super) kind: FaultKind,
    pub(super) retry_after: Option<Duration>,
    /// True if the job has blocked later messages of its key for longer than the user allows.
    ///
    /// The failure then counts as a delivery attempt without the evidence of another job's success, because the blocked
    /// messages cannot be tried. This case cannot be distinguished from an outage, so the limit applies only if the
    /// user sets it.
    pub(super) has_blocked_too_long: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultKind {
    /// The request was not sent, so the job is not the cause.
    Unreachable,
    /// Status 429, which never counts as a delivery attempt.
    RateLimited,
    /// A timeout, a broken connection, or a status that reports one of them. Either the job or the endpoint is the cause.
    Failed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    /// The job must wait until [`CircuitBreaker::try_send`] lets it send again. No request is sent to the endpoint for the
    /// given duration.
    Retry(Duration),
    CountAttempt,
}

/// The jobs whose requests have reached the endpoint and failed since its last good response.
#[derive(Debug)]
enum FailingJobs {
    None,
    One(String),
    Several,
}

#[derive(Debug)]
struct Job {
    ticket: Ticket,
    id: String,
    state: JobState,
    not_before: Instant,
    backoff: Backoff,
    /// The number of the job's faults in the current outage.
    faults: u32,
    /// The value of `CircuitBreaker::responses` at the job's first fault. From then on the job is a *suspect*: it may be the
    /// cause of the faults.
    suspect_since: Option<u64>,
    /// The number of times that this job was the only failing job after another job had succeeded.
    strikes: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JobState {
    Waiting,
    Sending,
    /// Sending during an outage.
    Probing,
}

impl CircuitBreaker {
    pub(super) const fn new(window_max: usize, now: Instant) -> Self {
        Self {
            window: 1,
            window_max,
            is_down: false,
            paused_until: now,
            backoff: Backoff::exponential(PAUSE_FIRST, PAUSE_MAX),
            responses: 0,
            failing: FailingJobs::None,
            charged: VecDeque::new(),
            jobs: Vec::new(),
            next_ticket: Ticket(0),
        }
    }

    /// Returns the number of messages that the worker should have leased at once. Each suspect (a job that has had a
    /// fault) allows one more.
    pub(super) fn capacity(&self) -> usize {
        let suspects = self.jobs.iter().filter(|it| it.suspect_since.is_some());
        self.window + suspects.count().min(SUSPECTS_MAX)
    }

    pub(super) fn join(&mut self, id: &str, now: Instant) -> Ticket {
        self.next_ticket.0 += 1;
        self.jobs.push(Job {
            ticket: self.next_ticket,
            id: id.to_owned(),
            state: JobState::Waiting,
            not_before: now,
            backoff: Backoff::exponential(PAUSE_FIRST, JOB_PAUSE_MAX),
            faults: 0,
            suspect_since: None,
            strikes: 0,
        });
        self.next_ticket
    }

    pub(super) fn leave(&mut self, ticket: Ticket) {
        self.jobs.retain(|it| it.ticket != ticket);
    }

    /// Returns the earliest time at which the job may send a request.
    pub(super) fn due(&self, ticket: Ticket) -> Instant {
        let job = self.jobs.iter().find(|it| it.ticket == ticket);
        job.map_or(self.paused_until, |it| it.not_before.max(self.paused_until))
    }

    /// Returns true if it is the job's turn to send. The job must then either report the outcome of its request, or
    /// leave the breaker.
    pub(super) fn try_send(&mut self, ticket: Ticket, now: Instant) -> bool {
        let sending = self.jobs.iter().filter(|it| it.state != JobState::Waiting);
        if now < self.paused_until || sending.count() >= self.window {
            return false;
        }
        // During an outage, the jobs that are suspects from earlier outages come last, because they may fail even if
        // the endpoint has recovered. They get their turn while the endpoint is up.
        let is_down = self.is_down;
        let rank = |it: &&mut Job| (it.faults, is_down && it.suspect_since.is_some());
        let is_ready = |it: &&mut Job| it.state == JobState::Waiting && it.not_before <= now;
        let next = self.jobs.iter_mut().filter(is_ready).min_by_key(rank);
        let Some(job) = next.filter(|it| it.ticket == ticket) else {
            return false;
        };
        job.state = if self.is_down {
            JobState::Probing
        } else {
            JobState::Sending
        };
        true
    }

    /// Records a response that is not a fault. Returns true if it ends an outage.
    pub(super) fn on_response(&mut self, ticket: Ticket) -> bool {
        let is_probe = |it: &Job| it.ticket == ticket && it.state == JobState::Probing;
        // Only a probe can end an outage. A response to a request from before the outage does not show a recovery.
        if self.is_down && !self.jobs.iter().any(is_probe) {
            return false;
        }
        self.responses += 1;
        self.failing = FailingJobs::None;
        self.window = self.window_max.min(self.window + 1);
        self.backoff.renew();
        self.jobs.iter_mut().for_each(|it| it.faults = 0);
        std::mem::take(&mut self.is_down)
    }

    pub(super) fn on_fault(&mut self, ticket: Ticket, fault: Fault, now: Instant) -> Decision {
        let Some(job) = self.jobs.iter_mut().find(|it| it.ticket == ticket) else {
            return Decision::Retry(Duration::ZERO);
        };

        let is_probe = std::mem::replace(&mut job.state, JobState::Waiting) == JobState::Probing;
        let have_others_passed = job.suspect_since.is_some_and(|it| it < self.responses);
        let is_rate_limited = fault.kind == FaultKind::RateLimited;
        if is_rate_limited && have_others_passed {
            job.not_before = now + job.backoff.next_delay();
        }

        // A rate limit counts as a job's fault only if its request was a probe. So a job that hits a rate limit keeps
        // its place in line, and can send the first probe. Otherwise newer jobs would starve it.
        if fault.kind == FaultKind::Failed || (is_rate_limited && is_probe) {
            job.faults += 1;
            job.suspect_since.get_or_insert(self.responses);
        }

        if fault.kind == FaultKind::Failed && self.failing.add(&job.id) {
            job.strikes += u32::from(have_others_passed);
            let is_job_at_fault = job.strikes >= STRIKES_MAX
                || fault.has_blocked_too_long
                || self.charged.contains(&job.id);
            if is_job_at_fault {
                self.charged.retain(|it| *it != job.id);
                self.charged.truncate(CHARGED_IDS_MAX - 1);
                self.charged.push_front(job.id.clone());
                self.is_down = false;
                return Decision::CountAttempt;
            }
        }

        // Only the first fault of an outage and failed probes advance the backoff. The other requests that were in
        // flight when the outage began do not.
        let pause = if is_probe || !self.is_down {
            self.backoff.next_delay()
        } else {
            Duration::ZERO
        };
        let pause = pause.max(fault.retry_after.unwrap_or_default());
        self.paused_until = self.paused_until.max(now + pause);
        self.is_down = true;
        self.window = 1;
        Decision::Retry((self.paused_until - now).max(PAUSE_FIRST))
    }
}

impl FailingJobs {
    /// Adds a failing job. Returns true if it is the only one.
    fn add(&mut self, id: &str) -> bool {
        *self = match self {
            Self::None => Self::One(id.to_owned()),
            Self::One(only) if only == id => return true,
            _ => Self::Several,
        };
        matches!(self, Self::One(_))
    }
}

#[cfg(test)]
mod tests;
