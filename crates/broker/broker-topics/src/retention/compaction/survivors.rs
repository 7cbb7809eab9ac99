//! Produces the compacted form of an offset range: the surviving records, and gap batches for the removed offsets.

use std::collections::VecDeque;
use std::ops::Range;

use broker_partitions::log_reader::BatchVisibility;
use model::{LeaderEpoch, Offset, PartitionId, Record, Timestamp};
use seglog::{ReadError, Store};
use wire::mqtt::expiry_of;
use wire::transaction::Marker;
use wire::{Batch, BatchBuilder, BatchHeader, CompactedRange};

use super::offset_map::OffsetMap;

const READ_BYTES: usize = 1 << 20;

pub(super) struct CompactedBatches<'a> {
    pub(super) store: &'a dyn Store,
    id: PartitionId,
    start: Offset,
    next: Offset,
    end: Offset,
    filter: RecordFilter<'a>,
    /// Removed offsets for which no gap batch has been emitted yet.
    gap: Option<CompactedRange>,
    ready: VecDeque<Batch>,
    is_changed: bool,
}

/// The offsets before which records have expired.
#[derive(Debug, Clone, Copy)]
pub(super) struct ExpiryOffsets {
    pub(super) drop_tombstones_before: Offset,
    /// All records before this offset are dropped as expired. Retention deletes only whole segments, so records that
    /// compaction keeps merging with newer ones would otherwise never expire.
    pub(super) drop_before: Offset,
}

pub(super) struct RecordFilter<'a> {
    pub(super) newest: &'a OffsetMap,
    pub(super) limits: ExpiryOffsets,
    /// Set only for retained MQTT messages. A message that has expired by this time counts as a tombstone.
    pub(super) expired_by: Option<Timestamp>,
    /// Returns whether the batch at a base offset must stay unchanged.
    pub(super) is_pinned: &'a dyn Fn(Offset) -> bool,
    pub(super) is_aborted: &'a dyn Fn(&BatchHeader) -> bool,
}

impl RecordFilter<'_> {
    fn is_kept(&self, offset: Offset, record: &Record) -> bool {
        if offset < self.limits.drop_before {
            return false;
        }
        let Some(key) = &record.key else { return true };
        let has_expired = |time| expiry_of(record).is_some_and(|at| at <= time);
        // Keep tombstones beyond the scanned range: the records that they delete may still exist.
        let is_expired_tombstone = (record.value.is_none()
            || self.expired_by.is_some_and(has_expired))
            && offset < self.newest.end
            && offset < self.limits.drop_tombstones_before;
        !is_expired_tombstone && !self.newest.replaces(key, offset)
    }
}

impl<'a> CompactedBatches<'a> {
    pub(super) const fn new(
        store: &'a dyn Store,
        id: PartitionId,
        start: Offset,
        offsets: Range<Offset>,
        filter: RecordFilter<'a>,
    ) -> Self {
        Self {
            store,
            id,
            start,
            next: offsets.start,
            end: offsets.end,
            filter,
            gap: None,
            ready: VecDeque::new(),
            is_changed: false,
        }
    }

    pub(super) const fn is_changed(&self) -> bool {
        self.is_changed
    }

    fn take(&mut self, batch: Batch) {
        let header = batch.header();
        let base = header.base_offset;
        let epoch = header.leader_epoch;
        if self.next < base {
            self.add_gap(self.next..base, epoch);
        }
        self.next = header.next_offset();

        if let Some(gap) = CompactedRange::read(&batch) {
            self.add_gap(gap.offsets, epoch);
            return;
        }

        let is_replaced = |marker| self.filter.newest.replaces_marker(marker, base);
        if (self.filter.is_aborted)(&header) || Marker::read(&batch).is_some_and(is_replaced) {
            self.is_changed = true;
            self.add_gap(base..self.next, epoch);
            return;
        }

        let is_pinned =
            !BatchVisibility::Published.includes(&header) || (self.filter.is_pinned)(base);
        let filtered = (!is_pinned).then(|| self.filter_batch(&batch)).flatten();
        let Some(runs) = filtered else {
            self.keep(batch);
            return;
        };

        self.is_changed = true;
        let mut next = base;
        for run in runs {
            let header = run.header();
            if next < header.base_offset {
                self.add_gap(next..header.base_offset, epoch);
            }
            next = header.next_offset();
            self.keep(run);
        }
        if next < self.next {
            self.add_gap(next..self.next, epoch);
        }
    }

    /// Returns the surviving records as new batches, or `None` if the batch is unchanged or cannot be decoded. The new
    /// batches have no producer id, because its sequence numbers would have gaps. They therefore belong to no
    /// transaction either.
    fn filter_batch(&self, batch: &Batch) -> Option<Vec<Batch>> {
        let header = batch.header();
        let mut records = compress::records(batch)
            .ok()?
            .collect::<Result<Vec<_>, _>>()
            .ok()?;
        let original_count = records.len();
        records.retain(|(offset, record)| {
            *offset >= self.start && self.filter.is_kept(*offset, record)
        });
        if records.len() == original_count && header.producer.is_none() {
            return None;
        }

        // The offsets in a batch are consecutive, so each run of surviving records becomes a batch of its own.
        let mut runs: Vec<Batch> = Vec::new();
        let mut open: Option<(Offset, BatchBuilder)> = None;
        let finish = |(base, builder): (Offset, BatchBuilder)| {
            let batch = compress::build(builder, header.compression)?;
            Some(batch.placed_at(base, header.leader_epoch))
        };

        for (offset, record) in records {
            let is_added = open.as_mut().is_some_and(|(base, builder)| {
                let follows = offset == base.saturating_add(builder.record_count().into());
                follows && builder.push(&record).is_ok()
            });
            if !is_added {
                let mut builder = BatchBuilder::new(header.max_timestamp);
                builder.push(&record).ok()?;
                let before = open.replace((offset, builder));
                runs.extend(before.map(finish).unwrap_or_default());
            }
        }

        runs.extend(open.map(finish).unwrap_or_default());
        Some(runs)
    }

    fn keep(&mut self, batch: Batch) {
        self.close_gap();
        self.ready.push_back(batch);
    }

    fn add_gap(&mut self, offsets: Range<Offset>, epoch: LeaderEpoch) {
        match &mut self.gap {
            Some(gap)
                if gap.epoch == epoch
                    && gap.offsets.end == offsets.start
                    && offsets.end.since(gap.offsets.start) <= CompactedRange::OFFSETS_MAX =>
            {
                gap.offsets.end = offsets.end;
            }
            _ => {
                self.close_gap();
                self.gap = Some(CompactedRange { offsets, epoch });
            }
        }
    }

    fn close_gap(&mut self) {
        let gap = self.gap.take();
        self.ready.extend(gap.and_then(|gap| gap.to_batch()));
    }
}

impl Iterator for CompactedBatches<'_> {
    type Item = Result<Batch, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.ready.is_empty() && self.next < self.end {
            let from = self.next.max(self.start);
            if from >= self.end {
                // The rest of the range was deleted concurrently.
                self.add_gap(self.next..self.end, LeaderEpoch(0));
                self.next = self.end;
                continue;
            }

            match self.store.read(self.id, from, READ_BYTES) {
                Ok(batches) if !batches.is_empty() => {
                    let end = self.end;
                    let within = |batch: &Batch| batch.header().base_offset < end;
                    batches
                        .into_iter()
                        .take_while(within)
                        .for_each(|batch| self.take(batch));
                }
                Ok(_) => {
                    self.next = self.end;
                    return Some(Err(ReadError::Io("the log ends too early".to_owned())));
                }
                Err(error) => {
                    self.next = self.end;
                    return Some(Err(error));
                }
            }
        }

        if self.ready.is_empty() {
            self.close_gap();
        }
        self.ready.pop_front().map(Ok)
    }
}
