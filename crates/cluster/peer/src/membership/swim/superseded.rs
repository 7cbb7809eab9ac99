//! Resolves conflicts between processes of the same node.
//!
//! Of two processes of one node, the one that registered last wins. Only the catalog can say which one that is, because
//! anyone who ever had the cluster key can forge a datagram that claims a restart.

use model::Instant;

use super::{Output, Swim};
use crate::membership::MemberId;
use crate::membership::codec;

impl Swim {
    /// Returns whether the catalog has registered the process `id`, or a later process of the same node. If not, marks
    /// the node to be contacted once the catalog has a newer registration.
    pub(super) fn is_registered(&mut self, id: &MemberId) -> bool {
        let Some(known) = self.member_list.get_mut(&id.node) else {
            return false;
        };
        let is_registered = id.process() <= known.process;
        if !is_registered {
            known.is_awaited = true;
            self.counters.unregistered += 1;
        }
        is_registered
    }

    /// Returns a later process of the same node, if one is known.
    pub(super) fn successor(&self, of: &MemberId) -> Option<MemberId> {
        let known = self.rows.get(&of.node)?.id;
        (known.process() > of.process()).then_some(known)
    }

    pub(super) fn on_own_node_id(&mut self, now: Instant, other: &MemberId) {
        self.counters.superseded += 1;
        if other.process() > self.me.process() {
            self.on_challenge(now, *other);
        } else if other.process() < self.me.process() && other.address != self.me.address {
            self.transmit(other, codec::write_superseded(other, &self.me));
        }
    }

    pub(super) fn on_superseded(&mut self, now: Instant, you: &MemberId, by: MemberId) {
        let is_me = you.node == self.me.node && you.process() == self.me.process();
        if is_me && by.node == self.me.node && by.process() > self.me.process() {
            self.on_challenge(now, by);
        }
    }

    /// Verifies the claim that `by` has replaced this process. It calls a member, which refuses the call if the claim
    /// is true.
    pub(super) fn on_challenge(&mut self, now: Instant, by: MemberId) {
        self.counters.challenged += 1;
        let is_asked = |at| now.since(at) < self.profile.seek_period;
        if !self.challenged_at.is_some_and(is_asked) {
            self.challenged_at = Some(now);
            self.outputs.push_back(Output::Challenged { by });
            self.exchange_with_random_node();
        }
    }
}
