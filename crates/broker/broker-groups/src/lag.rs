//! Computes the end offsets and lags of a group's partitions. Without a commit, the lag counts from the log start.

use std::collections::{BTreeSet, HashMap, HashSet};

use broker_api::{GroupCommit, GroupDescription};
use broker_partitions::topic::Topic;
use broker_topics::log_extent::LogExtent;
use model::{Offset, PartitionIndex, TopicName};

use super::Groups;
use super::extents::TopicExtents;

impl Groups {
    /// Adds end offsets, lags and uncommitted partitions to group descriptions. Sends at most one request per leader
    /// and topic, regardless of the number of groups.
    pub(crate) async fn add_offsets_and_lags(&self, groups: &mut [GroupDescription]) {
        self.measure_lags(groups, false).await;
    }

    /// Adds only the lags of commits, for a remote caller that adds the rest itself or whose release supports no more.
    pub async fn add_lags(&self, groups: &mut [GroupDescription]) {
        self.measure_lags(groups, true).await;
    }

    async fn measure_lags(&self, groups: &mut [GroupDescription], only_lags: bool) {
        let names: BTreeSet<TopicName> = groups.iter().flat_map(topics_of).collect();
        // Include the predecessors of each topic, oldest first.
        let mut topics = Vec::new();
        for topic in names.iter().filter_map(|name| self.topics.by_name(name)) {
            topics.extend(self.topics.predecessors_of(&topic).into_iter().rev());
            topics.push(topic);
        }
        let measured = self.extents_of(topics).await;
        let mut by_name = HashMap::<&TopicName, Vec<&TopicExtents>>::new();
        for extents in &measured {
            let name = &extents.topic.name;
            by_name.entry(name).or_default().push(extents);
        }
        for group in groups {
            for name in topics_of(group) {
                let of_name = by_name.get(&name).map(Vec::as_slice).unwrap_or_default();
                let (finished, uncommitted) = self.measure_topic_lags(group, &name, of_name);
                match only_lags {
                    true => group.commits.extend(finished),
                    false => group.uncommitted.extend(uncommitted),
                }
            }
        }
    }

    /// Describes the groups of this node's running coordinators, with lags. Does not wait for starting coordinators.
    pub async fn groups_of_this_node(&self) -> Vec<GroupDescription> {
        let mut groups = self.running_groups();
        self.add_offsets_and_lags(&mut groups).await;
        groups
    }

    pub fn running_groups(&self) -> Vec<GroupDescription> {
        self.groups_of(&self.coordinators.all(), None, usize::MAX).0
    }

    /// Adds the lags for one topic name; `topics` are its predecessors and the current topic. Returns the commits in
    /// fully read predecessors, which it removes from `group`, and the partitions without a commit.
    fn measure_topic_lags(
        &self,
        group: &mut GroupDescription,
        name: &TopicName,
        topics: &[&TopicExtents],
    ) -> (Vec<GroupCommit>, Vec<GroupCommit>) {
        let (mut finished, mut committed) = (Vec::new(), HashSet::new());
        let commits = std::mem::take(&mut group.commits);
        for mut commit in commits {
            let place = topics
                .iter()
                .position(|it| self.is_in(&it.topic, commit.partition, commit.offset));
            let topic = place.and_then(|place| topics.get(place));
            let Some(topic) = topic.filter(|_| commit.topic == *name) else {
                group.commits.push(commit);
                continue;
            };
            match topic.partitions.get(&commit.partition) {
                Some(Ok(log)) => {
                    commit.end = Some(log.extent.end);
                    commit.lag = Some(log.records(commit.offset..log.extent.end));
                }
                Some(Err(why)) => commit.reason = Some(why.clone()),
                None => {}
            }
            committed.extend(place.map(|place| (place, commit.partition)));
            match topic.topic.is_superseded() && commit.lag == Some(0) {
                true => finished.push(commit),
                false => group.commits.push(commit),
            }
        }
        // Skip the predecessors before the first one in which the group has a commit.
        let first = committed.iter().min().map_or(0, |(place, _)| *place);
        let mut uncommitted = Vec::new();
        for (place, topic) in topics.iter().enumerate().skip(first) {
            let others = topic.partitions.iter();
            let others = others.filter(|(index, _)| !committed.contains(&(place, **index)));
            let others = others.map(|(index, log)| never_committed(name, *index, log));
            uncommitted.extend(others.filter(|it| it.lag != Some(0)));
        }
        (finished, uncommitted)
    }

    /// Returns whether a commit belongs to this topic rather than to its successor, whose offsets are higher. A commit
    /// at the topic's final offset belongs to this topic.
    pub(super) fn is_in(&self, topic: &Topic, partition: PartitionIndex, commit: Offset) -> bool {
        let Some(after) = self.topics.succession(topic) else {
            return true;
        };
        let end = after.end_of(partition);
        end.map_or_else(|| !after.is_complete(), |end| commit <= end)
    }
}

fn never_committed(
    topic: &TopicName,
    partition: PartitionIndex,
    log: &Result<LogExtent, String>,
) -> GroupCommit {
    let known = log.as_ref().ok();
    let extent = known.map(|log| log.extent);
    GroupCommit {
        topic: topic.clone(),
        partition,
        offset: extent.map_or(Offset::ZERO, |extent| extent.start),
        end: extent.map(|extent| extent.end),
        lag: known.map(|log| log.records(log.extent.start..log.extent.end)),
        reason: log.as_ref().err().cloned(),
    }
}

pub(super) fn topics_of(group: &GroupDescription) -> BTreeSet<TopicName> {
    let held = group.members.iter().flat_map(|member| &member.partitions);
    let held = held.map(|(topic, _)| topic.clone());
    let committed = group.commits.iter().map(|commit| commit.topic.clone());
    let queued = group.queue.as_ref().and_then(|queue| queue.topic.clone());
    held.chain(committed).chain(queued).collect()
}
