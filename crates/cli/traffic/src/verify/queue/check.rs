//! Checks the history that the workers of a queue observed. All times are the client's, since the start of the run.
//!
//! A worker leases jobs with a *take* request. A lease is *live* from the moment the response to that request arrives.
//! It stops being live when its worker sends an ack, a nack or a rejection. It also stops when its duration has passed,
//! counted from the sending of the take or of the last confirmed extension. The queue starts its own timer later than
//! that, so a live lease is certainly valid.
//!
//! A lease that has already expired when it arrives is never live. The checker then knows only that the queue granted
//! it at some time after the take request was sent.

use std::time::Duration;

use sorted::SortedMap;

use crate::message::{Message, Series};
use crate::verify::findings::{Location, Problem};

/// The tolerance for clock drift. The queue's clock may run faster than the client's by one part in this many, so the
/// checker shortens each lease by that fraction.
const CLOCK_TOLERANCE: u32 = 100;

#[derive(Debug, Default)]
pub(super) struct QueueChecker {
    jobs: SortedMap<JobId, JobHistory>,
    /// The text and the expiry of the latest lease that was live in each [`ExclusionScope`].
    holders: SortedMap<ExclusionScope, (String, Duration)>,
    /// For each key, the delivered job with the highest sequence number, and the time of its first delivery.
    newest: SortedMap<String, (JobId, Duration)>,
}

/// Identifies a job. All jobs with the same key belong to one series, so `number` gives their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct JobId {
    pub series: Series,
    pub number: u64,
}

/// One delivery of a job.
#[derive(Debug, Clone)]
pub(super) struct Lease {
    pub job: JobId,
    pub key: Option<String>,
    pub text: String,
    pub duration: Duration,
}

/// The times at which a request was sent and its response was received.
#[derive(Debug, Clone, Copy)]
pub(super) struct RoundTrip {
    pub sent: Duration,
    pub received: Duration,
}

#[derive(Debug, Default)]
struct JobHistory {
    is_delivered: bool,
    /// The time of the first confirmation of an ack.
    acked: Option<Duration>,
    /// True if an ack got no response, so that it may or may not have taken effect.
    may_be_acked: bool,
    is_rejected: bool,
    is_exhausted: bool,
    is_failed: bool,
}

/// A set of jobs of which at most one may have a live lease at any time.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ExclusionScope {
    Key(String),
    Job(JobId),
}

impl QueueChecker {
    /// Returns true if no worker has received the job yet.
    pub(super) fn is_new(&self, job: JobId) -> bool {
        !self.jobs.get(&job).is_some_and(|it| it.is_delivered)
    }

    /// Records a delivery, and returns the guarantees that it violates.
    pub(super) fn on_delivery(&mut self, lease: &Lease, take: RoundTrip) -> Vec<Problem> {
        let history = self.job(lease.job);
        history.is_delivered = true;
        let is_redelivered = history.acked.is_some_and(|at| at < take.sent);
        let problems = [
            is_redelivered.then_some(Problem::Redelivered),
            self.hold(lease, take),
            self.check_order(lease, take),
        ];
        problems.into_iter().flatten().collect()
    }

    /// Records that the response to a take or an extension request has confirmed a lease. Returns
    /// [`Problem::Overlapping`] if the lease's [`ExclusionScope`] has another live lease.
    pub(super) fn hold(&mut self, lease: &Lease, request: RoundTrip) -> Option<Problem> {
        let expiry = lease.expiry(request);
        if expiry <= request.received {
            return None;
        }
        let holder = (lease.text.clone(), expiry);
        let (other, until) = self.holders.insert(lease.scope(), holder)?;
        (other != lease.text && request.received < until).then_some(Problem::Overlapping)
    }

    /// Marks a lease as no longer live, because an ack, a nack or a rejection is about to be sent for it.
    pub(super) fn release(&mut self, lease: &Lease) {
        let scope = lease.scope();
        if self.holders.get(&scope).map(|it| &it.0) == Some(&lease.text) {
            self.holders.remove(&scope);
        }
    }

    pub(super) fn on_ack_confirmed(&mut self, job: JobId, now: Duration) {
        self.job(job).acked.get_or_insert(now);
    }

    pub(super) fn on_ack_unanswered(&mut self, job: JobId) {
        self.job(job).may_be_acked = true;
    }

    pub(super) fn on_reject_sent(&mut self, job: JobId) {
        self.job(job).is_rejected = true;
    }

    /// Records that the queue lists a job as failed. Returns true if the job was not yet known to have failed.
    pub(super) fn on_failed(&mut self, job: JobId, is_exhausted: bool) -> bool {
        let history = self.job(job);
        history.is_exhausted |= is_exhausted;
        !std::mem::replace(&mut history.is_failed, true)
    }

    /// Returns the jobs that were neither acknowledged nor listed as failed after a rejection or their last attempt.
    /// `published` has the number of jobs in each series.
    pub(super) fn unfinished(&self, published: impl Iterator<Item = (Series, u64)>) -> Vec<JobId> {
        published
            .flat_map(|(series, end)| (0..end).map(move |number| JobId { series, number }))
            .filter(|job| !self.jobs.get(job).is_some_and(JobHistory::is_finished))
            .collect()
    }

    /// Checks that a job is not delivered after a later job with the same key. This applies to redeliveries too.
    fn check_order(&mut self, lease: &Lease, take: RoundTrip) -> Option<Problem> {
        let delivery = (lease.job, take.received);
        let newest = self.newest.entry(lease.key.clone()?).or_insert(delivery);
        if lease.job > newest.0 {
            *newest = delivery;
        }
        let follows = take.received < lease.expiry(take) || newest.1 < take.sent;
        (lease.job < newest.0 && follows).then_some(Problem::Reordered)
    }

    fn job(&mut self, job: JobId) -> &mut JobHistory {
        self.jobs.entry(job).or_default()
    }
}

impl JobId {
    pub(super) const fn of(message: &Message) -> Self {
        Self {
            series: message.series,
            number: message.number,
        }
    }

    pub(super) const fn location(self) -> Location {
        Location {
            partition: self.series.partition,
            offset: None,
            writer: Some(self.series.writer),
            number: Some(self.number),
        }
    }
}

impl Lease {
    /// Returns the earliest time at which the lease can expire, after `request` has granted or extended it.
    fn expiry(&self, request: RoundTrip) -> Duration {
        request.sent + self.duration - self.duration / CLOCK_TOLERANCE
    }

    fn scope(&self) -> ExclusionScope {
        self.key
            .clone()
            .map_or(ExclusionScope::Job(self.job), ExclusionScope::Key)
    }
}

impl JobHistory {
    const fn is_finished(&self) -> bool {
        let has_failed = self.is_failed && (self.is_rejected || self.is_exhausted);
        self.acked.is_some() || self.may_be_acked || has_failed
    }
}

#[cfg(test)]
mod tests;
