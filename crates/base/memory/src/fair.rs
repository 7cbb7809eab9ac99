//! A memory budget for long-lived state that cannot wait for memory to become free, such as the tables of partitions or
//! the open messages of queues.
//!
//! Each object has a *share* of the pool, and each share belongs to a *holder*, such as a user. Any holder may grow
//! until only the reserve is left, which is a quarter of the pool by default. The free part of the reserve is divided
//! equally among the holders, so large holders cannot starve a small one. The division is per holder, not per share.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use sorted::SortedMap;

/// By default, the reserve for small holders is the pool's capacity divided by this.
const RESERVE_DIVISOR: usize = 4;
/// [`PoolShare::room_with_overdraft`] lets any holder use this fraction (1/n) of the reserve.
const OVERDRAFT_DIVISOR: usize = 4;

#[derive(Debug)]
pub struct FairPool {
    capacity: usize,
    reserve: usize,
    used: AtomicUsize,
    /// The number of shares that are not empty.
    shares: AtomicUsize,
    /// The number of holders that are not empty.
    holders: AtomicUsize,
    named: Mutex<SortedMap<Box<str>, Weak<PoolAccount>>>,
}

/// A holder in the pool: the owner of a group of shares, such as the shares of one user's partitions.
#[derive(Debug)]
pub struct PoolAccount {
    pool: Arc<FairPool>,
    name: Option<Box<str>>,
    bytes: AtomicUsize,
}

/// One object's part of a [`FairPool`]. Released when dropped.
#[derive(Debug)]
pub struct PoolShare {
    holder: Arc<PoolAccount>,
    bytes: usize,
}

impl FairPool {
    pub fn new(capacity: usize) -> Arc<Self> {
        let reserve = capacity / RESERVE_DIVISOR;
        Self::with_reserve(capacity - reserve, reserve)
    }

    /// Creates a pool in which any holder may take `open` bytes. A further `reserve` bytes are kept for small holders.
    pub fn with_reserve(open: usize, reserve: usize) -> Arc<Self> {
        Arc::new(Self {
            capacity: open + reserve,
            reserve,
            used: AtomicUsize::new(0),
            shares: AtomicUsize::new(0),
            holders: AtomicUsize::new(0),
            named: Mutex::default(),
        })
    }

    /// Returns a share that belongs to a new, unnamed holder.
    pub fn share(self: &Arc<Self>) -> PoolShare {
        self.new_holder(None).share()
    }

    /// Returns the holder with this name, and creates it if necessary.
    pub fn holder(self: &Arc<Self>, name: &str) -> Arc<PoolAccount> {
        let mut named = self.named.lock();
        named.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let holder = self.new_holder(Some(name.into()));
            named.insert(name.into(), Arc::downgrade(&holder));
            holder
        })
    }

    /// Returns the name and the size of the largest named holder.
    pub fn largest(&self) -> Option<(Box<str>, usize)> {
        // The holders are collected so that they are dropped after the lock is released: dropping a holder takes the
        // lock.
        let all = Vec::from_iter(self.named.lock().values().filter_map(Weak::upgrade));
        let largest = all.iter().max_by_key(|it| it.bytes())?;
        Some((largest.name.clone()?, largest.bytes()))
    }

    pub const fn capacity(&self) -> usize {
        self.capacity
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns the free bytes outside the reserve, which any holder may take.
    pub fn unreserved(&self) -> usize {
        (self.capacity - self.reserve).saturating_sub(self.used())
    }

    fn new_holder(self: &Arc<Self>, name: Option<Box<str>>) -> Arc<PoolAccount> {
        Arc::new(PoolAccount {
            pool: Arc::clone(self),
            name,
            bytes: AtomicUsize::new(0),
        })
    }
}

impl PoolAccount {
    pub fn share(self: &Arc<Self>) -> PoolShare {
        PoolShare {
            holder: Arc::clone(self),
            bytes: 0,
        }
    }

    fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Divides `bytes` equally among the non-empty holders. This holder is counted even if it is empty.
    fn part_of(&self, bytes: usize) -> usize {
        let holders = self.pool.holders.load(Relaxed);
        bytes / holders.wrapping_add((self.bytes() == 0).into()).max(1)
    }
}

impl Drop for PoolAccount {
    fn drop(&mut self) {
        if let Some(name) = &self.name {
            let mut named = self.pool.named.lock();
            // A new holder may have taken the name.
            if named.get(name).is_some_and(|it| it.strong_count() == 0) {
                named.remove(name);
            }
        }
    }
}

impl PoolShare {
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records the object's size. Never fails, because the caller checks [`Self::room`] before the object grows.
    pub fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if before != bytes {
            let pool = &self.holder.pool;
            let change = bytes.wrapping_sub(before);
            pool.used.fetch_add(change, Relaxed);
            let held = self.holder.bytes.fetch_add(change, Relaxed);
            count_if_not_empty(&pool.shares, before, bytes);
            count_if_not_empty(&pool.holders, held, held.wrapping_add(change));
        }
    }

    /// Returns the bytes by which the object may grow.
    pub fn room(&self) -> usize {
        let pool = &self.holder.pool;
        let held = self.holder.bytes();
        let free = pool.capacity.saturating_sub(pool.used());
        // Divide only the free part of the reserve. If each new holder could take an equal part of the whole reserve,
        // holders that arrive one after another would exhaust it.
        let part = self.holder.part_of(pool.reserve.min(free + held));
        pool.unreserved().max(part.saturating_sub(held))
    }

    /// Like [`room`](Self::room), but includes a part of the reserve. This is for growth that can no longer be refused.
    pub fn room_with_overdraft(&self) -> usize {
        let pool = &self.holder.pool;
        let limit = pool.capacity - pool.reserve + pool.reserve / OVERDRAFT_DIVISOR;
        self.room().max(limit.saturating_sub(pool.used()))
    }

    /// Returns true if this share's holder is *small*: it uses no more than the reserve divided equally among all
    /// holders.
    pub fn has_small_holder(&self) -> bool {
        self.holder.bytes() <= self.holder.part_of(self.holder.pool.reserve)
    }

    /// Returns true if the pool is not full, and this share is smaller than the reserve divided equally among all
    /// shares. The size of the share's holder does not matter.
    pub fn fits_reserve(&self) -> bool {
        let pool = &self.holder.pool;
        pool.used() < pool.capacity && self.bytes < pool.reserve / pool.shares.load(Relaxed).max(1)
    }

    /// Returns true if the object should free the memory that it can spare. That is the case when the pool is half
    /// full, unless the object's holder is small.
    pub fn should_shrink(&self) -> bool {
        let pool = &self.holder.pool;
        pool.used() > pool.capacity / 2 && !self.has_small_holder()
    }

    /// Returns true if the pool is over its capacity, this share exceeds an equal part of that capacity, and its holder
    /// is not small.
    pub fn is_overdrawn(&self) -> bool {
        let pool = &self.holder.pool;
        pool.used() > pool.capacity
            && self.bytes > pool.capacity / pool.shares.load(Relaxed).max(1)
            && !self.has_small_holder()
    }
}

impl Drop for PoolShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

fn count_if_not_empty(count: &AtomicUsize, before: usize, after: usize) {
    let change = usize::from(after > 0).wrapping_sub((before > 0).into());
    if change != 0 {
        count.fetch_add(change, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_holder_leaves_room_for_small_ones() {
        let pool = FairPool::new(1200);
        let mut large = pool.share();
        let mut small = pool.share();
        assert_eq!(large.room(), 900);
        large.set(900);
        assert_eq!((large.room(), small.room()), (0, 150));
        assert_eq!(large.room_with_overdraft(), 75);
        small.set(100);
        assert_eq!((small.room(), pool.share().room()), (50, 66));
        assert!(large.should_shrink() && !small.should_shrink());
        assert!(!large.is_overdrawn());
        large.set(1101);
        assert!(large.is_overdrawn() && !small.is_overdrawn());
        assert_eq!(small.room(), 0);
        drop(large);
        assert_eq!((pool.used(), small.room()), (100, 800));
    }

    #[test]
    fn neither_many_shares_nor_many_holders_use_up_the_reserve() {
        for (is_one_holder, room) in [(true, 150_000), (false, 29)] {
            let pool = FairPool::new(1_200_000);
            let shares = Vec::from_iter((0..100).map(|number| {
                let name = if is_one_holder { 0 } else { number };
                let mut share = pool.holder(&name.to_string()).share();
                share.set(share.room());
                share
            }));
            assert_eq!(pool.holder("other").share().room(), room);
            assert_eq!(pool.largest(), Some(("0".into(), 900_000)));
            drop(shares);
            assert_eq!((pool.used(), pool.named.lock().len()), (0, 0));
        }
    }
}
