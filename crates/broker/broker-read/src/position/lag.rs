//! Computes the end offsets and lags of a group's partitions. Without a commit, the lag counts from the log start.

use std::collections::HashMap;
use std::sync::Arc;

use broker_api::{GroupCommit, GroupDescription};
use broker_partitions::topic::Topic;
use broker_topics::log_extent::LogExtent;
use catalog::LogSpan;
use links::prelude::*;
use model::{Offset, PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};

use crate::ReadService;

/// The maximum number of partitions without a commit that one listing of groups reports individually. Once it is
/// reached, the remaining groups report only a total for such partitions.
const UNCOMMITTED_MAX: usize = 50_000;

/// A topic with the offset range of each partition, or the reason why that is unknown.
#[derive(Debug)]
pub struct TopicExtents {
    pub topic: Arc<Topic>,
    pub partitions: SortedMap<PartitionIndex, Result<LogExtent, String>>,
}

impl ReadService {
    /// Returns the topics whose extents [`Self::add_lags`] needs, in the order in which it needs them.
    pub fn topics_to_measure(&self, groups: &[GroupDescription]) -> Vec<Arc<Topic>> {
        let names = SortedSet::from_iter(groups.iter().flat_map(GroupDescription::topics));
        let current = names.iter().filter_map(|name| self.topics.by_name(name));
        current
            .flat_map(|it| self.topics.chain(&it).links().to_vec())
            .collect()
    }

    /// Returns the link (the topic or one of its predecessors) that holds the next unread record of a commit with lag.
    pub fn topic_of_next_record(&self, commit: &GroupCommit) -> Option<Arc<Topic>> {
        let current = self.topics.by_name(&commit.topic)?;
        let mut predecessors = self.topics.predecessors_of(&current).into_iter().rev();
        let found = predecessors.find(|topic| {
            !self
                .topics
                .span(topic, commit.partition)
                .is_finished_at(commit.offset)
        });
        Some(found.unwrap_or(current))
    }

    /// Adds the end and the lag to each commit. Unless `only_lags`, adds the partitions without a commit too.
    pub async fn add_lags(
        &self,
        groups: &mut [GroupDescription],
        mut measured: Vec<TopicExtents>,
        only_lags: bool,
    ) {
        for extents in &mut measured {
            self.count_from_commits(extents, groups).await;
        }

        let mut by_name = HashMap::<&TopicName, Vec<&TopicExtents>>::new();
        for extents in &measured {
            let name = &extents.topic.name;
            by_name.entry(name).or_default().push(extents);
        }

        let mut unread = HashMap::new();
        let mut room = UNCOMMITTED_MAX;
        for group in groups {
            for name in group.topics() {
                let links = by_name.get(&name).map(Vec::as_slice).unwrap_or_default();
                let (committed, first) = self.measure_commits(group, &name, links);
                if only_lags {
                    continue;
                }

                // A group does not read the predecessors that precede the oldest link in which it has a commit.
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

    /// Fetches exact record counts for the logs whose lag would otherwise be an estimate. That happens if many
    /// transactions follow the commit.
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
        let exact = Box::pin(self.exact_extents(topic, offsets)).await;
        partitions.extend(exact.into_iter().filter(|(_, log)| log.is_ok()));
    }

    /// Measures a group's commits in one topic. `links` are the topic's predecessors and the topic itself, and each partition
    /// spans all of them. Returns the partitions with a commit, and the position of the oldest link that has one.
    fn measure_commits(
        &self,
        group: &mut GroupDescription,
        name: &TopicName,
        links: &[&TopicExtents],
    ) -> (SortedSet<PartitionIndex>, usize) {
        let mut positions = SortedMap::<_, GroupCommit>::new();
        let mut first = None;
        for commit in group
            .commits
            .extract_if(.., |it| it.topic == *name && !links.is_empty())
        {
            let index = commit.partition;
            let has_commit = |link: &&TopicExtents| match self.topics.span(&link.topic, index) {
                LogSpan::Absent => !link.topic.is_closed(),
                span => span.end().is_none_or(|end| commit.offset <= end),
            };
            let place = links.iter().position(has_commit);
            first = place.into_iter().chain(first).min();
            positions.entry(index).or_insert(commit);
        }
        let committed = positions.keys().copied().collect();
        let measured = positions
            .into_values()
            .filter_map(|it| self.measured(it, links));
        group.commits.extend(measured);
        (committed, first.unwrap_or(0))
    }

    /// Returns the start and the lag of each partition that has records in `links`, which are a topic and its
    /// predecessors.
    fn unread(&self, name: &TopicName, links: &[&TopicExtents]) -> Vec<GroupCommit> {
        // Visit the links from newest to oldest, so that the oldest link with records determines the partition's start.
        let mut uncommitted = SortedMap::new();
        for link in links.iter().rev() {
            for (index, log) in &link.partitions {
                let (start, is_empty) = match log {
                    Ok(log) => (log.extent.start, log.extent.start == log.extent.end),
                    Err(_) => (
                        self.topics.span(&link.topic, *index).raise(Offset::ZERO),
                        false,
                    ),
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
        let index = position.partition;
        let from = position.offset;
        let mut end = None;
        let mut lag = 0;
        for link in links {
            let span = self.topics.span(&link.topic, index);
            if span.is_empty() {
                continue;
            }

            end = end.max(span.end());
            match link.partitions.get(&index) {
                _ if span.is_finished_at(from) => {}
                Some(Ok(log)) => {
                    let until = log.extent.end.min(span.limit());
                    let is_next = |held| lag + log.records(from..held) == 0;
                    position.is_held |= log.held_from().is_some_and(is_next);
                    end = end.max(Some(until));
                    lag += log.records(from..until);
                }
                Some(Err(why)) => {
                    position.reason = Some(why.clone());
                    return Some(position);
                }
                None => {}
            }
        }
        // A position shows that an origin log exists only if it lies after the log's first offset. That first offset
        // may be far above 0, because offsets can jump ahead at a change of mode.
        let may_have_read = |link: &Topic| {
            let span = self.topics.span(link, index);
            !link.needs_leaders() && span.raise(Offset::ZERO) < from && from <= span.limit()
        };
        let is_led = links
            .iter()
            .any(|it| it.topic.needs_leaders() && it.partitions.contains_key(&index));
        if end.is_none() && !is_led && !links.iter().any(|it| may_have_read(&it.topic)) {
            return None;
        }
        position.end = end.or_else(|| is_led.then_some(from));
        position.lag = position.end.map(|_| lag);
        Some(position)
    }
}

/// Returns the first partition with the total lag of all partitions. If a partition's lag is unknown, returns that partition.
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
