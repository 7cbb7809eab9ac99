//! Groups that read a topic which has changed its mode: all members read what came before the change to its end, and commit that,
//! before any of them goes on.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::groups::GroupName;
use model::{Offset, PartitionId, PartitionIndex};

use super::Groups;
use super::coordinator::Coordinator;
use crate::api::{GroupPoll, Start};
use crate::error::FetchError;
use crate::topic::Topic;

impl Groups {
    /// The topic that a group reads under this name, and where it begins in partitions without a commit.
    pub(super) async fn topic_of_group(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        poll: &GroupPoll,
    ) -> Result<(Arc<Topic>, Start), FetchError> {
        let current = self.read.topic_to_read(&poll.topic).await?;
        let mut all = self.topics.topics_before(&current);
        if all.is_empty() {
            return Ok((current, poll.start.clone()));
        }
        all.reverse();
        let commits = |topic: &Arc<Topic>| {
            let ids = topic.indexes().map(|index| topic.partition_id(index));
            coordinator.commits(group, Some(ids.collect()))
        };
        let committed: Vec<_> = all.iter().map(commits).collect();
        let has_begun = |commits: &BTreeMap<_, _>| !commits.is_empty();
        let first = match committed.iter().position(has_begun) {
            Some(first) => first,
            None if has_begun(&commits(&current)) => all.len(),
            None => {
                let first = self.topics.topic_before(&current, &poll.start);
                let place = |first: Arc<Topic>| all.iter().position(|topic| topic.id == first.id);
                first.and_then(place).unwrap_or(all.len())
            }
        };
        for (at, (topic, commits)) in all.iter().zip(&committed).enumerate().skip(first) {
            if !self.is_finished(topic, commits) {
                let start = if at == first {
                    poll.start.clone()
                } else {
                    Start::Earliest
                };
                return Ok((Arc::clone(topic), start));
            }
        }
        let start = if first < all.len() {
            Start::Earliest
        } else {
            poll.start.clone()
        };
        Ok((current, start))
    }

    /// Whether a group has committed everything that there will ever be.
    fn is_finished(&self, topic: &Topic, commits: &BTreeMap<PartitionId, Offset>) -> bool {
        let partitions = self
            .topics
            .succession(topic)
            .map_or(0, |after| after.partitions);
        let positions = (0..partitions).map(PartitionIndex).map(|index| {
            let at = commits.get(&topic.partition_id(index));
            (index, at.copied().unwrap_or_default())
        });
        self.topics
            .next_after(topic, &positions.collect::<Vec<_>>())
            .is_some()
    }
}
