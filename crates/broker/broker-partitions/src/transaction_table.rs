//! The transactions of one log, derived from its batches. Performs no I/O.
//!
//! A *marker* is the control batch that commits or aborts a transaction. It takes effect when the high watermark passes
//! it, and can be rolled back until then. A *run* is a range of consecutive offsets, and a *gap* is a control batch
//! that stands for records removed by compaction.

mod hidden;
mod runs;
mod snapshot;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use model::{Offset, ProducerEpoch, ProducerId};
use sorted::{SortedMap, SortedSet};
use wire::batch::Producer;
use wire::transaction::{Marker, Outcome, Serial};
use wire::{Batch, BatchHeader, CompactedRange};

use self::hidden::HiddenOffsets;
pub use self::hidden::{BLOCK_RUNS, HiddenRunBlock, SavedHiddenCount};
use self::runs::OffsetRuns;
pub use self::snapshot::{SavedTransactions, replay};

/// The memory per open transaction, per producer with aborted transactions, and per aborted transaction.
const OPEN_BYTES: usize = 256;
const ABORTING_PRODUCER_BYTES: usize = 80;
const ABORTED_BYTES: usize = 24;
/// The memory per run of consecutive offsets in an open transaction. `OPEN_RUNS_MAX` limits the number of runs per
/// transaction.
const RUN_BYTES: usize = 32;
const OPEN_RUNS_MAX: usize = 4096;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionTable {
    /// The transactions without a marker.
    pub(crate) open: SortedMap<ProducerId, OpenTransactionState>,
    /// The markers that are not committed, in log order.
    pub(crate) ending: VecDeque<UncommittedMarker>,
    /// The first offsets of the transactions in `open` and `ending`.
    pub(crate) firsts: SortedSet<Offset>,
    /// Each producer's aborted ranges, sorted.
    pub(crate) aborted: SortedMap<ProducerId, Vec<(Offset, Offset)>>,
    pub(crate) aborted_count: usize,
    /// The number of runs of the transactions in `open` and `ending`.
    open_runs: usize,
    /// The offset ranges of compacted records that the high watermark has not passed yet, in log order.
    gaps: VecDeque<(Offset, Offset)>,
    pub(crate) hidden: HiddenOffsets,
    /// The high watermark as the table last saw it. The markers before this offset have taken effect.
    pub(crate) settled: Offset,
    /// The log's start offset. The table has dropped the aborted ranges before it.
    pub(crate) start: Offset,
    /// Compaction has removed the aborted batches before this offset, so the table has dropped their aborted ranges
    /// too.
    compacted: Offset,
    /// The aborted ranges that are not saved in `hark.db` yet, in log order.
    pub(crate) unsaved: Vec<AbortedRange>,
    /// `hark.db` has the aborted ranges of the markers before this offset.
    pub(crate) saved_until: Offset,
    pub(crate) damage: Option<DamagedRange>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpenTransactionState {
    pub(crate) first: Offset,
    pub(crate) epoch: ProducerEpoch,
    /// The transaction's serial, which only the leader that admitted the transaction knows.
    pub(crate) serial: Option<Serial>,
    batches: OffsetRuns,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UncommittedMarker {
    pub(crate) at: Offset,
    pub(crate) marker: Marker,
    pub(crate) ended: Option<OpenTransactionState>,
}

/// A part of the log that a replay could not read. It may hold markers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DamagedRange {
    pub(crate) at: Offset,
    /// The last stable offset when the replay reached the damage.
    pub(crate) stable_end: Offset,
}

/// The offsets from a transaction's first batch to its abort marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedRange {
    pub producer: ProducerId,
    pub first: Offset,
    pub marker: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpenTransaction {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub first: Offset,
    /// The offset after its last batch.
    pub end: Offset,
}

impl TransactionTable {
    /// Returns the table of a log that has no transaction before `end`.
    pub fn empty_until(end: Offset) -> Self {
        Self {
            settled: end,
            ..Self::default()
        }
    }

    /// Records the next batch of the log.
    pub fn record(&mut self, batch: &Batch) {
        let header = batch.header();
        if let Some(producer) = header.transactional_producer() {
            let open = self
                .open
                .entry(producer.id)
                .or_insert_with(|| OpenTransactionState {
                    first: header.base_offset,
                    epoch: producer.epoch,
                    serial: None,
                    batches: OffsetRuns::default(),
                });
            open.epoch = producer.epoch;
            self.open_runs -= open.batches.0.len();
            open.batches
                .insert(header.base_offset..header.next_offset());
            open.batches.limit(OPEN_RUNS_MAX);
            self.open_runs += open.batches.0.len();
            self.firsts.insert(open.first);
        } else if let Some(marker) = Marker::read(batch) {
            let at = header.base_offset;
            let ended = self.open.remove(&marker.producer);
            self.ending
                .push_back(UncommittedMarker { at, marker, ended });
        } else if let Some(CompactedRange { offsets, .. }) = CompactedRange::read(batch) {
            // The store may return a gap that starts before the offset at which the replay began, so clamp its start.
            self.gaps
                .push_back((offsets.start.max(self.settled), offsets.end));
        }
    }

    /// Applies the markers and gaps before the high watermark.
    pub fn settle(&mut self, committed_end: Offset) {
        if committed_end <= self.settled {
            return;
        }
        let last = Offset::new(committed_end.get() - 1).unwrap_or_default();
        self.settled = committed_end;
        while let Some((start, end)) = self.gaps.pop_front_if(|(_, end)| *end <= committed_end) {
            self.hidden.recent.insert(start..end);
        }
        while let Some(ending) = self.ending.pop_front_if(|it| it.at < committed_end) {
            let UncommittedMarker { at, marker, ended } = ending;
            if let Some(ended) = ended {
                self.firsts.remove(&ended.first);
                self.open_runs -= ended.batches.0.len();
                if marker.outcome == Outcome::Abort && marker.first < at {
                    self.abort(marker, at, &ended.batches);
                }
            }
            self.hidden.recent.insert(at..at.saturating_add(1));
        }
        self.hidden.spill(last);
    }

    /// Undoes the batches from `end` on, which are not committed.
    pub(crate) fn roll_back(&mut self, end: Offset) {
        while let Some(ending) = self.ending.pop_back_if(|it| it.at >= end) {
            self.open.remove(&ending.marker.producer);
            self.open
                .extend(ending.ended.map(|it| (ending.marker.producer, it)));
        }
        self.open.retain(|_, open| {
            open.batches.truncate(end);
            open.first < end
        });
        self.firsts.retain(|first| *first < end);
        while self.gaps.pop_back_if(|(start, _)| *start >= end).is_some() {}
        self.open_runs = self.undecided().map(|(_, it)| it.batches.0.len()).sum();
    }

    pub(crate) fn forget_before(&mut self, start: Offset) {
        self.start = self.start.max(start);
        self.forget_aborted_before(start);
        self.hidden.recent.forget_before(start);
    }

    /// Records that the log has no aborted batch before `end` any more.
    pub(crate) fn compacted_until(&mut self, end: Offset) {
        self.compacted = self.compacted.max(end);
        self.forget_aborted_before(end);
    }

    /// Returns the first offset whose transaction has no known outcome.
    pub(crate) fn held_from(&self) -> Option<Offset> {
        let damaged = self.damage.map(|it| it.stable_end);
        let open = self.firsts.first().copied();
        open.into_iter().chain(damaged).min()
    }

    /// Returns true if a batch belongs to a transaction that is aborted or has no known outcome. Also true for a
    /// transactional batch before the log's start, whose outcome the table has dropped.
    pub fn withholds(&self, header: &BatchHeader) -> bool {
        let at = header.base_offset;
        let is_undecided = |it: Producer| {
            self.held_from().is_some_and(|held| held <= at) && self.is_undecided(it.id, at)
        };
        self.is_aborted(header) || header.transactional_producer().is_some_and(is_undecided)
    }

    /// Returns true if a batch belongs to an aborted transaction. Also true for a transactional batch before the log's
    /// start, whose outcome the table has dropped.
    pub(crate) fn is_aborted(&self, header: &BatchHeader) -> bool {
        let Some(producer) = header.transactional_producer() else {
            return false;
        };
        let at = header.base_offset;
        let ranges = self
            .aborted
            .get(&producer.id)
            .map_or(&[][..], Vec::as_slice);
        let range = ranges.get(ranges.partition_point(|(_, marker)| *marker < at));
        range.is_some_and(|(first, _)| *first <= at) || header.last_offset < self.start
    }

    pub fn open(&self) -> impl Iterator<Item = OpenTransaction> {
        self.open.iter().map(|(producer, open)| OpenTransaction {
            producer: *producer,
            epoch: open.epoch,
            first: open.first,
            end: open.batches.0.last().map_or(open.first, |(_, end)| *end),
        })
    }

    /// Returns the transactions without a committed marker.
    pub(crate) fn undecided(&self) -> impl Iterator<Item = (ProducerId, &OpenTransactionState)> {
        let ending = self
            .ending
            .iter()
            .filter_map(|it| Some((it.marker.producer, it.ended.as_ref()?)));
        ending.chain(self.open.iter().map(|(producer, it)| (*producer, it)))
    }

    pub(crate) fn first_uncommitted_marker(&self) -> Option<Offset> {
        self.ending.front().map(|it| it.at)
    }

    pub(crate) fn set_serial(&mut self, producer: ProducerId, serial: Serial) {
        if let Some(open) = self.open.get_mut(&producer) {
            open.serial = Some(serial);
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.firsts.len() * OPEN_BYTES
            + self.open_runs * RUN_BYTES
            + self.aborted.len() * ABORTING_PRODUCER_BYTES
            + self.aborted_count * ABORTED_BYTES
            + self.hidden.bytes()
    }

    /// Adds an aborted transaction, which must be later than all that the table has for its producer.
    pub fn insert_aborted(&mut self, range: AbortedRange) {
        let ranges = self.aborted.entry(range.producer).or_default();
        if ranges.len() == ranges.capacity() {
            ranges.reserve_exact(ranges.len() / 2 + 1);
        }
        ranges.push((range.first, range.marker));
        self.aborted_count += 1;
    }

    fn abort(&mut self, marker: Marker, at: Offset, batches: &OffsetRuns) {
        let range = AbortedRange {
            producer: marker.producer,
            first: marker.first,
            marker: at,
        };
        self.insert_aborted(range);
        self.unsaved.push(range);
        // Batches before `marker.first` belong to an earlier, committed transaction whose marker was removed by
        // compaction.
        for (start, end) in batches.0.iter().filter(|(_, end)| *end > marker.first) {
            self.hidden.recent.insert(marker.first.max(*start)..*end);
        }
    }

    fn forget_aborted_before(&mut self, end: Offset) {
        self.aborted.retain(|_, ranges| {
            ranges.drain(..ranges.partition_point(|(_, marker)| *marker < end));
            ranges.shrink_to(ranges.len() + ranges.len() / 2);
            !ranges.is_empty()
        });
        self.aborted_count = self.aborted.values().map(Vec::len).sum();
        self.unsaved.retain(|range| range.marker >= end);
    }

    fn is_undecided(&self, producer: ProducerId, at: Offset) -> bool {
        let ending = self
            .ending
            .iter()
            .filter(|it| it.marker.producer == producer);
        let mut unsettled = ending
            .filter_map(|it| it.ended.as_ref())
            .chain(self.open.get(&producer));
        self.damage.is_some() || unsettled.any(|it| it.first <= at)
    }
}
