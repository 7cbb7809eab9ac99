//! Memory for one purpose: how much is held, and who gives some back when others need it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::pressure;

/// Requests for at most this overtake larger ones, and may exceed the limit.
pub(crate) const SMALL_BYTES: usize = 64 * 1024;
/// The part of a pool that is added for them.
const SMALL_PART: usize = 8;
/// The part that is left for the others while the process is short of memory.
const SHORT_PART: usize = 4;
/// How often the first waiter checks whether a holder has had memory for long enough.
const PAUSE: Duration = Duration::from_millis(5);

/// Memory for one purpose. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Pool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    bytes_max: usize,
    bytes: AtomicUsize,
    holders: Mutex<Holders>,
    /// Values that are kept, or were until others needed the memory.
    keepers: AtomicUsize,
    /// How often a holder had to give memory back.
    taken_back: AtomicU64,
    /// Held by the first waiter.
    line: tokio::sync::Mutex<()>,
    /// Notified when memory is given back while there are waiters.
    freed: Notify,
    is_waited_for: AtomicBool,
}

/// Pools that the whole process knows, for as long as they are in use.
pub(crate) struct Known(Mutex<Vec<Weak<Shared>>>);

/// Holders that can give memory back, in the order in which they came.
#[derive(Default)]
struct Holders {
    next: u64,
    all: BTreeMap<u64, Holder>,
    /// Holders that were asked and have yet to give it back.
    asked: BTreeMap<u64, Arc<dyn GiveBack>>,
}

struct Holder {
    since: Instant,
    /// How long it has its memory at least.
    tenure: Duration,
    memory: Arc<dyn GiveBack>,
}

/// Memory that can be taken back.
pub(crate) trait GiveBack: Send + Sync {
    /// Frees it, or tells its owner to do so.
    fn give_back(&self);

    /// Bytes that its owner will free soon, once it was told.
    fn coming(&self) -> usize;
}

/// Others have the memory, and did not give it back in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Full;

/// Memory that is counted until this is dropped. The default is none.
#[derive(Debug, Default)]
pub struct Hold {
    pool: Option<Pool>,
    bytes: usize,
}

impl Pool {
    /// For at most this many bytes. A larger request gets the whole pool.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Shared {
            bytes_max: bytes_max.max(1),
            bytes: AtomicUsize::new(0),
            holders: Mutex::default(),
            keepers: AtomicUsize::new(0),
            taken_back: AtomicU64::new(0),
            line: tokio::sync::Mutex::default(),
            freed: Notify::new(),
            is_waited_for: AtomicBool::new(false),
        }))
    }

    /// Its limit.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        self.0.bytes_max
    }

    /// Bytes held now.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// How many hold memory that can be taken back.
    #[cfg(test)]
    pub(crate) fn holders(&self) -> usize {
        self.0.holders.lock().all.len()
    }

    /// How many want to keep a value, whether they have the memory for it or not.
    #[must_use]
    pub fn keepers(&self) -> usize {
        self.0.keepers.load(Ordering::Relaxed)
    }

    pub(crate) fn add_keeper(&self) {
        self.0.keepers.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn remove_keeper(&self) {
        self.0.keepers.fetch_sub(1, Ordering::Relaxed);
    }

    /// How often memory was taken back.
    #[must_use]
    pub fn taken_back(&self) -> u64 {
        self.0.taken_back.load(Ordering::Relaxed)
    }

    /// Counts something that found no memory as if it had been taken back.
    pub(crate) fn count_taken_back(&self) {
        self.0.taken_back.fetch_add(1, Ordering::Relaxed);
    }

    /// Memory, unless others have it or wait for it.
    #[must_use]
    pub fn take_now(&self, bytes: usize) -> Option<Hold> {
        self.take_now_besides(bytes, None)
    }

    /// The same for the holder with this number, which is not asked for its own.
    pub(crate) fn take_now_besides(&self, bytes: usize, own: Option<u64>) -> Option<Hold> {
        if bytes > SMALL_BYTES && self.0.line.try_lock().is_err() {
            return None;
        }
        self.take_or_ask(bytes, own)
    }

    /// Counts memory that is taken even beyond the limit.
    #[must_use]
    pub fn take_anyway(&self, bytes: usize) -> Hold {
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed);
        Hold {
            pool: Some(self.clone()),
            bytes,
        }
    }

    /// Waits for memory, first come, first served. The caller must hold none that it does not give back when asked, or two
    /// could wait for each other.
    pub async fn take(&self, bytes: usize) -> Hold {
        self.take_besides(bytes, None).await
    }

    /// The same, for at most `patience`.
    ///
    /// # Errors
    /// When there was none in time.
    pub async fn take_within(&self, bytes: usize, patience: Duration) -> Result<Hold, Full> {
        if let Some(hold) = self.take_now(bytes) {
            return Ok(hold);
        }
        let taken = tokio::time::timeout(patience, self.take(bytes));
        taken.await.map_err(|_| Full)
    }

    /// Waits for the holder with this number, which is not asked for its own.
    pub(crate) async fn take_besides(&self, bytes: usize, own: Option<u64>) -> Hold {
        let _first = self.0.line.lock().await;
        loop {
            if let Some(hold) = self.take_or_ask(bytes, own) {
                return hold;
            }
            self.0.is_waited_for.store(true, Ordering::Relaxed);
            let _ = tokio::time::timeout(PAUSE, self.0.freed.notified()).await;
        }
    }

    /// Asks one holder after the other for memory, until there is enough or all others are too new.
    fn take_or_ask(&self, bytes: usize, own: Option<u64>) -> Option<Hold> {
        let bytes = bytes.min(self.0.bytes_max);
        while !self.count(bytes) {
            let (number, oldest) = self.0.holders.lock().ask_oldest(bytes, self, own)?;
            self.take_back(number, &*oldest);
        }
        Some(Hold {
            pool: Some(self.clone()),
            bytes,
        })
    }

    /// Less than the limit while the process is short of memory, but enough for one that wants much.
    fn bytes_max_now(&self) -> usize {
        match pressure::is_short() {
            true => self.0.bytes_max / SHORT_PART,
            false => self.0.bytes_max,
        }
    }

    /// Counts more bytes if they fit.
    fn count(&self, bytes: usize) -> bool {
        let max = match bytes {
            ..=SMALL_BYTES => self.0.bytes_max + self.0.bytes_max / SMALL_PART,
            _ => self.bytes_max_now(),
        };
        let add = |held: usize| Some(held + bytes).filter(|sum| *sum <= max || held == 0);
        let held = &self.0.bytes;
        held.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .is_ok()
    }

    /// Takes the oldest holder's memory back, if anybody has had some for long enough.
    pub fn take_back_oldest(&self) {
        let oldest = self.0.holders.lock().ask_oldest(usize::MAX, self, None);
        if let Some((number, oldest)) = oldest {
            self.take_back(number, &*oldest);
        }
    }

    /// Takes memory back until the pool keeps to its limit of this moment.
    pub(crate) fn relieve(&self) {
        loop {
            let oldest = self.0.holders.lock().ask_oldest(0, self, None);
            match oldest {
                Some((number, oldest)) => self.take_back(number, &*oldest),
                None => return,
            }
        }
    }

    /// Not under the lock: its owner may be using it.
    fn take_back(&self, number: u64, memory: &dyn GiveBack) {
        self.count_taken_back();
        memory.give_back();
        if memory.coming() == 0 {
            self.leave(number);
        }
    }

    /// Adds a holder that can give memory back, and returns its number.
    pub(crate) fn enter(&self, memory: Arc<dyn GiveBack>, tenure: Duration) -> u64 {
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

    /// Its time begins again.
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

impl Known {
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
    /// The first whose time is over, unless enough memory is on its way for a request of `bytes`.
    fn ask_oldest(
        &mut self,
        bytes: usize,
        pool: &Pool,
        own: Option<u64>,
    ) -> Option<(u64, Arc<dyn GiveBack>)> {
        let coming: usize = self.asked.values().map(|memory| memory.coming()).sum();
        let left = pool.bytes().saturating_sub(coming);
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

impl Hold {
    /// How many bytes it counts.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the memory of another one of the same pool.
    pub fn add(&mut self, mut more: Self) {
        if self.pool.is_none() {
            self.pool.clone_from(&more.pool);
        }
        self.bytes += std::mem::take(&mut more.bytes);
    }

    /// Takes this many bytes out of it, or all that there are.
    #[must_use]
    pub fn split(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Self {
            pool: self.pool.clone(),
            bytes,
        }
    }

    /// Gives back what is more than this many bytes.
    pub fn shrink_to(&mut self, bytes: usize) {
        drop(self.split(self.bytes.saturating_sub(bytes)));
    }
}

impl Drop for Hold {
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

    #[tokio::test]
    async fn what_does_not_fit_waits_and_is_refused_in_the_end() {
        let pool = Pool::new(10 * SMALL_BYTES);
        let mut first = pool.take_now(6 * SMALL_BYTES).unwrap();
        let patience = Duration::from_millis(1);
        let refused = pool.take_within(5 * SMALL_BYTES, patience).await;
        assert_eq!(refused.unwrap_err(), Full);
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
        let small: Vec<Hold> = std::iter::from_fn(|| pool.take_now(SMALL_BYTES)).collect();
        assert_eq!(small.len(), 16 / SMALL_PART);
    }

    #[test]
    fn holds_are_joined_split_and_given_back() {
        let pool = Pool::new(100);
        let mut hold = Hold::default();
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
        // More than everything is served alone, not never.
        let all = pool.take_now(usize::MAX).unwrap();
        assert_eq!((all.bytes(), pool.bytes()), (100, 100));
    }
}
