//! Reads all groups and queues, and stores them with their topics, so that the backup of a deleted topic keeps them.

use archive::contents::{GroupState, SavedCommit, SavedGroup};
use archive::{CopiedTopic, Request, Response};
use backup_records::calls::unexpected;
use backup_records::log::CopyError;
use futures_util::{StreamExt as _, stream};
use model::limits::GROUPS_PARTITIONS;
use model::{PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};
use terminal::exit::Outcome;

use super::{AT_ONCE, Run};

impl Run {
    /// Reads all groups and queues. If a coordinator is unavailable, adds the groups of the last backup that no
    /// coordinator has listed now, because they may belong to the unavailable one.
    pub(super) async fn read_groups(&self) -> Outcome<Vec<SavedGroup>> {
        let reads =
            stream::iter(0..GROUPS_PARTITIONS).map(|it| self.read_partition(PartitionIndex(it)));
        let mut groups = Vec::new();
        let mut is_complete = true;
        for read in reads.buffered(AT_ONCE).collect::<Vec<_>>().await {
            let read = self.unless_unavailable("some groups and queues", read)?;
            is_complete &= read.is_some();
            groups.extend(read.unwrap_or_default());
        }
        if let Some(previous) = self.previous.as_ref().filter(|_| !is_complete) {
            let names = SortedSet::from_iter(groups.iter().map(|it| it.name.clone()));
            let topics = previous.topics.iter().filter(|it| !it.is_deleted);
            let earlier = topics.flat_map(|it| &it.groups).chain(&previous.queues);
            groups.extend(earlier.filter(|it| !names.contains(&it.name)).cloned());
        }
        Ok(groups)
    }

    async fn read_partition(
        &self,
        partition: PartitionIndex,
    ) -> Result<Vec<SavedGroup>, CopyError> {
        let mut all = Vec::<SavedGroup>::new();
        loop {
            let after = all.last().map(|it| it.name.clone());
            let request = Request::ReadGroups { partition, after };
            let Response::Groups { groups, has_more } = self.copier.client.call(&request).await?
            else {
                return Err(unexpected().into());
            };
            all.extend(groups);
            if !has_more {
                return Ok(all);
            }
        }
    }
}

/// Returns the topic that a queue reads.
pub(super) fn topic_of(group: &SavedGroup) -> Option<&TopicName> {
    match &group.state {
        GroupState::Queue(queue) => queue.topic.as_ref(),
        GroupState::Commits(_) => None,
    }
}

/// Adds each commit and each queue to its topic. Returns the queues whose topic is not in `topics`, and the durable
/// subscriptions.
pub(super) fn distribute(groups: Vec<SavedGroup>, topics: &mut [CopiedTopic]) -> Vec<SavedGroup> {
    let mut by_name = SortedMap::new();
    let mut by_log = SortedMap::new();
    for (at, copied) in topics.iter().enumerate() {
        by_name.insert(copied.topic.name.clone(), at);
        by_log.extend(copied.topic.logs().map(|(id, log)| (id, (at, log.end))));
    }

    let mut others = Vec::new();
    let mut add = |at: Option<usize>, group| match at.and_then(|at| topics.get_mut(at)) {
        Some(topic) => topic.groups.push(group),
        None => others.push(group),
    };

    for group in groups {
        let commits = match group.state {
            GroupState::Commits(commits) => commits,
            GroupState::Queue(_) => {
                add(
                    topic_of(&group).and_then(|name| by_name.get(name)).copied(),
                    group,
                );
                continue;
            }
        };

        let mut by_topic = SortedMap::<Option<usize>, Vec<SavedCommit>>::new();
        for commit in commits {
            // The offset is clamped to the end of the copied log. A Kafka client may commit any offset, and an origin
            // log may have later records on a node that is unreachable.
            if let Some((at, end)) = by_log.get(&commit.partition) {
                by_topic.entry(Some(*at)).or_default().push(SavedCommit {
                    offset: commit.offset.min(*end),
                    ..commit
                });
            } else if commit.is_subscription() {
                by_topic.entry(None).or_default().push(commit);
            }
        }

        for (at, commits) in by_topic {
            add(
                at,
                SavedGroup {
                    name: group.name.clone(),
                    state: GroupState::Commits(commits),
                },
            );
        }
    }
    others
}
