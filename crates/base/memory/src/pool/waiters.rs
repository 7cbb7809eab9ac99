//! The users who wait for a pool. The one who holds least is first, and only the first one may reserve or evict.

use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use sorted::SortedMap;

use super::Pool;

/// The bytes that a user holds, and the number of its arrival.
type Rank = (usize, u64);

#[derive(Default)]
pub(super) struct Waiters {
    /// The number of places. While it is zero, nothing takes the lock.
    count: AtomicUsize,
    line: Mutex<Line>,
}

#[derive(Default)]
struct Line {
    arrivals: u64,
    users: SortedMap<Rank, Pool>,
}

/// A user's place in the line, until it is dropped.
pub(super) struct Place<'a> {
    user: &'a Pool,
    rank: Rank,
}

impl Pool {
    /// Returns true if another user waits who holds less. A large reservation yields to an equal user too.
    pub(super) fn must_yield(&self, is_large: bool) -> bool {
        let waiters = &self.0.pool.waiters;
        let has_priority = |(&(held, _), first): (&Rank, &Self)| {
            first.id() != self.id() && (held < self.held() || is_large && held == self.held())
        };
        waiters.count.load(Relaxed) > 0
            && (waiters.line.lock().users.first_key_value()).is_some_and(has_priority)
    }

    /// Reports that this user has released memory. Its own waiter may now rank higher.
    pub(super) fn wake_waiters(&self) {
        let waiters = &self.0.pool.waiters;
        if waiters.count.load(Relaxed) > 0 {
            self.0.wake.notify_one();
            waiters.line.lock().wake_first();
        }
    }
}

impl Line {
    fn wake_first(&self) {
        if let Some((_, first)) = self.users.first_key_value() {
            first.0.wake.notify_one();
        }
    }
}

impl<'a> Place<'a> {
    pub(super) fn new(user: &'a Pool) -> Self {
        let waiters = &user.0.pool.waiters;
        waiters.count.fetch_add(1, Relaxed);
        let mut line = waiters.line.lock();
        line.arrivals += 1;
        let rank = (user.held(), line.arrivals);
        line.users.insert(rank, user.clone());
        Self { user, rank }
    }

    /// Ranks the user by what it holds now. If it is not first, the caller must wait to be woken.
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

impl Drop for Place<'_> {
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
