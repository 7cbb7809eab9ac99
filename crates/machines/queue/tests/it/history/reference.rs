//! A reference model of the queue, without indexes or storage. A message's number is its offset.

use std::time::Duration;

use model::Instant;
use queue::{
    KeyHash, Lease, LeaseError, Message, MessageState, Settings, SettingsChange, TakeRequest,
    Verdict,
};
use sorted::{SortedMap, SortedSet};

use crate::host::{ID, lease};

#[derive(Debug, Clone, Default)]
pub(super) struct Reference {
    pub(super) settings: Settings,
    /// Counts the changes that a reply must not report before they are stored.
    pub(super) version: u64,
    jobs: Vec<Job>,
}

#[derive(Debug, Clone, Default)]
struct Job {
    key: Option<KeyHash>,
    phase: Phase,
    attempts: u32,
    serial: u32,
    take: u64,
    period: Duration,
    deadline: Option<Instant>,
    has_expired: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    Queued,
    Leased,
    Waiting,
    Failed,
    Acked,
}

/// The observable state of an open message: its latest lease, state, attempts and remaining time.
pub(super) type View = (Lease, MessageState, u32, Option<Duration>);
/// A lease and its attempt.
pub(super) type Delivery = (Lease, u32);

impl Reference {
    pub(super) fn open(&mut self, messages: &[Message]) {
        for message in messages {
            assert_eq!(message.offset.get(), self.jobs.len() as u64);
            self.jobs.push(Job {
                key: message.key,
                ..Job::default()
            });
        }
    }

    pub(super) fn views(&self, now: Instant) -> Vec<View> {
        let leased = self.jobs.iter().filter(|it| it.phase == Phase::Leased);
        let mut busy: SortedSet<_> = leased.filter_map(|it| it.key).collect();
        let view = |(job, number): (&Job, u64)| {
            let state = match job.phase {
                Phase::Acked => return None,
                Phase::Failed => MessageState::Failed,
                Phase::Leased => MessageState::Leased,
                Phase::Queued | Phase::Waiting => {
                    let is_first = job.key.is_none_or(|key| busy.insert(key));
                    match job.phase {
                        Phase::Waiting => MessageState::Waiting,
                        _ if is_first || !self.settings.key_order => MessageState::Ready,
                        _ => MessageState::Blocked,
                    }
                }
            };
            let remaining = job.deadline.map(|at| at.since(now));
            Some((lease(number, job.serial), state, job.attempts, remaining))
        };
        self.jobs.iter().zip(0..).filter_map(view).collect()
    }

    /// Serves the waiting takes in order, and returns their leases.
    pub(super) fn serve<T: Ord>(
        &mut self,
        takes: &mut SortedMap<T, TakeRequest>,
    ) -> Vec<(T, Vec<Delivery>)> {
        if self.settings.paused || takes.is_empty() {
            return Vec::new();
        }
        let mut ready = self.views(Instant::ZERO);
        ready.retain(|it| it.1 == MessageState::Ready);
        let mut served = Vec::new();
        let is_last_retry = |view: &View| view.2 > 0 && view.2 + 1 >= self.settings.max_attempts;
        while !ready.is_empty()
            && let Some((token, take)) = takes.pop_first()
        {
            // A last retry is leased alone.
            let others = ready.iter().take_while(|it| !is_last_retry(it)).count();
            let leases = ready
                .drain(..others.max(1).min(take.max))
                .map(|(last, ..)| {
                    let job = &mut self.jobs[last.number.0 as usize];
                    job.attempts += 1;
                    assert!(job.attempts <= self.settings.max_attempts);
                    job.period = take.lease.unwrap_or(self.settings.lease);
                    job.lease(last.number.0, take.id)
                });
            served.push((token, leases.collect()));
            self.version += 1;
        }
        served
    }

    /// Returns new leases for the messages that an earlier attempt of the take holds.
    pub(super) fn reissue(&mut self, take: &TakeRequest) -> Vec<Delivery> {
        let jobs = self.jobs.iter_mut().zip(0..);
        let own = jobs.filter(|(job, _)| job.phase == Phase::Leased && job.take == take.id);
        let leases = Vec::from_iter(own.map(|(job, number)| job.lease(number, take.id)));
        self.version += leases.len() as u64;
        leases
    }

    /// Starts a lease that is stored. Returns false if it has already ended.
    pub(super) fn start(&mut self, lease: Lease, now: Instant) -> bool {
        let job = self.live(lease);
        job.map(|it| it.deadline = Some(now.after(it.period)))
            .is_some()
    }

    pub(super) fn give_back(&mut self, lease: Lease, delay: Duration, now: Instant) {
        let settings = self.settings.clone();
        if let Some(job) = self.live(lease) {
            job.attempts -= 1;
            job.retry(delay, &settings, now);
            self.version += 1;
        }
    }

    pub(super) fn configure(&mut self, change: &SettingsChange) {
        self.settings = self.settings.changed(change, None).unwrap();
        for job in &mut self.jobs {
            if matches!(job.phase, Phase::Queued | Phase::Waiting)
                && job.attempts >= self.settings.max_attempts
            {
                job.end(Phase::Failed);
            }
        }
        self.version += 1;
    }

    pub(super) fn answer(
        &mut self,
        lease: Lease,
        verdict: &Verdict,
        now: Instant,
    ) -> Result<(), LeaseError> {
        assert_eq!(lease.queue, ID);
        let job = &mut self.jobs[lease.number.0 as usize];
        if lease.serial != job.serial {
            return Err(LeaseError::Ended);
        }
        match (verdict, job.phase) {
            (Verdict::Ack, Phase::Acked) => return Ok(()),
            (_, Phase::Acked) => return Err(LeaseError::Ended),
            (Verdict::Ack, _) => job.end(Phase::Acked),
            (Verdict::Reject { .. }, Phase::Leased) => job.end(Phase::Failed),
            (Verdict::Nack { delay, counts, .. }, Phase::Leased) => {
                if *counts {
                    job.retry(delay.unwrap(), &self.settings, now);
                } else {
                    self.give_back(lease, delay.unwrap(), now);
                }
            }
            (Verdict::Extend { lease }, Phase::Leased) => {
                job.period = lease.unwrap_or(job.period);
                job.deadline = Some(now.after(job.period));
            }
            (Verdict::Nack { .. }, _) | (Verdict::Reject { .. }, Phase::Failed)
                if !job.has_expired =>
            {
                return Ok(());
            }
            _ => return Err(LeaseError::Ended),
        }
        self.version += 1;
        Ok(())
    }

    /// Returns the numbers of the redriven messages.
    pub(super) fn redrive(&mut self, max: usize) -> Vec<u64> {
        let jobs = self.jobs.iter_mut().zip(0..);
        let failed = jobs.filter(|(job, _)| job.phase == Phase::Failed).take(max);
        let numbers = Vec::from_iter(failed.map(|(job, number)| {
            job.phase = Phase::Queued;
            job.attempts = 0;
            number
        }));
        self.version += numbers.len() as u64;
        numbers
    }

    pub(super) fn fire_timers(&mut self, now: Instant) {
        for job in &mut self.jobs {
            if job.deadline.is_none_or(|at| at > now) {
                continue;
            }
            if job.phase == Phase::Leased {
                job.has_expired = true;
                job.retry(Duration::ZERO, &self.settings, now);
            } else {
                job.end(Phase::Queued);
            }
            self.version += 1;
        }
    }

    pub(super) fn restart_timers(&mut self, now: Instant) {
        for job in self.jobs.iter_mut().filter(|it| it.phase == Phase::Leased) {
            job.deadline = Some(now.after(job.period));
        }
    }

    fn live(&mut self, lease: Lease) -> Option<&mut Job> {
        let job = self.jobs.get_mut(lease.number.0 as usize);
        job.filter(|it| it.phase == Phase::Leased && it.serial == lease.serial)
    }
}

impl Job {
    fn lease(&mut self, number: u64, take: u64) -> Delivery {
        self.end(Phase::Leased);
        self.take = take;
        self.has_expired = false;
        self.serial += 1;
        (lease(number, self.serial), self.attempts)
    }

    fn retry(&mut self, delay: Duration, settings: &Settings, now: Instant) {
        if self.attempts >= settings.max_attempts {
            self.end(Phase::Failed);
        } else {
            self.queue(delay, now);
        }
    }

    fn queue(&mut self, delay: Duration, now: Instant) {
        self.end(Phase::Queued);
        if !delay.is_zero() {
            self.phase = Phase::Waiting;
            self.period = delay;
            self.deadline = Some(now.after(delay));
        }
    }

    fn end(&mut self, next: Phase) {
        self.phase = next;
        self.deadline = None;
    }
}
