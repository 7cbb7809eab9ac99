//! A memory budget that counts reservations. When it runs out, it evicts *holders*: the cached values and uploads whose
//! memory can be reclaimed.
//!
//! Each user reserves through a [handle](Pool::for_user) of its own. The first bytes that a user holds are its
//! *allowance*. Allowances come from a separate reserve, so a user who needs little memory is not affected by the
//! others. Beyond the allowance, the user who holds the least memory is served first, and the user who holds the most
//! is evicted first.

mod holders;
mod reservation;
#[cfg(test)]
mod tests;
mod waiters;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

pub(crate) use self::holders::ReclaimSource;
use self::holders::{Holders, Victim};
pub use self::reservation::Reservation;
use self::waiters::{WaitQueueEntry, Waiters};
use crate::pressure;

/// Reservations up to this size do not queue behind their user's waiting reservations, and may slightly exceed the
/// pool's limit.
pub(crate) const SMALL_BYTES: usize = 64 * 1024;
/// Small reservations may exceed the limit by `bytes_max` divided by this.
const SMALL_DIVISOR: usize = 8;
/// One user's allowance, and the reserve for all allowances, as fractions of `bytes_max`.
const ALLOWANCE_DIVISOR: usize = 16;
const RESERVE_DIVISOR: usize = 4;
/// Under memory pressure, the limit for large reservations is divided by this.
const PRESSURE_DIVISOR: usize = 4;
/// The interval at which the waiter at the head of the queue checks whether a holder has become evictable.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A handle to a memory pool. Its reservations are charged to one user, or to none. Clones are charged to the same
/// user.
#[derive(Debug, Clone)]
pub struct Pool(Arc<Account>);

#[derive(Debug)]
struct Account {
    pool: Arc<PoolState>,
    /// The bytes that the user holds. `None` if the handle has no user.
    held: Option<AtomicUsize>,
    /// The FIFO queue of this user's waiters. The first waiter holds the permit, and represents the user in the pool's
    /// [`Waiters`]. This is a semaphore because a semaphore can be checked without acquiring it. Checking a mutex would
    /// lock it, and another thread would mistake that lock for a waiter.
    queue: Semaphore,
    /// Wakes this user's first waiter.
    wake: Notify,
}

#[derive(Debug, Default)]
struct PoolState {
    bytes_max: usize,
    bytes: AtomicUsize,
    /// The part of `bytes` that is within the users' allowances.
    allowed: AtomicUsize,
    holders: Mutex<Holders>,
    waiters: Waiters,
    keepers: AtomicUsize,
    taken_back: AtomicU64,
}

pub(crate) struct PoolRegistry(Mutex<Vec<Weak<Account>>>);

/// The error for memory that could not be reserved in time, or was reclaimed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolFull;

impl Pool {
    /// Creates a pool of `bytes_max` bytes, and returns a handle that is not charged to any user. A reservation larger
    /// than `bytes_max` takes the whole pool.
    pub fn new(bytes_max: usize) -> Self {
        let pool = PoolState {
            bytes_max: bytes_max.max(1),
            ..PoolState::default()
        };
        Self::with_account(Arc::new(pool), None)
    }

    /// Returns a handle to the same pool for a new user.
    #[must_use]
    pub fn for_user(&self) -> Self {
        Self::with_account(Arc::clone(&self.0.pool), Some(AtomicUsize::new(0)))
    }

    /// Returns true if the handle has no clone and no reservation.
    pub fn is_unused(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    pub fn bytes_max(&self) -> usize {
        self.0.pool.bytes_max
    }

    /// Returns the bytes that all users hold together.
    pub fn bytes(&self) -> usize {
        self.0.pool.bytes.load(Relaxed)
    }

    /// Returns the bytes that a user who holds little can reserve without waiting. Unlimited while no user holds
    /// anything.
    pub fn prompt_bytes(&self) -> usize {
        match self.reserve_used() {
            0 => usize::MAX,
            _ => (self.allowance() / 2).max(self.bytes_max_now().saturating_sub(self.used())),
        }
    }

    /// Returns the number of live [`Evictable`](crate::Evictable) values, evicted or not.
    pub fn keepers(&self) -> usize {
        self.0.pool.keepers.load(Relaxed)
    }

    pub(crate) fn add_keeper(&self) {
        self.0.pool.keepers.fetch_add(1, Relaxed);
    }

    pub(crate) fn remove_keeper(&self) {
        self.0.pool.keepers.fetch_sub(1, Relaxed);
    }

    /// Returns the number of evictions so far, including values that were dropped at once for lack of memory.
    pub fn taken_back(&self) -> u64 {
        self.0.pool.taken_back.load(Relaxed)
    }

    /// Counts an eviction, or a value that was dropped at once because no memory could be reserved for it.
    pub(crate) fn count_taken_back(&self) {
        self.0.pool.taken_back.fetch_add(1, Relaxed);
    }

    /// Reserves memory without waiting. Fails if the pool is full, or if a waiter has priority.
    #[must_use]
    pub fn take_now(&self, bytes: usize) -> Option<Reservation> {
        self.take_now_sparing(bytes, None)
    }

    /// Like [`Self::take_now`], but never evicts the holder `own`.
    pub(crate) fn take_now_sparing(&self, bytes: usize, own: Option<u64>) -> Option<Reservation> {
        if bytes == 0 || self.is_allowed(bytes) {
            return Some(self.take_anyway(bytes));
        }
        let is_large = bytes > SMALL_BYTES;
        if is_large && self.0.queue.available_permits() == 0 || self.must_yield(is_large) {
            return None;
        }
        self.take_or_evict(bytes, own)
    }

    /// Reserves memory even if that exceeds the limit.
    #[must_use]
    pub fn take_anyway(&self, bytes: usize) -> Reservation {
        self.0.pool.bytes.fetch_add(bytes, Relaxed);
        Reservation::new(self, bytes)
    }

    /// Waits for memory. To avoid deadlock, the caller must not hold memory that cannot be reclaimed.
    pub async fn take(&self, bytes: usize) -> Reservation {
        match self.take_now(bytes) {
            Some(hold) => hold,
            None => self.wait_for(bytes, None).await,
        }
    }

    pub async fn take_within(
        &self,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Reservation, PoolFull> {
        if let Some(hold) = self.take_now(bytes) {
            return Ok(hold);
        }
        let taken = tokio::time::timeout(timeout, self.wait_for(bytes, None));
        taken.await.map_err(|_| PoolFull)
    }

    /// Waits for memory. The request queues behind this user's earlier requests, and behind users who hold less memory.
    /// Never evicts the holder whose id is `own`.
    pub(crate) async fn wait_for(&self, bytes: usize, own: Option<u64>) -> Reservation {
        let _first_of_user = self.0.queue.acquire().await;
        let mut place = WaitQueueEntry::new(self);
        loop {
            if self.is_allowed(bytes) {
                return self.take_anyway(bytes);
            }
            if !place.is_first() {
                self.0.wake.notified().await;
                continue;
            }
            if let Some(hold) = self.take_or_evict(bytes, own) {
                return hold;
            }
            let _ = tokio::time::timeout(POLL_INTERVAL, self.0.wake.notified()).await;
        }
    }

    /// Evicts the oldest holder, regardless of its user. Only holders whose `tenure` (minimum time before eviction) has
    /// passed are eligible; does nothing if there is none.
    pub fn take_back_oldest(&self) {
        let oldest = self.0.pool.holders.lock().select_oldest();
        oldest.into_iter().for_each(|it| self.evict(&it));
    }

    /// Evicts holders until the pool is within its effective limit.
    pub(crate) fn relieve(&self) {
        while let Some(victim) = self.select_victim(0, None) {
            self.evict(&victim);
        }
    }

    pub(crate) fn has_user(&self) -> bool {
        self.0.held.is_some()
    }

    fn with_account(pool: Arc<PoolState>, held: Option<AtomicUsize>) -> Self {
        Self(Arc::new(Account {
            pool,
            held,
            queue: Semaphore::new(1),
            wake: Notify::new(),
        }))
    }

    /// Evicts holders until the reservation fits or no holder is evictable.
    fn take_or_evict(&self, bytes: usize, own: Option<u64>) -> Option<Reservation> {
        let bytes = bytes.min(self.bytes_max());
        while !self.count(bytes) {
            self.evict(&self.select_victim(bytes, own)?);
        }
        Some(Reservation::new(self, bytes))
    }

    /// Adds `bytes` to the total if they fit. An empty pool accepts any size.
    fn count(&self, bytes: usize) -> bool {
        let max = match bytes {
            ..=SMALL_BYTES => self.bytes_max() + self.bytes_max() / SMALL_DIVISOR,
            _ => self.bytes_max_now(),
        };
        let reserve = self.reserve_used();
        let add = |total: usize| {
            Some(total + bytes).filter(|sum| *sum <= max + reserve || total <= reserve)
        };
        let total = &self.0.pool.bytes;
        total.try_update(Relaxed, Relaxed, add).is_ok()
    }

    fn select_victim(&self, bytes: usize, own: Option<u64>) -> Option<Victim> {
        self.0.pool.holders.lock().select_for(self, bytes, own)
    }

    /// Evicts one holder. Call this without the `holders` lock, because the owner may be using the value.
    fn evict(&self, victim: &Victim) {
        self.count_taken_back();
        victim.memory.reclaim();
        if victim.memory.pending_bytes() == 0 {
            self.leave(victim.number);
        }
    }

    /// Returns the effective limit, which is lower under memory pressure.
    fn bytes_max_now(&self) -> usize {
        if pressure::is_under_pressure() {
            self.bytes_max() / PRESSURE_DIVISOR
        } else {
            self.bytes_max()
        }
    }

    /// Returns the bytes that count against the limit: all reserved bytes, except those that the reserve for allowances
    /// covers.
    fn used(&self) -> usize {
        self.bytes().saturating_sub(self.reserve_used())
    }

    fn reserve_used(&self) -> usize {
        let allowed = self.0.pool.allowed.load(Relaxed);
        allowed.min(self.bytes_max() / RESERVE_DIVISOR)
    }

    fn allowance(&self) -> usize {
        self.bytes_max() / ALLOWANCE_DIVISOR
    }

    /// Returns true if `more` bytes fit both into the user's allowance and into the pool's reserve for allowances.
    fn is_allowed(&self, more: usize) -> bool {
        self.has_user()
            && self.held().saturating_add(more) <= self.allowance()
            && self.0.pool.allowed.load(Relaxed) + more <= self.bytes_max() / RESERVE_DIVISOR
    }

    fn held(&self) -> usize {
        self.0.held.as_ref().map_or(0, |it| it.load(Relaxed))
    }

    /// Adds `difference` to the bytes that the user holds. The addition wraps, so a caller subtracts by passing the
    /// two's complement.
    fn add_held(&self, difference: usize) {
        let Some(held) = &self.0.held else { return };
        let before = held.fetch_add(difference, Relaxed);
        let [before, after] =
            [before, before.wrapping_add(difference)].map(|it| it.min(self.allowance()));
        if before != after {
            (self.0.pool.allowed).fetch_add(after.wrapping_sub(before), Relaxed);
        }
    }

    /// Returns an id for the user, which is valid as long as one of its handles or reservations exists.
    fn id(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

impl PoolRegistry {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    pub(crate) fn add(&self, pool: &Pool) {
        let mut pools = self.0.lock();
        pools.retain(|known| known.strong_count() > 0);
        pools.push(Arc::downgrade(&pool.0));
    }

    pub(crate) fn all(&self) -> Vec<Pool> {
        let pools = self.0.lock();
        pools.iter().filter_map(Weak::upgrade).map(Pool).collect()
    }
}
