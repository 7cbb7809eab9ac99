//! The rule that stops the largest users from taking the last part of a shared budget.
//!
//! The more a user would hold, the more it must leave free. This is a dynamic threshold (Choudhury and Hahne, 1998). It uses a
//! square root, so that a useful part remains even if a second and a third user take all they can.

use crate::{Quota, Tenant, TenantRegistry};

/// A user who would hold the whole budget must leave this fraction of it.
const RESERVE_DIVISOR: u128 = 32;
/// A user who holds less than this fraction of a budget may also take from the part that is not [open](Budget::open).
const SMALL_USER_DIVISOR: usize = 16;
/// A budget counts as full when its largest user has less than this fraction of it left.
const FULL_DIVISOR: usize = 100;

/// The present state of a limit that all users of a node share, in objects or in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget {
    pub capacity: usize,
    pub free: usize,
    /// The part of `free` that any request may take. A memory pool keeps the rest for the growth of existing objects.
    pub open: usize,
}

/// A budget as operators see it.
#[derive(Debug, Clone)]
pub struct BudgetUsage {
    pub name: &'static str,
    pub capacity: usize,
    pub used: usize,
    pub is_bytes: bool,
    /// True if the largest user is refused, or soon will be.
    pub is_full: bool,
    pub largest: Tenant,
    /// The amount that `largest` holds.
    pub held: usize,
}

impl Budget {
    pub const UNLIMITED: Self = Self::new(usize::MAX, 0);

    pub const fn new(capacity: usize, used: usize) -> Self {
        let free = capacity.saturating_sub(used);
        Self {
            capacity,
            free,
            open: free,
        }
    }

    #[must_use]
    pub const fn with_open(self, open: usize) -> Self {
        Self { open, ..self }
    }

    /// Notes that an object was evicted.
    pub const fn release(&mut self, amount: usize) {
        self.free = self.free.saturating_add(amount);
        self.open = self.open.saturating_add(amount);
    }

    /// Returns the amount that a user who holds `held` may add.
    pub(crate) fn room(self, held: usize) -> usize {
        let at_most = held.saturating_add(self.free).min(self.capacity);
        let kept = (at_most as u128 * self.capacity as u128).isqrt() / RESERVE_DIVISOR;
        let fair = self.free.saturating_sub(kept as usize);
        let as_small_user = (self.capacity / SMALL_USER_DIVISOR).saturating_sub(held);
        fair.min(self.open.max(as_small_user))
    }

    /// Describes a budget of objects.
    pub fn count_usage(
        self,
        name: &'static str,
        quota: Quota,
        tenants: &dyn TenantRegistry,
    ) -> BudgetUsage {
        let largest = tenants.largest(&|it| it.count(quota));
        self.usage(name, false, largest.count(quota), largest)
    }

    /// Describes a budget of memory.
    pub fn byte_usage(
        self,
        name: &'static str,
        quota: Quota,
        tenants: &dyn TenantRegistry,
    ) -> BudgetUsage {
        let largest = tenants.largest(&|it| it.bytes(quota));
        let budget = largest.without_tenants(quota, self);
        budget.usage(name, true, largest.bytes(quota), largest)
    }

    /// Describes a budget of which `largest` holds `held`.
    pub fn usage(
        self,
        name: &'static str,
        is_bytes: bool,
        held: usize,
        largest: Tenant,
    ) -> BudgetUsage {
        let used = self.capacity.saturating_sub(self.free);
        BudgetUsage {
            name,
            capacity: self.capacity,
            used,
            is_bytes,
            is_full: self.open.min(self.room(held)) <= self.capacity / FULL_DIVISOR,
            largest,
            // The same user's objects of another kind may count too, such as its MQTT connections.
            held: held.min(used),
        }
    }
}
