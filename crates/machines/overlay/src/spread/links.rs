//! Per-peer state: pending pushes and failure detection.

use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId};

use super::Timings;

/// The maximum number of times that the interval between probes of a suspect doubles.
const DOUBLINGS_MAX: u32 = 5;

/// A pending task to forward one log's records into one subcube.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ForwardTask {
    pub(super) log: PartitionId,
    /// The subcube's level, starting at 1.
    pub(super) level: u32,
}

#[derive(Debug)]
pub(super) struct InFlightPush {
    pub(super) since: Instant,
    /// Each task, with the first offset that was sent.
    pub(super) tasks: Vec<(ForwardTask, Offset)>,
}

#[derive(Debug, Default)]
pub(super) struct Link {
    /// The tasks for the next push.
    pub(super) queue: Vec<ForwardTask>,
    pub(super) sending: Option<InFlightPush>,
    pub(super) is_slow: bool,
    suspect_until: Option<Instant>,
    /// The earliest time to probe this suspected peer again, if its subcube has no other usable member.
    next_probe: Option<Instant>,
    /// The number of timeouts since the peer last responded.
    silences: u32,
    /// The number of pushes that have failed since the peer last caught up. An answered probe does not reset it.
    pub(super) failed_pushes: u32,
    heard: Option<Instant>,
    /// The send time of an unanswered probe.
    probed: Option<Instant>,
}

impl Link {
    pub(super) fn is_suspect(&self, now: Instant) -> bool {
        self.suspect_until.is_some_and(|until| now < until)
    }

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
        let after_silences = match self.silences {
            0 => Duration::ZERO,
            more => timings.ack_timeout * (1 << more.min(DOUBLINGS_MAX)),
        };
        let after_pushes = match self.failed_pushes.saturating_sub(1) {
            0 => Duration::ZERO,
            more => timings.suspicion / (1 << DOUBLINGS_MAX.saturating_sub(more)),
        };
        let pause = after_silences.max(after_pushes);
        self.next_probe = Some(now.after(pause.min(timings.suspicion)));
        self.silences += 1;
        self.probed = None;
        self.heard = None;
    }

    pub(super) const fn hear(&mut self, now: Instant) {
        self.heard = Some(now);
        self.silences = 0;
        self.trust();
    }

    pub(super) const fn trust(&mut self) {
        self.suspect_until = None;
        self.next_probe = None;
        self.probed = None;
    }

    pub(super) fn is_probe_due(&self, now: Instant) -> bool {
        self.probed.is_none() && self.next_probe.is_none_or(|at| at <= now)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.suspect_until.take_if(|until| *until <= now);
        self.next_probe.take_if(|at| *at <= now);
    }

    fn waits_since(&self) -> Option<Instant> {
        let sending = self.sending.as_ref().map(|sending| sending.since);
        sending.into_iter().chain(self.probed).min()
    }

    pub(super) fn is_late(&self, now: Instant, timings: &Timings) -> bool {
        let since = self.waits_since();
        since.is_some_and(|since| now.since(since) >= timings.ack_timeout)
    }

    pub(super) fn deadline(&self, timings: &Timings) -> Option<Instant> {
        let late = self
            .waits_since()
            .map(|since| since.after(timings.ack_timeout));
        let suspected = self.suspect_until.into_iter().chain(self.next_probe);
        late.into_iter().chain(suspected).min()
    }
}
