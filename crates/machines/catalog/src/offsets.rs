//! The offset at which each partition of a successor topic starts.
//!
//! A partition continues at the final offset of the last predecessor that had it, or starts at 0 if none had. Where that
//! end cannot be proven, its offsets *jump* to a value that depends only on the time of the change. Successors from
//! before [`VERSION_OF_DENSE_OFFSETS`] jump in every partition.

use alloc::vec::Vec;

use links::prelude::*;
use model::{LeaderEpoch, Offset, OriginEpoch, PartitionId, PartitionIndex, TopicId};

use crate::{Catalog, Topic};

/// The cluster version from which a successor continues the offsets of its predecessors.
pub const VERSION_OF_DENSE_OFFSETS: u8 = 17;

/// The final state of one partition of a superseded topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FinalOffset {
    pub partition: PartitionIndex,
    /// The epoch of the reporting leader. Ignored in a gossip topic.
    pub leader_epoch: LeaderEpoch,
    pub end: Offset,
    /// False if offsets after `end` may have been used, so that the successor must jump over them.
    pub is_proven: bool,
}

/// The number of final offsets that fit one command.
pub const FINAL_OFFSETS_MAX: usize = 2_000;

impl Topic {
    /// Returns the offset at which a partition of this successor starts after a jump. No predecessor reaches it.
    pub fn jump_offset(&self) -> Offset {
        OriginEpoch::after(Offset::ZERO, self.created).first_offset()
    }
}

impl Catalog {
    /// Returns true if a superseded topic's successor continues its offsets.
    pub fn is_continued(&self, predecessor: TopicId) -> bool {
        self.jumps.contains_key(&predecessor)
    }

    /// Returns true if a superseded topic was closed without a node that may have written to it.
    pub fn has_unproven_end(&self, predecessor: TopicId) -> bool {
        self.jumps
            .get(&predecessor)
            .is_some_and(|it| !it.is_empty())
    }

    /// Returns the lowest offset that a partition can assign, or `None` while that depends on a predecessor which is still
    /// open. A known start never changes.
    pub fn first_offset(&self, partition: PartitionId) -> Option<Offset> {
        self.first_offsets(&self.ids_of(partition.topic), partition.index)
            .pop()?
    }

    /// Returns [`Self::first_offset`] in each link of a chain, oldest first.
    pub fn first_offsets(&self, links: &[TopicId], index: PartitionIndex) -> Vec<Option<Offset>> {
        let (mut firsts, mut next) = (Vec::with_capacity(links.len()), Some(Offset::ZERO));
        let mut predecessor = None;
        for link in links {
            let succession = self.succession(*link);
            let has_partition = succession.is_none_or(|it| index.0 < it.partitions);
            let jumps = |id| {
                self.jumps
                    .get(id)
                    .map_or(has_partition, |it| it.contains(&index))
            };
            if predecessor.is_some_and(jumps) {
                next = self.topic_by_id(*link).map(|it| it.jump_offset());
            }
            firsts.push(next);
            if let Some(succession) = succession.filter(|_| has_partition) {
                next = match succession.end_of(index) {
                    // An origin log that was never written ends at 0, wherever it would have started.
                    Some(Offset::ZERO) => next,
                    end => end.map(|end| end.max(next.unwrap_or_default())),
                };
            }
            predecessor = Some(link);
        }
        firsts
    }
}
