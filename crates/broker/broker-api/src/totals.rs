//! Sums over the partitions of a topic and of its predecessors.

use model::{Mode, NodeId, Timestamp, TopicId};
use sorted::SortedSet;

use super::{PartitionDescription, TopicDescription};

/// The part of a topic from before a change of its mode or partitions. Its records can still be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Predecessor {
    pub id: TopicId,
    pub mode: Mode,
    /// The time of the change.
    pub until: Timestamp,
    pub partitions: Vec<PartitionDescription>,
}

/// Sums over the partitions whose leaders responded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TopicTotals {
    pub records: u64,
    /// The size on disk of one replica.
    pub bytes: u64,
}

/// The numbers of records that were deleted and kept when a topic was emptied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EmptyTopicOutcome {
    pub deleted: u64,
    /// The records that were kept: in each partition, those from the start of its oldest open transaction onwards.
    pub kept: u64,
}

impl Predecessor {
    pub fn totals(&self) -> TopicTotals {
        sum(self.partitions.iter())
    }
}

impl TopicDescription {
    pub fn totals(&self) -> TopicTotals {
        sum(self.all_partitions())
    }

    pub fn all_partitions(&self) -> impl Iterator<Item = &PartitionDescription> {
        let earlier = self.predecessors.iter().flat_map(|it| &it.partitions);
        self.partitions.iter().chain(earlier)
    }

    pub fn leaders(&self) -> Vec<NodeId> {
        let leaders: SortedSet<NodeId> =
            self.partitions.iter().filter_map(|it| it.leader).collect();
        leaders.into_iter().collect()
    }
}

fn sum<'a>(partitions: impl Iterator<Item = &'a PartitionDescription>) -> TopicTotals {
    partitions.fold(TopicTotals::default(), |sum, partition| TopicTotals {
        records: sum.records.saturating_add(partition.records().unwrap_or(0)),
        bytes: sum
            .bytes
            .saturating_add(partition.held.map_or(0, |held| held.bytes)),
    })
}
