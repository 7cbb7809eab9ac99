//! One object's part of its tenant's totals.

use crate::{Budget, Quota, Shortage, Tenant};

/// A count of objects and their memory, charged to a tenant until this value is dropped.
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

    /// Charges one object to the tenant, if its quota and the budget allow it. Concurrent calls cannot together exceed
    /// the quota.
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

    /// Sets the object count and the bytes. Never fails, because the caller checks the tenant's remaining room before
    /// an object grows.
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

    /// Moves the charged amounts to `tenant`. Does nothing if `tenant` is the default tenant.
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
    /// Counts an object that is too small to have a [`QuotaHolding`]. The caller must [release](Self::release) the same
    /// amounts.
    pub fn hold(&self, quota: Quota, count: usize, bytes: usize) {
        self.add(quota, count, bytes);
    }

    pub fn release(&self, quota: Quota, count: usize, bytes: usize) {
        self.add(quota, count.wrapping_neg(), bytes.wrapping_neg());
    }
}
