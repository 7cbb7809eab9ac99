//! Filters gossiped claims (SWIM's membership updates), and decides when a suspected member is down.
//!
//! A *down* state cannot be refuted, so a *down* claim is accepted in only two cases: the member made the claim itself,
//! or this node has suspected the member for half the suspicion timeout. Otherwise the claim is downgraded to a
//! suspicion, and the member is notified. A claim with an outdated counter is dropped.

use foca::{Member, Message, State};
use model::{Instant, NodeId};

use super::Swim;
use super::timers::TimerKind;
use crate::membership::MemberId;

/// The counter value that marks a *down* claim as a voluntary leave.
const LEFT_VOLUNTARILY: u16 = u16::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Suspicion {
    pub(super) id: MemberId,
    /// The member's refutation counter (SWIM's incarnation number) when it became suspected. A higher counter refutes
    /// the suspicion.
    pub(super) counter: u16,
    pub(super) since: Instant,
}

impl Swim {
    /// Returns the claims to pass to foca. Claims that are not accepted are dropped or downgraded. `from` is the
    /// sender, or `None` in a full state exchange.
    pub(super) fn filter_claims(
        &mut self,
        now: Instant,
        from: Option<&MemberId>,
        claims: Vec<Member<MemberId>>,
    ) -> Vec<Member<MemberId>> {
        claims
            .into_iter()
            .filter_map(|claim| self.filter_claim(now, from, claim))
            .collect()
    }

    fn filter_claim(
        &mut self,
        now: Instant,
        from: Option<&MemberId>,
        claim: Member<MemberId>,
    ) -> Option<Member<MemberId>> {
        let id = *claim.id();
        if id.node == self.me.node {
            return self.filter_own_claim(now, from.is_some(), claim);
        }
        if !self.member_list.contains_key(&id.node) {
            self.counters.unlisted += 1;
            return None;
        }
        if !self.is_registered(&id) || self.rows.get(&id.node).is_some_and(|row| row.id > id) {
            return None;
        }
        if claim.state() != State::Down {
            return Some(claim);
        }
        if from == Some(&id) || claim.incarnation() == LEFT_VOLUNTARILY {
            return Some(Member::new(id, LEFT_VOLUNTARILY, State::Down));
        }
        self.filter_down_claim(now, claim)
    }

    /// Filters a claim about this node.
    ///
    /// A *down* claim makes this process rejoin under a new identity. It is dropped if it comes from a full state
    /// exchange, because that exchange uses TCP and does not show that probes get through again.
    fn filter_own_claim(
        &mut self,
        now: Instant,
        in_datagram: bool,
        claim: Member<MemberId>,
    ) -> Option<Member<MemberId>> {
        let id = *claim.id();
        if id.process() > self.me.process() {
            self.on_challenge(now, id);
            return None;
        }
        if id != self.me || claim.state() == State::Down && !in_datagram {
            return None;
        }
        if claim.state() == State::Suspect && claim.incarnation() >= self.my_counter {
            self.health.was_suspected();
        }
        Some(claim)
    }

    fn filter_down_claim(
        &mut self,
        now: Instant,
        claim: Member<MemberId>,
    ) -> Option<Member<MemberId>> {
        let id = *claim.id();
        let counter = claim.incarnation();
        let row = self.rows.get(&id.node).filter(|row| row.id == id);
        match row.map(|row| (row.state, row.counter)) {
            Some((State::Down, _)) => return Some(claim),
            Some((_, known)) if known > counter => {
                self.counters.down_claims_deferred += 1;
                return None;
            }
            Some((State::Suspect, _)) => {
                let suspected_for = row.map(|row| now.since(row.since)).unwrap_or_default();
                if suspected_for >= self.suspicion_timeout(id.node) / 2 {
                    return Some(claim);
                }
            }
            _ => {}
        }
        self.counters.down_claims_deferred += 1;
        self.start_suspicion(now, id, counter);
        Some(Member::new(id, counter, State::Suspect))
    }

    fn start_suspicion(&mut self, now: Instant, id: MemberId, counter: u16) {
        let suspicion = Suspicion {
            id,
            counter,
            since: now,
        };
        let until = now.after(self.profile.suspicion);
        self.timers
            .add(until, TimerKind::SuspicionTimeout(suspicion));
        self.notify_suspect(id, counter);
    }

    /// Notifies a member that it is suspected, so that it can refute.
    pub(super) fn notify_suspect(&mut self, id: MemberId, counter: u16) {
        let claim = Member::new(id, counter, State::Suspect);
        self.send_message(id, Message::Gossip, &[claim]);
    }

    /// Declares a member down unless it has refuted the suspicion. The timeout starts when the suspicion is gossiped,
    /// and is longer while this node's local health is poor.
    pub(super) fn on_suspicion_timeout(&mut self, now: Instant, suspicion: Suspicion) {
        let Some(row) = self.rows.get(&suspicion.id.node) else {
            return;
        };
        let is_open = row.id == suspicion.id
            && row.state == State::Suspect
            && row.counter == suspicion.counter;
        if !is_open {
            return;
        }
        let since = row
            .gossiped_at
            .unwrap_or(suspicion.since)
            .max(suspicion.since);
        let timeout = self.suspicion_timeout(suspicion.id.node);
        let timeout = self.health.stretch(timeout) + self.profile.failure_grace;
        let until = since.after(timeout);
        if now < until {
            self.timers
                .add(until, TimerKind::SuspicionTimeout(suspicion));
        } else {
            self.declare_down(now, suspicion, self.health.has_heard_since(suspicion.since));
        }
    }

    /// Handles a report that nothing listens on a member's port. If the member is already suspected, it is declared
    /// down at once. Otherwise nothing changes, because the member may be refusing only this node's connections.
    pub(super) fn on_exit(&mut self, now: Instant, node: NodeId) {
        if let Some(row) = self
            .rows
            .get(&node)
            .filter(|row| row.state == State::Suspect)
        {
            let id = row.id;
            let counter = row.counter;
            let since = row.since;
            let hears = self.health.has_heard_since(since);
            self.declare_down(now, Suspicion { id, counter, since }, hears);
        }
    }

    /// Marks the member as down. The verdict is gossiped only if `hears` is true, which means that this node still
    /// receives messages.
    fn declare_down(&mut self, now: Instant, suspicion: Suspicion, hears: bool) {
        let verdict = Member::new(suspicion.id, suspicion.counter, State::Down);
        self.drive(now, |engine, effects| {
            engine.apply_many(std::iter::once(verdict), hears, effects)
        });
        if hears {
            self.send_message(suspicion.id, Message::TurnUndead, &[]);
        } else {
            self.health.declared_down_alone();
        }
        self.refresh(now, &[suspicion.id.node]);
    }

    pub(super) fn forget(&mut self, now: Instant, node: NodeId) {
        self.changed = true;
        if let Some(row) = self.rows.remove(&node) {
            let gone = Member::new(row.id, row.counter, State::Down);
            self.drive(now, |engine, effects| {
                engine.apply_many(std::iter::once(gone), false, effects)
            });
        }
    }
}
