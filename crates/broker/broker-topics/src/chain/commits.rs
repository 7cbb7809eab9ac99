//! Translates between the single offset that a reader has in a partition of a chain, and its commits in the partition's logs.

use std::sync::Arc;

use broker_partitions::topic::Topic;
use links::prelude::*;
use model::{Offset, PartitionId, PartitionIndex};
use sorted::SortedMap;

use super::{Chain, LinkLog};

/// A group's commits, seen through one chain.
#[derive(Debug)]
pub struct ChainCommits<'a> {
    chain: &'a Chain,
    commits: &'a SortedMap<PartitionId, Offset>,
    /// The index, within the chain, of the oldest link in which the group has a commit.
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

    /// Returns the log in which a commit is stored, which is the log of the last record read. Returns `None` if the chain lacks
    /// the partition.
    pub fn log_to_commit(&self, index: PartitionIndex, offset: Offset) -> Option<PartitionId> {
        let last_read = Offset::new(offset.get().saturating_sub(1))?;
        let link = Some(self.link_at(index, last_read));
        let link = link.filter(|link| index.0 < self.partitions_in(link));
        let link = link.or_else(|| Some(self.logs_in(index).next_back()?.link))?;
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
    /// Returns the oldest log in which the group has a commit and that it has not finished, and the offset at which the
    /// group continues.
    pub fn position(&self, index: PartitionIndex) -> Option<(PartitionId, Offset)> {
        let mut found = None;
        let mut previous_end = Offset::ZERO;
        for LinkLog { link, span, .. } in self.chain.logs_in(index) {
            let id = link.partition_id(index);
            if let Some(&commit) = self.commits.get(&id) {
                // Other members commit offset 0 to mean "nothing read". Such a commit must not send the reader back to
                // the first link.
                found = Some((id, span.raise(commit).max(previous_end)));
                if !span.is_finished_at(commit) {
                    break;
                }
            }
            previous_end = span.end().unwrap_or(previous_end);
        }
        found
    }

    /// Returns the end offsets of the partitions that exist only in links before the one in which the group began. The
    /// group will never read those partitions.
    pub fn ends_of_passed(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        (0..self.chain.partitions())
            .map(PartitionIndex)
            .filter_map(|index| {
                let last = self.chain.logs_in(index).next_back()?;
                (last.place < self.first_link?).then_some((index, last.span.end()?))
            })
    }

    /// Returns the start offset of a partition that was added after the group's oldest commit. Without this offset, a
    /// client that starts at the end by default would skip the partition's first records.
    pub fn start_of_added(&self, index: PartitionIndex) -> Option<Offset> {
        let oldest = self.chain.logs_in(index).next()?;
        (self.first_link? < oldest.place).then(|| oldest.span.raise(Offset::ZERO))
    }

    /// Returns the commit changes that keep the other logs consistent with new commits in the logs `committed`. Later logs lose
    /// their commits, and earlier logs are committed to their ends.
    pub fn implied_by(
        &self,
        committed: &SortedMap<PartitionIndex, PartitionId>,
    ) -> Vec<(PartitionId, Option<Offset>)> {
        let mut changes = Vec::new();
        if self.chain.links.len() == 1 || committed.is_empty() {
            return changes;
        }

        let first_link = self.first_link.unwrap_or(0);
        for index in (0..self.chain.partitions()).map(PartitionIndex) {
            let new = committed.get(&index);
            let logs = self.chain.logs_in(index).rev();
            let mut logs = logs
                .filter(|log| log.place >= first_link)
                .map(|log| (log.link.partition_id(index), log.span));

            // The group's position lies in the log of the new commit or, without a new commit, in the latest log that
            // has a commit. Delete the commits in later logs.
            for (id, _) in logs.by_ref() {
                let has_commit = self.commits.contains_key(&id);
                if new.map_or(has_commit, |new| *new == id) {
                    break;
                }
                changes.extend(has_commit.then_some((id, None)));
            }

            for (id, span) in logs {
                // If there is no new commit, an unfinished log before the group's position is the result of a reset, so
                // leave its commit unchanged.
                let is_due = match self.commits.get(&id) {
                    Some(commit) => new.is_some() && !span.is_finished_at(*commit),
                    None => true,
                };
                let end = span.end().filter(|_| is_due);
                changes.extend(end.map(|end| (id, Some(end))));
            }
        }
        changes
    }
}
