//! Values that their owner can make again, and that are forgotten when others need the memory.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::pool::{GiveBack, Hold, Pool};

/// A value that may be gone when it is needed again.
#[derive(Debug)]
pub struct Kept<T> {
    value: Arc<Mutex<Option<(T, Hold)>>>,
    entry: Option<Entry>,
}

/// Counts among the pool's keepers until this is dropped.
#[derive(Debug)]
struct Entry {
    pool: Pool,
    /// Its number among the holders, if it got memory.
    number: Option<u64>,
}

impl<T: Send> GiveBack for Mutex<Option<(T, Hold)>> {
    fn give_back(&self) {
        let value = self.lock().take();
        drop(value);
    }

    fn coming(&self) -> usize {
        0
    }
}

impl Pool {
    /// Keeps a value that takes this memory for at least `tenure`, and then until others need it.
    pub fn keep<T: Send + 'static>(&self, value: T, memory: Hold, tenure: Duration) -> Kept<T> {
        let value = Arc::new(Mutex::new(Some((value, memory))));
        let memory = Arc::clone(&value) as Arc<dyn GiveBack>;
        let number = self.enter(memory, tenure);
        Kept {
            value,
            entry: Some(Entry::new(self, Some(number))),
        }
    }

    /// The same for a value that takes `bytes`. It is gone at once if it does not fit.
    pub fn keep_now<T: Send + 'static>(&self, value: T, bytes: usize, tenure: Duration) -> Kept<T> {
        match self.take_now(bytes) {
            Some(memory) => self.keep(value, memory, tenure),
            None => {
                self.count_taken_back();
                Kept {
                    value: Arc::default(),
                    entry: Some(Entry::new(self, None)),
                }
            }
        }
    }
}

impl<T> Kept<T> {
    /// A value that is gone already.
    #[must_use]
    pub fn gone() -> Self {
        Self {
            value: Arc::default(),
            entry: None,
        }
    }

    /// A value that takes too little memory to be counted, and stays.
    pub fn small(value: T) -> Self {
        Self {
            value: Arc::new(Mutex::new(Some((value, Hold::default())))),
            entry: None,
        }
    }

    /// Keeps it for another moment.
    pub fn renew(&self) {
        if let Some(Entry {
            pool,
            number: Some(number),
        }) = &self.entry
        {
            pool.renew(*number);
        }
    }

    /// Works with the value, unless it is gone.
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

    fn left<T: Copy>(kept: &Kept<T>) -> Option<T> {
        kept.with(|value| *value)
    }

    #[test]
    fn who_has_had_memory_longest_loses_it() {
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

    #[tokio::test]
    async fn every_holder_keeps_its_memory_for_a_moment() {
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
    }
}
