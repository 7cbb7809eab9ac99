//! The age of a group's backlog, and the reasons why the group does not advance.

use model::{Offset, PartitionIndex, Timestamp, TopicName};
use sorted::{SortedMap, SortedSet};

use super::{GroupCommit, GroupDescription};

/// A topic, a partition and the partition's end offset. The end offset distinguishes the partition from the same
/// partition of the topic's predecessors.
type PositionKey = (TopicName, PartitionIndex, Option<Offset>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupReport {
    pub group: GroupDescription,
    /// At most one finding per reason, most important first.
    pub diagnosis: Vec<DiagnosticFinding>,
    /// The timestamp of the first record at or after each position that has lag.
    pub timestamps: SortedMap<PositionKey, Timestamp>,
    /// The number of idle members. It is counted before the topics that the caller may not see are removed, because
    /// their readers would then look idle.
    pub idle_members: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiagnosticFinding {
    /// A stable code, such as `no_members`.
    pub reason: &'static str,
    /// One sentence that names the consumer, partition or node.
    pub message: String,
    /// One sentence with the next step.
    pub advice: String,
}

/// Creates a report without timestamps or findings.
impl From<GroupDescription> for GroupReport {
    fn from(group: GroupDescription) -> Self {
        let idle = group.members.iter().filter(|it| it.partitions.is_empty());
        Self {
            idle_members: idle.count(),
            group,
            diagnosis: Vec::new(),
            timestamps: SortedMap::new(),
        }
    }
}

impl GroupReport {
    /// Returns the timestamp of the group's oldest uncommitted record. `None` without lag, or if any partition that may
    /// have lag could not be read.
    pub fn oldest_unread(&self) -> Option<Timestamp> {
        if let Some(oldest) = self.group.queue.as_ref().and_then(|it| it.oldest) {
            return Some(oldest);
        }
        let behind = self.group.positions().filter(|it| it.lag != Some(0));
        // `None` sorts first, so one unknown timestamp makes the result unknown.
        behind.map(|it| self.oldest_unread_at(it)).min().flatten()
    }

    pub fn oldest_unread_at(&self, position: &GroupCommit) -> Option<Timestamp> {
        self.timestamps.get(&position.key()).copied()
    }
}

impl GroupDescription {
    /// Returns the topics that the group reads or has commits in.
    pub fn topics(&self) -> SortedSet<TopicName> {
        let held = self.members.iter().flat_map(|member| &member.partitions);
        let held = held.map(|(topic, _)| topic.clone());
        let committed = self.commits.iter().map(|commit| commit.topic.clone());
        let queued = self.queue.as_ref().and_then(|queue| queue.topic.clone());
        held.chain(committed).chain(queued).collect()
    }

    /// Returns the total lag, or `None` if the lag of any partition is unknown. A queue's lag includes its open
    /// messages that have not failed.
    pub fn lag(&self) -> Option<u64> {
        let open = self.queue.as_ref().map_or(0, |it| it.open.unfinished());
        self.positions()
            .map(|position| position.lag)
            .chain([Some(open)])
            .sum()
    }

    /// Returns the lag without a queue's leased messages.
    pub fn backlog(&self) -> Option<u64> {
        Some(self.lag()? - self.queue.as_ref().map_or(0, |it| it.open.leased))
    }

    pub fn positions(&self) -> impl Iterator<Item = &GroupCommit> {
        self.commits.iter().chain(&self.uncommitted)
    }

    /// Returns the positions that are known to have lag.
    pub fn lagging(&self) -> impl Iterator<Item = &GroupCommit> {
        self.positions().filter(|position| position.lag > Some(0))
    }
}

impl GroupCommit {
    /// Returns a commit whose lag is not measured yet.
    pub const fn new(topic: TopicName, partition: PartitionIndex, offset: Offset) -> Self {
        Self {
            topic,
            partition,
            offset,
            end: None,
            lag: None,
            reason: None,
            is_held: false,
        }
    }

    pub fn key(&self) -> PositionKey {
        (self.topic.clone(), self.partition, self.end)
    }
}
