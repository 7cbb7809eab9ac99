//! Rebalances: the transition from one generation to the next.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::limits::SESSION_TIMEOUT_MIN;
use model::{PartitionId, TopicId};
use sorted::{SortedMap, SortedSet};

use super::session::retention;
use super::{Context, Group, State};
use crate::assign::{Subscriber, assign};
use crate::insert::InsertAll;
use crate::member::{Member, PendingMemberRequest};
use crate::outbox::Reply;
use crate::record::AssignmentSource;
use crate::topics::Topics;
use crate::{Assignment, MemberId};

/// The wire protocol encodes a generation as a signed 32-bit integer.
const GENERATION_MAX: u32 = i32::MAX as u32;

/// The pause after a failed write before reconciling members get new targets. Unlike other members they do not rejoin,
/// so nothing else would slow down the retries.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The delay of a rebalance per hundred reconciling members, so that one assignment computation covers a burst of
/// changes.
const BATCHING_DELAY: Duration = Duration::from_millis(10);

impl Group {
    /// Starts a rebalance. It ends at once if the group has only reconciling members, and fewer than 100 of them (see
    /// [`BATCHING_DELAY`]).
    pub(super) fn rebalance(&mut self, cx: &mut Context<'_>) {
        self.prepare(cx);
        self.complete_if_joined(cx);
    }

    pub(super) fn rebalance_after_failure(&mut self, cx: &mut Context<'_>) {
        self.prepare(cx);
        if let State::Preparing {
            earliest, deadline, ..
        } = &mut self.state
            && self.members.reconciling() > 0
        {
            let at = cx.now.after(RETRY_DELAY);
            *earliest = at;
            *deadline = at.max(*deadline);
            self.wake_at(at);
        }
        self.complete_if_joined(cx);
    }

    /// Starts a rebalance, unless a rebalance is already in its join phase.
    pub(super) fn prepare(&mut self, cx: &mut Context<'_>) {
        let initial = match self.state {
            State::Preparing { .. } => return,
            State::Empty { .. } => true,
            State::Completing { .. } | State::Stable => false,
        };

        for id in self
            .members
            .ids_where(|member| matches!(member.waiting, PendingMemberRequest::Sync(_)))
        {
            self.wait(cx, &id, PendingMemberRequest::No);
            self.renew_session(&id, cx.now);
        }

        let hundreds = u32::try_from(self.members.reconciling() / 100).unwrap_or(u32::MAX);
        let deadline = cx.now.after(self.rebalance_timeout());
        let earliest = cx.now.after(BATCHING_DELAY * hundreds).min(deadline);
        self.state = State::Preparing {
            earliest,
            deadline,
            initial,
        };
        self.wake_at(if earliest > cx.now {
            earliest
        } else {
            deadline
        });
    }

    /// Extends the first rebalance of an empty group after each new member, because more members are likely to follow.
    pub(super) fn delay_initial(&mut self, cx: &Context<'_>) {
        let State::Preparing {
            deadline,
            initial: true,
            ..
        } = self.state
        else {
            return;
        };
        let earliest = cx
            .now
            .after(cx.options.initial_rebalance_delay)
            .min(deadline);
        self.state = State::Preparing {
            earliest,
            deadline,
            initial: true,
        };
        if earliest > cx.now {
            self.wake_at(earliest);
        }
    }

    pub(super) fn complete_if_joined(&mut self, cx: &mut Context<'_>) {
        let State::Preparing {
            earliest, deadline, ..
        } = self.state
        else {
            return;
        };
        let all = self.members.joining() == self.members.rejoining();
        let expected = !self.reserved.is_empty() && !self.members.is_empty();
        if all && self.members.is_empty() || all && !expected && cx.now >= earliest {
            self.complete(cx);
        } else if cx.now >= deadline {
            self.complete_without_laggards(cx);
        }
    }

    /// Rebalances if created, deleted or enlarged topics make the assignment incomplete or stale.
    pub(crate) fn on_topics_changed(&mut self, cx: &mut Context<'_>) {
        let is_stale = || {
            if self.members.shares_chains() {
                self.is_mixed_assignment_stale(cx.topics)
            } else {
                self.assigned() != self.assignable(cx.topics)
            }
        };
        if self.is_assigned_by_server() && is_stale() {
            self.rebalance(cx);
        }
    }

    fn assigned(&self) -> SortedMap<TopicId, u32> {
        let mut counts = SortedMap::new();
        let shares = self
            .members
            .iter()
            .filter_map(|member| member.assignment.partitions());
        for partition in shares.flat_map(|share| share.iter()) {
            *counts.entry(partition.topic).or_insert(0) += 1;
        }
        counts
    }

    fn assignable(&self, topics: &Topics) -> SortedMap<TopicId, u32> {
        let wanted = self
            .members
            .iter()
            .flat_map(|member| member.subscription.topics());
        wanted.filter_map(|name| topics.get(name)).insert_all()
    }

    /// Removes the dynamic members that missed the deadline, and ends the join phase. Static members stay until their
    /// session expires.
    fn complete_without_laggards(&mut self, cx: &mut Context<'_>) {
        let laggards = self
            .members
            .ids_where(|m| !m.is_joining() && m.instance.is_none() && m.reconciliation.is_none());
        laggards.iter().for_each(|id| self.remove(cx, id));
        if self.members.joining() + self.members.reconciling() > 0 || self.members.is_empty() {
            self.complete(cx);
        } else {
            let deadline = cx.now.after(self.rebalance_timeout());
            self.state = State::Preparing {
                earliest: cx.now,
                deadline,
                initial: false,
            };
            self.wake_at(deadline);
        }
    }

    fn complete(&mut self, cx: &mut Context<'_>) {
        self.generation = if self.generation >= GENERATION_MAX {
            1
        } else {
            self.generation + 1
        };
        self.fit_partitions(cx);
        self.protocol = self.vote();
        if self.members.is_empty() {
            return self.become_empty(cx);
        }
        self.expired.forget();
        if self.members.needs_server_assignment() {
            self.assign_all(cx);
        } else {
            self.elect(cx);
        }
    }

    fn become_empty(&mut self, cx: &mut Context<'_>) {
        self.state = State::Empty { since: cx.now };
        self.leader = None;
        if self.assigner != AssignmentSource::Reconciler {
            self.assigner = AssignmentSource::None;
        }
        self.wake_at(cx.now.after(retention(cx)));
        self.store(cx, Vec::new());
    }

    /// Computes the assignment on the coordinator. Makes a `ByServer` member the group leader, so that no client
    /// computes an assignment.
    fn assign_all(&mut self, cx: &mut Context<'_>) {
        self.state = State::Stable;
        self.assigner = match self.members.reconciling() {
            0 => AssignmentSource::Coordinator,
            _ => AssignmentSource::Reconciler,
        };
        self.leader = self
            .members
            .iter()
            .find(|m| m.subscription.is_by_server())
            .map(|m| m.id.clone());
        if self.members.shares_chains() {
            self.assign_mixed(cx.topics);
            self.note_revoked(cx.topics);
        } else {
            for (id, partitions) in self.compute_assignment(cx) {
                self.members
                    .set_assignment(&id, Assignment::Partitions(partitions));
            }
        }
        self.reply_to_joins(cx);
    }

    fn elect(&mut self, cx: &mut Context<'_>) {
        let deadline = cx.now.after(self.rebalance_timeout());
        self.state = State::Completing { deadline };
        self.wake_at(deadline);
        self.assigner = AssignmentSource::None;
        let here = |id: &MemberId| self.members.get(id).is_some_and(Member::is_joining);
        if !self.leader.as_ref().is_some_and(here) {
            self.leader = self
                .members
                .iter()
                .find(|m| m.is_joining())
                .map(|m| m.id.clone());
        }
        for id in self.members.ids_where(|_| true) {
            self.members.set_assignment(&id, Assignment::None);
            self.members.set_revoked(&id, Arc::default());
        }
        self.reply_to_joins(cx);
    }

    /// Persists the new generation, then replies to all waiting joins.
    fn reply_to_joins(&mut self, cx: &mut Context<'_>) {
        if let Some(member) = self.members.iter().next() {
            self.protocol_type = Arc::from(member.subscription.protocol_type());
        }
        let joining = self.members.iter().filter(|member| member.is_joining());
        let replies: Vec<Reply> = joining
            .filter_map(|member| Some((member.waiting.token()?, self.joined(&member.id, false))))
            .collect();
        let joined = self.members.ids_where(Member::is_joining);
        let ticket = self.store(cx, replies);
        for id in &joined {
            self.members
                .set_waiting(id, PendingMemberRequest::Write(ticket));
        }
    }

    /// Returns the protocol that most clients prefer, among those that all clients support. Ties go to the first by
    /// name.
    pub(super) fn vote(&self) -> Option<Arc<str>> {
        let mut votes: SortedMap<&Arc<str>, usize> = self
            .members
            .common_protocols()
            .map(|name| (name, 0))
            .insert_all();
        for member in self.members.iter() {
            let mut known = member.subscription.protocols().iter().map(|(name, _)| name);
            if let Some(first) = known.find(|name| votes.contains_key(name)) {
                votes.entry(first).and_modify(|count| *count += 1);
            }
        }
        let most = votes.values().max().copied()?;
        votes
            .into_iter()
            .find(|(_, count)| *count == most)
            .map(|(name, _)| name.clone())
    }

    fn compute_assignment(&self, cx: &Context<'_>) -> Vec<(MemberId, Arc<[PartitionId]>)> {
        let ids = |member: &Member| {
            let found = member
                .subscription
                .topics()
                .iter()
                .filter_map(|name| cx.topics.get(name));
            found.map(|(id, _)| id).insert_all()
        };
        let wanted: Vec<SortedSet<TopicId>> = self.members.iter().map(ids).collect();

        let held = self
            .members
            .iter()
            .map(|member| member.assignment.partitions());
        let subscribers: Vec<Subscriber<'_>> = wanted
            .iter()
            .zip(held)
            .map(|(topics, held)| Subscriber {
                topics,
                held: held.map_or(&[], |held| held),
            })
            .collect();

        let counts = self.assignable(cx.topics);
        let assigned = assign(&counts, &subscribers).into_iter().map(Arc::from);
        self.members
            .iter()
            .map(|member| member.id.clone())
            .zip(assigned)
            .collect()
    }

    pub(super) fn rebalance_timeout(&self) -> Duration {
        self.members
            .iter()
            .filter(|member| member.reconciliation.is_none())
            .map(|member| member.rebalance_timeout)
            .max()
            .unwrap_or_default()
            .max(SESSION_TIMEOUT_MIN)
    }
}
