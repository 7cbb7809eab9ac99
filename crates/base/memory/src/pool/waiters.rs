//! The queue of users who wait for a pool. The user who holds the least memory is first, and only that user may reserve
//! or evict.

use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use sorted::SortedMap;

use super::Pool;

/// A waiting user's sort key: the bytes that it holds, and then its arrival number.
type Rank = (usize, u64);

#[derive(Default)]
pub(super) struct Waiters {
    /// The number of waiting users. While it is zero, the lock is not taken.
    count: AtomicUsize,
    line: Mutex<WaitQueue>,
}

#[derive(Default)]
struct WaitQueue {
    arrivals: u64,
    users: SortedMap<Rank, Pool>,
}

/// A user's entry in the queue. Dropping it leaves the queue.
pub(super) struct WaitQueueEntry<'a> {
    user: &'a Pool,
    rank: Rank,
}

impl Pool {
    /// Returns true if another user who holds less memory is waiting. A large reservation also yields to a user who
    /// holds the same amount.
    pub(super) fn must_yield(&self, is_large: bool) -> bool {
        let waiters = &self.0.pool.waiters;
        let has_priority = |(&(held, _), first): (&Rank, &Self)| {
            first.id() != self.id() && (held < self.held() || is_large && held == self.held())
        };
        waiters.count.load(Relaxed) > 0
            && (waiters.line.lock().users.first_key_value()).is_some_and(has_priority)
    }

    /// Notifies the wait queue that this user has released memory, which may move the user's own waiter forward.
    pub(super) fn wake_waiters(&self) {
        let waiters = &self.0.pool.waiters;
        if waiters.count.load(Relaxed) > 0 {
            self.0.wake.notify_one();
            waiters.line.lock().wake_first();
        }
    }
}

impl WaitQueue {
    fn wake_first(&self) {
        if let Some((_, first)) = self.users.first_key_value() {
            first.0.wake.notify_one();
        }
    }
}

impl<'a> WaitQueueEntry<'a> {
    pub(super) fn new(user: &'a Pool) -> Self {
        let waiters = &user.0.pool.waiters;
        waiters.count.fetch_add(1, Relaxed);
        let mut line = waiters.line.lock();
        line.arrivals += 1;
        let rank = (user.held(), line.arrivals);
        line.users.insert(rank, user.clone());
        Self { user, rank }
    }

    /// Updates the user's rank from the memory that it holds now, and returns whether the user is first in the queue.
    /// If not, the caller must wait to be woken.
    pub(super) fn is_first(&mut self) -> bool {
        let mut line = self.user.0.pool.waiters.line.lock();
        line.users.remove(&self.rank);
        self.rank.0 = self.user.held();
        line.users.insert(self.rank, self.user.clone());
        let is_first = line.users.keys().next() == Some(&self.rank);
        if !is_first {
            line.wake_first();
        }
        is_first
    }
}

impl Drop for WaitQueueEntry<'_> {
    fn drop(&mut self) {
        let waiters = &self.user.0.pool.waiters;
        waiters.count.fetch_sub(1, Relaxed);
        let mut line = waiters.line.lock();
        line.users.remove(&self.rank);
        line.wake_first();
    }
}

impl fmt::Debug for Waiters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Waiters").field(&self.count).finish()
    }
}
