//! Local health, after Lifeguard (Dadgar, Phillips and Currey, 2018).
//!
//! To a paused, starved or isolated process, every other node looks dead. One faulty node is more likely than many, so
//! such a process lengthens its suspicion timeouts, and does not gossip suspicions while it receives nothing. If it has
//! declared members down while it was isolated, it discards those verdicts when the next message arrives, and rejoins
//! under a new identity.

use std::time::Duration;

use foca::{Foca, Member, Message, State, Timer};
use model::Instant;

use super::Swim;
use crate::membership::MemberId;
use crate::membership::codec::WireCodec;
use crate::membership::random::FocaRng;

/// The maximum local health score. Each step adds 50 % to the suspicion timeout, so the timeout is at most three times
/// the configured value.
const STEPS_MAX: u32 = 4;

/// Evidence that this process, and not its peers, is the faulty one.
#[derive(Debug, Default)]
pub(super) struct LocalHealth {
    steps: u32,
    heard_at: Option<Instant>,
    probe: Option<Probe>,
    /// True if some suspicions have not been gossiped yet.
    has_withheld_suspicions: bool,
    declared_down_alone: bool,
}

#[derive(Debug)]
struct Probe {
    to: MemberId,
    number: u8,
    asked_at: Instant,
    is_answered: bool,
}

impl LocalHealth {
    pub(super) fn asked(&mut self, now: Instant, to: MemberId, number: u8) {
        self.probe = Some(Probe {
            to,
            number,
            asked_at: now,
            is_answered: false,
        });
    }

    /// Records a direct or forwarded ack. Returns the round-trip time if the ack matches the pending probe.
    pub(super) fn answered(&mut self, now: Instant, by: &MemberId, number: u8) -> Option<Duration> {
        let probe = self.probe.as_mut()?;
        if probe.is_answered || probe.to != *by || probe.number != number {
            return None;
        }
        probe.is_answered = true;
        let took = now.since(probe.asked_at);
        self.improve();
        Some(took)
    }

    pub(super) const fn heard(&mut self, now: Instant) {
        self.heard_at = Some(now);
    }

    pub(super) fn has_heard_since(&self, when: Instant) -> bool {
        self.heard_at.is_some_and(|heard_at| heard_at > when)
    }

    pub(super) const fn was_suspected(&mut self) {
        self.degrade();
    }

    pub(super) const fn declared_down_alone(&mut self) {
        self.declared_down_alone = true;
    }

    /// Returns whether this process declared a member down while it was isolated.
    pub(super) const fn must_rejoin(&self) -> bool {
        self.declared_down_alone
    }

    pub(super) fn stretch(&self, suspicion: Duration) -> Duration {
        suspicion + suspicion * self.steps / 2
    }

    const fn degrade(&mut self) {
        if self.steps < STEPS_MAX {
            self.steps += 1;
        }
    }

    const fn improve(&mut self) {
        self.steps = self.steps.saturating_sub(1);
    }

    /// Returns the number of the pending probe, if it was sent to `member`.
    pub(super) fn unanswered_by(&self, member: &MemberId) -> Option<u8> {
        let probe = self.probe.as_ref().filter(|probe| !probe.is_answered)?;
        (probe.to == *member).then_some(probe.number)
    }

    /// Returns the target of the pending probe, and a flag that is true if no message at all has arrived since the
    /// probe was sent.
    fn unanswered(&self) -> Option<(MemberId, bool)> {
        let probe = self.probe.as_ref().filter(|probe| !probe.is_answered)?;
        Some((probe.to, !self.has_heard_since(probe.asked_at)))
    }
}

impl Swim {
    /// After a stall of this process, postpones all timers by the length of the stall plus one ack timeout. Messages
    /// that arrived during the stall are then read before any timeout fires.
    pub(super) fn compensate_for_stall(&mut self, now: Instant) {
        let late = self.timers.next().map(|due| now.since(due));
        if let Some(late) = late.filter(|late| *late > self.profile.lateness) {
            self.counters.late += 1;
            self.health.degrade();
            self.timers.postpone(late + self.profile.probe_rtt);
        }
    }

    pub(super) fn on_engine_timer(&mut self, now: Instant, timer: Timer<MemberId>) {
        let mut touched = Vec::new();
        match &timer {
            Timer::SendIndirectProbe { probed_id, .. } => {
                self.probe_by_call(probed_id);
                self.check_isolation(now, probed_id);
            }
            Timer::ProbeRandomMember(_) => touched.extend(self.close_probe(now)),
            _ => {}
        }
        self.drive(now, |engine, effects| engine.handle_timer(timer, effects));
        self.refresh(now, &touched);
    }

    /// Pings two more members if nothing has arrived since the probe. Any reply shows that this node is not
    /// isolated.
    fn check_isolation(&mut self, now: Instant, silent: &MemberId) {
        let Some((_, true)) = self.health.unanswered() else {
            return;
        };
        let Some(number) = self.health.unanswered_by(silent) else {
            return;
        };
        for chosen in self.choose(2, silent) {
            self.ping(now, chosen, number);
        }
    }

    fn choose(&mut self, wanted: usize, except: &MemberId) -> Vec<MemberId> {
        let mut others: Vec<MemberId> = self
            .engine
            .iter_members()
            .map(|member| *member.id())
            .filter(|id| id.node != except.node)
            .collect();
        let mut chosen = Vec::new();
        while chosen.len() < wanted && !others.is_empty() {
            chosen.push(others.swap_remove(self.random.index(others.len())));
        }
        chosen
    }

    /// Gossips the suspicions that were withheld while this node was isolated, and restarts their timeouts. Each
    /// suspicion is sent to its suspect and to three other members.
    pub(super) fn gossip_withheld_suspicions(&mut self, now: Instant) {
        if !std::mem::take(&mut self.health.has_withheld_suspicions) {
            return;
        }
        let mut withheld = Vec::new();
        for row in self.rows.values_mut() {
            if row.state == State::Suspect && row.gossiped_at.is_none() {
                row.gossiped_at = Some(now);
                withheld.push((row.id, row.counter));
            }
        }
        for (id, counter) in withheld {
            self.notify_suspect(id, counter);
            let claim = Member::new(id, counter, State::Suspect);
            for other in self.choose(3, &id) {
                self.send_message(other, Message::Gossip, std::slice::from_ref(&claim));
            }
        }
    }

    /// Returns the target of the probe that has just failed, if any. If this node is isolated, marks the target as
    /// suspected before foca does, so that foca sees no change and gossips nothing.
    fn close_probe(&mut self, now: Instant) -> Option<model::NodeId> {
        let (silent, is_isolated) = self.health.unanswered()?;
        let others = self.engine.num_members().saturating_sub(1);
        let row = self.rows.get(&silent.node)?;
        if !is_isolated || row.id != silent || row.state != State::Alive {
            return Some(silent.node);
        }
        self.counters.deaf += 1;
        if others > 0 {
            self.health.degrade();
        }
        let suspected = Member::new(silent, row.counter, State::Suspect);
        self.drive(now, |engine, effects| {
            engine.apply_many(std::iter::once(suspected), false, effects)
        });
        self.refresh(now, &[silent.node]);
        if let Some(row) = self.rows.get_mut(&silent.node) {
            row.gossiped_at = None;
            self.health.has_withheld_suspicions = true;
        }
        Some(silent.node)
    }

    /// Restarts foca under a new identity, and forgets the members that this node marked as down.
    ///
    /// The other members are kept. One of them may have died while this node was isolated, and this node may be the
    /// only one that still probes it.
    pub(super) fn rejoin(&mut self, now: Instant, heard: MemberId) {
        let renewed = foca::Identity::renew(&self.me).unwrap_or(self.me);
        let config = self.profile.config(self.member_list.len() + 1);
        self.engine = Foca::new(renewed, config, FocaRng(self.random.fork()), WireCodec);
        self.timers.forget_engine();
        self.health = LocalHealth {
            steps: self.health.steps,
            heard_at: Some(now),
            ..LocalHealth::default()
        };
        self.apply_effects(now);
        let rows = self.rows.values();
        let in_sight = rows.filter(|row| row.state != State::Down);
        let claims = in_sight.map(|row| Member::new(row.id, row.counter, row.state));
        let claims: Vec<_> = claims.collect();
        self.drive(now, |engine, effects| {
            engine.apply_many(claims.into_iter(), false, effects)
        });
        self.announce(now, heard);
    }
}
