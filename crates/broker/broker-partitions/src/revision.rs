//! A monotonic counter with change notifications.
//!
//! Tokio's `watch` wakes its receivers in a random order that a simulation's seed does not control. This type wakes
//! them in the order in which they started waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// A shared revision counter. Clones refer to the same counter.
#[derive(Debug, Clone, Default)]
pub struct RevisionCounter(Arc<Counter>);

#[derive(Debug, Default)]
struct Counter {
    newest: AtomicU64,
    changed: Notify,
}

/// A watcher of a [`RevisionCounter`].
#[derive(Debug)]
pub struct RevisionWatcher {
    revision: RevisionCounter,
    seen: u64,
}

impl RevisionCounter {
    pub fn get(&self) -> u64 {
        self.0.newest.load(Ordering::SeqCst)
    }

    pub fn raise(&self, to: u64) {
        if self.0.newest.fetch_max(to, Ordering::SeqCst) < to {
            self.0.changed.notify_waiters();
        }
    }

    pub fn advance(&self) {
        self.0.newest.fetch_add(1, Ordering::SeqCst);
        self.0.changed.notify_waiters();
    }

    pub async fn reached(&self, revision: u64) {
        self.until(|| self.get() >= revision).await;
    }

    /// Waits until `condition` holds. It is checked now, and after each new revision.
    pub async fn until(&self, mut condition: impl FnMut() -> bool) {
        loop {
            // Created before the check, so that no notification is missed.
            let changed = self.0.changed.notified();
            if condition() {
                return;
            }
            changed.await;
        }
    }

    /// Like [`Self::until`], but also checks the condition after each new revision of `other`.
    pub async fn until_with(&self, other: &Self, condition: impl Fn() -> bool) {
        tokio::select! {
            biased;
            () = self.until(&condition) => {}
            () = other.until(&condition) => {}
        }
    }

    /// Returns a watcher for revisions after the current one.
    pub fn watcher(&self) -> RevisionWatcher {
        RevisionWatcher {
            revision: self.clone(),
            seen: self.get(),
        }
    }
}

impl RevisionWatcher {
    pub fn mark_seen(&mut self) {
        self.seen = self.revision.get();
    }

    pub async fn changed(&mut self) {
        self.revision
            .until(|| self.revision.get() > self.seen)
            .await;
        self.mark_seen();
    }

    /// Runs `work`, unless a new revision comes first.
    pub async fn unless_changed<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.changed() => None,
            done = work => Some(done),
        }
    }
}

/// Returns an interval that ticks immediately and then every `period`, without catching up on missed ticks.
pub fn every(period: Duration) -> Interval {
    let mut ticks = interval(period.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
