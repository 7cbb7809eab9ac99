//! Reads all groups and queues, and files them under their topics, so that a deleted topic keeps them.

use archive::contents::{GroupState, SavedCommit, SavedGroup};
use archive::{CopiedTopic, Request, Response};
use backup_records::calls::{call, unexpected};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hark_client::Client;
use model::PartitionIndex;
use model::limits::GROUPS_PARTITIONS;
use sorted::SortedMap;
use terminal::exit::Outcome;

use super::AT_ONCE;

pub(super) async fn read(client: &Client) -> Outcome<Vec<SavedGroup>> {
    let partitions =
        stream::iter(0..GROUPS_PARTITIONS).map(|it| read_partition(client, PartitionIndex(it)));
    partitions.buffered(AT_ONCE).try_concat().await
}

async fn read_partition(client: &Client, partition: PartitionIndex) -> Outcome<Vec<SavedGroup>> {
    let mut all = Vec::<SavedGroup>::new();
    loop {
        let after = all.last().map(|it| it.name.clone());
        let Response::Groups { groups, has_more } =
            call(client, &Request::ReadGroups { partition, after }).await?
        else {
            return Err(unexpected());
        };
        all.extend(groups);
        if !has_more {
            return Ok(all);
        }
    }
}

/// Adds each commit and each queue to its topic. Returns the queues that have none.
pub(super) fn distribute(groups: Vec<SavedGroup>, topics: &mut [CopiedTopic]) -> Vec<SavedGroup> {
    let (mut by_name, mut by_log) = (SortedMap::new(), SortedMap::new());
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
            GroupState::Queue(ref queue) => {
                add(
                    queue
                        .topic
                        .as_ref()
                        .and_then(|name| by_name.get(name))
                        .copied(),
                    group,
                );
                continue;
            }
        };
        let mut by_topic = SortedMap::<usize, Vec<SavedCommit>>::new();
        for commit in commits {
            // A Kafka client may commit any offset, and an origin log may continue on a node that is away.
            if let Some((at, end)) = by_log.get(&commit.partition) {
                by_topic.entry(*at).or_default().push(SavedCommit {
                    offset: commit.offset.min(*end),
                    ..commit
                });
            }
        }
        for (at, commits) in by_topic {
            add(
                Some(at),
                SavedGroup {
                    name: group.name.clone(),
                    state: GroupState::Commits(commits),
                },
            );
        }
    }
    others
}
