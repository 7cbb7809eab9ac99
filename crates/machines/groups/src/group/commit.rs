//! Handles offset commits.

use alloc::vec::Vec;

use model::PartitionId;
use model::limits::{COMMIT_METADATA_BYTES_MAX, GROUP_COMMITS_MAX};

use super::session::retention;
use super::{Context, Group, State};
use crate::outbox::Write;
use crate::{CallId, Commit, CommitRequest, Error, GroupReply, MemberFence, StateRecord};

impl Group {
    pub(crate) fn commit(&mut self, cx: &mut Context<'_>, token: CallId, request: CommitRequest) {
        let fence = request.fence.as_ref();
        if let Err(error) = self.check_committer(cx, fence) {
            return cx.out.refuse(token, error);
        }
        self.store_commits(cx, token, fence, request.offsets);
    }

    /// Stores the offsets that pass their checks. A commit by a member is limited to the partitions that it owns.
    pub(crate) fn store_commits(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        fence: Option<&MemberFence>,
        offsets: Vec<(PartitionId, Commit)>,
    ) {
        let mut results = Vec::with_capacity(offsets.len());
        let mut records = Vec::new();
        for (partition, commit) in offsets {
            let result = self.check_commit(cx, fence, partition, &commit);
            if result.is_ok() {
                self.commits.propose(partition);
                let group = self.name.clone();
                records.push(StateRecord::Commit {
                    group,
                    partition,
                    value: Some(commit),
                });
            }
            results.push((partition, result));
        }
        self.replace_staged(&mut records);
        self.write_commits(cx, token, records, GroupReply::Committed(results));
    }

    /// Stores initial offsets for partitions without a persisted or in-flight commit. This keeps the group's starting
    /// point independent of which member reads first, and when.
    pub(crate) fn begin(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        mut request: CommitRequest,
    ) {
        if request.fence.is_some()
            && let Err(error) = self.check_committer(cx, request.fence.as_ref())
        {
            return cx.out.refuse(token, error);
        }

        request
            .offsets
            .retain(|(id, _)| !self.commits.contains(*id));
        let room = GROUP_COMMITS_MAX.saturating_sub(self.commits.len());
        request.offsets.truncate(room);

        let growth = request
            .offsets
            .iter()
            .map(|(id, commit)| self.commits.growth(*id, commit));
        if let Err(error) = cx.room.take(growth.sum()) {
            return cx.out.refuse(token, error);
        }

        let mut records = Vec::with_capacity(request.offsets.len());
        let mut results = Vec::with_capacity(request.offsets.len());
        for (partition, commit) in request.offsets {
            self.commits.propose(partition);
            results.push((partition, Ok(())));
            records.push(StateRecord::Commit {
                group: self.name.clone(),
                partition,
                value: Some(commit),
            });
        }
        self.write_commits(cx, token, records, GroupReply::Committed(results));
    }

    pub(crate) fn amend(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        changes: Vec<(PartitionId, Option<Commit>)>,
    ) {
        let mut records = Vec::with_capacity(changes.len());
        for (partition, value) in changes {
            let is_due = match value {
                Some(_) => self.commits.has_room_for(partition, GROUP_COMMITS_MAX),
                None => self.commits.contains(partition),
            };
            if is_due {
                self.commits.propose(partition);
                records.push(StateRecord::Commit {
                    group: self.name.clone(),
                    partition,
                    value,
                });
            }
        }
        self.replace_staged(&mut records);
        self.write_commits(cx, token, records, GroupReply::Committed(Vec::new()));
    }

    pub(super) fn write_commits(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        records: Vec<StateRecord>,
        answer: GroupReply,
    ) {
        if records.is_empty() {
            cx.out.reply(token, Ok(answer));
        } else {
            let replies = [(token, answer)].into();
            cx.out.persist(Write {
                group: self.name.clone(),
                records,
                replies,
            });
        }
    }

    fn check_committer(
        &mut self,
        cx: &Context<'_>,
        fence: Option<&MemberFence>,
    ) -> Result<(), Error> {
        match (fence, self.state) {
            (None, State::Empty { .. }) => {
                self.expired.forget();
                self.state = State::Empty { since: cx.now };
                self.wake_at(cx.now.after(retention(cx)));
                Ok(())
            }
            (None, _) => Err(Error::GroupNotEmpty),
            (Some(fence), _) if self.expired.has(fence) => Ok(()),
            (Some(fence), state) => {
                self.check_commit_fence(fence)?;
                // A member that has joined but not synced does not know its partitions yet.
                if matches!(state, State::Completing { .. }) {
                    return Err(Error::RebalanceInProgress);
                }
                self.renew_session(&fence.member, cx.now);
                Ok(())
            }
        }
    }

    fn check_commit(
        &self,
        cx: &mut Context<'_>,
        fence: Option<&MemberFence>,
        partition: PartitionId,
        commit: &Commit,
    ) -> Result<(), Error> {
        self.check_owner(cx, fence, partition)?;
        if commit.metadata.len() > COMMIT_METADATA_BYTES_MAX {
            Err(Error::MetadataTooLarge)
        } else if !self.commits.has_room_for(partition, GROUP_COMMITS_MAX) {
            Err(Error::TooManyCommits)
        } else {
            cx.room.take(self.commits.growth(partition, commit))
        }
    }

    /// Checks the sender of a commit. A reconciling member may send an old epoch; `check_holder` then decides for each
    /// partition whether that epoch is recent enough.
    pub(super) fn check_commit_fence(&self, fence: &MemberFence) -> Result<(), Error> {
        let Some(state) = self.members.state_of(&fence.member) else {
            return self.check(fence);
        };
        self.members.check(&fence.member, fence.instance.as_ref())?;
        if state.is_away || fence.generation > state.epoch {
            Err(Error::StaleMemberEpoch)
        } else {
            Ok(())
        }
    }

    pub(super) fn check_owner(
        &self,
        cx: &Context<'_>,
        fence: Option<&MemberFence>,
        partition: PartitionId,
    ) -> Result<(), Error> {
        let Some(fence) = fence else { return Ok(()) };
        match self.members.state_of(&fence.member) {
            Some(state) => {
                self.check_holder(state, fence.generation, cx.topics.in_oldest(partition))
            }
            None => self
                .may_commit(cx, fence, partition)
                .then_some(())
                .ok_or(Error::NotOwner),
        }
    }

    /// Returns true if the member owns the partition. Also returns true if a client computed the assignment, because
    /// the coordinator then does not know the owners.
    fn may_commit(&self, cx: &Context<'_>, fence: &MemberFence, partition: PartitionId) -> bool {
        let Some(member) = self.members.get(&fence.member) else {
            return self.expired.held(fence, partition);
        };
        let owned = member.assignment.partitions();
        if owned.is_none_or(|owned| owned.binary_search(&partition).is_ok()) {
            return true;
        }
        // A `ByClient` member does not notice when a topic is replaced by a successor, so accept the same partition
        // index in any topic of the chain. Also accept a revoked partition, which the member commits before giving it
        // up.
        let links = || cx.topics.links(partition);
        let is_revoked = |link| member.revoked.binary_search(&link).is_ok();
        !member.subscription.is_by_server()
            && (member.is_assigned_any(links()) || links().any(is_revoked))
    }
}
