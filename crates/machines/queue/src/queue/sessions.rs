//! The leases that share consumers hold through a share session at a node. They are released when the member or the
//! node is gone.

use alloc::sync::Arc;
use alloc::vec::Vec;

use sorted::SortedSet;

use super::Queue;
use crate::message::Holder;
use crate::{MessageNumber, ShareGateway};

const ABANDONED: &str = "the share consumer or its node is gone";

/// A member's share session at one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId {
    pub member: Arc<str>,
    pub gateway: ShareGateway,
}

impl Queue {
    /// Returns the share sessions that hold leases.
    pub fn sessions(&self) -> SortedSet<SessionId> {
        let mut sessions = SortedSet::new();
        sessions.extend(self.takes_of_sessions().map(|(_, session)| session));
        sessions
    }

    /// Ends the leases of these sessions as if they had expired. Leases with a staged ack are kept.
    pub(super) fn abandon(&mut self, sessions: &SortedSet<SessionId>) {
        let takes = self.takes_of_sessions();
        let takes = takes.filter(|(_, session)| sessions.contains(session));
        let leased = takes.flat_map(|(take, _)| self.open.leased_to(take..=take));
        let is_abandoned = |number: &MessageNumber| {
            let holder = self.holder(*number).and_then(Holder::session);
            holder.is_some_and(|it| sessions.contains(&it)) && !self.staged.contains_key(number)
        };
        for number in Vec::from_iter(leased.filter(is_abandoned)) {
            self.expire(number, ABANDONED);
        }
    }

    fn takes_of_sessions(&self) -> impl Iterator<Item = (u64, SessionId)> {
        let holders = self.open.first_of_each_take();
        let holders = holders.take_while(|_| self.open.session_leases() > 0);
        let holders = holders.filter_map(|number| self.holder(number));
        holders.filter_map(|it| Some((it.take, it.session()?)))
    }

    fn holder(&self, number: MessageNumber) -> Option<&Holder> {
        self.open.get(number)?.status.holder.as_deref()
    }
}

impl Holder {
    fn session(&self) -> Option<SessionId> {
        Some(SessionId {
            gateway: self.gateway?,
            member: Arc::clone(&self.consumer),
        })
    }
}
