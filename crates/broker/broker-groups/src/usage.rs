//! Adds up the groups and queues of all coordinators of a node, so that its limits hold however many coordinators it
//! has.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use broker_partitions::node::tenants::budget_of;
use groups::GrowthAllowance;
use memory::{FairPool, PoolShare};
use model::limits::{GROUPS_MAX, QUEUES_PER_NODE_MAX};
use parking_lot::Mutex;
use quota::{Budget, BudgetUsage, Quota, Tenant};

use crate::Groups;
use crate::holders::InternedUserNames;

#[derive(Debug, Default)]
pub(crate) struct NodeUsage {
    groups: AtomicUsize,
    pub(crate) queues: AtomicUsize,
    /// Held from the check of a count limit until the group or queue is created. Lock order: take a state machine's
    /// lock first, then this one.
    pub(crate) creation: Mutex<()>,
    pub(crate) holders: InternedUserNames,
}

/// One coordinator's part of the totals. Released when dropped.
#[derive(Debug)]
pub(crate) struct CoordinatorUsage {
    pub(crate) node: Arc<NodeUsage>,
    pool: Arc<FairPool>,
    memory: PoolShare,
    groups: usize,
}

impl Groups {
    pub fn budgets(&self) -> [BudgetUsage; 3] {
        let usage = &self.queues.usage;
        let tenants = &*self.node.tenants;
        let pool = &self.node.budget.groups;
        [
            usage
                .group_budget()
                .count_usage("groups", Quota::Groups, tenants),
            budget_of(pool, pool.unreserved()).byte_usage("group_memory", Quota::Groups, tenants),
            usage
                .queue_budget()
                .count_usage("queues", Quota::Queues, tenants),
        ]
    }
}

impl NodeUsage {
    pub(crate) fn group_budget(&self) -> Budget {
        Budget::new(GROUPS_MAX, self.groups.load(Relaxed))
    }

    pub(crate) fn queue_budget(&self) -> Budget {
        Budget::new(QUEUES_PER_NODE_MAX, self.queues.load(Relaxed))
    }
}

impl CoordinatorUsage {
    pub(crate) fn new(node: Arc<NodeUsage>, pool: Arc<FairPool>) -> Self {
        Self {
            node,
            memory: pool.share(),
            pool,
            groups: 0,
        }
    }

    /// Returns the memory budget into which existing groups may grow. Unlike that for new groups, it is the whole pool.
    pub(crate) fn memory(&self) -> Budget {
        Budget::new(self.pool.capacity(), self.pool.used())
    }

    /// Returns how many groups and bytes one request may add, within the node's limits and the tenant's quota.
    pub(crate) fn room(&self, tenant: &Tenant) -> GrowthAllowance {
        let memory = budget_of(&self.pool, self.pool.unreserved());
        let may_create = tenant.check_count(Quota::Groups, self.node.group_budget());
        GrowthAllowance {
            groups: may_create.is_ok().into(),
            new_group_bytes: tenant.byte_room(Quota::Groups, memory),
            bytes: tenant.byte_room(Quota::Groups, self.memory()),
        }
    }

    pub(crate) fn set(&mut self, groups: usize, bytes: usize) {
        let before = std::mem::replace(&mut self.groups, groups);
        self.node
            .groups
            .fetch_add(groups.wrapping_sub(before), Relaxed);
        self.memory.set(bytes);
    }
}

impl Drop for CoordinatorUsage {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}
