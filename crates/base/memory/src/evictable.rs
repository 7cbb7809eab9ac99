//! Cached values that are evicted under memory pressure, and that their owner can recompute.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::pool::{Pool, ReclaimSource, Reservation};

#[derive(Debug)]
pub struct Evictable<T> {
    value: Arc<Mutex<Option<(T, Reservation)>>>,
    entry: Option<Entry>,
}

#[derive(Debug)]
struct Entry {
    pool: Pool,
    /// The value's id among the pool's evictable holders; `None` if no memory could be reserved for the value.
    number: Option<u64>,
}

impl<T: Send> ReclaimSource for Mutex<Option<(T, Reservation)>> {
    fn reclaim(&self) {
        let value = self.lock().take();
        drop(value);
    }

    fn pending_bytes(&self) -> usize {
        0
    }
}

impl Pool {
    /// Stores a value with its reservation. The value may be evicted once `tenure` has passed.
    pub fn keep<T: Send + 'static>(
        &self,
        value: T,
        memory: Reservation,
        tenure: Duration,
    ) -> Evictable<T> {
        let value = Arc::new(Mutex::new(Some((value, memory))));
        let memory = Arc::clone(&value) as Arc<dyn ReclaimSource>;
        let number = self.enter(memory, tenure);
        Evictable {
            value,
            entry: Some(Entry::new(self, Some(number))),
        }
    }

    /// Like [`Self::keep`], but reserves `bytes` itself. The value is evicted immediately if the reservation fails.
    pub fn keep_now<T: Send + 'static>(
        &self,
        value: T,
        bytes: usize,
        tenure: Duration,
    ) -> Evictable<T> {
        match self.take_now(bytes) {
            Some(memory) => self.keep(value, memory, tenure),
            None => {
                self.count_taken_back();
                Evictable {
                    value: Arc::default(),
                    entry: Some(Entry::new(self, None)),
                }
            }
        }
    }
}

impl<T> Evictable<T> {
    pub fn gone() -> Self {
        Self {
            value: Arc::default(),
            entry: None,
        }
    }

    /// Wraps a value that is too small to be worth accounting for. It is never evicted.
    pub fn small(value: T) -> Self {
        Self {
            value: Arc::new(Mutex::new(Some((value, Reservation::default())))),
            entry: None,
        }
    }

    /// Restarts the period during which the value cannot be evicted.
    pub fn renew(&self) {
        if let Some(Entry {
            pool,
            number: Some(number),
        }) = &self.entry
        {
            pool.renew(*number);
        }
    }

    /// Calls `work` with the value. Returns `None` if the value was evicted.
    pub fn with<R>(&self, work: impl FnOnce(&mut T) -> R) -> Option<R> {
        self.value.lock().as_mut().map(|(value, _)| work(value))
    }
}

impl Entry {
    fn new(pool: &Pool, number: Option<u64>) -> Self {
        pool.add_keeper();
        Self {
            pool: pool.clone(),
            number,
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.pool.remove_keeper();
        if let Some(number) = self.number {
            self.pool.leave(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEPT: usize = 100_000;

    fn left<T: Copy>(kept: &Evictable<T>) -> Option<T> {
        kept.with(|value| *value)
    }

    #[test]
    fn the_oldest_holder_is_evicted() {
        let pool = Pool::new(3 * KEPT);
        let keep = |value: i32, bytes| pool.keep_now(value, bytes, Duration::ZERO);
        let [first, second, third] = [1, 2, 3].map(|value| keep(value, KEPT));
        assert_eq!(pool.bytes(), 3 * KEPT);
        drop(second);
        let fourth = keep(4, KEPT);
        assert_eq!(left(&first), Some(1));
        let fifth = keep(5, 2 * KEPT);
        let all = [&first, &third, &fourth, &fifth].map(left);
        assert_eq!(all, [None, None, Some(4), Some(5)]);
        assert_eq!((pool.bytes(), pool.taken_back()), (3 * KEPT, 2));
        assert_eq!((pool.holders(), pool.keepers()), (2, 4));
        drop((first, third, fourth, fifth));
        assert_eq!((pool.bytes(), pool.holders(), pool.keepers()), (0, 0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn no_holder_is_evicted_during_its_tenure() {
        let pool = Pool::new(KEPT);
        let hour = Duration::from_secs(3600);
        let first = pool.keep_now(1, KEPT, hour);
        let second = pool.keep_now(2, KEPT, hour);
        assert_eq!([&first, &second].map(left), [Some(1), None]);
        assert_eq!(pool.keepers(), 2);
        drop(first);
        let memory = pool.take(KEPT).await;
        let third = pool.keep(3, memory, hour);
        assert_eq!(left(&third), Some(3));
        tokio::time::advance(hour).await;
        let fourth = pool.keep_now(4, KEPT, hour);
        assert_eq!([&third, &fourth].map(left), [None, Some(4)]);
    }
}
