//! The idempotent producer state of one partition. It recognises retries, and rejects sequence gaps and fenced
//! producers. Performs no I/O.
//!
//! The rules are those of Kafka's brokers, which clients expect:
//! - An unknown producer may start at any sequence number, because its state may have been evicted.
//! - A batch that matches a recent one ([`PRODUCER_BATCHES_REMEMBERED`]) in epoch, sequence and length is a retry, and
//!   gets the original's offset.
//! - Any other batch must start where the producer's last one ended. Sequence numbers wrap after 2³¹ − 1.
//! - A newer epoch starts at 0 and fences all older epochs.
//!
//! Uncommitted batches are recorded too, and rolled back if they fail. The last five *committed* batches are kept as
//! well, so that a rollback never leaves the table without them.

mod budget;
mod codec;
#[cfg(test)]
mod tests;

use broker_api::ActiveProducer;
use model::limits::{PRODUCER_BATCHES_REMEMBERED, PRODUCERS_PER_PARTITION_MAX};
use model::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use smallvec::SmallVec;
use wire::BatchHeader;
use wire::batch::Producer;

pub(super) use self::budget::Producers;

/// A table grows and shrinks by this fraction, so that the cost per batch does not depend on its size.
const STEP_DIVISOR: usize = 8;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerTable {
    /// Sorted by id. Ids increase over time, so most insertions are at the end.
    entries: Vec<Entry>,
    /// The sum of [`Entry::heap_bytes`].
    heap_bytes: usize,
    reach: ProducerCoverage,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum ProducerCoverage {
    /// The table covers the whole local log.
    #[default]
    Log,
    /// The table came from the leader and covers all batches before this offset, even those not yet replicated.
    FromLeader(Offset),
    /// The table is incomplete, because batches were deleted from the log before it recorded them.
    Lacking,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    id: ProducerId,
    epoch: ProducerEpoch,
    next: Sequence,
    /// The first sequence number recorded since the most recent of these events: the table was loaded, the producer
    /// epoch began, or the producer left a sequence gap.
    ///
    /// It identifies delayed batches, and is kept only if the topic has a predecessor.
    first: Option<Sequence>,
    /// Oldest first: the last few committed batches, and all uncommitted ones.
    batches: SmallVec<RememberedBatch, 1>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RememberedBatch {
    pub(crate) base_sequence: Sequence,
    pub(crate) record_count: u32,
    pub(crate) base_offset: Offset,
    pub(crate) timestamp: Timestamp,
}

/// Consecutive sequence numbers of one producer that a partition has stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SequenceRun {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub first: Sequence,
    pub next: Sequence,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SequenceVerdict {
    /// Append the batch, and call [`ProducerTable::record`].
    Append,
    Duplicate(RememberedBatch),
    /// A newer epoch is known.
    Fenced,
    /// The batch leaves a gap in the sequence numbers, or is older than the remembered batches.
    OutOfOrder {
        expected: Sequence,
        given: Sequence,
    },
}

impl ProducerTable {
    pub fn lacking() -> Self {
        Self {
            reach: ProducerCoverage::Lacking,
            ..Self::default()
        }
    }

    /// Marks the table as complete for all batches before `up_to`.
    pub const fn complete_before(mut self, up_to: Offset) -> Self {
        self.reach = ProducerCoverage::FromLeader(up_to);
        self
    }

    /// Returns true if a follower must fetch the leader's producer table before it replicates up to `up_to`.
    /// `catches_up` is true for a follower that is catching up, which may miss batches that were deleted or compacted.
    pub(crate) fn is_lacking(&self, up_to: Offset, catches_up: bool) -> bool {
        match self.reach {
            ProducerCoverage::Log => catches_up,
            ProducerCoverage::FromLeader(from_leader) => catches_up && from_leader < up_to,
            ProducerCoverage::Lacking => true,
        }
    }

    /// Checks a batch of `record_count` records, without changing the table.
    pub(crate) fn check(&self, producer: Producer, record_count: u32) -> SequenceVerdict {
        let given = producer.base_sequence;
        let Some(entry) = self.get(producer.id) else {
            return SequenceVerdict::Append;
        };
        if producer.epoch < entry.epoch {
            return SequenceVerdict::Fenced;
        }
        if producer.epoch > entry.epoch {
            return in_order(Sequence::ZERO, given);
        }
        match entry.find(given, record_count) {
            Some(original) => SequenceVerdict::Duplicate(original),
            None => in_order(entry.next, given),
        }
    }

    /// Returns true if a batch directly follows the last recorded batch of its producer.
    pub(crate) fn is_next(&self, producer: Producer) -> bool {
        let entry = self.get(producer.id);
        entry.is_some_and(|it| (it.epoch, it.next) == (producer.epoch, producer.base_sequence))
    }

    /// Returns true if a batch precedes the batch that was [marked](Self::mark_first) as its producer's first.
    pub(crate) fn is_before_first(&self, producer: Producer) -> bool {
        let entry = self
            .get(producer.id)
            .filter(|it| it.epoch == producer.epoch);
        let first = entry.and_then(|it| it.first);
        first.is_some_and(|first| first.is_after(producer.base_sequence))
    }

    /// Returns each producer's range of committed sequence numbers, starting at the batch that was
    /// [marked](Self::mark_first) as its first. Omits producers without such a batch.
    pub(crate) fn runs(&self, committed_end: Offset) -> impl Iterator<Item = SequenceRun> {
        self.entries.iter().filter_map(move |entry| {
            let uncommitted = entry
                .batches
                .iter()
                .find(|it| it.base_offset >= committed_end);
            Some(SequenceRun {
                id: entry.id,
                epoch: entry.epoch,
                first: entry.first?,
                next: uncommitted.map_or(entry.next, |it| it.base_sequence),
            })
        })
    }

    pub(crate) fn active(&self) -> impl Iterator<Item = ActiveProducer> {
        self.entries.iter().filter_map(|entry| {
            Some(ActiveProducer {
                id: entry.id,
                epoch: entry.epoch,
                next_sequence: entry.next,
                last_timestamp: entry.batches.last()?.timestamp,
                open_since: None,
            })
        })
    }

    /// Marks a recorded batch as its producer's first, unless another batch is already marked.
    pub(crate) fn mark_first(&mut self, producer: Producer) {
        if let Some(entry) = self.get_mut(producer.id) {
            entry.first.get_or_insert(producer.base_sequence);
        }
    }

    /// Accepts a gap in a producer's sequence numbers, so that the producer can continue with this batch.
    pub(crate) fn skip_to(&mut self, producer: Producer) {
        let leaves_gap = |it: &&mut Entry| {
            it.epoch == producer.epoch && producer.base_sequence.is_after(it.next)
        };
        if let Some(entry) = self.get_mut(producer.id).filter(leaves_gap) {
            entry.next = producer.base_sequence;
            entry.first = Some(producer.base_sequence);
        }
    }

    /// Records a batch whose offsets are assigned. `committed_end` is the high watermark, below which no rollback
    /// occurs.
    pub fn record(&mut self, header: &BatchHeader, committed_end: Offset) {
        let Some(producer) = header.producer else {
            return;
        };
        let at = self.position(producer.id).unwrap_or_else(|at| {
            self.insert(at, Entry::new(producer));
            at
        });
        // A table from the leader may already include the batch.
        let is_new = |it: &&mut Entry| it.last_offset() < Some(header.base_offset);
        if let Some(entry) = self.entries.get_mut(at).filter(is_new) {
            self.heap_bytes -= entry.heap_bytes();
            entry.record(producer, header, committed_end);
            self.heap_bytes += entry.heap_bytes();
        }
        if self.entries.len()
            > PRODUCERS_PER_PARTITION_MAX + PRODUCERS_PER_PARTITION_MAX / STEP_DIVISOR
        {
            self.keep_latest(PRODUCERS_PER_PARTITION_MAX);
        }
    }

    /// Removes all batches at or above `end`, which were never committed.
    pub(crate) fn roll_back(&mut self, end: Offset) {
        if matches!(self.reach, ProducerCoverage::FromLeader(up_to) if up_to > end) {
            self.reach = ProducerCoverage::Lacking;
        }
        for entry in &mut self.entries {
            let kept = entry.batches.partition_point(|it| it.base_offset < end);
            if let Some(first_lost) = entry.batches.get(kept) {
                entry.next = first_lost.base_sequence;
                entry.batches.truncate(kept);
            }
        }
    }

    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    const fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>() + self.heap_bytes
    }

    fn position(&self, id: ProducerId) -> Result<usize, usize> {
        match self.entries.last() {
            Some(last) if last.id < id => Err(self.entries.len()),
            _ => self.entries.binary_search_by_key(&id, |it| it.id),
        }
    }

    fn get(&self, id: ProducerId) -> Option<&Entry> {
        self.entries.get(self.position(id).ok()?)
    }

    fn get_mut(&mut self, id: ProducerId) -> Option<&mut Entry> {
        let at = self.position(id).ok()?;
        self.entries.get_mut(at)
    }

    fn insert(&mut self, at: usize, entry: Entry) {
        let count = self.entries.len();
        if count == self.entries.capacity() {
            self.entries.reserve_exact(count / STEP_DIVISOR + 1);
        }
        self.entries.insert(at, entry);
    }

    /// Keeps the `count` producers that wrote most recently, and evicts all others.
    fn keep_latest(&mut self, count: usize) {
        if let Some(start) = self.start_of_latest(count) {
            self.forget_before(start);
        }
    }

    /// Returns the lowest offset at or after which no more than `count` producers have written. Returns `None` if the
    /// table has no more than `count` producers.
    fn start_of_latest(&self, count: usize) -> Option<Offset> {
        let last_surplus = self.entries.len().checked_sub(count + 1)?;
        let mut offsets = Vec::from_iter(self.entries.iter().map(Entry::last_offset));
        let (_, offset, _) = offsets.select_nth_unstable(last_surplus);
        Some(offset.map_or(Offset::ZERO, |it| it.saturating_add(1)))
    }

    /// Forgets the producers that have no batch at or after `start`.
    fn forget_before(&mut self, start: Offset) {
        self.entries.retain(|it| it.last_offset() >= Some(start));
        self.entries.shrink_to_fit();
        self.heap_bytes = self.entries.iter().map(Entry::heap_bytes).sum();
    }
}

impl Entry {
    fn new(producer: Producer) -> Self {
        Self {
            id: producer.id,
            epoch: producer.epoch,
            next: producer.base_sequence,
            first: None,
            batches: SmallVec::new(),
        }
    }

    fn last_offset(&self) -> Option<Offset> {
        self.batches.last().map(|it| it.base_offset)
    }

    fn heap_bytes(&self) -> usize {
        if self.batches.spilled() {
            self.batches.capacity() * size_of::<RememberedBatch>()
        } else {
            0
        }
    }

    fn find(&self, base_sequence: Sequence, record_count: u32) -> Option<RememberedBatch> {
        let same = |batch: &&RememberedBatch| {
            batch.base_sequence == base_sequence && batch.record_count == record_count
        };
        self.batches.iter().rev().find(same).copied()
    }

    fn record(&mut self, producer: Producer, header: &BatchHeader, committed_end: Offset) {
        if producer.epoch != self.epoch {
            self.epoch = producer.epoch;
            self.first = None;
            self.batches.clear();
        }
        if producer.base_sequence.is_after(self.next) {
            self.first = None;
        }
        let next = producer.base_sequence.wrapping_add(header.record_count);
        // A batch that arrives after batches with higher sequence numbers must not rewind the next expected sequence
        // number.
        if self.batches.is_empty() || !self.next.is_after(next) {
            self.next = next;
        }
        self.batches.push(RememberedBatch {
            base_sequence: producer.base_sequence,
            record_count: header.record_count,
            base_offset: header.base_offset,
            timestamp: header.max_timestamp,
        });
        self.forget_old(committed_end);
    }

    /// Drops the oldest committed batches, keeping the last `PRODUCER_BATCHES_REMEMBERED` committed ones and all
    /// uncommitted ones.
    fn forget_old(&mut self, committed_end: Offset) {
        let committed = self
            .batches
            .partition_point(|it| it.base_offset < committed_end);
        let old = committed.saturating_sub(PRODUCER_BATCHES_REMEMBERED);
        self.batches.drain(..old);
    }
}

fn in_order(expected: Sequence, given: Sequence) -> SequenceVerdict {
    if expected == given {
        SequenceVerdict::Append
    } else {
        SequenceVerdict::OutOfOrder { expected, given }
    }
}
