//! A budget for state that cannot wait for memory, such as the tables of partitions or the open messages of queues.
//!
//! Any holder may grow until three quarters are in use. The last quarter is divided equally, so a holder that needs little
//! is not stopped by those that need much.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The pool reserves this fraction for small holders.
const RESERVE_DIVISOR: usize = 4;

#[derive(Debug)]
pub struct FairPool {
    capacity: usize,
    used: AtomicUsize,
    /// The number of shares that are not empty.
    holders: AtomicUsize,
}

/// One holder's part of a [`FairPool`]. Released when dropped.
#[derive(Debug)]
pub struct PoolShare {
    pool: Arc<FairPool>,
    bytes: usize,
}

impl FairPool {
    pub fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self {
            capacity,
            used: AtomicUsize::new(0),
            holders: AtomicUsize::new(0),
        })
    }

    pub fn share(self: &Arc<Self>) -> PoolShare {
        PoolShare {
            pool: Arc::clone(self),
            bytes: 0,
        }
    }

    pub const fn capacity(&self) -> usize {
        self.capacity
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns the bytes that are left for any holder.
    pub fn unreserved(&self) -> usize {
        (self.capacity - self.reserve()).saturating_sub(self.used())
    }

    const fn reserve(&self) -> usize {
        self.capacity / RESERVE_DIVISOR
    }
}

impl PoolShare {
    /// Records the holder's size. Never fails: a holder asks for [`Self::room`] before it grows.
    pub fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if before != bytes {
            let change = |now: usize, before: usize| now.wrapping_sub(before);
            self.pool.used.fetch_add(change(bytes, before), Relaxed);
            let holders = change((bytes > 0).into(), (before > 0).into());
            self.pool.holders.fetch_add(holders, Relaxed);
        }
    }

    /// Returns the bytes by which the holder may grow.
    pub fn room(&self) -> usize {
        let free = self.pool.capacity.saturating_sub(self.pool.used());
        let reserved = self.part_of(self.pool.reserve()).saturating_sub(self.bytes);
        self.pool.unreserved().max(reserved.min(free))
    }

    /// Returns true if the holder should free what it can spare: the pool is half full, and this is not a small part.
    pub fn should_shrink(&self) -> bool {
        self.pool.used() > self.pool.capacity / 2 && self.bytes > self.part_of(self.pool.reserve())
    }

    /// Returns true if the pool is over its capacity, and this holder has more than an equal part of it.
    pub fn is_overdrawn(&self) -> bool {
        self.pool.used() > self.pool.capacity && self.bytes > self.part_of(self.pool.capacity)
    }

    fn part_of(&self, bytes: usize) -> usize {
        let holders = self.pool.holders.load(Relaxed) + usize::from(self.bytes == 0);
        bytes / holders.max(1)
    }
}

impl Drop for PoolShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_holder_leaves_room_for_small_ones() {
        let pool = FairPool::new(1200);
        let (mut large, mut small) = (pool.share(), pool.share());
        assert_eq!(large.room(), 900);
        large.set(900);
        assert_eq!((large.room(), small.room()), (0, 150));
        small.set(100);
        assert_eq!((small.room(), pool.share().room()), (50, 100));
        assert!(large.should_shrink() && !small.should_shrink());
        assert!(!large.is_overdrawn());
        large.set(1101);
        assert!(large.is_overdrawn() && !small.is_overdrawn());
        assert_eq!(small.room(), 0);
        drop(large);
        assert_eq!((pool.used(), small.room()), (100, 800));
    }
}
