//! One object's part of its tenant's totals.

use crate::{Budget, Quota, Shortage, Tenant};

/// A number of objects and their memory, which count towards a tenant until they are dropped.
#[derive(Debug)]
pub struct QuotaHolding {
    tenant: Tenant,
    quota: Quota,
    count: u32,
    bytes: usize,
}

impl QuotaHolding {
    /// Returns an empty holding.
    pub const fn new(tenant: Tenant, quota: Quota) -> Self {
        Self {
            tenant,
            quota,
            count: 0,
            bytes: 0,
        }
    }

    /// Takes one object of a budget. Concurrent calls cannot exceed the quota together.
    pub fn acquire(tenant: Tenant, quota: Quota, budget: Budget) -> Result<Self, Shortage> {
        let held = tenant.add(quota, 1, 0);
        let this = Self {
            tenant,
            quota,
            count: 1,
            bytes: 0,
        };
        match this.tenant.limit(quota) {
            Some(limit) if held as u64 >= limit => Err(Shortage::Quota(quota, limit)),
            _ if this.tenant.room(budget, held) == 0 => Err(Shortage::Budget(quota)),
            _ => Ok(this),
        }
    }

    pub const fn tenant(&self) -> &Tenant {
        &self.tenant
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records the amounts. Never fails: the caller checks the tenant's room before an object grows.
    pub fn set(&mut self, count: usize, bytes: usize) {
        let counted = self.count as usize;
        if (count, bytes) != (counted, self.bytes) {
            let more_bytes = bytes.wrapping_sub(self.bytes);
            (self.tenant).add(self.quota, count.wrapping_sub(counted), more_bytes);
            self.count = count as u32;
            self.bytes = bytes;
        }
    }

    pub fn add_bytes(&mut self, bytes: usize) {
        self.set(self.count as usize, self.bytes + bytes);
    }

    /// Moves the amounts to another tenant. Does nothing if that is the default tenant.
    pub fn assign(&mut self, tenant: &Tenant) {
        if tenant.name().is_some() && *tenant != self.tenant {
            let mut assigned = Self::new(tenant.clone(), self.quota);
            assigned.set(self.count as usize, self.bytes);
            *self = assigned;
        }
    }

    /// Like [`Self::assign`], but only if the holding belongs to no user yet.
    pub fn adopt(&mut self, tenant: &Tenant) {
        if self.tenant.name().is_none() {
            self.assign(tenant);
        }
    }
}

impl Drop for QuotaHolding {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}

impl Tenant {
    /// Counts an object that is too small to have a [`QuotaHolding`]. The caller must [release](Self::release) the same amounts.
    pub fn hold(&self, quota: Quota, count: usize, bytes: usize) {
        self.add(quota, count, bytes);
    }

    pub fn release(&self, quota: Quota, count: usize, bytes: usize) {
        self.add(quota, count.wrapping_neg(), bytes.wrapping_neg());
    }
}
