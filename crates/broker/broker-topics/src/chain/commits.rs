//! Translates between a reader's one offset in a partition of a chain, and its commits in the partition's logs.

use std::sync::Arc;

use broker_partitions::topic::Topic;
use links::prelude::*;
use model::{Offset, PartitionId, PartitionIndex};
use sorted::SortedMap;

use super::Chain;

/// A group's commits, seen through one chain.
#[derive(Debug)]
pub struct ChainCommits<'a> {
    chain: &'a Chain,
    commits: &'a SortedMap<PartitionId, Offset>,
    /// The position of the oldest link in which the group has a commit.
    first_link: Option<usize>,
}

impl Chain {
    /// Returns the logs whose commits determine a group's position in these partitions.
    pub fn logs_to_fetch(&self, indexes: &[PartitionIndex]) -> Vec<PartitionId> {
        match self.links() {
            [only] => indexes.iter().map(|it| only.partition_id(*it)).collect(),
            // The position in one partition depends on the link in which the group began.
            _ => self.log_ids(),
        }
    }

    /// Returns the log that stores a commit: that of the last record read. `None` if the chain lacks the partition.
    pub fn log_to_commit(&self, index: PartitionIndex, offset: Offset) -> Option<PartitionId> {
        let last_read = Offset::new(offset.get().saturating_sub(1))?;
        let link = Some(self.link_at(index, last_read));
        let link = link.filter(|link| index.0 < self.partitions_in(link));
        let link = link.or_else(|| Some(self.links_with(index).next_back()?.1))?;
        Some(link.partition_id(index))
    }

    pub fn with_commits<'a>(
        &'a self,
        commits: &'a SortedMap<PartitionId, Offset>,
    ) -> ChainCommits<'a> {
        let has_commit = |link: &Arc<Topic>| {
            let mut later = commits.range(link.partition_id(PartitionIndex(0))..);
            later.next().is_some_and(|(id, _)| id.topic == link.id)
        };
        ChainCommits {
            chain: self,
            commits,
            first_link: self.links.iter().position(has_commit),
        }
    }
}

impl ChainCommits<'_> {
    /// Returns the oldest log with a commit that the group has not finished, and the offset at which it continues.
    pub fn position(&self, index: PartitionIndex) -> Option<(PartitionId, Offset)> {
        let (mut found, mut previous_end) = (None, Offset::ZERO);
        for (_, link) in self.chain.links_with(index) {
            let (id, end) = (link.partition_id(index), self.chain.end_of(link, index));
            if let Some(&commit) = self.commits.get(&id) {
                // Other members commit 0 for "nothing read", which would send this one back to the first link.
                found = Some((id, commit.max(previous_end).max(link.first_offset(index))));
                if end.is_none_or(|end| commit < end) {
                    break;
                }
            }
            previous_end = previous_end.max(end.unwrap_or_default());
        }
        found
    }

    /// Returns the ends of the partitions that were gone when the group began, and that it will never read.
    pub fn ends_of_passed(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        (0..self.chain.partitions())
            .map(PartitionIndex)
            .filter_map(|index| {
                let (position, link) = self.chain.links_with(index).next_back()?;
                let end = self.chain.end_of(link, index)?;
                (position < self.first_link?).then_some((index, end))
            })
    }

    /// Returns the start of a partition that was added after the group's oldest commit. Without it, a client that starts at
    /// the end by default would skip the partition's first records.
    pub fn start_of_added(&self, index: PartitionIndex) -> Option<Offset> {
        let (position, link) = self.chain.links_with(index).next()?;
        (self.first_link? < position).then(|| link.first_offset(index))
    }

    /// Returns the changes that make the other logs agree with new commits in the logs `committed`: later ones are unread,
    /// and earlier ones are finished.
    pub fn implied_by(
        &self,
        committed: &SortedMap<PartitionIndex, PartitionId>,
    ) -> Vec<(PartitionId, Option<Offset>)> {
        let (mut changes, first_link) = (Vec::new(), self.first_link.unwrap_or(0));
        if self.chain.links.len() == 1 || committed.is_empty() {
            return changes;
        }
        for index in (0..self.chain.partitions()).map(PartitionIndex) {
            let (new, mut is_before_commit) = (committed.get(&index), false);
            let links = self.chain.links_with(index).rev();
            for (_, link) in links.filter(|(position, _)| *position >= first_link) {
                let id = link.partition_id(index);
                let known = self.commits.get(&id).copied();
                if is_before_commit {
                    // In other partitions, an unfinished commit before a later one is the result of a reset.
                    let is_due = |end: &Offset| known.is_none_or(|at| new.is_some() && at < *end);
                    let end = self.chain.end_of(link, index).filter(is_due);
                    changes.extend(end.map(|end| (id, Some(end))));
                } else if new.map_or_else(|| known.is_some(), |new| *new == id) {
                    is_before_commit = true;
                } else if known.is_some() {
                    changes.push((id, None));
                }
            }
        }
        changes
    }
}
