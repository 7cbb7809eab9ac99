//! Groups as people see and change them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::groups::{Answer, GroupName, MemberDescription, Request, StateName};
use model::{Mode, Offset, PartitionId, TopicName};

use super::Groups;
use super::beginning::with_empty_logs;
use super::coordinator::Coordinator;
use super::error::{refused, stopping};
use super::member::{name, new_name};
use crate::api::{GroupCommit, GroupDescription, GroupMember, Start};
use crate::error::GroupError;

impl Coordinator {
    fn names(&self) -> Vec<GroupName> {
        let Some(Ok(Answer::List(list))) = self.ask_now(Request::List) else {
            return Vec::new();
        };
        list.into_iter().map(|summary| summary.group).collect()
    }
}

impl Groups {
    pub(crate) async fn delete_group(
        &self,
        coordinator: &Coordinator,
        group: &str,
    ) -> Result<(), GroupError> {
        let group = name::<GroupName>(group)?;
        let ledger = coordinator.ledgers.of(&group);
        let exclusive = ledger.commits.write().await;
        let deleted = coordinator.ask(Request::DeleteGroup(group.clone())).await;
        let deleted = deleted.ok_or_else(stopping)?;
        deleted.map_err(|error| refused(&error, group.as_str(), ""))?;
        ledger.clear();
        drop(exclusive);
        self.progress.forget(&group);
        Box::pin(self.tell_progress()).await;
        Ok(())
    }

    /// The groups that this node coordinates, in the order of their names, after this one and up to about
    /// this many bytes; and whether there are more.
    pub(crate) async fn local_groups(
        &self,
        after: Option<&str>,
        bytes_max: usize,
    ) -> (Vec<GroupDescription>, bool) {
        let coordinators = self.local_coordinators().await;
        self.groups_of(&coordinators, after, bytes_max)
    }

    /// The groups of these coordinators, in the same way.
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
        let names: BTreeMap<GroupName, &Arc<Coordinator>> = names.collect();
        let (mut found, mut size) = (Vec::new(), 0_usize);
        for (name, groups) in names {
            if size > bytes_max {
                return (found, true);
            }
            // One that was deleted in between is left out.
            if let Ok(group) = self.group(groups, name.as_str()) {
                size += 64 + 300 * (group.members.len() + group.commits.len());
                found.push(group);
            }
        }
        (found, false)
    }

    /// A group as its coordinator knows it: where its partitions end is found out by [`GroupService::add_ahead`].
    pub(crate) fn group(
        &self,
        coordinator: &Coordinator,
        group: &str,
    ) -> Result<GroupDescription, GroupError> {
        let group = name::<GroupName>(group)?;
        let description = match coordinator.ask_now(Request::Describe(group.clone())) {
            Some(Ok(Answer::Description(description))) => description,
            Some(Err(error)) => return Err(refused(&error, group.as_str(), "")),
            Some(Ok(_)) | None => return Err(stopping()),
        };
        // Where another topic had the name before, and in a gossiped one, offsets begin above 0, and a member that has read
        // nothing commits 0.
        let catalog = self.node.catalog();
        let is_any = |(id, offset): &(PartitionId, Offset)| {
            let topic = catalog.topic_by_id(id.topic);
            let is_gossiped = topic.is_some_and(|topic| topic.mode == Mode::Gossip);
            *offset > Offset::ZERO || !is_gossiped && catalog.before(id.topic).is_empty()
        };
        let commits = coordinator.commits(&group, None).into_iter().filter(is_any);
        let commits = commits.filter_map(|(id, offset)| {
            Some(GroupCommit {
                topic: self.topics.by_id(id.topic)?.name.clone(),
                partition: id.index,
                offset,
                end: None,
                lag: None,
                reason: None,
            })
        });
        let mut commits: Vec<GroupCommit> = commits.collect();
        commits.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        let members = description.members.into_iter();
        Ok(GroupDescription {
            name: group.as_str().to_owned(),
            state: state(description.state),
            generation: description.generation,
            members: members.map(|member| self.member(member)).collect(),
            commits,
            uncommitted: Vec::new(),
            committed: None,
        })
    }

    pub(crate) async fn reset_group(
        &self,
        coordinator: &Coordinator,
        group: &str,
        topic: &TopicName,
        start: &Start,
    ) -> Result<GroupDescription, GroupError> {
        let group = new_name::<GroupName>(group)?;
        self.group(coordinator, group.as_str())?;
        let first = self.read.topic_to_read_from(topic, start).await?;
        let current = self.read.topic_to_read(topic).await?;
        // What came before a change of its mode has been read, and what comes after has not.
        let mut start_in_next = &Start::Latest;
        let mut positions = Vec::new();
        for topic in self
            .topics
            .predecessors_of(&current)
            .iter()
            .rev()
            .chain([&current])
        {
            let start = if topic.id == first.id {
                start
            } else {
                start_in_next
            };
            if topic.id == first.id {
                start_in_next = &Start::Earliest;
            }
            let partitions: Vec<_> = topic.indexes().collect();
            let found = self.read.all_positions(topic, &partitions, start).await?;
            positions.extend(with_empty_logs(topic, &partitions, found));
        }
        self.set_positions(coordinator, &group, positions).await?;
        self.group(coordinator, group.as_str())
    }

    fn member(&self, member: MemberDescription) -> GroupMember {
        let partitions = member.assignment.partitions();
        let mut held = partitions.map(|p| self.by_topic(p)).unwrap_or_default();
        // Until the group has read what came before a change of a topic's mode, it holds nothing of what came after.
        let topics = partitions
            .into_iter()
            .flat_map(|partitions| partitions.iter());
        let topics = topics.filter_map(|id| self.topics.by_id(id.topic));
        for topic in topics.filter(|topic| topic.is_former()) {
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

const fn state(state: StateName) -> &'static str {
    match state {
        StateName::Empty => "empty",
        StateName::PreparingRebalance => "preparing_rebalance",
        StateName::CompletingRebalance => "completing_rebalance",
        StateName::Stable => "stable",
    }
}
