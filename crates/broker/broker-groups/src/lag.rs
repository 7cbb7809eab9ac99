//! Computes the end offsets and lags of a group's partitions. Without a commit, the lag counts from the log start.

use std::collections::HashMap;

use broker_api::{GroupCommit, GroupDescription};
use broker_partitions::topic::Topic;
use broker_topics::log_extent::LogExtent;
use model::{Offset, PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};

use super::Groups;
use super::extents::TopicExtents;

/// The number of partitions without a commit that one list of groups names. Those of further groups are summed up.
const UNCOMMITTED_MAX: usize = 50_000;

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
        let names: SortedSet<TopicName> = groups.iter().flat_map(topics_of).collect();
        // Include the predecessors of each topic, oldest first.
        let mut topics = Vec::new();
        for topic in names.iter().filter_map(|name| self.topics.by_name(name)) {
            topics.extend(self.topics.predecessors_of(&topic).into_iter().rev());
            topics.push(topic);
        }
        let mut measured = self.extents_of(topics).await;
        for extents in &mut measured {
            self.count_from_commits(extents, groups).await;
        }
        let mut by_name = HashMap::<&TopicName, Vec<&TopicExtents>>::new();
        for extents in &measured {
            let name = &extents.topic.name;
            by_name.entry(name).or_default().push(extents);
        }
        let (mut unread, mut room) = (HashMap::new(), UNCOMMITTED_MAX);
        for group in groups {
            for name in topics_of(group) {
                let links = by_name.get(&name).map(Vec::as_slice).unwrap_or_default();
                let (committed, first) = self.measure_commits(group, &name, links);
                if only_lags {
                    continue;
                }
                // A group does not read the predecessors before the first one in which it has a commit.
                let begun = links.get(first..).unwrap_or_default();
                let unread = unread
                    .entry((name, first))
                    .or_insert_with_key(|(name, _)| self.unread(name, begun));
                let uncommitted = unread
                    .iter()
                    .filter(|it| !committed.contains(&it.partition));
                match room.checked_sub(uncommitted.clone().count()) {
                    Some(left) => {
                        group.uncommitted.extend(uncommitted.cloned());
                        room = left;
                    }
                    None => group.uncommitted.extend(summed(uncommitted)),
                }
            }
        }
    }

    /// Describes those logs again in which a commit lies behind so many transactions that its lag would be an estimate.
    async fn count_from_commits(&self, extents: &mut TopicExtents, groups: &[GroupDescription]) {
        let TopicExtents { topic, partitions } = extents;
        let is_summary = |log: &LogExtent| !log.is_exact_from(log.extent.start.saturating_add(1));
        if !topic.needs_leaders() || !partitions.values().flatten().any(is_summary) {
            return;
        }
        let commits = groups
            .iter()
            .flat_map(|it| &it.commits)
            .filter(|it| it.topic == topic.name);
        let is_estimated = |(index, at): &(_, _)| matches!(partitions.get(index), Some(Ok(log)) if !log.is_exact_from(*at));
        let offsets = commits
            .map(|it| (it.partition, it.offset))
            .filter(is_estimated)
            .collect();
        let exact = Box::pin(self.read.exact_extents(topic, offsets)).await;
        partitions.extend(exact.into_iter().filter(|(_, log)| log.is_ok()));
    }

    /// Describes the groups of this node's running coordinators, with lags. Does not wait for starting coordinators.
    pub async fn groups_of_this_node(&self) -> Vec<GroupDescription> {
        let mut groups = self.running_groups();
        self.add_offsets_and_lags(&mut groups).await;
        groups
    }

    /// Like [`Self::groups_of_this_node`], but stops after about `bytes_max` of descriptions.
    pub async fn first_groups_of_this_node(&self, bytes_max: usize) -> Vec<GroupDescription> {
        let (mut groups, _) = self.groups_of(&self.coordinators.all(), None, bytes_max);
        self.add_offsets_and_lags(&mut groups).await;
        groups
    }

    pub fn running_groups(&self) -> Vec<GroupDescription> {
        self.groups_of(&self.coordinators.all(), None, usize::MAX).0
    }

    /// Measures a group's commits in one topic. `links` are the topic's predecessors and the topic itself, and each partition
    /// spans all of them. Returns the partitions with a commit, and the position of the oldest link that has one.
    fn measure_commits(
        &self,
        group: &mut GroupDescription,
        name: &TopicName,
        links: &[&TopicExtents],
    ) -> (SortedSet<PartitionIndex>, usize) {
        let final_end =
            |link: &TopicExtents, index| self.topics.succession(&link.topic)?.end_of(index);
        let (mut positions, mut first) = (SortedMap::<_, GroupCommit>::new(), None);
        for commit in group
            .commits
            .extract_if(.., |it| it.topic == *name && !links.is_empty())
        {
            let index = commit.partition;
            let place = links
                .iter()
                .position(|it| self.reaches(&it.topic, index, commit.offset));
            first = place.into_iter().chain(first).min();
            // An earlier release reports a commit for each link. The oldest unfinished one counts.
            let is_finished = |it: &GroupCommit| {
                links
                    .iter()
                    .any(|link| final_end(link, index) == Some(it.offset))
            };
            if positions.get(&index).is_none_or(is_finished) {
                positions.insert(index, commit);
            }
        }
        let committed = positions.keys().copied().collect();
        let measured = positions
            .into_values()
            .filter_map(|it| self.measured(it, links));
        group.commits.extend(measured);
        (committed, first.unwrap_or(0))
    }

    /// Returns the start and the lag of each partition that has records in these links.
    fn unread(&self, name: &TopicName, links: &[&TopicExtents]) -> Vec<GroupCommit> {
        // Going back in time, each link that has records moves the start of its partition.
        let mut uncommitted = SortedMap::new();
        for link in links.iter().rev() {
            for (index, log) in &link.partitions {
                let (start, is_empty) = match log {
                    Ok(log) => (log.extent.start, log.extent.start == log.extent.end),
                    Err(_) => (link.topic.first_offset(*index), false),
                };
                if !is_empty || !uncommitted.contains_key(index) {
                    uncommitted.insert(*index, start);
                }
            }
        }
        let uncommitted = uncommitted
            .into_iter()
            .map(|(index, start)| GroupCommit::new(name.clone(), index, start));
        let uncommitted = uncommitted.filter_map(|it| self.measured(it, links));
        uncommitted.filter(|it| it.lag != Some(0)).collect()
    }

    /// Adds the end and the lag to a position. Returns `None` for an origin log that does not exist.
    fn measured(&self, mut position: GroupCommit, links: &[&TopicExtents]) -> Option<GroupCommit> {
        let (index, from) = (position.partition, position.offset);
        let (mut end, mut lag) = (None, 0);
        for link in links {
            let final_end = self
                .topics
                .succession(&link.topic)
                .and_then(|it| it.end_of(index));
            end = end.max(final_end.filter(|it| *it > Offset::ZERO));
            match link.partitions.get(&index) {
                _ if final_end.is_some_and(|end| end <= from) => {}
                Some(Ok(log)) => {
                    let until = log
                        .extent
                        .end
                        .min(self.topics.read_limit(&link.topic, index));
                    let is_next = |held| lag + log.records(from..held) == 0;
                    position.is_held |= log.held_from().is_some_and(is_next);
                    (end, lag) = (end.max(Some(until)), lag + log.records(from..until));
                }
                Some(Err(why)) => {
                    position.reason = Some(why.clone());
                    return Some(position);
                }
                None => {}
            }
        }
        let is_unread = links.iter().any(|it| it.topic.first_offset(index) >= from);
        let is_led = links
            .iter()
            .any(|it| it.topic.needs_leaders() && it.partitions.contains_key(&index));
        if end.is_none() && is_unread && !is_led {
            return None;
        }
        position.end = end.or_else(|| is_led.then_some(from));
        position.lag = position.end.map(|_| lag);
        Some(position)
    }

    /// Returns true if a partition of this link has, or may still get, the offsets before `end`.
    pub(super) fn reaches(&self, link: &Topic, partition: PartitionIndex, end: Offset) -> bool {
        self.topics.succession(link).is_none_or(|after| {
            partition.0 < after.partitions && after.end_of(partition).is_none_or(|it| end <= it)
        })
    }
}

/// Returns the first partition with the lag of all, or else one whose lag is unknown.
fn summed<'a>(mut partitions: impl Iterator<Item = &'a GroupCommit>) -> Option<GroupCommit> {
    let mut first = partitions.next()?.clone();
    for partition in partitions {
        match (&mut first.lag, partition.lag) {
            (Some(sum), Some(lag)) => *sum += lag,
            (Some(_), None) => return Some(partition.clone()),
            (None, _) => break,
        }
    }
    Some(first)
}

pub(super) fn topics_of(group: &GroupDescription) -> SortedSet<TopicName> {
    let held = group.members.iter().flat_map(|member| &member.partitions);
    let held = held.map(|(topic, _)| topic.clone());
    let committed = group.commits.iter().map(|commit| commit.topic.clone());
    let queued = group.queue.as_ref().and_then(|queue| queue.topic.clone());
    held.chain(committed).chain(queued).collect()
}
