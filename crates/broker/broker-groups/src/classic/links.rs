//! Translates between a classic member's one offset in a partition of a chain, and the group's commits in its links.

use std::sync::Arc;

use broker_api::CommittedOffset;
use broker_partitions::topic::Topic;
use broker_topics::chain::Chain;
use groups::Commit;
use model::{Offset, PartitionId, PartitionIndex};
use sorted::SortedMap;

use crate::commit::commit_at;

pub(crate) type Commits = SortedMap<PartitionId, Commit>;

/// A group's commits, seen through one chain.
pub(crate) struct ChainCommits<'a> {
    chain: &'a Chain,
    commits: &'a Commits,
    /// The position of the oldest link in which the group has a commit.
    first_link: Option<usize>,
}

impl<'a> ChainCommits<'a> {
    pub(crate) fn new(chain: &'a Chain, commits: &'a Commits) -> Self {
        let has_commit = |link: &Arc<Topic>| {
            let mut later = commits.range(link.partition_id(PartitionIndex(0))..);
            later.next().is_some_and(|(id, _)| id.topic == link.id)
        };
        Self {
            chain,
            commits,
            first_link: chain.links().iter().position(has_commit),
        }
    }

    /// Returns the offset at which the group continues.
    pub(super) fn offset(&self, index: PartitionIndex) -> Option<CommittedOffset> {
        self.commit(index).or_else(|| self.start_of_added(index))
    }

    /// Returns the group's commit in the oldest link that it has not finished.
    pub(crate) fn commit(&self, index: PartitionIndex) -> Option<CommittedOffset> {
        let (mut found, mut previous_end) = (None, Offset::ZERO);
        for (_, link) in links_with(self.chain, index) {
            let end = end_of(self.chain, link, index);
            if let Some(commit) = self.commits.get(&link.partition_id(index)) {
                // Other members commit 0 for "nothing read", which would send this one back to the first link.
                let start = previous_end.max(link.first_offset(index));
                found = Some(CommittedOffset {
                    offset: commit.offset.max(start),
                    leader_epoch: commit.leader_epoch,
                    metadata: Arc::clone(&commit.metadata),
                });
                if end.is_none_or(|end| commit.offset < end) {
                    break;
                }
            }
            previous_end = previous_end.max(end.unwrap_or_default());
        }
        found
    }

    /// Returns the changes that make the other links agree with new commits in the partitions `committed`: later links
    /// are unread, and earlier ones are finished.
    pub(super) fn implied_by(
        &self,
        committed: &SortedMap<PartitionIndex, PartitionId>,
    ) -> Vec<(PartitionId, Option<Commit>)> {
        let (mut changes, first_link) = (Vec::new(), self.first_link.unwrap_or(0));
        for index in (0..self.chain.partitions()).map(PartitionIndex) {
            let (new, mut is_before_commit) = (committed.get(&index), false);
            let links = links_with(self.chain, index).rev();
            for (_, link) in links.filter(|(position, _)| *position >= first_link) {
                let id = link.partition_id(index);
                let known = self.commits.get(&id).map(|commit| commit.offset);
                if is_before_commit {
                    // In other partitions, an unfinished commit before a later one is the result of a reset.
                    let is_due = |end: &Offset| known.is_none_or(|at| new.is_some() && at < *end);
                    let end = end_of(self.chain, link, index).filter(is_due);
                    changes.extend(end.map(|end| (id, Some(commit_at(end)))));
                } else if new.map_or_else(|| known.is_some(), |new| *new == id) {
                    is_before_commit = true;
                } else if known.is_some() {
                    changes.push((id, None));
                }
            }
        }
        changes
    }

    /// Returns the start of a partition that was added by a link newer than the group's oldest commit. Without it, a
    /// client that starts at the end by default would skip the partition's first records.
    fn start_of_added(&self, index: PartitionIndex) -> Option<CommittedOffset> {
        let (position, link) = links_with(self.chain, index).next()?;
        (self.first_link? < position).then(|| CommittedOffset {
            offset: link.first_offset(index),
            leader_epoch: None,
            metadata: Arc::default(),
        })
    }
}

/// Returns the partition that stores a commit: that of the last record read. `None` if the chain lacks the partition.
pub(super) fn partition_for(
    chain: &Chain,
    index: PartitionIndex,
    offset: Offset,
) -> Option<PartitionId> {
    let last_read = Offset::new(offset.get().saturating_sub(1))?;
    let link = Some(chain.link_at(index, last_read));
    let link = link.filter(|link| index.0 < chain.partitions_in(link));
    let link = link.or_else(|| Some(links_with(chain, index).next_back()?.1))?;
    Some(link.partition_id(index))
}

/// Returns the links that have a partition, oldest first, each with its position in the chain.
pub(super) fn links_with(
    chain: &Chain,
    index: PartitionIndex,
) -> impl DoubleEndedIterator<Item = (usize, &Arc<Topic>)> {
    let links = chain.links().iter().enumerate();
    links.filter(move |(_, link)| index.0 < chain.partitions_in(link))
}

fn end_of(chain: &Chain, link: &Topic, index: PartitionIndex) -> Option<Offset> {
    chain.succession(link)?.end_of(index)
}
