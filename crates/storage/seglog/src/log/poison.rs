//! Poisons the log (makes it read-only) after a failed write or sync. The disk's contents are then unknown, and a
//! second sync would report success for pages that the kernel has discarded.

use std::fmt::Display;
use std::io;
use std::sync::OnceLock;

use crate::{AppendError, StepOutcome};

use super::Log;
use super::journal::Journal;
use super::queue::RejectScope;

#[derive(Debug, Default)]
pub(super) struct PoisonState(OnceLock<String>);

impl PoisonState {
    pub(super) fn reason(&self) -> Option<String> {
        self.0.get().cloned()
    }

    /// Records the reason, unless one is already recorded. Later failures are consequences of the first.
    pub(super) fn set(&self, reason: String) {
        self.0.get_or_init(|| reason);
    }

    pub(super) fn error(&self) -> AppendError {
        AppendError::Stopped(self.reason().unwrap_or_default())
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.get().is_some()
    }
}

#[derive(Debug)]
pub(super) enum Failure {
    /// The disk is full. No data is lost, and the step can be retried.
    Full,
    /// Any other failure, which poisons the log.
    Fatal(String),
}

impl Failure {
    /// Classifies a write error. Never use this for a sync error, which is always fatal.
    pub(super) fn of_write(what: &str, error: &io::Error) -> Self {
        if files::durable::is_full(error) {
            Self::Full
        } else {
            Self::fatal(what, error)
        }
    }

    pub(super) fn fatal(what: &str, error: impl Display) -> Self {
        Self::Fatal(format!("{what}: {error}"))
    }
}

impl Log {
    /// Poisons the log. Nothing more is acknowledged, but reads still work.
    pub(super) fn fail(&self, reason: String) -> StepOutcome {
        // Poison before waiting for the journal lock, so that a commit in progress is not acknowledged.
        self.poison.set(reason);
        self.fail_between_groups(&self.journal.lock())
    }

    /// Fails all queued changes of a poisoned log, and wakes all threads. The caller holds the journal lock.
    pub(super) fn fail_between_groups(&self, journal: &Journal) -> StepOutcome {
        self.refuse(journal, self.poison.error(), RejectScope::All);
        self.wakes.commit.notify();
        self.wakes.flush.notify();
        self.wakes.checkpoint.notify();
        self.wakes.journal.notify();
        StepOutcome::Idle
    }
}
