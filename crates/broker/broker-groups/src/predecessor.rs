//! Moves groups from a predecessor topic to its successor after a mode change. All members must read and commit the
//! predecessor to its end before any member continues in the successor.

use std::sync::Arc;

use broker_api::error::FetchError;
use broker_api::{GroupPollRequest, MemberOptions, PollResponse, ReadMode, ReadStart};
use broker_partitions::topic::Topic;
use groups::GroupName;
use model::{Offset, PartitionId, PartitionIndex, TopicId};
use sorted::SortedMap;

use super::Groups;
use super::coordinator::Coordinator;

impl Groups {
    /// Returns the topic that a member reads under this name, and where it starts in partitions without a commit.
    /// A member that never commits follows its own cursor from topic to topic.
    pub(super) async fn topic_of_member(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        poll: &GroupPollRequest,
        options: &MemberOptions,
    ) -> Result<(Arc<Topic>, ReadStart), FetchError> {
        let (topic, start) = self.topic_of_group(coordinator, group, poll).await?;
        let after = options.after.as_ref().filter(|_| options.never_commits);
        let Some(after) = after.filter(|after| after.topic() != topic.id) else {
            return Ok((topic, start));
        };
        self.topics.refresh_if_unknown(after.topic()).await?;
        let own = self.topics.by_id(after.topic());
        Ok(match own.filter(|own| own.name == poll.topic) {
            Some(own) => (own, ReadStart::Earliest),
            None => (topic, start),
        })
    }

    /// Returns the successor of a topic if a response is empty and at the end of all `assigned` partitions.
    pub(super) fn successor_after(
        &self,
        topic: &Topic,
        assigned: &[PartitionId],
        polled: &PollResponse,
    ) -> Option<TopicId> {
        if !polled.records.is_empty() || !polled.gaps.is_empty() {
            return None;
        }
        let position = |index| (index, polled.cursor.position(index).unwrap_or_default());
        let positions = Vec::from_iter(assigned.iter().map(|id| position(id.index)));
        let next = self.topics.next_after(topic, &positions)?;
        let next = self.topics.by_id(next)?;
        (next.name == topic.name).then_some(next.id)
    }

    /// Returns the oldest topic of this name that the group has not finished, and the start for uncommitted partitions.
    async fn topic_of_group(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        poll: &GroupPollRequest,
    ) -> Result<(Arc<Topic>, ReadStart), FetchError> {
        let current = self
            .read
            .topic_to_read(&poll.topic, ReadMode::Subscribing)
            .await?;
        let mut all = self.topics.predecessors_of(&current);
        if all.is_empty() {
            return Ok((current, poll.start.clone()));
        }
        all.reverse();
        let commits = |topic: &Arc<Topic>| {
            let ids = topic.indexes().map(|index| topic.partition_id(index));
            coordinator.commits(group, Some(ids.collect()))
        };
        let committed: Vec<_> = all.iter().map(commits).collect();
        let has_begun = |commits: &SortedMap<_, _>| !commits.is_empty();
        let first = match committed.iter().position(has_begun) {
            Some(first) => first,
            None if has_begun(&commits(&current)) => all.len(),
            None => {
                let first = Box::pin(self.read.predecessor_at(&current, &poll.start, None)).await;
                let place = |first: Arc<Topic>| all.iter().position(|topic| topic.id == first.id);
                first.and_then(place).unwrap_or(all.len())
            }
        };
        // The poll's start applies to the first topic. Later ones are read from their beginning.
        let mut start = poll.start.clone();
        for (topic, commits) in all.iter().zip(&committed).skip(first) {
            if !self.is_finished(topic, commits) {
                return Ok((Arc::clone(topic), start));
            }
            start = ReadStart::Earliest;
        }
        Ok((current, start))
    }

    /// Returns whether `commits` have reached the final offset of every partition of a predecessor.
    fn is_finished(&self, topic: &Topic, commits: &SortedMap<PartitionId, Offset>) -> bool {
        let partitions = self.topics.succession(topic).map_or(0, |it| it.partitions);
        let positions = (0..partitions).map(PartitionIndex).map(|index| {
            let at = commits.get(&topic.partition_id(index));
            (index, at.copied().unwrap_or_default())
        });
        let positions = Vec::from_iter(positions);
        self.topics.next_after(topic, &positions).is_some()
    }
}
