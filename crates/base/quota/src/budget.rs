//! The rule that stops the heaviest users from exhausting a shared budget.
//!
//! The more a user would hold, the more of the budget it must leave free. This is a dynamic threshold (Choudhury and
//! Hahne, 1998). The threshold uses a square root, so that a useful part of the budget remains even if a second and a
//! third user take all they can.

use crate::{Quota, Tenant, TenantRegistry};

/// A user who tries to take the whole budget must leave this fraction (1/n) of it free.
const RESERVE_DIVISOR: u128 = 32;
/// A user who holds less than this fraction (1/n) of a budget is not limited to the [open](Budget::open) part, and may
/// also take from the rest of the free space.
const SMALL_USER_DIVISOR: usize = 16;
/// A budget counts as full when its largest user can add no more than this fraction (1/n) of the capacity.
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
    /// True if the requests of the user who holds the most are being refused, or soon will be.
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

    /// Returns `amount` to the budget, after an object was evicted.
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

    /// Returns the usage report of a budget that counts objects.
    pub fn count_usage(
        self,
        name: &'static str,
        quota: Quota,
        tenants: &dyn TenantRegistry,
    ) -> BudgetUsage {
        let largest = tenants.largest(&|it| it.count(quota));
        self.usage(name, false, largest.count(quota), largest)
    }

    /// Returns the usage report of a budget that counts bytes.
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

    /// Returns the usage report of a budget whose heaviest user, `largest`, holds the amount `held`.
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
            // Clamp to `used`, because `held` may include the user's objects of another kind, such as its MQTT
            // connections.
            held: held.min(used),
        }
    }
}
