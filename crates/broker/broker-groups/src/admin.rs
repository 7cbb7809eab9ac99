//! Lists, describes and deletes the groups that this node coordinates.

use std::sync::Arc;

use broker_api::error::GroupError;
use broker_api::{GroupCommit, GroupDescription, GroupMember};
use broker_partitions::topic::Topic;
use groups::consumer_protocol::decode_assignment;
use groups::{
    Assignment, GroupName, GroupReply, MemberDescription, MemberSubscription, Request, StateName,
};
use model::{Offset, PartitionId, PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};

use super::Groups;
use super::coordinator::Coordinator;
use super::error::{refused, stopping};
use super::member::name;

impl Coordinator {
    pub(super) fn names(&self) -> Vec<GroupName> {
        self.names_after("", usize::MAX)
    }

    /// Returns the names of the first `max` groups and the first `max` queues that sort after `after`.
    pub(super) fn names_after(&self, after: &str, max: usize) -> Vec<GroupName> {
        let mut names: Vec<_> =
            self.with_machine(|it| it.names_after(after).take(max).cloned().collect());
        names.extend(self.queues.names_after(after, max));
        names
    }
}

impl Groups {
    pub(crate) async fn delete_group(
        &self,
        coordinator: &Coordinator,
        group: &str,
    ) -> Result<(), GroupError> {
        let group = name::<GroupName>(group)?;
        if let Some(queue) = coordinator.queues.get(&group) {
            return self.queues.delete_group(coordinator, &queue).await;
        }
        let handover = coordinator.handovers.of(&group);
        let exclusive = handover.commits.write().await;
        let deleted = coordinator.call(Request::DeleteGroup(group.clone())).await;
        let deleted = deleted.ok_or_else(stopping)?;
        deleted.map_err(|error| refused(&error, group.as_str(), ""))?;
        handover.clear();
        drop(exclusive);
        self.progress.forget(&group);
        Box::pin(self.exchange.publish(&group)).await;
        Ok(())
    }

    /// Returns one page of the groups that this node coordinates, sorted by name. The page starts after `after`, and is
    /// limited to about `bytes_max` bytes. The returned flag is true if more pages follow.
    pub async fn local_groups(
        &self,
        after: Option<&str>,
        bytes_max: usize,
    ) -> (Vec<GroupDescription>, bool) {
        let coordinators = self.local_coordinators().await;
        self.groups_of(&coordinators, after, bytes_max)
    }

    pub(super) fn groups_of(
        &self,
        coordinators: &[Arc<Coordinator>],
        after: Option<&str>,
        bytes_max: usize,
    ) -> (Vec<GroupDescription>, bool) {
        let names = coordinators.iter().flat_map(|groups| {
            let names = groups.names().into_iter();
            names.map(move |name| (name, groups))
        });
        let names = names.filter(|(name, _)| after.is_none_or(|after| name.as_str() > after));
        let mut found = Vec::new();
        let mut size = 0_usize;
        for (name, groups) in SortedMap::from_iter(names) {
            if size > bytes_max {
                return (found, true);
            }
            // Skip a group that was deleted since it was listed.
            if let Ok(group) = self.group(groups, name.as_str()) {
                size += size_estimate(&group);
                found.push(group);
            }
        }
        (found, false)
    }

    /// Describes a group if one of this node's running coordinators has it.
    pub(super) fn local_group(&self, name: &str) -> Option<GroupDescription> {
        let mut coordinators = self.running_coordinators_of(name);
        coordinators.find_map(|it| self.group(&it, name).ok())
    }

    /// Describes a group from its coordinator's state. [`Groups::add_offsets_and_lags`] adds end offsets and lags.
    pub(crate) fn group(
        &self,
        coordinator: &Coordinator,
        group: &str,
    ) -> Result<GroupDescription, GroupError> {
        let group = name::<GroupName>(group)?;
        if let Some(queue) = coordinator.queues.get(&group) {
            return Ok(queue.describe());
        }

        let description = match coordinator.call_now(Request::Describe(group.clone())) {
            Some(Ok(GroupReply::Description(description))) => description,
            Some(Err(error)) => return Err(refused(&error, group.as_str(), "")),
            Some(Ok(_)) | None => return Err(stopping()),
        };

        let commits = self.positions_of(coordinator.commits(&group, None));
        let is_consumer = *description.protocol_type == *MemberSubscription::CONSUMER;
        let members = description.members.into_iter();
        let mut described = GroupDescription {
            name: group.as_str().to_owned(),
            state: state(description.state),
            generation: description.generation,
            members: members
                .map(|member| self.member(member, is_consumer))
                .collect(),
            commits,
            uncommitted: Vec::new(),
            committed: None,
            queue: None,
        };
        self.add_waiting_topics(coordinator, &group, &mut described);
        Ok(described)
    }

    /// Returns one position per partition, even if the group has commits both in a topic and in its predecessors. The
    /// positions are sorted by topic and partition.
    pub(crate) fn positions_of(
        &self,
        commits: impl IntoIterator<Item = (PartitionId, Offset)>,
    ) -> Vec<GroupCommit> {
        let commits = SortedMap::from_iter(commits);
        let mut by_name = SortedMap::<TopicName, (Arc<Topic>, SortedSet<PartitionIndex>)>::new();
        for id in commits.keys() {
            if let Some(link) = self.topics.by_id(id.topic) {
                let entry = by_name.entry(link.name.clone());
                entry.or_insert((link, SortedSet::new())).1.insert(id.index);
            }
        }
        let mut positions = Vec::new();
        for (name, (link, indexes)) in by_name {
            let chain = self
                .topics
                .chain(&self.topics.by_name(&name).unwrap_or(link));
            let commits = chain.with_commits(&commits);
            for index in indexes {
                let offset = commits.position(index).map(|(_, at)| at);
                positions.extend(offset.map(|it| GroupCommit::new(name.clone(), index, it)));
            }
        }
        positions
    }

    fn member(&self, member: MemberDescription, is_consumer: bool) -> GroupMember {
        let partitions = member.assignment.partitions();
        let mut held = partitions.map(|p| self.by_topic(p)).unwrap_or_default();
        if let Assignment::Opaque(bytes) = &member.assignment
            && is_consumer
        {
            let assigned = decode_assignment(bytes).into_iter().flatten();
            held.extend(assigned.map(|(topic, indexes)| (topic, Vec::from_iter(indexes))));
            held.retain(|(_, indexes)| !indexes.is_empty());
        }

        // The member may still be reading a topic's logs from before a change of mode or partitions. Those closed logs
        // are not partitions of the current topic, so list only the topic's name.
        let topics = partitions.into_iter().flat_map(|it| it.iter());
        let topics = topics.filter_map(|id| self.topics.by_id(id.topic));
        for topic in topics.filter(|topic| topic.is_closed()) {
            if held.iter().all(|(name, _)| *name != topic.name) {
                held.push((topic.name.clone(), Vec::new()));
            }
        }

        GroupMember {
            member_id: member.member.as_str().to_owned(),
            consumer: member.instance.map(|name| name.as_str().to_owned()),
            partitions: held,
            client: None,
            heard: None,
            is_shared: false,
        }
    }
}

/// Estimates the encoded size of a description.
pub(super) const fn size_estimate(group: &GroupDescription) -> usize {
    64 + 300 * (group.members.len() + group.commits.len() + 4 * group.queue.is_some() as usize)
}

const fn state(state: StateName) -> &'static str {
    match state {
        StateName::Empty => "empty",
        StateName::PreparingRebalance => "preparing_rebalance",
        StateName::CompletingRebalance => "completing_rebalance",
        StateName::Stable => "stable",
    }
}
