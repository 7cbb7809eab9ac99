//! Counts transactional ids against their users' quotas, and forgets idle ids to make room.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quota::Quota::TransactionalIds;
use quota::{Budget, Shortage, Tenant, TenantRegistry};
use sorted::SortedSet;

use super::{Coordinator, bytes_of};
use crate::limits::{ID_IDLE_MIN, ID_RETENTION, TIMEOUT_MAX};
use crate::{Error, Phase, TransactionalId};

/// The maximum number of idle ids, oldest first, that are examined to find one to evict.
const CANDIDATES_MAX: usize = 4096;

impl Coordinator {
    /// Sets the sender of the next request, and the state of the node's memory budget for transactions.
    pub fn set_sender(&mut self, sender: Tenant, memory: Budget) {
        self.sender = sender;
        self.memory = memory;
    }

    /// Sets the registry of tenants. It lets the coordinator make room for other users by evicting idle ids of the user
    /// that holds the most memory.
    pub fn set_tenants(&mut self, tenants: Arc<dyn TenantRegistry>) {
        self.tenants = Some(tenants);
    }

    /// Returns the user who most recently started a producer with this id.
    pub fn tenant_of(&self, id: &TransactionalId) -> Tenant {
        let entry = self.ids.get(id);
        entry
            .map(|it| it.holding.tenant().clone())
            .unwrap_or_default()
    }

    pub(crate) fn assign(&mut self, id: &TransactionalId, tenant: &Tenant) {
        if let Some(entry) = self.ids.get_mut(id) {
            entry.holding.assign(tenant);
        }
    }

    pub(super) fn release_ids_of(&mut self, users: &SortedSet<String>) {
        let held = self.ids.iter().filter(|(_, entry)| {
            let user = entry.holding.tenant().name();
            user.is_some_and(|it| users.contains(it))
        });
        for (id, state) in Vec::from_iter(held.map(|(id, entry)| (id.clone(), entry.state))) {
            match state.phase {
                Phase::Open => self.abort_and_fence(&id, state, false),
                Phase::Ending(_) => {}
                Phase::Empty | Phase::Ended(_) => self.forget(&id),
            }
        }
    }

    /// Checks that `sender` may create a new transactional id. Evicts idle ids if that makes room.
    pub(super) fn admit(&mut self, id: &TransactionalId, sender: &Tenant) -> Result<(), Error> {
        let mut memory = self.memory.with_open(self.room.new_ids);
        let count = usize::from(!id.is_of_request());
        while let Err(shortage) = sender.check(TransactionalIds, count, bytes_of(id), memory) {
            let idle = match shortage {
                Shortage::Quota(..) => self.longest_idle(sender),
                Shortage::Budget(_) => {
                    let tenants = self.tenants.as_ref();
                    let largest = tenants.map(|it| it.largest(&|it| it.bytes(TransactionalIds)));
                    let mut victims = largest
                        .into_iter()
                        .chain([Tenant::default(), sender.clone()]);
                    victims.find_map(|it| self.longest_idle(&it))
                }
            };
            let idle = idle.ok_or(Error::OutOfMemory)?;
            memory.release(bytes_of(&idle));
            self.forget(&idle);
        }
        Ok(())
    }

    /// Returns the memory, in bytes, that an id's transaction may use for additional participants.
    pub(super) fn participant_room(&self, id: &TransactionalId) -> usize {
        let memory = self.memory.with_open(self.room.participants);
        self.tenant_of(id).byte_room(TransactionalIds, memory)
    }

    fn longest_idle(&self, tenant: &Tenant) -> Option<TransactionalId> {
        // An idle id's timer fires `ID_RETENTION` after its last use, so timers up to `last` belong to ids that have
        // been idle for at least `ID_IDLE_MIN`. The timers of open transactions and of single requests all fire before
        // `first`, and are skipped.
        let first = self.now.after(TIMEOUT_MAX + ID_IDLE_MIN);
        let last = self.now.after(ID_RETENTION - ID_IDLE_MIN);
        let timers = self.timers.range((first, TransactionalId("".into()))..);
        let idle = timers.take_while(|(at, _)| *at <= last).map(|(_, id)| id);
        let mut candidates = idle.take(CANDIDATES_MAX);
        candidates.find(|id| self.tenant_of(id) == *tenant).cloned()
    }
}
