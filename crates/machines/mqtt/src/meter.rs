//! Tracks the memory of the messages that are on their way to subscribers.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use quota::Tenant;

use crate::SharedMessage;

/// The number of users who may exceed the capacity at the same time.
const OVERDRAFTS_MAX: usize = 8;

/// A counter of the memory that a node's [`SharedMessage`]s and subscriber inboxes use. Clones share the count.
#[derive(Debug, Clone)]
pub struct MemoryMeter {
    totals: Arc<Totals>,
    overdraft: Option<Arc<OverdraftSlot>>,
}

#[derive(Debug, Default)]
struct Totals {
    used: AtomicUsize,
    capacity: usize,
    /// The users that currently have an overdraft, identified by the memory address of their names. Zero marks a free
    /// slot.
    overdrawn_by: [AtomicUsize; OVERDRAFTS_MAX],
}

/// One user's entry in `Totals::overdrawn_by`, which is freed on drop.
#[derive(Debug)]
struct OverdraftSlot {
    totals: Arc<Totals>,
    slot: usize,
    /// Keeps the user's name allocated, so that no other name gets the address that identifies this user.
    _tenant: Tenant,
}

impl MemoryMeter {
    pub fn new(capacity: usize) -> Self {
        let totals = Totals {
            capacity,
            ..Totals::default()
        };
        Self {
            totals: Arc::new(totals),
            overdraft: None,
        }
    }

    /// Grants an overdraft: returns a meter with which a user may hold the messages of one read even though memory is
    /// exhausted.
    ///
    /// The user gets no further overdraft until those messages are dropped. So one user's slow subscribers cannot block
    /// the subscribers of other users.
    pub fn overdraw(&self, tenant: &Tenant) -> Option<Self> {
        let id = tenant.name()?.as_ptr().addr();
        let slots = &self.totals.overdrawn_by;
        if slots.iter().any(|it| it.load(Relaxed) == id) {
            return None;
        }
        let take = |slot: &AtomicUsize| slot.compare_exchange(0, id, Relaxed, Relaxed).is_ok();
        let overdraft = OverdraftSlot {
            slot: slots.iter().position(take)?,
            totals: Arc::clone(&self.totals),
            _tenant: tenant.clone(),
        };
        Some(Self {
            totals: Arc::clone(&self.totals),
            overdraft: Some(Arc::new(overdraft)),
        })
    }

    pub const fn is_overdraft(&self) -> bool {
        self.overdraft.is_some()
    }

    pub fn used(&self) -> usize {
        self.totals.used.load(Relaxed)
    }

    pub fn is_full(&self) -> bool {
        self.used() >= self.totals.capacity
    }

    pub fn has_twice_its_capacity(&self) -> bool {
        self.used() / 2 >= self.totals.capacity
    }

    /// Returns true if memory is so low that slow subscribers must release theirs.
    pub fn is_short(&self) -> bool {
        self.used() >= self.totals.capacity / 4 * 3
    }

    /// Returns true if the memory is used up even without `entry`. The entry is already counted, and would otherwise
    /// block its own delivery.
    pub(crate) fn is_full_without(&self, entry: &SharedMessage) -> bool {
        self.used().saturating_sub(entry.size()) >= self.totals.capacity
    }

    pub(crate) fn is_ample(&self) -> bool {
        self.used() < self.totals.capacity / 2
    }

    pub(crate) fn add(&self, bytes: usize) {
        self.totals.used.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn remove(&self, bytes: usize) {
        self.totals.used.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for OverdraftSlot {
    fn drop(&mut self) {
        if let Some(slot) = self.totals.overdrawn_by.get(self.slot) {
            slot.store(0, Relaxed);
        }
    }
}
