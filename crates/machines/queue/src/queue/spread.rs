//! Divides the ready messages among a queue's workers, so that the first worker to ask does not receive the whole of a
//! small burst.

use alloc::collections::VecDeque;
use core::time::Duration;

use model::Instant;

/// The time within which a worker that was served is expected to send another take.
const RETURN_TIMEOUT: Duration = Duration::from_secs(1);

/// The workers that are between two takes. If they were not counted, the first worker to return would get all the messages
/// that have arrived since.
///
/// These workers only reduce the size of other takes. No message is reserved for them, so a slow worker does not delay
/// the others.
#[derive(Debug, Default)]
pub(super) struct ReturningWorkers {
    served_at: VecDeque<Instant>,
}

impl ReturningWorkers {
    pub(super) fn count(&mut self, now: Instant) -> usize {
        let is_overdue = |at: &Instant| now.since(*at) >= RETURN_TIMEOUT;
        self.served_at
            .drain(..self.served_at.partition_point(is_overdue));
        self.served_at.len()
    }

    pub(super) fn on_served(&mut self, now: Instant) {
        self.served_at.push_back(now);
    }

    /// Counts one worker as having returned. Entries do not identify workers, so this removes the newest one. The
    /// entries of departed workers then expire even while other workers keep taking.
    pub(super) fn on_take(&mut self) {
        self.served_at.pop_back();
    }
}
