//! Adds up the groups and queues of all coordinators of a node, so that its limits hold however many coordinators it has.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use groups::GrowthAllowance;
use memory::{FairPool, PoolShare};
use model::limits::GROUPS_MAX;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(crate) struct NodeUsage {
    groups: AtomicUsize,
    pub(crate) queues: AtomicUsize,
    /// Held from the check of a count to the creation of a group or queue. Taken after the lock of a state machine.
    pub(crate) creation: Mutex<()>,
}

/// One coordinator's part of the totals. Released when dropped.
#[derive(Debug)]
pub(crate) struct Usage {
    pub(crate) node: Arc<NodeUsage>,
    pool: Arc<FairPool>,
    memory: PoolShare,
    groups: usize,
}

impl Usage {
    pub(crate) fn new(node: Arc<NodeUsage>, pool: Arc<FairPool>) -> Self {
        Self {
            node,
            memory: pool.share(),
            pool,
            groups: 0,
        }
    }

    pub(crate) fn room(&self) -> GrowthAllowance {
        GrowthAllowance {
            groups: GROUPS_MAX.saturating_sub(self.node.groups.load(Relaxed)),
            new_group_bytes: self.pool.unreserved(),
            bytes: self.pool.capacity().saturating_sub(self.pool.used()),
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

impl Drop for Usage {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}
