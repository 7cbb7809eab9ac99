//! Limits the number of concurrent SSH logins.
//!
//! By default sshd randomly drops connections while ten are unauthenticated (`MaxStartups`). All machines behind one
//! jump host share that limit.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

const LOGINS_MAX: usize = 8;

/// A semaphore that shrinks when a server drops a connection.
#[derive(Debug, Default)]
pub(super) struct LoginLimiter {
    counts: Mutex<Counts>,
    released: Condvar,
}

#[derive(Debug, Default)]
struct Counts {
    in_progress: usize,
    dropped: usize,
}

#[derive(Debug)]
pub(super) struct Permit<'a>(&'a LoginLimiter);

impl LoginLimiter {
    pub(super) fn acquire(&self) -> Permit<'_> {
        let is_full =
            |it: &mut Counts| it.in_progress >= LOGINS_MAX.saturating_sub(it.dropped).max(1);
        let counts = self.released.wait_while(self.counts(), is_full);
        counts.unwrap_or_else(PoisonError::into_inner).in_progress += 1;
        Permit(self)
    }

    pub(super) fn on_dropped(&self) {
        self.counts().dropped += 1;
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.counts().in_progress -= 1;
        self.0.released.notify_one();
    }
}
