//! Several processes of one node.
//!
//! The one registered last wins. Who that is, only the catalog says: everybody who has, or once had, the cluster key
//! can write a datagram in which some node has started again.

use model::Instant;

use super::{Output, Swim};
use crate::membership::MemberId;
use crate::membership::codec;

impl Swim {
    /// Whether the catalog has this start of another node, or a later one.
    pub(super) fn is_registered(&mut self, id: &MemberId) -> bool {
        let Some(known) = self.roster.get_mut(&id.node) else {
            return false;
        };
        let is_registered = id.process() <= known.process;
        if !is_registered {
            known.is_awaited = true;
            self.counters.unregistered += 1;
        }
        is_registered
    }

    /// The later process of the same node, if one is known.
    pub(super) fn successor(&self, of: &MemberId) -> Option<MemberId> {
        let known = self.rows.get(&of.node)?.id;
        (known.process() > of.process()).then_some(known)
    }

    /// Another process of this node talks.
    pub(super) fn on_namesake(&mut self, now: Instant, other: &MemberId) {
        self.counters.superseded += 1;
        if other.process() > self.me.process() {
            self.on_challenge(now, *other);
        } else if other.process() < self.me.process() && other.address != self.me.address {
            self.put_out(other, codec::write_superseded(other, &self.me));
        }
    }

    pub(super) fn on_superseded(&mut self, now: Instant, you: &MemberId, by: MemberId) {
        let is_me = you.node == self.me.node && you.process() == self.me.process();
        if is_me && by.node == self.me.node && by.process() > self.me.process() {
            self.on_challenge(now, by);
        }
    }

    /// Somebody says that another process has the place of this one. If so, the members refuse its calls.
    pub(super) fn on_challenge(&mut self, now: Instant, by: MemberId) {
        self.counters.challenged += 1;
        let is_asked = |at| now.since(at) < self.profile.seek_period;
        if !self.challenged_at.is_some_and(is_asked) {
            self.challenged_at = Some(now);
            self.outputs.push_back(Output::Challenged { by });
            self.ask_somebody();
        }
    }
}
