//! The budgets of a node's users.

use std::sync::Arc;

use parking_lot::RwLock;
use sorted::SortedMap;

use super::Budget;

/// Unused budgets are dropped only once the table has at least this many entries.
const KEPT_MIN: usize = 256;

#[derive(Debug)]
pub struct UserBudgets {
    without_users: Arc<Budget>,
    table: RwLock<Table>,
}

#[derive(Debug, Default)]
struct Table {
    by_name: SortedMap<Box<str>, Arc<Budget>>,
    /// The size at which unused budgets are dropped.
    prune_at: usize,
}

impl UserBudgets {
    pub fn new(without_users: Budget) -> Self {
        Self {
            without_users: Arc::new(without_users),
            table: RwLock::default(),
        }
    }

    /// Returns the budget of all clients in a cluster without users.
    pub const fn without_users(&self) -> &Arc<Budget> {
        &self.without_users
    }

    pub fn of(&self, user: &str) -> Arc<Budget> {
        if let Some(budget) = self.table.read().by_name.get(user) {
            return Arc::clone(budget);
        }
        let table = &mut *self.table.write();
        if table.by_name.len() >= table.prune_at {
            // A response may still hold memory after its request has dropped its reference to the budget, so check the
            // pools as well as the reference count.
            let is_used = |it: &Arc<Budget>| {
                Arc::strong_count(it) > 1
                    || !it.memory.requests.is_unused()
                    || !it.memory.answers.is_unused()
            };
            table.by_name.retain(|_, it| is_used(it));
            table.prune_at = KEPT_MIN.max(2 * table.by_name.len());
        }
        let budget = table.by_name.entry(user.into());
        Arc::clone(budget.or_insert_with(|| self.without_users.for_user()))
    }
}
