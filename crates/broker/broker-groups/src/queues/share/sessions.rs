//! Releases the leases of share sessions whose node or member is gone, and which therefore cannot release the leases
//! themselves.
//!
//! Each lease's holder is persisted together with the holder's node, so this also works after a restart or a failover
//! of the coordinator.

use std::sync::Arc;

use catalog::Catalog;
use model::Instant;
use queue::{Input, SessionId, ShareGateway};
use sorted::{SortedMap, SortedSet};

use crate::queues::QueueHost;
use crate::queues::host::HostState;

/// The members that hold leases in a queue, each with the time from which it counts as gone.
#[derive(Debug, Default)]
pub(in crate::queues) struct HolderDeadlines(SortedMap<Arc<str>, Instant>);

impl QueueHost {
    pub(in crate::queues) fn release_abandoned(&self, state: &mut HostState) {
        let now = self.log.clock.now();
        let catalog = self.services.node.catalog();
        let timeout = state.session_timeout();
        let known = std::mem::take(&mut state.holders.0);
        let mut abandoned = SortedSet::new();
        for session in state.queue.sessions() {
            let SessionId { member, gateway } = &session;
            let deadline = known.get(member).copied();
            let deadline = deadline.unwrap_or_else(|| now.after(timeout));
            if now >= deadline || is_gone(&catalog, *gateway) {
                abandoned.insert(session);
            } else {
                state.holders.0.insert(Arc::clone(member), deadline);
            }
        }
        if !abandoned.is_empty() {
            self.handle(state, Input::Abandoned(abandoned));
        }
    }

    /// Lets a member keep its leases for another session timeout.
    pub(super) fn renew_holder(&self, state: &mut HostState, member: &str) {
        let timeout = state.session_timeout();
        if let Some(deadline) = state.holders.0.get_mut(member) {
            *deadline = self.log.clock.now().after(timeout);
        }
    }

    pub(super) fn end_holder_at(&self, member: &str, deadline: Instant) {
        self.state.lock().holders.0.insert(member.into(), deadline);
    }
}

/// Returns true if a node was fenced, has restarted or was removed.
pub(super) fn is_gone(catalog: &Catalog, gateway: ShareGateway) -> bool {
    match catalog.node(gateway.node) {
        Some(node) if node.incarnation == gateway.incarnation => node.fenced,
        Some(node) => node.incarnation > gateway.incarnation,
        None => catalog.is_removed(gateway.node),
    }
}
