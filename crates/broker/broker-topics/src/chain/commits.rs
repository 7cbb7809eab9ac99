//! Translates between the one committed offset that a client sees for a partition, and the group's stored commits.
//!
//! A group stores one commit for each *log*: that partition in the topic, and in each of its predecessors.

use std::sync::Arc;

use broker_partitions::topic::Topic;
use links::prelude::*;
use model::{Offset, PartitionId, PartitionIndex};
use sorted::SortedMap;

use super::{Chain, LinkLog};

/// A group's commits in a topic and its predecessors.
#[derive(Debug)]
pub struct ChainCommits<'a> {
    chain: &'a Chain,
    commits: &'a SortedMap<PartitionId, Offset>,
    /// The index in `Chain::links` of the oldest topic in which the group has a commit.
    first_link: Option<usize>,
}

impl Chain {
    /// Returns the logs whose commits determine a group's position in these partitions.
    pub fn logs_to_fetch(&self, indexes: &[PartitionIndex]) -> Vec<PartitionId> {
        match self.links() {
            [only] => indexes.iter().map(|it| only.partition_id(*it)).collect(),
            // A partition's position depends on the oldest predecessor in which the group has any commit, so the
            // commits of all partitions are needed.
            _ => self.log_ids(),
        }
    }

    /// Returns the log in which a commit is stored, which is the log of the last record read. Returns `None` if the
    /// chain lacks the partition.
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
    /// Returns the log and the offset at which the group continues in a partition.
    ///
    /// Among the logs in which the group has a commit, that is the oldest unfinished one, or the newest if all are
    /// finished. Returns `None` if the group has no commit in the partition.
    pub fn position(&self, index: PartitionIndex) -> Option<(PartitionId, Offset)> {
        let mut found = None;
        let mut previous_end = Offset::ZERO;
        for LinkLog { link, span, .. } in self.chain.logs_in(index) {
            let id = link.partition_id(index);
            if let Some(&commit) = self.commits.get(&id) {
                // A commit may be offset 0, meaning "nothing read in this log". Raise it to the log's start, because
                // the client would otherwise read the predecessors again.
                found = Some((id, span.raise(commit).max(previous_end)));
                if !span.is_finished_at(commit) {
                    break;
                }
            }
            previous_end = span.end().unwrap_or(previous_end);
        }
        found
    }

    /// Returns the end offsets of the partitions that exist only in predecessors older than the group's oldest commit.
    /// The group will never read those partitions.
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

    /// Returns the further commit changes that follow from new commits in the logs `committed`.
    ///
    /// In each partition, the commits in later logs are deleted (`None`), and earlier logs are committed to their ends.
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
                // Without a new commit in this partition, an earlier log is unfinished only if the group's offsets were
                // reset into it. Leave that commit unchanged.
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
