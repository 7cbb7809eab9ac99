//! The holders of a pool whose memory can be reclaimed, and the order in which they are evicted.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use sorted::SortedMap;
use tokio::time::Instant;

use super::Pool;

/// Shortens a holder's tenure (its minimum time before eviction) by this factor, so that heavy users give way sooner.
///
/// It applies if the holder's user has more memory than the requesting user would have after its reservation.
const TENURE_DIVISOR: u32 = 10;

pub(crate) trait ReclaimSource: Send + Sync {
    /// Frees the memory, or signals its owner to free it.
    fn reclaim(&self);

    /// Returns the bytes that the owner has been asked to free, and has not freed yet.
    fn pending_bytes(&self) -> usize;
}

#[derive(Default)]
pub(super) struct Holders {
    next: u64,
    /// The holders of each user, keyed by [`Pool::id`]. No entry is empty.
    users: SortedMap<usize, UserHolders>,
    /// Holders that were asked to release their memory and have not done so yet.
    asked: SortedMap<u64, Arc<dyn ReclaimSource>>,
}

struct UserHolders {
    user: Pool,
    /// Oldest first.
    all: SortedMap<u64, Holder>,
}

struct Holder {
    since: Instant,
    /// The minimum time before the holder can be evicted.
    tenure: Duration,
    memory: Arc<dyn ReclaimSource>,
}

pub(super) struct Victim {
    pub(super) number: u64,
    pub(super) memory: Arc<dyn ReclaimSource>,
}

impl Pool {
    /// Registers a holder whose memory can be reclaimed, and returns its id.
    pub(crate) fn enter(&self, memory: Arc<dyn ReclaimSource>, tenure: Duration) -> u64 {
        let mut holders = self.0.pool.holders.lock();
        let number = holders.next;
        holders.next += 1;
        let holder = Holder {
            since: Instant::now(),
            tenure,
            memory,
        };
        let own = holders.users.entry(self.id());
        let own = own.or_insert_with(|| UserHolders {
            user: self.clone(),
            all: SortedMap::new(),
        });
        own.all.insert(number, holder);
        number
    }

    pub(crate) fn renew(&self, number: u64) {
        let mut holders = self.0.pool.holders.lock();
        let own = holders.users.get_mut(&self.id());
        if let Some(holder) = own.and_then(|it| it.all.get_mut(&number)) {
            holder.since = Instant::now();
        }
    }

    pub(crate) fn leave(&self, number: u64) {
        let mut holders = self.0.pool.holders.lock();
        holders.remove(self.id(), number);
        holders.asked.remove(&number);
    }

    #[cfg(test)]
    pub(crate) fn holders(&self) -> usize {
        let holders = self.0.pool.holders.lock();
        holders.users.values().map(|it| it.all.len()).sum()
    }
}

impl Holders {
    /// Selects a holder to evict, so that `taker` can reserve `bytes`. Among the holders whose tenure has passed, it
    /// chooses the oldest one of the user who holds the most memory. Returns `None` if pending releases already make
    /// room.
    pub(super) fn select_for(
        &mut self,
        taker: &Pool,
        bytes: usize,
        own: Option<u64>,
    ) -> Option<Victim> {
        let pending: usize = self.asked.values().map(|it| it.pending_bytes()).sum();
        if taker.used().saturating_sub(pending) + bytes <= taker.bytes_max_now() {
            return None;
        }
        let now = Instant::now();
        let held = taker.held();
        // A requesting user with holders of its own must wait for those to become evictable. It may not evict the
        // holders of users who hold less memory.
        let has_holders = (self.users.get(&taker.id()))
            .is_some_and(|it| it.all.keys().any(|number| Some(*number) != own));
        let candidates = self.users.iter().filter_map(|(id, it)| {
            let size = it.user.held();
            if it.user.is_allowed(0) || has_holders && size < held {
                return None;
            }
            let divisor = if taker.has_user() && size > held + bytes {
                TENURE_DIVISOR
            } else {
                1
            };
            Some((size, Reverse(it.oldest(now, divisor, own)?), *id))
        });
        let (_, Reverse(number), id) = candidates.max()?;
        self.ask(id, number)
    }

    /// Selects the oldest holder whose tenure has passed.
    pub(super) fn select_oldest(&mut self) -> Option<Victim> {
        let now = Instant::now();
        let users = self.users.iter();
        let candidates = users.filter_map(|(id, it)| Some((it.oldest(now, 1, None)?, *id)));
        let (number, id) = candidates.min()?;
        self.ask(id, number)
    }

    fn ask(&mut self, id: usize, number: u64) -> Option<Victim> {
        let memory = self.remove(id, number)?.memory;
        self.asked.insert(number, Arc::clone(&memory));
        Some(Victim { number, memory })
    }

    fn remove(&mut self, id: usize, number: u64) -> Option<Holder> {
        let all = &mut self.users.get_mut(&id)?.all;
        let holder = all.remove(&number);
        if all.is_empty() {
            self.users.remove(&id);
        }
        holder
    }
}

impl UserHolders {
    /// Returns the oldest holder, other than `spared`, whose age is at least its tenure divided by `divisor`.
    fn oldest(&self, now: Instant, divisor: u32, spared: Option<u64>) -> Option<u64> {
        let is_over = |(number, it): &(&u64, &Holder)| {
            Some(**number) != spared && now - it.since >= it.tenure / divisor
        };
        self.all.iter().find(is_over).map(|(number, _)| *number)
    }
}

impl fmt::Debug for Holders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Holders")
            .field("users", &self.users.len())
            .field("asked", &self.asked.len())
            .finish_non_exhaustive()
    }
}
