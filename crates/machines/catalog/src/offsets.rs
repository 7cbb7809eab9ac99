//! Derives the offset range ([`LogSpan`]) of each log from the final offsets that the catalog stores.
//!
//! A change of mode or partition count replaces a topic by a successor. A topic and its predecessors are the *links* of
//! a *chain*, and a *log* is one partition of one link.
//!
//! A partition continues at the final offset of the last predecessor that had this partition, or starts at 0 if no
//! predecessor had it. If higher offsets may have been used, for example by a node that was down, the partition
//! *jumps*: it starts at [`Topic::jump_offset`], which depends only on the time of the change. Successors created
//! before [`VERSION_OF_DENSE_OFFSETS`] jump in every partition.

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
    /// False if offsets after `end` may have been used. The successor's partition then starts at [`Topic::jump_offset`]
    /// instead of at `end`.
    pub is_proven: bool,
}

/// The number of final offsets that fit one command.
pub const FINAL_OFFSETS_MAX: usize = 2_000;

impl Topic {
    /// Returns the offset at which a partition of this topic starts if it cannot continue at its predecessor's final
    /// offset.
    ///
    /// It is derived from the creation time, and is higher than any offset in a predecessor.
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
        self.unproven_ends(predecessor).next().is_some()
    }

    /// Returns the partitions of a superseded topic whose final offsets are unproven.
    pub fn unproven_ends(&self, predecessor: TopicId) -> impl Iterator<Item = PartitionIndex> {
        let jumps = self.jumps.get(&predecessor).into_iter();
        jumps.flat_map(|it| it.iter().copied())
    }

    pub fn span(&self, log: PartitionId) -> LogSpan {
        let before = self.before(log.topic);
        let links = before.iter().copied().chain([log.topic]);
        let last = self.spans_in(links, log.index).last();
        last.unwrap_or(LogSpan::Absent)
    }

    /// Returns the offset range of partition `index` in each of `links`, which are the ids of a topic's predecessors
    /// and of the topic itself, oldest first. `links` must begin with the oldest predecessor.
    pub fn spans_in(
        &self,
        links: impl Iterator<Item = TopicId>,
        index: PartitionIndex,
    ) -> impl Iterator<Item = LogSpan> {
        self.starts_in(links, index)
            .map(move |(topic, first)| self.span_from(PartitionId { topic, index }, first))
    }

    /// Returns the value with which a command must report `end` as a log's final offset.
    ///
    /// That is `end`, or 0 for an empty origin log, because readers of release 0.4.0 move past an empty origin log only
    /// if its end is 0.
    pub fn end_to_store(&self, log: PartitionId, end: Offset) -> Offset {
        let topic = self.topic_by_id(log.topic);
        let is_origin_log = topic.is_some_and(|it| it.mode == Mode::Gossip);
        if is_origin_log && self.span(log).first() == Some(end) {
            UNWRITTEN_END
        } else {
            end
        }
    }

    /// Returns true if a log's start offset is still unknown, because a predecessor has not reported its final offset.
    /// This can be the case even if the log itself is closed.
    pub(crate) fn awaits_start(&self, log: PartitionId) -> bool {
        let links = self.ids_of(log.topic).into_iter();
        let last = self.starts_in(links, log.index).last();
        last.is_none_or(|(_, first)| first.is_none())
    }

    /// Returns each topic of `links` with the offset at which partition `index` starts in it. The offset is `None`
    /// while it depends on a predecessor that has not reported its final offset.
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

        // A superseded log must stay below its successor's jump offset. But if the clock was years behind when the
        // successor was created, the log may already start beyond that offset. A log in leader mode then gets no limit:
        // unlike an origin log, it cannot be written by a node that has missed the change.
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

/// Returns the offset at which a partition starts in a successor, given its start and its stored end in the
/// predecessor. Returns `None` while that offset is unknown.
fn next_start(start: Option<Offset>, stored_end: Option<Offset>) -> Option<Offset> {
    match stored_end {
        Some(UNWRITTEN_END) => start,
        end => end.map(|end| end.max(start.unwrap_or_default())),
    }
}
