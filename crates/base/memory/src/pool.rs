//! A memory budget that counts reservations. When it runs out, it evicts its oldest *holders*: the cached values and
//! uploads whose memory can be reclaimed.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::pressure;

/// Reservations up to this size skip the queue, and may exceed the limit.
pub(crate) const SMALL_BYTES: usize = 64 * 1024;
/// Small reservations may exceed the limit by `bytes_max` divided by this.
const SMALL_DIVISOR: usize = 8;
/// Under memory pressure, the limit for large reservations is divided by this.
const PRESSURE_DIVISOR: usize = 4;
/// The interval at which the first waiter checks whether a holder has become evictable.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug, Clone)]
pub struct Pool(Arc<PoolState>);

#[derive(Debug)]
struct PoolState {
    bytes_max: usize,
    bytes: AtomicUsize,
    holders: Mutex<Holders>,
    keepers: AtomicUsize,
    taken_back: AtomicU64,
    /// The FIFO queue of waiters. The first waiter holds the lock.
    queue: tokio::sync::Mutex<()>,
    /// Notified when memory is released while there are waiters.
    freed: Notify,
    is_waited_for: AtomicBool,
}

pub(crate) struct PoolRegistry(Mutex<Vec<Weak<PoolState>>>);

/// The holders whose memory can be reclaimed, oldest first.
#[derive(Default)]
struct Holders {
    next: u64,
    all: SortedMap<u64, Holder>,
    /// Holders that were asked to release their memory and have not done so yet.
    asked: SortedMap<u64, Arc<dyn Reclaimable>>,
}

struct Holder {
    since: Instant,
    /// The minimum time before the holder can be evicted.
    tenure: Duration,
    memory: Arc<dyn Reclaimable>,
}

pub(crate) trait Reclaimable: Send + Sync {
    /// Frees the memory, or signals its owner to free it.
    fn reclaim(&self);

    /// Returns the bytes that the owner has yet to free after the signal.
    fn pending_bytes(&self) -> usize;
}

/// The error for memory that could not be reserved in time, or was reclaimed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolFull;

/// A memory reservation, released on drop. The default is empty.
#[derive(Debug, Default)]
pub struct Reservation {
    pool: Option<Pool>,
    bytes: usize,
}

impl Pool {
    /// Creates a pool of `bytes_max` bytes. A larger reservation takes the whole pool.
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(PoolState {
            bytes_max: bytes_max.max(1),
            bytes: AtomicUsize::new(0),
            holders: Mutex::default(),
            keepers: AtomicUsize::new(0),
            taken_back: AtomicU64::new(0),
            queue: tokio::sync::Mutex::default(),
            freed: Notify::new(),
            is_waited_for: AtomicBool::new(false),
        }))
    }

    pub fn bytes_max(&self) -> usize {
        self.0.bytes_max
    }

    pub fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    #[cfg(test)]
    pub(crate) fn holders(&self) -> usize {
        self.0.holders.lock().all.len()
    }

    /// Returns the number of live [`Evictable`](crate::Evictable) values, evicted or not.
    pub fn keepers(&self) -> usize {
        self.0.keepers.load(Ordering::Relaxed)
    }

    pub(crate) fn add_keeper(&self) {
        self.0.keepers.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn remove_keeper(&self) {
        self.0.keepers.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the number of evictions so far.
    pub fn taken_back(&self) -> u64 {
        self.0.taken_back.load(Ordering::Relaxed)
    }

    /// Counts an eviction, or a value that was dropped at once because no memory could be reserved for it.
    pub(crate) fn count_taken_back(&self) {
        self.0.taken_back.fetch_add(1, Ordering::Relaxed);
    }

    /// Reserves memory without waiting. Fails if the pool is full, or if a large reservation would overtake a waiter.
    #[must_use]
    pub fn take_now(&self, bytes: usize) -> Option<Reservation> {
        self.take_now_sparing(bytes, None)
    }

    /// Like [`Self::take_now`], but never evicts the holder `own`.
    pub(crate) fn take_now_sparing(&self, bytes: usize, own: Option<u64>) -> Option<Reservation> {
        if bytes > SMALL_BYTES && self.0.queue.try_lock().is_err() {
            return None;
        }
        self.take_or_evict(bytes, own)
    }

    /// Reserves memory even if that exceeds the limit.
    #[must_use]
    pub fn take_anyway(&self, bytes: usize) -> Reservation {
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed);
        Reservation {
            pool: Some(self.clone()),
            bytes,
        }
    }

    /// Waits for memory in FIFO order. To avoid deadlock, the caller must not hold memory that cannot be reclaimed.
    pub async fn take(&self, bytes: usize) -> Reservation {
        self.take_sparing(bytes, None).await
    }

    pub async fn take_within(
        &self,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Reservation, PoolFull> {
        if let Some(hold) = self.take_now(bytes) {
            return Ok(hold);
        }
        let taken = tokio::time::timeout(timeout, self.take(bytes));
        taken.await.map_err(|_| PoolFull)
    }

    /// Like [`Self::take`], but never evicts the holder `own`.
    pub(crate) async fn take_sparing(&self, bytes: usize, own: Option<u64>) -> Reservation {
        let _first = self.0.queue.lock().await;
        loop {
            if let Some(hold) = self.take_or_evict(bytes, own) {
                return hold;
            }
            self.0.is_waited_for.store(true, Ordering::Relaxed);
            let _ = tokio::time::timeout(POLL_INTERVAL, self.0.freed.notified()).await;
        }
    }

    /// Evicts holders, oldest first, until the reservation fits or no holder is evictable.
    fn take_or_evict(&self, bytes: usize, own: Option<u64>) -> Option<Reservation> {
        let bytes = bytes.min(self.0.bytes_max);
        while !self.count(bytes) {
            let (number, oldest) = self.0.holders.lock().select_victim(bytes, self, own)?;
            self.evict(number, &*oldest);
        }
        Some(Reservation {
            pool: Some(self.clone()),
            bytes,
        })
    }

    /// Returns the effective limit, which is lower under memory pressure.
    fn bytes_max_now(&self) -> usize {
        match pressure::is_under_pressure() {
            true => self.0.bytes_max / PRESSURE_DIVISOR,
            false => self.0.bytes_max,
        }
    }

    /// Adds `bytes` to the total if they fit. An empty pool accepts any size.
    fn count(&self, bytes: usize) -> bool {
        let max = match bytes {
            ..=SMALL_BYTES => self.0.bytes_max + self.0.bytes_max / SMALL_DIVISOR,
            _ => self.bytes_max_now(),
        };
        let add = |held: usize| Some(held + bytes).filter(|sum| *sum <= max || held == 0);
        let held = &self.0.bytes;
        held.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .is_ok()
    }

    /// Evicts the oldest holder that has had its memory for its minimum time (`tenure`), if any.
    pub fn take_back_oldest(&self) {
        let oldest = self.0.holders.lock().select_victim(usize::MAX, self, None);
        if let Some((number, oldest)) = oldest {
            self.evict(number, &*oldest);
        }
    }

    /// Evicts holders until the pool is within its effective limit.
    pub(crate) fn relieve(&self) {
        loop {
            let oldest = self.0.holders.lock().select_victim(0, self, None);
            match oldest {
                Some((number, oldest)) => self.evict(number, &*oldest),
                None => return,
            }
        }
    }

    /// Evicts one holder. Call this without the `holders` lock, because the owner may be using the value.
    fn evict(&self, number: u64, memory: &dyn Reclaimable) {
        self.count_taken_back();
        memory.reclaim();
        if memory.pending_bytes() == 0 {
            self.leave(number);
        }
    }

    /// Registers a holder whose memory can be reclaimed, and returns its id.
    pub(crate) fn enter(&self, memory: Arc<dyn Reclaimable>, tenure: Duration) -> u64 {
        let mut holders = self.0.holders.lock();
        let number = holders.next;
        holders.next += 1;
        let holder = Holder {
            since: Instant::now(),
            tenure,
            memory,
        };
        holders.all.insert(number, holder);
        number
    }

    pub(crate) fn renew(&self, number: u64) {
        if let Some(holder) = self.0.holders.lock().all.get_mut(&number) {
            holder.since = Instant::now();
        }
    }

    pub(crate) fn leave(&self, number: u64) {
        let mut holders = self.0.holders.lock();
        holders.all.remove(&number);
        holders.asked.remove(&number);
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

impl Holders {
    /// Selects the oldest holder whose tenure has passed. Returns `None` if pending releases already make room for
    /// `bytes`.
    fn select_victim(
        &mut self,
        bytes: usize,
        pool: &Pool,
        own: Option<u64>,
    ) -> Option<(u64, Arc<dyn Reclaimable>)> {
        let pending_bytes: usize = self
            .asked
            .values()
            .map(|memory| memory.pending_bytes())
            .sum();
        let left = pool.bytes().saturating_sub(pending_bytes);
        if left.saturating_add(bytes) <= pool.bytes_max_now() {
            return None;
        }
        let is_over = |(number, holder): &(&u64, &Holder)| {
            Some(**number) != own && holder.since.elapsed() >= holder.tenure
        };
        let (number, _) = self.all.iter().find(is_over)?;
        let number = *number;
        let memory = self.all.remove(&number)?.memory;
        self.asked.insert(number, Arc::clone(&memory));
        Some((number, memory))
    }
}

impl Reservation {
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn add(&mut self, mut more: Self) {
        if self.pool.is_none() {
            self.pool.clone_from(&more.pool);
        }
        self.bytes += std::mem::take(&mut more.bytes);
    }

    #[must_use]
    pub fn split(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Self {
            pool: self.pool.clone(),
            bytes,
        }
    }

    pub fn shrink_to(&mut self, bytes: usize) {
        drop(self.split(self.bytes.saturating_sub(bytes)));
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(Pool(shared)) = &self.pool
            && self.bytes > 0
        {
            shared.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
            if shared.is_waited_for.swap(false, Ordering::Relaxed) {
                shared.freed.notify_one();
            }
        }
    }
}

impl fmt::Debug for Holders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Holders")
            .field("all", &self.all.len())
            .field("asked", &self.asked.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reservation_that_does_not_fit_waits_and_times_out() {
        let pool = Pool::new(10 * SMALL_BYTES);
        let mut first = pool.take_now(6 * SMALL_BYTES).unwrap();
        let timeout = Duration::from_millis(1);
        let refused = pool.take_within(5 * SMALL_BYTES, timeout).await;
        assert_eq!(refused.unwrap_err(), PoolFull);
        let mut waits = Box::pin(pool.take(5 * SMALL_BYTES));
        assert!(waits.as_mut().now_or_never().is_none());
        // Only small requests overtake a waiter.
        assert!(pool.take_now(2 * SMALL_BYTES).is_none());
        assert!(pool.take_now(SMALL_BYTES).is_some());
        drop(first.split(SMALL_BYTES));
        assert_eq!(waits.await.bytes(), 5 * SMALL_BYTES);
    }

    #[test]
    fn a_small_request_fits_in_a_full_pool() {
        let pool = Pool::new(16 * SMALL_BYTES);
        let _all = pool.take_now(usize::MAX).unwrap();
        assert!(pool.take_now(SMALL_BYTES + 1).is_none());
        let small: Vec<Reservation> = std::iter::from_fn(|| pool.take_now(SMALL_BYTES)).collect();
        assert_eq!(small.len(), 16 / SMALL_DIVISOR);
    }

    #[test]
    fn reservations_can_be_merged_split_and_released() {
        let pool = Pool::new(100);
        let mut hold = Reservation::default();
        for bytes in [0, 30, 20] {
            hold.add(pool.take_now(bytes).unwrap());
        }
        assert_eq!((hold.bytes(), pool.bytes()), (50, 50));
        drop(hold.split(10));
        hold.shrink_to(25);
        hold.shrink_to(70);
        assert_eq!(pool.bytes(), 25);
        drop(hold.split(1000));
        assert_eq!(pool.bytes(), 0);
        drop(hold);
        // A reservation above the limit succeeds when the pool is empty.
        let all = pool.take_now(usize::MAX).unwrap();
        assert_eq!((all.bytes(), pool.bytes()), (100, 100));
    }
}
