//! Remaps commits and queues to the new ids of their restored topics, and stores them.

use archive::Request;
use archive::contents::{GroupState, SavedCommit, SavedGroup};
use backup_records::calls::{Transport, call};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use groups::DurableSubscription;
use model::{ErrorCode, Mode, Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

use super::topic::{NewLink, RestoredTopic};

const GROUPS_AT_ONCE: usize = 32;
const COMMITS_PER_CALL: usize = 1_000;

pub(super) struct LinkMapping {
    /// The restored topics and their predecessors (together called links), by their ids in the backup.
    links: SortedMap<TopicId, NewLink>,
    /// True if the target is the cluster that was backed up. Topics that are not restored may then still exist under
    /// their old ids.
    is_same_cluster: bool,
}

/// Returns a copy of the group with only the durable subscriptions that match one of `topics`, or `None` if there are none.
pub(super) fn subscriptions_to(topics: &[&TopicName], group: &SavedGroup) -> Option<SavedGroup> {
    let GroupState::Commits(commits) = &group.state else {
        return None;
    };
    let covers = |commit: &&SavedCommit| {
        let subscription = DurableSubscription::parse(&commit.metadata);
        commit.is_subscription()
            && subscription.is_some_and(|it| topics.iter().any(|name| it.matches(name)))
    };
    let commits = Vec::from_iter(commits.iter().filter(covers).cloned());
    (!commits.is_empty()).then(|| SavedGroup {
        name: group.name.clone(),
        state: GroupState::Commits(commits),
    })
}

impl LinkMapping {
    pub(super) fn new(topics: &[RestoredTopic<'_>], is_same_cluster: bool) -> Self {
        Self {
            links: topics.iter().flat_map(RestoredTopic::new_links).collect(),
            is_same_cluster,
        }
    }

    pub(super) fn groups_of<'a>(
        &'a self,
        topic: &'a RestoredTopic<'_>,
    ) -> impl Iterator<Item = SavedGroup> {
        let groups = topic.selected.copied.groups.iter();
        groups.map(|it| self.relocated(it, Some(&topic.selected.name)))
    }

    pub(super) fn relocated(&self, group: &SavedGroup, topic: Option<&TopicName>) -> SavedGroup {
        let state = match &group.state {
            GroupState::Commits(commits) => GroupState::Commits(self.commits(commits)),
            GroupState::Queue(queue) => {
                let mut queue = queue.clone();
                queue.topic = topic.cloned().or(queue.topic);
                let new_id = |old| {
                    self.links
                        .get(&old)
                        .map(|it| it.id)
                        .or_else(|| self.is_same_cluster.then_some(old))
                };
                queue.relocate(new_id, |old| {
                    self.links
                        .get(&old.topic)?
                        .ends
                        .get(old.index.0 as usize)
                        .copied()
                });
                GroupState::Queue(queue)
            }
        };

        SavedGroup {
            name: group.name.clone(),
            state,
        }
    }

    fn commits(&self, saved: &[SavedCommit]) -> Vec<SavedCommit> {
        let mut commits = SortedMap::new();
        let mut seen = SortedSet::new();
        for commit in saved {
            if commit.is_subscription() {
                commits.insert(commit.partition, commit.clone());
            }
            let Some(link) = self.links.get(&commit.partition.topic) else {
                continue;
            };
            let id = |index| PartitionId {
                topic: link.id,
                index,
            };

            // The origin logs of a gossip topic are restored as partitions. A group reads an origin log without a
            // commit from its start, but a partition without a commit from the group's `from` position, which may skip
            // messages. So each of these partitions first gets a commit at offset 0, which a saved commit then
            // overwrites.
            if link.mode == Mode::Gossip && seen.insert(link.id) {
                let unread = |partition| {
                    (
                        partition,
                        SavedCommit {
                            partition,
                            offset: Offset::ZERO,
                            metadata: String::new(),
                        },
                    )
                };
                commits.extend(
                    (0..)
                        .take(link.ends.len())
                        .map(PartitionIndex)
                        .map(id)
                        .map(unread),
                );
            }

            let partition = id(commit.partition.index);
            commits.insert(
                partition,
                SavedCommit {
                    partition,
                    ..commit.clone()
                },
            );
        }
        commits.into_values().collect()
    }
}

/// Stores groups and queues in the cluster. Returns how many were restored.
pub(super) async fn restore(transport: &dyn Transport, groups: Vec<SavedGroup>) -> Outcome<usize> {
    let stored = stream::iter(groups.into_iter().flat_map(parts)).map(|group| async move {
        let name = group.name.clone();
        match call(transport, &Request::PutGroup(Box::new(group))).await {
            Ok(_) => Ok(Some(name)),
            Err(error) if matches!(error.code(), Some(ErrorCode::WrongGroupKind | ErrorCode::WrongTopic)) => {
                note(&format!("hark: '{name}' is left as it is, because it is of another kind or reads another topic now"));
                Ok(None)
            }
            Err(error) => {
                let Failure { exit, message } = error.into();
                Err(Failure::new(exit, format!("group '{name}': {message}")))
            }
        }
    });
    let names: Vec<_> = stored
        .buffer_unordered(GROUPS_AT_ONCE)
        .try_collect()
        .await?;
    Ok(SortedSet::from_iter(names.into_iter().flatten()).len())
}

fn parts(group: SavedGroup) -> Vec<SavedGroup> {
    let GroupState::Commits(commits) = &group.state else {
        return vec![group];
    };
    let parts = commits
        .chunks(COMMITS_PER_CALL)
        .map(|it| GroupState::Commits(it.to_vec()));
    parts
        .map(|state| SavedGroup {
            name: group.name.clone(),
            state,
        })
        .collect()
}
