//! What one node knows of another.

use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId};

use super::Timings;

/// A suspect is asked ever more rarely, up to this many times doubled.
const DOUBLINGS_MAX: u32 = 5;

/// A part of the cube to which this node owes something of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Duty {
    pub(super) log: PartitionId,
    /// From 1.
    pub(super) level: u32,
}

/// A push under way.
#[derive(Debug)]
pub(super) struct Sending {
    pub(super) since: Instant,
    /// With the offset from which each was sent.
    pub(super) duties: Vec<(Duty, Offset)>,
}

#[derive(Debug, Default)]
pub(super) struct Link {
    /// What it is to get next.
    pub(super) queue: Vec<Duty>,
    pub(super) sending: Option<Sending>,
    suspect_until: Option<Instant>,
    /// When a suspect is asked for a sign of life again, if there is nobody else.
    ask_again: Option<Instant>,
    /// How often it was silent since it was last heard.
    silences: u32,
    heard: Option<Instant>,
    /// When it was asked for a sign of life that has not come yet.
    probed: Option<Instant>,
}

impl Link {
    pub(super) fn is_suspect(&self, now: Instant) -> bool {
        self.suspect_until.is_some_and(|until| now < until)
    }

    /// Whether it was heard within this time.
    pub(super) fn is_alive(&self, now: Instant, within: Duration) -> bool {
        self.heard.is_some_and(|heard| now.since(heard) <= within)
    }

    pub(super) const fn is_probed(&self) -> bool {
        self.probed.is_some()
    }

    pub(super) const fn probe(&mut self, now: Instant) {
        self.probed = Some(now);
    }

    pub(super) fn suspect(&mut self, now: Instant, timings: &Timings) {
        self.suspect_until = Some(now.after(timings.suspicion));
        let pause = match self.silences {
            0 => Duration::ZERO,
            more => timings.patience * (1 << more.min(DOUBLINGS_MAX)),
        };
        self.ask_again = Some(now.after(pause.min(timings.suspicion)));
        self.silences += 1;
        self.probed = None;
        self.heard = None;
    }

    pub(super) const fn hear(&mut self, now: Instant) {
        self.heard = Some(now);
        self.silences = 0;
        self.trust();
    }

    /// It may be tried again.
    pub(super) const fn trust(&mut self) {
        self.suspect_until = None;
        self.ask_again = None;
        self.probed = None;
    }

    /// Whether a suspect may have come back.
    pub(super) fn is_to_be_asked(&self, now: Instant) -> bool {
        self.probed.is_none() && self.ask_again.is_none_or(|at| at <= now)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.suspect_until.take_if(|until| *until <= now);
        self.ask_again.take_if(|at| *at <= now);
    }

    /// Since when an answer is waited for.
    fn waits_since(&self) -> Option<Instant> {
        let sending = self.sending.as_ref().map(|sending| sending.since);
        sending.into_iter().chain(self.probed).min()
    }

    pub(super) fn is_late(&self, now: Instant, timings: &Timings) -> bool {
        let since = self.waits_since();
        since.is_some_and(|since| now.since(since) >= timings.patience)
    }

    pub(super) fn deadline(&self, timings: &Timings) -> Option<Instant> {
        let late = self
            .waits_since()
            .map(|since| since.after(timings.patience));
        let suspected = self.suspect_until.into_iter().chain(self.ask_again);
        late.into_iter().chain(suspected).min()
    }
}
