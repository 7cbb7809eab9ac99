//! Reads the state of a coordinator's groups for its host.

use alloc::vec::Vec;
use core::time::Duration;

use model::{Offset, PartitionId, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};

use super::Coordinator;
use crate::{
    Commit, GroupName, GroupTargets, MemberId, ReadRights, StateRecord, TimingSetting, Transaction,
};

impl Coordinator {
    /// Returns the groups that read one of these topics. A group reads a topic if it has a commit in the topic or a
    /// predecessor, a member that subscribes to it, or a durable subscription to it.
    pub fn readers_of(
        &self,
        wanted: &SortedMap<TopicId, TopicName>,
        may_read: ReadRights<'_>,
    ) -> Vec<(GroupName, TopicId)> {
        let mut readers = Vec::new();
        for (name, group) in &self.groups {
            let topics = group.reads(&self.topics, wanted, may_read);
            readers.extend(topics.into_iter().map(|it| (name.clone(), it)));
        }
        readers
    }

    /// Returns the topics that retain records until this group has consumed them.
    pub fn topics_waiting_for(
        &self,
        group: &GroupName,
        may_read: ReadRights<'_>,
    ) -> Vec<TopicName> {
        let waiting = &self.topics.waiting_for_groups;
        let group = self.groups.get(group).into_iter();
        let read = group.flat_map(|it| it.reads(&self.topics, waiting, may_read));
        read.filter_map(|id| waiting.get(&id).cloned()).collect()
    }

    /// Returns a group's committed offsets.
    pub fn offsets(&self, group: &GroupName) -> Vec<(PartitionId, Offset)> {
        let group = self.groups.get(group).into_iter();
        let commits = group.flat_map(|it| it.commits.iter());
        commits.map(|(id, commit)| (id, commit.offset)).collect()
    }

    /// Returns the offsets that a transaction has staged in a group.
    pub fn staged(
        &self,
        group: &GroupName,
        transaction: Transaction,
    ) -> Vec<(PartitionId, Commit)> {
        self.groups
            .get(group)
            .map(|it| it.staged.of(transaction))
            .unwrap_or_default()
    }

    /// Returns the partitions whose commit an open transaction may change.
    pub fn unstable_partitions(&self, group: &GroupName) -> SortedSet<PartitionId> {
        self.groups
            .get(group)
            .map(|it| it.staged.partitions())
            .unwrap_or_default()
    }

    /// Returns the partitions in a reconciling member's target that it does not hold yet.
    ///
    /// Each is paired with the partitions of the same index in the topic and all its predecessors.
    pub fn pending_partitions(
        &self,
        group: &GroupName,
        member: &MemberId,
    ) -> Vec<(PartitionId, Vec<PartitionId>)> {
        let group = self.groups.get(group);
        group
            .map(|it| it.pending(&self.topics, member))
            .unwrap_or_default()
    }

    /// Describes a group that has reconciling members, or an empty group whose last members were reconciling members.
    pub fn targets(&self, group: &GroupName) -> Option<GroupTargets> {
        self.groups.get(group)?.targets(&self.topics)
    }

    /// Returns the session timeout and heartbeat interval that are stored for a group. Omits those that are not set.
    pub fn timings(&self, group: &GroupName) -> Vec<(TimingSetting, Duration)> {
        self.groups
            .get(group)
            .into_iter()
            .flat_map(|it| it.timings.stored())
            .collect()
    }

    /// Returns the transactions that have staged offsets.
    pub fn transactions(&self) -> impl Iterator<Item = (&GroupName, Transaction)> {
        let groups = self.groups.iter();
        groups.flat_map(|(name, group)| group.staged.transactions().map(move |it| (name, it)))
    }

    /// Returns all persisted state, for compacting the internal topic. In-flight writes are not included, and must be
    /// appended after it.
    pub fn live_records(&self) -> impl Iterator<Item = StateRecord> {
        self.groups.values().flat_map(|it| it.live_records())
    }
}
