//! One user's totals and limits on a node.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::fmt;
use core::sync::atomic::{AtomicIsize, AtomicU64, AtomicUsize, Ordering::Relaxed};
use core::time::Duration;

use model::Instant;

use crate::{Budget, Quota, Quotas, Shortage, UNLIMITED};

/// The burst allowance. An idle user may transfer this much time's worth of its rate limit without delay.
const BURST: Duration = Duration::from_secs(1);
/// The memory used by a tenant and its registry entry, excluding the copy of the name that each of them holds.
const TENANT_BYTES: usize = 420;
/// The first bytes of [`TenantMemory`] in each pool are free. Only the excess over this amount reduces the pool's
/// budget.
const UNCOUNTED_BYTES: isize = 512 << 10;

/// A user as the holder of resources. Cheap to clone.
///
/// The default tenant represents the node itself, clients that use the node's token, and the clients of a cluster
/// without logins. It has no limits, and nothing is charged to it.
#[derive(Clone, Default)]
pub struct Tenant(Option<Arc<TenantState>>);

struct TenantState {
    name: Box<str>,
    counts: [AtomicUsize; Quota::COUNT],
    bytes: [AtomicUsize; Quota::COUNT],
    limits: [AtomicU64; Quota::COUNT],
    /// The state of the inbound and the outbound rate limit (GCRA): the time, in nanoseconds, by which the permitted
    /// rate will have covered all bytes transferred so far.
    busy_until: [AtomicU64; 2],
    memory: TenantMemory,
}

/// The memory that the [`Tenant`] objects themselves use. A tenant's size is charged to each pool in which it holds
/// anything, and reduces the room in that pool. Tenants must be counted because a JWT issuer can name a new user for
/// each object. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct TenantMemory(Arc<[AtomicIsize; Quota::COUNT]>);

/// The tenants of a node.
pub trait TenantRegistry: fmt::Debug + Send + Sync {
    /// Returns the tenant of a user. `None` selects the tenant of anonymous clients. An empty name selects the default
    /// tenant.
    fn of(&self, user: Option<&str>) -> Tenant;

    /// Returns the tenant with the largest amount, or the default tenant if every amount is zero.
    fn largest(&self, amount: &dyn Fn(&Tenant) -> usize) -> Tenant;
}

impl Tenant {
    pub fn new(name: &str, quotas: &Quotas, memory: TenantMemory) -> Self {
        let this = Self(Some(Arc::new(TenantState {
            name: name.into(),
            counts: Default::default(),
            bytes: Default::default(),
            limits: Default::default(),
            busy_until: Default::default(),
            memory,
        })));
        this.set_quotas(quotas);
        this
    }

    #[inline]
    pub fn name(&self) -> Option<&str> {
        self.0.as_ref().map(|it| &*it.name)
    }

    /// Returns true if nothing else refers to the tenant.
    pub fn is_unused(&self) -> bool {
        self.0.as_ref().is_none_or(|it| Arc::strong_count(it) == 1)
    }

    pub fn set_quotas(&self, quotas: &Quotas) {
        let Some(totals) = &self.0 else { return };
        for quota in Quota::ALL {
            let limit = quotas.get(quota).unwrap_or(UNLIMITED);
            if quota.of(&totals.limits).swap(limit, Relaxed) != limit
                && let Some(until) = totals.busy_until(quota)
            {
                until.store(0, Relaxed);
            }
        }
    }

    #[inline]
    pub fn limit(&self, quota: Quota) -> Option<u64> {
        let limit = quota.of(&self.0.as_ref()?.limits).load(Relaxed);
        (limit != UNLIMITED).then_some(limit)
    }

    pub fn count(&self, quota: Quota) -> usize {
        (self.0.as_ref()).map_or(0, |it| quota.of(&it.counts).load(Relaxed))
    }

    /// Returns the bytes that the tenant holds in the memory pool for the objects of `quota`.
    pub fn bytes(&self, quota: Quota) -> usize {
        (self.0.as_ref()).map_or(0, |it| pool_of(quota).of(&it.bytes).load(Relaxed))
    }

    /// Checks that the quota allows `more` objects.
    pub fn check_quota(&self, quota: Quota, more: usize) -> Result<(), Shortage> {
        match self.limit(quota) {
            Some(limit) if more > 0 && (self.count(quota) + more) as u64 > limit => {
                Err(Shortage::Quota(quota, limit))
            }
            _ => Ok(()),
        }
    }

    /// Checks that both the tenant's quota and the node's `budget`, which counts objects, allow one more object.
    pub fn check_count(&self, quota: Quota, budget: Budget) -> Result<(), Shortage> {
        self.check_quota(quota, 1)?;
        match self.room(budget, self.count(quota)) {
            0 => Err(Shortage::Budget(quota)),
            _ => Ok(()),
        }
    }

    /// Returns the bytes that the tenant may still take from a memory budget.
    pub fn byte_room(&self, quota: Quota, budget: Budget) -> usize {
        self.room(self.without_tenants(quota, budget), self.bytes(quota))
    }

    /// Subtracts the [`TenantMemory`] of a pool from its budget.
    pub(crate) fn without_tenants(&self, quota: Quota, budget: Budget) -> Budget {
        let all = (self.0.as_ref()).map_or(0, |it| pool_of(quota).of(&it.memory.0).load(Relaxed));
        let counted = usize::try_from(all - UNCOUNTED_BYTES).unwrap_or(0);
        Budget {
            free: budget.free.saturating_sub(counted),
            open: budget.open.saturating_sub(counted),
            ..budget
        }
    }

    /// Checks that the tenant's quota allows `more` objects, and that the memory budget has room for their `bytes`.
    pub fn check(
        &self,
        quota: Quota,
        more: usize,
        bytes: usize,
        budget: Budget,
    ) -> Result<(), Shortage> {
        self.check_quota(quota, more)?;
        if bytes <= self.byte_room(quota, budget) {
            Ok(())
        } else {
            Err(Shortage::Budget(quota))
        }
    }

    /// Records a transfer of `bytes` against the rate limit `rate`. Does not wait; see [`Self::delay`].
    pub fn transfer(&self, rate: Quota, bytes: u64, now: Instant) {
        if let Some((until, nanos)) = self.cost(rate, bytes) {
            until.fetch_max(now.as_nanos(), Relaxed);
            until.fetch_add(nanos, Relaxed);
        }
    }

    /// Returns how long the tenant must pause until the bytes transferred so far are within its rate limit.
    pub fn delay(&self, rate: Quota, now: Instant) -> Duration {
        self.delay_after(rate, 0, now)
    }

    /// Returns how long the tenant would have to pause after transferring another `bytes` bytes. Does not record the
    /// transfer.
    pub fn delay_after(&self, rate: Quota, bytes: u64, now: Instant) -> Duration {
        self.cost(rate, bytes)
            .map_or(Duration::ZERO, |(until, nanos)| {
                let so_far = Instant::from_nanos(until.load(Relaxed)).since(now);
                (so_far + Duration::from_nanos(nanos)).saturating_sub(BURST)
            })
    }

    /// Returns the state of a rate limit, and the nanoseconds that a transfer of `bytes` takes at that rate.
    fn cost(&self, rate: Quota, bytes: u64) -> Option<(&AtomicU64, u64)> {
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.limit(rate)?.max(1));
        let until = self.0.as_ref()?.busy_until(rate)?;
        Some((until, u64::try_from(nanos).unwrap_or(u64::MAX)))
    }

    /// Returns the amount that the tenant may add in a budget of which it already holds `held`.
    pub fn room(&self, budget: Budget, held: usize) -> usize {
        match self.0 {
            Some(_) => budget.room(held),
            None => budget.open,
        }
    }

    /// Adds to the totals, and returns the previous count. The additions wrap, so a caller subtracts by passing the
    /// two's complement.
    pub(crate) fn add(&self, quota: Quota, count: usize, bytes: usize) -> usize {
        self.0.as_ref().map_or(0, |it| {
            let before = pool_of(quota).of(&it.bytes).fetch_add(bytes, Relaxed);
            let holders = isize::from(before.wrapping_add(bytes) != 0) - isize::from(before != 0);
            if holders != 0 {
                let own = (TENANT_BYTES + 2 * it.name.len()).cast_signed();
                (pool_of(quota).of(&it.memory.0)).fetch_add(holders * own, Relaxed);
            }
            quota.of(&it.counts).fetch_add(count, Relaxed)
        })
    }
}

impl TenantState {
    const fn busy_until(&self, rate: Quota) -> Option<&AtomicU64> {
        let [received, sent] = &self.busy_until;
        match rate {
            Quota::BytesInPerSecond => Some(received),
            Quota::BytesOutPerSecond => Some(sent),
            _ => None,
        }
    }
}

impl PartialEq for Tenant {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Eq for Tenant {}

impl fmt::Debug for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tenant").field(&self.name()).finish()
    }
}

/// Returns the quota under which memory is counted. Sessions and retained names share one pool.
const fn pool_of(quota: Quota) -> Quota {
    match quota {
        Quota::RetainedNames => Quota::Sessions,
        other => other,
    }
}
