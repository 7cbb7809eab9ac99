//! Commits and fetches a group's offsets.

use std::sync::Arc;

use broker_api::error::{FetchError, GroupError};
use broker_api::{ClassicGroupError, CursorCommit, is_unresolved};
use broker_partitions::topic::Topic;
use broker_read::check_cursor;
use groups::{
    Commit as GroupsCommit, CommitRequest, Error, FetchCommitsRequest, GroupName, GroupReply,
    MemberFence, Request,
};
use model::{Offset, PartitionId};
use sorted::SortedMap;
use wire::cursor::Cursor;

use super::Groups;
use super::classic::unexpected_answer;
use super::coordinator::Coordinator;
use super::error::refused;
use super::member::new_name;
use super::slot::{ConsumerSlot, Membership};

pub(super) type Positions = Vec<(PartitionId, Offset)>;

impl Coordinator {
    /// Submits a commit, a late commit or initial offsets. A plain commit without a member fence is accepted only if
    /// the group is empty.
    pub(super) async fn commit(
        &self,
        request: fn(CommitRequest) -> Request,
        group: &GroupName,
        fence: Option<MemberFence>,
        positions: Positions,
    ) -> Result<(), Error> {
        if positions.is_empty() {
            return Ok(());
        }
        let offsets = commits_at(positions);
        match self.call_commit(request, group, fence, offsets).await {
            Some(Ok(GroupReply::Committed(results))) => {
                results.into_iter().try_for_each(|(_, result)| result)
            }
            Some(Err(error)) => Err(error),
            // The coordinator stopped, or returned an unexpected response type.
            Some(Ok(_)) | None => Err(Error::NotPersisted),
        }
    }

    /// Returns the group's committed offsets, merged with the progress gossiped by other coordinators.
    pub(super) fn commits(
        &self,
        group: &GroupName,
        partitions: Option<Vec<PartitionId>>,
    ) -> SortedMap<PartitionId, Offset> {
        let stored = self.stored_commits(group, partitions.clone());
        let stored = stored.into_iter().flatten();
        let mut known = SortedMap::from_iter(stored.map(|(id, it)| (id, it.offset)));
        self.progress
            .merge(group, partitions.as_deref(), &mut known);
        known
    }

    /// Returns the commits in the state machine, without the gossiped progress.
    pub(super) fn stored_commits(
        &self,
        group: &GroupName,
        partitions: Option<Vec<PartitionId>>,
    ) -> Result<Vec<(PartitionId, GroupsCommit)>, ClassicGroupError> {
        let group = group.clone();
        let request = Request::FetchCommits(FetchCommitsRequest { group, partitions });
        let GroupReply::Commits(stored) = self.ask_now(request)? else {
            return Err(unexpected_answer());
        };
        let stored = stored.into_iter().filter_map(|(id, it)| Some((id, it?)));
        Ok(stored.collect())
    }

    /// Returns a consumer's cached membership. If none is cached, as after a restart, looks it up by the consumer's
    /// name.
    pub(super) fn known_membership(
        &self,
        slot: &ConsumerSlot,
    ) -> Result<Arc<Membership>, GroupError> {
        let known = slot.membership().or_else(|| self.described(slot));
        known.ok_or_else(|| slot.refused(&Error::UnknownMember))
    }

    /// Returns the member's current membership if the group has rebalanced since `before`.
    pub(super) fn since_rebalanced(
        &self,
        slot: &ConsumerSlot,
        before: &Membership,
    ) -> Option<Arc<Membership>> {
        let now = self.described(slot)?;
        (now.member == before.member && now.generation != before.generation).then_some(now)
    }

    fn described(&self, slot: &ConsumerSlot) -> Option<Arc<Membership>> {
        let group = self.description(&slot.group).ok()?;
        let generation = group.generation;
        let mut members = group.members.into_iter();
        let member = members.find(|member| member.instance.as_ref() == Some(&slot.consumer))?;
        Some(Arc::new(Membership {
            member: member.member,
            generation,
            session_timeout: std::time::Duration::ZERO,
            topics: member.topics,
            partitions: member.assignment.partitions().cloned().unwrap_or_default(),
        }))
    }
}

impl Groups {
    pub(crate) async fn commit(
        &self,
        coordinator: &Coordinator,
        commit: CursorCommit,
    ) -> Result<(), GroupError> {
        let positions = positions_of(&*self.topic_of(&commit.cursor).await?, &commit.cursor);
        let Some(consumer) = &commit.consumer else {
            return self
                .commit_outside(coordinator, &commit.group, positions)
                .await;
        };
        let slot = coordinator.known_slot(&commit.group, consumer, None)?;
        self.commit_explicitly(coordinator, &slot, positions, &commit.cursor)
            .await
    }

    /// Commits for a client that has not joined the group.
    pub(super) async fn commit_outside(
        &self,
        coordinator: &Coordinator,
        group: &str,
        positions: Positions,
    ) -> Result<(), GroupError> {
        let group = new_name::<GroupName>(group)?;
        self.set_positions(coordinator, &group, positions).await?;
        self.node.counts.commits.add(1);
        Ok(())
    }

    pub(super) async fn set_positions(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        positions: Positions,
    ) -> Result<(), GroupError> {
        let gossiped = self.shared_positions(group, &positions);
        let handover = coordinator.handovers.of(group);
        let exclusive = handover.commits.write().await;
        let committed = coordinator
            .commit(Request::Commit, group, None, positions)
            .await;
        committed.map_err(|error| refused(&error, group.as_str(), ""))?;
        handover.clear();
        drop(exclusive);
        if !gossiped.is_empty() {
            self.progress.set(group, &gossiped);
            Box::pin(self.exchange.publish(group)).await;
        }
        Ok(())
    }

    /// Returns the topic of a cursor, and validates the cursor against it.
    pub(super) async fn topic_of(&self, cursor: &Cursor) -> Result<Arc<Topic>, FetchError> {
        self.topics.refresh_for(cursor).await?;
        let topic = self.topics.by_id(cursor.topic());
        let topic = topic.ok_or(FetchError::ForeignCursor)?;
        check_cursor(&topic, cursor)?;
        Ok(topic)
    }

    /// Commits offsets for a member, and updates the gossiped progress and the commit counter.
    pub(super) async fn commit_positions(
        &self,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        membership: &Membership,
        positions: Positions,
    ) -> Result<(), GroupError> {
        if positions.is_empty() {
            return Ok(());
        }
        let committed =
            self.commit_and_gossip(Request::Commit, coordinator, slot, membership, positions);
        committed.await?;
        self.node.counts.commits.add(1);
        Ok(())
    }

    /// Commits offsets for a consumer, fenced by its cached membership. Offsets in gossip topics are also shared with
    /// the other nodes.
    pub(super) async fn commit_and_gossip(
        &self,
        request: fn(CommitRequest) -> Request,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        membership: &Membership,
        positions: Positions,
    ) -> Result<(), GroupError> {
        let gossiped = self.shared_positions(&slot.group, &positions);
        let fence = slot.fence(membership);
        let committed = coordinator.commit(request, &slot.group, Some(fence), positions);
        let Err(error) = committed.await else {
            self.progress.advance(&slot.group, &gossiped);
            return Ok(());
        };
        // The cached membership is stale.
        if matches!(error, Error::UnknownMember | Error::FencedInstance) {
            slot.forget(membership);
        }
        Err(match error {
            Error::UnknownMember => GroupError::Rebalanced,
            other => slot.refused(&other),
        })
    }
}

pub(super) fn positions_of(topic: &Topic, cursor: &Cursor) -> Positions {
    // Skip the placeholders that stand for the end of a partition whose leader was unreachable. They are not real
    // offsets, so they cannot be committed.
    let resolved = cursor.positions().iter().filter(|it| !is_unresolved(it.1));
    Vec::from_iter(resolved.map(|&(index, at)| (topic.partition_id(index), at)))
}

pub(super) fn commits_at(positions: Positions) -> Vec<(PartitionId, GroupsCommit)> {
    Vec::from_iter(positions.into_iter().map(|(id, at)| (id, commit_at(at))))
}

pub(super) fn commit_at(offset: Offset) -> GroupsCommit {
    GroupsCommit {
        offset,
        leader_epoch: None,
        metadata: Arc::default(),
    }
}
