//! Accounts for what each user holds on a node, and limits it.
//!
//! A connection, session, group or other object has a [`QuotaHolding`], which is charged to its [`Tenant`] until it is
//! dropped. Before an object is created or grows, two limits are checked: the [`Quotas`] that an operator has set for
//! the tenant, and the node's [`Budget`], the last part of which is reserved for other users. See
//! `docs/decisions/2027-01-02-quotas.md`.

#![no_std]

extern crate alloc;

mod budget;
mod holding;
mod limits;
mod tenant;
#[cfg(test)]
mod tests;

pub use budget::{Budget, BudgetUsage};
pub use holding::QuotaHolding;
pub use limits::{Quota, Quotas, Shortage, UNLIMITED};
pub use tenant::{Tenant, TenantMemory, TenantRegistry};
