//! Moves each reconciling member towards its target, one heartbeat at a time (KIP-848).
//!
//! 1. A member that holds partitions outside its target must revoke them. It keeps its epoch until it reports that
//!    it has, and is removed if that takes longer than its rebalance timeout.
//! 2. It then gets the group's generation as its epoch, and each partition of its target as soon as that is free.
//!
//! A change is stored before the member learns of it. A heartbeat that changes nothing writes nothing.

mod admit;
mod describe;
mod storage;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::PartitionId;
use sorted::{Order as _, SortedSet};

use super::{Context, Group, State};
use crate::topics::Topics;
use crate::{
    CallId, Error, GroupReply, HeldPartition, MemberEpoch, MemberId, ReconcileReply,
    ReconcileRequest, ReconcilingMember, TimingSetting,
};

/// The heartbeat interval for a member that is waiting for its assignment to change.
const WAITING_INTERVAL: Duration = Duration::from_millis(200);

/// A member whose heartbeat was accepted.
struct HeartbeatSender {
    id: MemberId,
    /// True if the heartbeat has changed the member's state, which is not stored yet.
    is_changed: bool,
}

impl Group {
    /// Handles a heartbeat. If `handed_over` is given, the member gains only partitions that are in it.
    pub(crate) fn reconcile(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        request: &ReconcileRequest,
        handed_over: Option<&SortedSet<PartitionId>>,
    ) {
        let sender = match request.epoch {
            MemberEpoch::Joining => self.admit(cx, request),
            MemberEpoch::Current(epoch) => self.readmit(cx, request, epoch),
            MemberEpoch::Leaving | MemberEpoch::Restarting => self.withdraw(cx, request),
        };
        match sender {
            Ok(sender) => {
                self.note_user(cx, &sender.id);
                let reply = self.advance(cx, &sender, request, handed_over);
                // Reply only once the member's latest write is on disk. For a member that has left, the latest write is
                // its tombstone.
                let write = self.records.latest_write(&sender.id);
                let reply = (token, GroupReply::Reconciled(reply));
                cx.out.reply_after(write, reply);
            }
            Err(error) => cx.out.refuse(token, error),
        }
    }

    /// Returns the partitions in a member's target that it does not hold yet. Each is paired with the partitions of the
    /// same index in the topic and all its predecessors.
    pub(crate) fn pending(
        &self,
        topics: &Topics,
        id: &MemberId,
    ) -> Vec<(PartitionId, Vec<PartitionId>)> {
        let state = self
            .members
            .state_of(id)
            .filter(|_| self.has_firm_targets());
        let pending = state.into_iter().flat_map(|it| it.pending());
        pending.map(|it| (it, topics.links(it).collect())).collect()
    }

    /// Checks that a reconciling member may commit in a partition with this epoch.
    pub(super) fn check_holder(
        &self,
        state: &ReconcilingMember,
        epoch: u32,
        partition: PartitionId,
    ) -> Result<(), Error> {
        match state.holding(partition) {
            Some(held) if held.since <= epoch => Ok(()),
            None if epoch == state.epoch => {
                let is_free = self.members.rejoining() == 0 && !self.records.is_held(partition);
                is_free.then_some(()).ok_or(Error::NotOwner)
            }
            _ => Err(Error::StaleMemberEpoch),
        }
    }

    fn advance(
        &mut self,
        cx: &mut Context<'_>,
        HeartbeatSender { id, is_changed }: &HeartbeatSender,
        request: &ReconcileRequest,
        handed_over: Option<&SortedSet<PartitionId>>,
    ) -> ReconcileReply {
        let Some(before) = self.members.state_of(id).cloned() else {
            return self.reconciled(id, false);
        };
        let mut state = ReconcilingMember::clone(&before);
        revoke(&mut state, request.owned.as_ref());
        let kept = state.held.len();
        if self.has_firm_targets() && !state.is_revoking() && !state.is_away {
            self.grant(&mut state, request.epoch, handed_over);
        }
        if state.epoch == 0 {
            // To the client, epoch 0 means that it has not joined.
            state.epoch = self.generation.max(1);
        }
        let has_gained = state.held.len() > kept;
        if *is_changed || state != *before {
            self.set_state(cx, id, state);
            self.store_member(cx, id, Vec::new());
        }
        self.renew_session(id, cx.now);
        // This member may have freed a partition that is meant for a non-reconciling member. Such members receive
        // partitions only in a rebalance, so check whether one is needed.
        if (*is_changed || kept < before.held.len()) && self.members.rejoining() > 0 {
            self.on_topics_changed(cx);
        }
        self.reconciled(id, has_gained)
    }

    fn grant(
        &self,
        state: &mut ReconcilingMember,
        sent: MemberEpoch,
        handed_over: Option<&SortedSet<PartitionId>>,
    ) {
        if state.epoch != self.generation {
            state.previous_epoch = match sent {
                MemberEpoch::Current(epoch) => epoch,
                _ => 0,
            };
            state.epoch = self.generation;
        }
        let is_free = |it: &PartitionId| {
            !self.records.is_held(*it) && handed_over.is_none_or(|all| all.contains(it))
        };
        let gained = state
            .pending()
            .filter(is_free)
            .map(|partition| HeldPartition {
                partition,
                since: state.epoch,
                is_revoked: false,
            });
        let gained: Vec<HeldPartition> = gained.collect();
        state.held.extend(gained);
        state.held.order_by_key(|it| it.partition);
    }

    /// Returns true if the targets are safe to assign: no partition in them is owned by a non-reconciling member, or
    /// could return to such a member after a crash.
    fn has_firm_targets(&self) -> bool {
        let stores_others = self.stored.value().is_some_and(|it| !it.members.is_empty());
        let is_current = self.state == State::Stable || self.members.rejoining() == 0;
        is_current && (self.unwritten.is_none() || !stores_others)
    }

    /// Returns true if the member holds exactly its target, and no new target is expected soon.
    ///
    /// If the group has only reconciling members, a member with a non-empty target counts as settled even while a
    /// rebalance is pending. So in a large group that changes often, only the members without a target send heartbeats
    /// at the short [`WAITING_INTERVAL`].
    fn is_settled(&self, state: &ReconcilingMember) -> bool {
        let can_wait = self.members.rejoining() == 0 && !state.target.is_empty();
        (self.state == State::Stable || can_wait)
            && state.epoch == self.generation
            && state.has_target()
    }

    /// Replaces a member's state in memory, and starts or stops its revocation timer.
    fn set_state(&mut self, cx: &Context<'_>, id: &MemberId, state: ReconcilingMember) {
        if let Some(deadline) = self.members.set_state(id, Arc::new(state), cx.now) {
            self.wake_at(deadline);
        }
    }

    fn reconciled(&self, id: &MemberId, has_gained: bool) -> ReconcileReply {
        let member = self
            .members
            .get(id)
            .and_then(|it| it.reconciliation.as_ref());
        let state = member.map(|it| &it.state);
        let pattern = member.and_then(|it| {
            let (pattern, _) = it.state.selection.pattern.as_ref()?;
            Some((pattern.clone(), it.matched_at))
        });
        let is_settled = state.is_some_and(|it| self.is_settled(it)) && !self.members.has_revoked();

        let session = self.timings.get(TimingSetting::SessionTimeout);
        let interval = self
            .timings
            .get(TimingSetting::HeartbeatInterval)
            .min(session / 3);

        ReconcileReply {
            member: id.clone(),
            epoch: state.map_or(0, |it| it.epoch),
            partitions: state.into_iter().flat_map(|it| it.assigned()).collect(),
            has_gained,
            is_settled,
            interval: if is_settled {
                interval
            } else {
                interval.min(WAITING_INTERVAL)
            },
            pattern,
        }
    }
}

/// Revokes the partitions outside the member's target. Frees the revoked partitions that the member no longer reports
/// as owned.
fn revoke(state: &mut ReconcilingMember, owned: Option<&SortedSet<PartitionId>>) {
    for held in &mut state.held {
        held.is_revoked |= state.target.binary_search(&held.partition).is_err();
    }
    if let Some(owned) = owned {
        let is_given_up = |it: &HeldPartition| it.is_revoked && !owned.contains(&it.partition);
        state.held.retain(|it| !is_given_up(it));
    }
}
