//! The timer queue of the SWIM state machine.

use std::time::Duration;

use foca::Timer;
use model::Instant;
use sorted::SortedMap;

use super::claims::Suspicion;
use crate::membership::MemberId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TimerKind {
    Engine(Timer<MemberId>),
    SuspicionTimeout(Suspicion),
    /// Contact listed nodes that are not known to be alive.
    Seek,
    Exchange,
}

/// Pending timers, ordered by deadline and then by insertion.
#[derive(Debug, Default)]
pub(super) struct Timers {
    due: SortedMap<(Instant, u64), TimerKind>,
    added: u64,
}

impl Timers {
    pub(super) fn add(&mut self, at: Instant, due: TimerKind) {
        self.added += 1;
        self.due.insert((at, self.added), due);
    }

    pub(super) fn remove(&mut self, unwanted: &TimerKind) {
        self.due.retain(|_, due| due != unwanted);
    }

    /// Cancels foca's timers, after its instance was replaced by a rejoin.
    pub(super) fn forget_engine(&mut self) {
        self.due
            .retain(|_, due| !matches!(due, TimerKind::Engine(_) | TimerKind::SuspicionTimeout(_)));
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.due.keys().next().map(|(at, _)| *at)
    }

    pub(super) fn pop(&mut self, now: Instant) -> Option<TimerKind> {
        let first = self.due.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }

    /// Makes timers fire sooner: if `earlier` returns a time before a timer's deadline, that time becomes the new
    /// deadline. Timers with equal deadlines keep their order of insertion.
    pub(super) fn advance(&mut self, earlier: impl Fn(&TimerKind) -> Option<Instant>) {
        let due = std::mem::take(&mut self.due).into_iter();
        self.due = due
            .map(|((at, order), due)| ((earlier(&due).map_or(at, |it| it.min(at)), order), due))
            .collect();
    }

    pub(super) fn postpone(&mut self, by: Duration) {
        let due = std::mem::take(&mut self.due);
        self.due = due
            .into_iter()
            .map(|((at, order), due)| ((at.after(by), order), due))
            .collect();
    }
}
