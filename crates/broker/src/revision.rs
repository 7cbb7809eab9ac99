//! A revision that only grows, and a notification for each time that it does.
//!
//! A `watch` of tokio wakes those who wait in an order drawn at random, which no seed of a simulation
//! reaches. Here they are woken in the order in which they began to wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// The newest revision. Clones are the same one.
#[derive(Debug, Clone, Default)]
pub(crate) struct Revision(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    newest: AtomicU64,
    changed: Notify,
}

/// Hears of each new revision.
#[derive(Debug)]
pub(crate) struct News {
    revision: Revision,
    seen: u64,
}

impl Revision {
    pub(crate) fn get(&self) -> u64 {
        self.0.newest.load(Ordering::SeqCst)
    }

    /// Never back.
    pub(crate) fn raise(&self, to: u64) {
        if self.0.newest.fetch_max(to, Ordering::SeqCst) < to {
            self.0.changed.notify_waiters();
        }
    }

    /// To the next one.
    pub(crate) fn advance(&self) {
        self.0.newest.fetch_add(1, Ordering::SeqCst);
        self.0.changed.notify_waiters();
    }

    /// Waits for this revision, or a later one.
    pub(crate) async fn reached(&self, revision: u64) {
        self.wait_for(|newest| newest >= revision).await;
    }

    async fn wait_for(&self, is_it: impl Fn(u64) -> bool) {
        loop {
            // Before the look: what comes after it is not missed.
            let changed = self.0.changed.notified();
            if is_it(self.get()) {
                return;
            }
            changed.await;
        }
    }

    /// What comes after the present one.
    pub(crate) fn news(&self) -> News {
        News {
            revision: self.clone(),
            seen: self.get(),
        }
    }
}

impl News {
    /// What came until now is no longer signalled.
    pub(crate) fn mark_seen(&mut self) {
        self.seen = self.revision.get();
    }

    /// Waits for a revision that was not seen.
    pub(crate) async fn changed(&mut self) {
        let seen = self.seen;
        self.revision.wait_for(|newest| newest > seen).await;
        self.mark_seen();
    }

    /// Runs `work`, unless a new revision comes first.
    pub(crate) async fn unless_changed<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.changed() => None,
            done = work => Some(done),
        }
    }
}

/// Ticks at once, then at this interval. Missed ticks are not made up for.
pub(crate) fn every(period: Duration) -> Interval {
    let mut ticks = interval(period.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
