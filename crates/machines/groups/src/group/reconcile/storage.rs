//! Persists and restores reconciling members, one record each.

use alloc::sync::Arc;
use alloc::vec::Vec;

use sorted::SortedMap;

use crate::group::{Context, Group, State};
use crate::member::Member;
use crate::member_records::MemberValue;
use crate::outbox::{Reply, Write};
use crate::record::AssignmentSource;
use crate::{MemberId, ReconcilingMember, StateRecord, WriteId};

impl Group {
    /// Restores the reconciling members. The other members must have been restored first.
    pub(in crate::group) fn restore_reconciling(
        &mut self,
        cx: &Context<'_>,
        stored: SortedMap<MemberId, Arc<ReconcilingMember>>,
    ) {
        for (id, state) in stored {
            self.records.restore(id.clone(), &state);
            // Skip a member that was replaced. Its record remains if its tombstone was lost.
            let instance = state.instance.as_ref();
            let is_replaced = instance.is_some_and(|it| self.members.of_instance(it).is_some());
            if !is_replaced && self.members.get(&id).is_none() {
                self.members.insert(Member::reconciling(id, state, cx.now));
            }
        }
        if self.members.reconciling() > 0 && matches!(self.state, State::Empty { .. }) {
            self.state = State::Stable;
        }
    }

    /// Rebalances a restored group if its stored records contradict each other. That can happen because a change of
    /// only a member's target is not stored, and because a crash may lose the last writes.
    pub(crate) fn rebalance_if_torn(&mut self, cx: &mut Context<'_>) {
        let epochs = self.members.iter().filter_map(|it| Some(it.state()?.epoch));
        let latest = epochs.max().unwrap_or(0);
        let is_torn = match self.members.reconciling() {
            0 => self.assigner == AssignmentSource::Reconciler && !self.members.is_empty(),
            _ => {
                self.assigner != AssignmentSource::Reconciler
                    || latest > self.generation
                    || !self.has_planned_shares(cx.topics)
            }
        };
        self.generation = self.generation.max(latest);
        if is_torn {
            self.rebalance(cx);
        }
        self.store_departures(cx);
    }

    /// Writes a member's state, or its tombstone if it has left.
    pub(super) fn store_member(
        &mut self,
        cx: &mut Context<'_>,
        id: &MemberId,
        replies: Vec<Reply>,
    ) {
        let record = self.member_record(id, self.members.state_of(id).cloned());
        self.persist(cx, [record].into(), replies);
    }

    pub(super) fn store_departures(&mut self, cx: &mut Context<'_>) {
        let records = self.departures();
        if !records.is_empty() {
            self.persist(cx, records, Vec::new());
        }
    }

    /// Returns the tombstones of the members that have left.
    pub(in crate::group) fn departures(&self) -> Vec<StateRecord> {
        let gone = self.records.undeleted();
        let gone = gone.filter(|id| self.members.state_of(id).is_none());
        gone.map(|id| self.member_record(id, None)).collect()
    }

    /// Starts a write that may contain members' records.
    pub(in crate::group) fn persist(
        &mut self,
        cx: &mut Context<'_>,
        records: Vec<StateRecord>,
        replies: Vec<Reply>,
    ) -> WriteId {
        let ticket = cx.out.next_ticket();
        for record in &records {
            if let StateRecord::Member { member, value, .. } = record {
                self.records.propose(member, ticket, value);
            }
        }
        let group = self.name.clone();
        cx.out.persist(Write {
            group,
            records,
            replies,
        })
    }

    pub(in crate::group) fn member_record(&self, id: &MemberId, value: MemberValue) -> StateRecord {
        StateRecord::Member {
            group: self.name.clone(),
            member: id.clone(),
            value,
        }
    }

    /// Handles a failed write of a member's record. If it was the member's latest write, reverts the member to its
    /// stored state and returns true. The stored state is the last one that the client has seen.
    pub(in crate::group) fn revert_member(
        &mut self,
        cx: &mut Context<'_>,
        id: &MemberId,
        ticket: WriteId,
        value: MemberValue,
    ) -> bool {
        let is_latest = self.records.latest_write(id) == Some(ticket);
        self.records.end_write(id, ticket, false, value);
        let Some(live) = self.members.state_of(id).filter(|_| is_latest) else {
            return false;
        };

        let target = live.target.clone();
        match self
            .records
            .stored(id)
            .filter(|it| it.instance == live.instance)
        {
            Some(stored) => {
                let stored = ReconcilingMember::clone(stored);
                self.set_state(cx, id, ReconcilingMember { target, ..stored });
                self.members.set_matched_at(id, 0);
            }
            None => self.remove(cx, id),
        }
        true
    }
}
