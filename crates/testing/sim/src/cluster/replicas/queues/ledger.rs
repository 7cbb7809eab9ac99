//! The history that the clients of a queue observed, and the invariants that it must satisfy.
//!
//! A lease is *live* from the moment that its worker receives it.
//!
//! It stops being live when the worker sends an ack, a nack or a rejection, or when its duration has passed. The
//! duration counts from the sending of the lease request, or of the last confirmed extension. The queue starts its own
//! timer later, and all clocks here run at the same rate, so the queue must treat a live lease as valid.

use std::time::Duration;

use broker::{Lease, LeaseError, LeaseResult, LeasedRecord, QueueMessage, Verdict};
use bytes::Bytes;
use model::{Instant, Mode, Offset, PartitionIndex, Record};
use sorted::SortedMap;

use super::super::check::{Q1, Q2, Q3, Q4, Q5};
use super::{QueueFeatures, UNLIMITED_ATTEMPTS};
use crate::check::{Violation, ensure};

/// Identifies a job. A redriven copy has the position of its original.
pub(super) type Position = (PartitionIndex, Offset);

#[derive(Debug)]
pub(super) struct Ledger {
    plan: QueueFeatures,
    /// True once faults have stopped. Workers then acknowledge every job at once.
    pub(super) is_calm: bool,
    pub(super) has_redriven: bool,
    jobs: SortedMap<Position, Job>,
    leases: SortedMap<Lease, HeldLease>,
    /// The latest lease that was live for each scope.
    holders: SortedMap<LeaseScope, Lease>,
    /// The highest offset delivered for each key, and the time of its first delivery.
    newest: SortedMap<Bytes, (Offset, Instant)>,
}

#[derive(Debug, Default)]
struct Job {
    value: Option<Bytes>,
    /// Each confirmed ack, with the time of its confirmation.
    acks: Vec<(Lease, Instant)>,
    /// One entry for each ack that has no response, and so may have taken effect.
    unconfirmed_acks: Vec<Lease>,
    is_rejected: bool,
}

#[derive(Debug)]
struct HeldLease {
    position: Position,
    scope: LeaseScope,
    duration: Duration,
    until: Instant,
    is_answered: bool,
}

/// The set of messages that may have only one live lease.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum LeaseScope {
    Key(Bytes),
    /// A message without a key, by its number in the queue.
    Message(u64),
}

pub(super) const fn position(job: &LeasedRecord) -> Position {
    (job.delivered.partition, job.delivered.offset)
}

impl Ledger {
    pub(super) const fn new(plan: QueueFeatures) -> Self {
        Self {
            plan,
            is_calm: false,
            has_redriven: false,
            jobs: SortedMap::new(),
            leases: SortedMap::new(),
            holders: SortedMap::new(),
            newest: SortedMap::new(),
        }
    }

    /// Records a job that was published or delivered, and checks that its value has not changed.
    pub(super) fn add(&mut self, position: Position, record: &Record) -> Result<(), Violation> {
        let job = self.jobs.entry(position).or_insert_with(|| Job {
            value: record.value.clone(),
            ..Job::default()
        });
        ensure(job.value == record.value, Q1, || {
            format!("{position:?} was {:?}, and is {record:?}", job.value)
        })
    }

    /// Checks the delivery of a job whose lease was requested at `sent`.
    pub(super) fn on_delivery(
        &mut self,
        job: &LeasedRecord,
        sent: Instant,
        now: Instant,
    ) -> Result<(), Violation> {
        let position = position(job);
        let record = &job.delivered.record;
        let held = HeldLease {
            position,
            scope: (record.key.clone())
                .map_or(LeaseScope::Message(job.lease.number.0), LeaseScope::Key),
            duration: job.duration,
            until: sent.after(job.duration),
            is_answered: false,
        };
        let is_live = held.is_live(now);
        self.leases.insert(job.lease, held);
        self.add(position, record)?;
        if self.plan.mode == Mode::Gossip {
            return Ok(());
        }
        if is_live {
            self.job(job.lease).unconfirmed_acks.clear();
        }
        // `follows` tells whether the queue certainly held this lease after an event. A live lease is valid now. One
        // that arrived expired may have been granted at any time since its request was sent.
        let follows = |event: Instant| is_live || event < sent;
        self.q2_no_delivery_after_an_ack(job, follows)?;
        self.q3_one_live_lease_for_each_key(job.lease, now)?;
        self.q4_keys_are_delivered_in_order(job, now, follows)
    }

    pub(super) fn on_answer_sent(&mut self, lease: Lease, verdict: &Verdict) {
        match verdict {
            Verdict::Extend { .. } => return,
            Verdict::Ack => self.job(lease).unconfirmed_acks.push(lease),
            Verdict::Reject { .. } => self.job(lease).is_rejected = true,
            Verdict::Nack { .. } => {}
        }
        self.held(lease).is_answered = true;
    }

    pub(super) fn on_result(
        &mut self,
        lease: Lease,
        verdict: &Verdict,
        result: LeaseResult,
        sent: Instant,
        now: Instant,
    ) -> Result<(), Violation> {
        // `Foreign` leaves the ack's outcome unknown: a fallback coordinator refuses the retry of an ack that the
        // regular coordinator may already have applied.
        if *verdict == Verdict::Ack && result != Err(LeaseError::Foreign) {
            let job = self.job(lease);
            if let Some(index) = job.unconfirmed_acks.iter().position(|it| *it == lease) {
                job.unconfirmed_acks.swap_remove(index);
            }
            job.acks.extend(result.ok().map(|()| (lease, now)));
        }
        match (verdict, result) {
            _ if self.plan.mode == Mode::Gossip => Ok(()),
            (_, Err(error)) => self.q5_valid_answers_are_accepted(lease, verdict, error, now),
            (Verdict::Extend { .. }, Ok(())) => {
                let held = self.held(lease);
                held.until = sent.after(held.duration);
                self.q3_one_live_lease_for_each_key(lease, now)
            }
            _ => Ok(()),
        }
    }

    /// Returns the jobs for which no ack can have taken effect.
    pub(super) fn unacknowledged(&self) -> impl Iterator<Item = Position> {
        let jobs = self.jobs.iter();
        jobs.filter(|(_, job)| job.acks.is_empty() && job.unconfirmed_acks.is_empty())
            .map(|(position, _)| *position)
    }

    pub(super) fn q1_failure_has_a_cause(&self, failed: &QueueMessage) -> Result<(), Violation> {
        let job = self.jobs.get(&(failed.partition, failed.offset));
        let has_cause =
            failed.attempts >= self.plan.max_attempts || job.is_some_and(|it| it.is_rejected);
        ensure(has_cause, Q1, || {
            format!("a job has failed with attempts left: {failed:?}")
        })
    }

    fn q2_no_delivery_after_an_ack(
        &self,
        job: &LeasedRecord,
        follows: impl Fn(Instant) -> bool,
    ) -> Result<(), Violation> {
        let position = position(job);
        let lease = job.lease;
        // After a failover, a failed job may be written to the failed topic twice. A redrive then delivers each copy as
        // a separate message, so acknowledging one does not rule out the other.
        let may_have_copies = self.plan.has_failed_topic && self.may_be_redriven(position);
        let mut acks = self.jobs[&position].acks.iter();
        let earlier =
            acks.find(|(ack, at)| follows(*at) && (ack.number == lease.number || !may_have_copies));
        ensure(earlier.is_none(), Q2, || {
            format!("{position:?} is delivered as {lease:?} after the ack {earlier:?}")
        })
    }

    fn q3_one_live_lease_for_each_key(
        &mut self,
        lease: Lease,
        now: Instant,
    ) -> Result<(), Violation> {
        let held = &self.leases[&lease];
        if !held.is_live(now) {
            return Ok(());
        }
        let other = self.holders.insert(held.scope.clone(), lease);
        let other = other.filter(|it| *it != lease).map(|it| &self.leases[&it]);
        ensure(!other.is_some_and(|it| it.is_live(now)), Q3, || {
            format!("two leases are live: {held:?} and {other:?}")
        })
    }

    /// Checks Q4: no job is delivered after a later job of the same key. Since no job is lost (Q1), each job must then
    /// have finished before the next one began.
    fn q4_keys_are_delivered_in_order(
        &mut self,
        job: &LeasedRecord,
        now: Instant,
        follows: impl Fn(Instant) -> bool,
    ) -> Result<(), Violation> {
        let position = position(job);
        let offset = job.delivered.offset;
        let Some(key) = &job.delivered.record.key else {
            return Ok(());
        };
        let (newest, at) = *self.newest.entry(key.clone()).or_insert((offset, now));
        if offset > newest {
            self.newest.insert(key.clone(), (offset, now));
        }
        let is_overtaken = offset < newest && follows(at);
        ensure(!is_overtaken || self.may_be_redriven(position), Q4, || {
            format!("{position:?} is delivered after offset {newest} of {key:?}")
        })
    }

    fn q5_valid_answers_are_accepted(
        &self,
        lease: Lease,
        verdict: &Verdict,
        error: LeaseError,
        now: Instant,
    ) -> Result<(), Violation> {
        // A nack or a rejection may be repeated after it has ended the lease.
        let may_have_ended = now >= self.leases[&lease].until
            || matches!(verdict, Verdict::Nack { .. } | Verdict::Reject { .. });
        ensure(error == LeaseError::Ended && may_have_ended, Q5, || {
            format!("{verdict:?} for {lease} is refused: {error}")
        })
    }

    /// Returns whether a job may have failed and been redriven. If attempts are limited, that is true of any job,
    /// because a lease whose response was lost also uses up an attempt.
    fn may_be_redriven(&self, position: Position) -> bool {
        self.has_redriven
            && (self.jobs[&position].is_rejected || self.plan.max_attempts < UNLIMITED_ATTEMPTS)
    }

    fn held(&mut self, lease: Lease) -> &mut HeldLease {
        let held = self.leases.get_mut(&lease);
        held.unwrap_or_else(|| panic!("no worker has received the lease {lease}"))
    }

    fn job(&mut self, lease: Lease) -> &mut Job {
        let position = self.held(lease).position;
        self.jobs.entry(position).or_default()
    }
}

impl HeldLease {
    fn is_live(&self, now: Instant) -> bool {
        !self.is_answered && now < self.until
    }
}
