//! Persists and restores a group, and handles the results of writes.

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{PartitionId, TopicId, TopicName};

use super::timings::Timings;
use super::{Context, Group, State};
use crate::commits::{Commits, Slot};
use crate::member::{Member, PendingMemberRequest};
use crate::outbox::Reply;
use crate::record::{AssignmentSource, Membership};
use crate::restore::StoredGroup;
use crate::{DurableSubscription, GroupName, StateRecord, WriteId};

impl Group {
    /// Restores a group from storage. Each member gets a full session timeout to reconnect.
    pub(crate) fn restore(cx: &Context<'_>, name: GroupName, stored: StoredGroup) -> Self {
        let mut group = Self::new(name, cx.now);
        group.commits = Commits::restore(stored.commits);
        for (transaction, offsets) in stored.staged {
            group
                .staged
                .0
                .insert(transaction, Commits::restore(offsets));
        }
        group.timings = Timings::restore(stored.timings);
        group.stored = Slot::new(stored.membership.clone());
        if let Some(membership) = stored.membership {
            group.restore_membership(cx, &membership);
        }
        group.stored_memory = group.members.memory();
        group.restore_reconciling(cx, stored.reconciling);
        group.partition_memory = group.wanted_partition_memory(cx.topics);
        if group.members.is_mixed() {
            group.note_revoked(cx.topics);
        }
        group.wake = group.next_wake(cx);
        group
    }

    fn restore_membership(&mut self, cx: &Context<'_>, membership: &Membership) {
        self.generation = membership.generation;
        self.assigner = membership.assigner;
        self.protocol_type = membership.protocol_type.clone();
        self.protocol = membership.protocol.clone();
        self.leader = membership.leader.clone();
        for stored in &membership.members {
            if self.members.get(&stored.member).is_none() {
                self.members.insert(Member::restore(stored, cx.now));
            }
        }
        self.state = match membership.assigner {
            _ if self.members.is_empty() => State::Empty { since: cx.now },
            AssignmentSource::None => State::Completing {
                deadline: cx.now.after(self.rebalance_timeout()),
            },
            AssignmentSource::Leader
            | AssignmentSource::Coordinator
            | AssignmentSource::Reconciler => State::Stable,
        };
    }

    /// Returns the group's persisted state, for compacting the internal topic.
    pub(crate) fn live_records(&self) -> impl Iterator<Item = StateRecord> {
        let membership = self
            .stored
            .value()
            .map(|membership| StateRecord::Membership {
                group: self.name.clone(),
                value: Some(membership.clone()),
            });
        let commits = self
            .commits
            .iter()
            .map(|(partition, commit)| StateRecord::Commit {
                group: self.name.clone(),
                partition,
                value: Some(commit.clone()),
            });
        let members = self.records.all_stored();

        membership
            .into_iter()
            .chain(members.map(|(id, state)| self.member_record(id, Some(state.clone()))))
            .chain(
                self.timings
                    .stored()
                    .map(|(timing, it)| self.timing_record(timing, Some(it))),
            )
            .chain(commits)
            .chain(self.staged_records())
    }

    /// Persists the membership. `replies` are held until the write completes, and so are the replies to any joins and
    /// syncs that arrive in the meantime.
    pub(super) fn store(&mut self, cx: &mut Context<'_>, replies: Vec<Reply>) -> WriteId {
        let membership = Membership {
            generation: self.generation,
            assigner: self.assigner,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: self.members.iter().filter_map(Member::store).collect(),
        };
        // Write the tombstones of departed members first, because the new membership may assign their partitions to
        // other members.
        let mut records = self.departures();
        records.push(StateRecord::Membership {
            group: self.name.clone(),
            value: Some(Arc::new(membership)),
        });
        self.stored.propose();
        self.stored_memory = self.members.memory();
        let ticket = self.persist(cx, records, replies);
        self.unwritten = Some(ticket);
        ticket
    }

    /// Writes tombstones for all persisted and in-flight state of the group.
    pub(super) fn erase(&mut self, cx: &mut Context<'_>, replies: Vec<Reply>) {
        let mut records = self.deletions(self.commits.partitions());
        records.extend(self.unstage(|_, _| true));
        records.extend(self.departures());
        records.extend(self.unset_timings());
        if !self.stored.is_vacant() {
            self.stored.propose();
            records.push(StateRecord::Membership {
                group: self.name.clone(),
                value: None,
            });
        }
        self.write_deletions(cx, records, replies);
    }

    pub(crate) fn erase_topic(&mut self, cx: &mut Context<'_>, topic: TopicId) {
        let mut records = self.deletions(self.commits.partitions_of(topic));
        records.extend(self.unstage(|_, partition| partition.topic == topic));
        self.write_deletions(cx, records, Vec::new());
    }

    /// Deletes the durable subscription that names a deleted topic.
    pub(crate) fn erase_subscription(&mut self, cx: &mut Context<'_>, name: &TopicName) {
        let (partition, _) = DurableSubscription::to_name(name.clone()).to_commit();
        if self.commits.contains(partition) {
            let records = self.deletions([partition].into());
            self.write_deletions(cx, records, Vec::new());
        }
    }

    /// After a restart, deletes the commits in topics that no longer exist. Such commits remain if their tombstones
    /// were never persisted.
    pub(crate) fn erase_lost_topics(
        &mut self,
        cx: &mut Context<'_>,
        is_lost: &dyn Fn(TopicId) -> bool,
    ) {
        let mut topics = self.commits.topics();
        topics.extend(self.staged.partitions().iter().map(|it| it.topic));
        let lost = topics.into_iter().filter(|topic| is_lost(*topic));
        lost.for_each(|topic| self.erase_topic(cx, topic));
    }

    fn deletions(&mut self, partitions: Vec<PartitionId>) -> Vec<StateRecord> {
        partitions
            .iter()
            .for_each(|partition| self.commits.propose(*partition));
        let deletion = |partition| {
            let group = self.name.clone();
            StateRecord::Commit {
                group,
                partition,
                value: None,
            }
        };
        partitions.into_iter().map(deletion).collect()
    }

    fn write_deletions(
        &mut self,
        cx: &mut Context<'_>,
        records: Vec<StateRecord>,
        replies: Vec<Reply>,
    ) {
        if records.is_empty() {
            replies
                .into_iter()
                .for_each(|reply| cx.out.reply_after(None, reply));
        } else {
            self.persist(cx, records, replies);
        }
    }

    pub(crate) fn written(&mut self, cx: &Context<'_>, ticket: WriteId, records: Vec<StateRecord>) {
        for record in records {
            match record {
                StateRecord::Commit {
                    partition, value, ..
                } => {
                    self.commits.confirm(partition, value);
                }
                StateRecord::Staged {
                    transaction,
                    partition,
                    value,
                    ..
                } => {
                    self.staged
                        .end_write(transaction, |it| it.confirm(partition, value));
                }
                StateRecord::Member { member, value, .. } => {
                    self.records.end_write(&member, ticket, true, value);
                }
                StateRecord::Timing { timing, value, .. } => {
                    self.timings.end_write(timing, |it| it.confirm(value));
                }
                StateRecord::Membership { value, .. } => {
                    self.stored.confirm(value);
                    self.release(cx, ticket);
                }
            }
        }
    }

    /// Handles a failed write. If it held the latest membership, that generation is void and the members must rejoin.
    pub(crate) fn not_written(
        &mut self,
        cx: &mut Context<'_>,
        ticket: WriteId,
        records: Vec<StateRecord>,
    ) {
        let mut is_void = self.unwritten == Some(ticket) && !self.members.is_empty();
        for record in records {
            match record {
                StateRecord::Commit { partition, .. } => self.commits.abandon(partition),
                StateRecord::Staged {
                    transaction,
                    partition,
                    ..
                } => {
                    self.staged
                        .end_write(transaction, |it| it.abandon(partition));
                }
                StateRecord::Member { member, value, .. } => {
                    is_void |= self.revert_member(cx, &member, ticket, value);
                }
                StateRecord::Timing { timing, .. } => self.timings.end_write(timing, Slot::abandon),
                StateRecord::Membership { .. } => {
                    self.stored.abandon();
                    self.release(cx, ticket);
                }
            }
        }

        if is_void {
            self.rebalance_after_failure(cx);
        }
    }

    /// Restarts the session timers of the members whose replies waited for `ticket`.
    fn release(&mut self, cx: &Context<'_>, ticket: WriteId) {
        if self.unwritten == Some(ticket) {
            self.unwritten = None;
        }
        for id in self
            .members
            .ids_where(|member| member.waiting == PendingMemberRequest::Write(ticket))
        {
            self.members.set_waiting(&id, PendingMemberRequest::No);
            self.renew_session(&id, cx.now);
        }
    }
}
