//! Wakeups between the step threads.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

#[derive(Debug, Default)]
pub(super) struct WakeSignals {
    pub(super) commit: WakeSignal,
    pub(super) in_place: WakeSignal,
    pub(super) flush: WakeSignal,
    pub(super) checkpoint: WakeSignal,
    pub(super) journal: WakeSignal,
}

/// An event counter. A thread reads it before checking for work, so that no notification is lost before it waits.
#[derive(Debug, Default)]
pub(super) struct WakeSignal {
    reasons: Mutex<u64>,
    changed: Condvar,
}

impl WakeSignal {
    /// Wakes one of the step's threads.
    pub(super) fn notify(&self) {
        *self.reasons.lock() += 1;
        self.changed.notify_one();
    }

    pub(super) fn notify_all(&self) {
        *self.reasons.lock() += 1;
        self.changed.notify_all();
    }

    pub(super) fn seen(&self) -> u64 {
        *self.reasons.lock()
    }

    /// Waits until the counter differs from `seen`. Returns false on timeout.
    pub(super) fn wait(&self, seen: u64, at_most: Duration) -> bool {
        let mut reasons = self.reasons.lock();
        if *reasons == seen {
            self.changed.wait_for(&mut reasons, at_most);
        }
        *reasons != seen
    }
}
