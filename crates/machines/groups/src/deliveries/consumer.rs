//! One consumer's uncommitted records and session.

use core::ops::Range;
use core::time::Duration;

use model::limits::HANDOVER_TIMEOUT;
use model::{Instant, Offset, PartitionId, TopicId};
use sorted::SortedMap;
use wire::cursor::Cursor;

use super::pace::{Batch, ConsumerPace};
use crate::topics::partitions_of;

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Consumer {
    pub(super) holds: SortedMap<PartitionId, UncommittedRange>,
    /// The batch that the consumer is processing, and its cursor. `None` for a consumer that reads ahead, which polls
    /// again before it has finished a batch.
    pub(super) batch: Option<(Batch, Cursor)>,
    /// The adapted batch limit and session timeout. Set once a session in this group has timed out.
    pub(super) pace: Option<ConsumerPace>,
    pub(super) last_seen: Instant,
    pub(super) progressed: Instant,
    pub(super) requested_session: Duration,
    pub(super) session: Duration,
    /// True if the consumer has committed before, or limits its uncommitted records.
    pub(super) will_commit: bool,
    /// True if another member has taken over this consumer's uncommitted records since its last poll.
    pub(super) is_displaced: bool,
    /// True if another consumer may have committed beyond this consumer's positions, either with a late commit or after
    /// taking over its records. This consumer's commits may then only move offsets forward.
    pub(super) is_overtaken: bool,
    /// True if the consumer's poll is blocked by its limit on uncommitted records.
    pub(super) is_throttled: bool,
}

/// Records of one partition that were delivered and not committed.
#[derive(Debug)]
pub(super) struct UncommittedRange {
    pub(super) offsets: Range<Offset>,
    /// The time at which the partition's new owner first tried to claim the partition.
    pub(super) wanted: Option<Instant>,
}

impl Consumer {
    /// Adapts the pace to the time that the consumer took for its batch, counted from its last request. Returns the new
    /// pace, or `None` if the consumer has no batch or needs no pacing.
    pub(super) fn measure(&mut self, now: Instant) -> Option<ConsumerPace> {
        let took = now.since(core::mem::replace(&mut self.last_seen, now));
        let batch = self.batch.as_ref()?.0;
        let requested = self.requested_session;
        if took > self.session {
            let pace = self.pace.get_or_insert_default();
            pace.time_out(now, batch, took, requested);
        } else {
            self.pace.as_mut()?.finish(now, batch, took, requested);
        }
        self.pace
    }

    /// Shortens the consumer's uncommitted ranges in a topic to end at `after`, and removes those that `after` does not
    /// cover. Returns true if another member was waiting for a removed range.
    pub(super) fn keep_up_to(&mut self, topic: TopicId, after: Option<&Cursor>) -> bool {
        let mut is_awaited = false;
        let ended = self.holds.extract_if(partitions_of(topic), |id, hold| {
            let next = after.and_then(|after| after.position(id.index));
            hold.offsets.end = hold.offsets.end.min(next.unwrap_or(Offset::ZERO));
            hold.offsets.is_empty()
        });
        ended.for_each(|(_, hold)| is_awaited |= hold.wanted.is_some());
        is_awaited
    }

    /// Removes the committed records from the consumer's uncommitted range in a partition. Returns true if a waiting
    /// poll can now proceed.
    pub(super) fn commit(&mut self, partition: PartitionId, next: Offset) -> bool {
        let hold = self.holds.get_mut(&partition);
        let Some(hold) = hold.filter(|hold| next > hold.offsets.start) else {
            return false;
        };
        hold.offsets.start = next;
        let is_finished = hold.offsets.is_empty();
        let is_awaited = is_finished && hold.wanted.is_some();
        if is_finished {
            self.holds.remove(&partition);
        }
        is_awaited | core::mem::take(&mut self.is_throttled)
    }

    /// Records that another member claims a held partition. Returns true if that member must keep waiting.
    pub(super) fn blocks_handover(&mut self, now: Instant, partition: PartitionId) -> bool {
        // A consumer that has never committed may never do so, so the new owner waits at most one session timeout for
        // it.
        let timeout = if self.will_commit {
            self.session.max(HANDOVER_TIMEOUT)
        } else {
            self.session
        };
        self.holds.get_mut(&partition).is_some_and(|hold| {
            let wanted = *hold.wanted.get_or_insert(now);
            now.since(wanted.max(self.progressed)) < timeout
        })
    }

    pub(super) fn uncommitted(&self, topic: TopicId) -> u64 {
        let holds = self.holds.range(partitions_of(topic));
        let counts = holds.map(|(_, hold)| hold.offsets.end.since(hold.offsets.start));
        counts.fold(0, u64::saturating_add)
    }

    /// Returns true if the consumer may be processing records or about to poll.
    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.batch.is_some() || now.since(self.last_seen) < self.session
    }
}
