//! Releases the takes and leases of deleted users.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use sorted::SortedSet;

use super::Queue;
use crate::Error;

impl Queue {
    /// Refuses the users' waiting takes and releases their leases. Afterwards only leases whose acks are staged refer to the
    /// users.
    pub(super) fn release_users(&mut self, users: &SortedSet<String>) {
        let is_deleted = |user: Option<&Arc<str>>| user.is_some_and(|it| users.contains(&**it));
        // Refuse the takes first. Their nodes may not know yet that the users were deleted, so the takes would
        // otherwise receive the released messages.
        let takes = self.takes.iter();
        let takes = takes.filter(|(_, it)| is_deleted(it.user.as_ref()));
        for token in Vec::from_iter(takes.map(|(token, _)| *token)) {
            self.takes.remove(&token);
            self.reply(token, Err(Error::Deleted));
        }
        let held = self.open.iter().filter(|(number, it)| {
            is_deleted(it.status.user()) && !self.staged.contains_key(number)
        });
        let leases = Vec::from_iter(held.map(|(number, it)| self.lease(number, it.status.serial)));
        self.give_back(&leases, Duration::ZERO);
        for lease in leases {
            self.open
                .update(lease.number, |it| it.status.set_user(None));
        }
    }
}
