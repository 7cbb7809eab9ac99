//! Derives the [span](LogSpan) of each log from the final offsets that the catalog stores.
//!
//! A partition continues at the final offset of the last predecessor that had this partition, or starts at 0 if no
//! predecessor had it. If that final offset cannot be proven, the partition's offsets *jump* to a value that depends
//! only on the time of the change. Successors created before [`VERSION_OF_DENSE_OFFSETS`] jump in every partition.

use links::prelude::*;
use model::{
    LeaderEpoch, Mode, Offset, OriginEpoch, PartitionId, PartitionIndex, Timestamp, TopicId,
};

use crate::{Catalog, LogSpan, Topic};

/// The cluster version from which a successor continues the offsets of its predecessors.
pub const VERSION_OF_DENSE_OFFSETS: u8 = 17;

/// The end offset that commands and snapshots store for an empty origin log, regardless of its start offset.
const UNWRITTEN_END: Offset = Offset::ZERO;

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
    /// Returns the offset at which a partition of this successor starts after a jump. It is higher than any offset in a
    /// predecessor.
    pub fn jump_offset(&self) -> Offset {
        jump_offset_at(self.created)
    }
}

impl Catalog {
    /// Returns true if a superseded topic's successor continues its offsets.
    pub fn is_continued(&self, predecessor: TopicId) -> bool {
        self.jumps.contains_key(&predecessor)
    }

    /// Returns true if the final offset of any partition of a superseded topic is unproven. That happens if the topic
    /// was closed in the absence of a node that may have written to it.
    pub fn has_unproven_end(&self, predecessor: TopicId) -> bool {
        self.jumps
            .get(&predecessor)
            .is_some_and(|it| !it.is_empty())
    }

    pub fn span(&self, log: PartitionId) -> LogSpan {
        let before = self.before(log.topic);
        let links = before.iter().copied().chain([log.topic]);
        let last = self.spans_in(links, log.index).last();
        last.unwrap_or(LogSpan::Absent)
    }

    /// Returns the spans of a partition in consecutive links of a chain. `links` must begin with the chain's oldest link.
    pub fn spans_in(
        &self,
        links: impl Iterator<Item = TopicId>,
        index: PartitionIndex,
    ) -> impl Iterator<Item = LogSpan> {
        self.starts_in(links, index)
            .map(move |(topic, first)| self.span_from(PartitionId { topic, index }, first))
    }

    /// Returns the value that a command must carry for a log's end. That is 0 for an empty origin log, because readers of
    /// release 0.4.0 move past an empty origin log only if its end is 0.
    pub fn end_to_store(&self, log: PartitionId, end: Offset) -> Offset {
        let topic = self.topic_by_id(log.topic);
        let is_origin_log = topic.is_some_and(|it| it.mode == Mode::Gossip);
        if is_origin_log && self.span(log).first() == Some(end) {
            UNWRITTEN_END
        } else {
            end
        }
    }

    /// Returns true if a log's start depends on a predecessor that is still open, even if the log itself is closed.
    pub(crate) fn awaits_start(&self, log: PartitionId) -> bool {
        let links = self.ids_of(log.topic).into_iter();
        let last = self.starts_in(links, log.index).last();
        last.is_none_or(|(_, first)| first.is_none())
    }

    /// Returns each link with the offset at which the partition starts in it. The offset is `None` while it depends on a
    /// predecessor that is still open.
    fn starts_in(
        &self,
        links: impl Iterator<Item = TopicId>,
        index: PartitionIndex,
    ) -> impl Iterator<Item = (TopicId, Option<Offset>)> {
        let mut next = Some(Offset::ZERO);
        let mut predecessor = None;
        links.map(move |link| {
            let succession = self.succession(link);
            let has_partition = succession.is_none_or(|it| index.0 < it.partitions);
            let jumps_after = |id| {
                let jumps = self.jumps.get(&id);
                jumps.map_or(has_partition, |it| it.contains(&index))
            };
            if predecessor.replace(link).is_some_and(jumps_after) {
                next = self.topic_by_id(link).map(|it| it.jump_offset());
            }

            let first = next;
            if let Some(succession) = succession.filter(|_| has_partition) {
                next = next_start(first, succession.stored_end(index));
            }
            (link, first)
        })
    }

    fn span_from(&self, log: PartitionId, first: Option<Offset>) -> LogSpan {
        let topic = self.topic_by_id(log.topic);
        let open_until = |limit| match first {
            Some(first) => LogSpan::Open { first, limit },
            None => LogSpan::Pending { limit },
        };

        let Some(succession) = self.succession(log.topic) else {
            let lacks_partition = topic
                .is_some_and(|it| it.mode == Mode::Leader && it.partition(log.index).is_none());
            if lacks_partition {
                return LogSpan::Absent;
            }
            return open_until(Offset::MAX);
        };
        if log.index.0 >= succession.partitions {
            return LogSpan::Absent;
        }

        // If the clock was years behind, the log may already be past the jump offset. In that case a leader-mode log
        // gets no limit, because such a log never has late records.
        let jump = jump_offset_at(succession.since);
        let has_leader = topic.is_some_and(|it| it.mode == Mode::Leader);
        let is_passed = has_leader && jump <= first.unwrap_or_default();
        let open = open_until(if is_passed { Offset::MAX } else { jump });
        match (succession.stored_end(log.index), first) {
            (None, _) => open,
            (Some(end), Some(_)) => open.closed_at(end),
            (Some(UNWRITTEN_END), None) => LogSpan::Absent,
            // The origin log was written before its start offset was known, so it began at the jump offset.
            (Some(end), None) => LogSpan::Closed {
                first: topic.map_or(end, |it| it.jump_offset().min(end)),
                end,
            },
        }
    }
}

fn jump_offset_at(change: Timestamp) -> Offset {
    OriginEpoch::after(Offset::ZERO, change).first_offset()
}

/// Returns the offset at which a partition starts in the next link, given its start and its stored end in this link. Returns
/// `None` while the end is unknown.
fn next_start(start: Option<Offset>, stored_end: Option<Offset>) -> Option<Offset> {
    match stored_end {
        Some(UNWRITTEN_END) => start,
        end => end.map(|end| end.max(start.unwrap_or_default())),
    }
}
