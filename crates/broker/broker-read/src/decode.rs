//! Decodes batches into records. Each partition gets a fair share of the response.

use std::borrow::Borrow;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{
    Delivered, DeliverySize, Gap, GapReason, Isolation, PollResponse, ReadOrder, truncated_copy,
};
use broker_partitions::replica::Replica;
use broker_partitions::replica::partial::{CachedPartialBatch, PartialBatch};
use broker_partitions::replica::tail::DecodedBatch;
use model::limits::{FETCH_BYTES_MAX, POLL_RECORDS_MAX};
use model::{Offset, PartitionIndex, Record, Timestamp};
use wire::cursor::Cursor;
use wire::{Batch, Compression};

use super::by_time::ReadLimit;
use super::output::{BatchSource, OutputPolicy, ScanOutput};
use super::scan::{Scan, ScanRange};
use super::{ActiveRead, by_time};
use crate::FetchSize;

const READ_BYTES_MIN: usize = 64 * 1024;
/// The assumed record size, for converting a record limit into a read size.
const RECORD_BYTES_GUESS: usize = 1024;
/// A batch that decompresses to more than this ends the read. Otherwise a reader could hold the memory of one batch
/// while it waits for memory for the next.
const EXPANDED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The memory that new records may pin beyond twice their own size. If they pin more, they are copied out of their
/// buffer.
const HELD_BYTES_FREE: usize = 4 * 1024;
/// The minimum number of records that a batch must have to be returned whole. Clients read the records of smaller
/// batches faster if they are combined into one new batch.
const WHOLE_RECORDS_MIN: usize = 32;
/// The maximum uncompressed size of a batch that is read whole.
const WHOLE_BYTES_MAX: usize = 2 * 1024 * 1024;

#[derive(Debug, Default)]
pub struct RecordDecoder {
    pub found: DecodedRecords,
    pub(super) max_records: usize,
    order: ReadOrder,
    prefers_runs: bool,
    /// The maximum number of records in a batch that is read whole.
    batch_records_max: usize,
    pub(super) whole: Vec<WholeBatch>,
    /// The records and bytes that the current partition may still add to the response.
    records_left: usize,
    bytes_left: usize,
    /// True once the response pins as much decompression memory as one read may, or has no room for a whole batch.
    is_full: bool,
    /// The number of records that had been collected before the latest refill of this pass (see
    /// [`by_time::next_refill`]).
    refilled_at: Option<usize>,
    held: Option<Duration>,
}

#[derive(Debug, Default)]
pub struct DecodedRecords {
    pub records: Vec<Delivered>,
    pub(super) gaps: Vec<Gap>,
    pub(super) bytes: usize,
}

/// A stored batch whose records are all in a response.
#[derive(Debug)]
pub struct WholeBatch {
    /// The position of its first record in the response.
    pub first: usize,
    pub partition: PartitionIndex,
    /// A copy of the batch that does not keep the read buffer alive.
    pub batch: Batch,
}

impl ActiveRead<RecordDecoder> {
    /// Builds the response. `before` is the cursor of the request.
    pub fn into_polled(mut self, before: Option<&Cursor>) -> PollResponse {
        let failed = self.stop().into_iter();
        let unavailable = failed.map(|(index, why)| self.scan.topic.unavailable(index, &why));
        PollResponse {
            unavailable: unavailable.collect(),
            cursor: self.scan.cursor(before),
            records: self.scan.output.found.records,
            gaps: self.scan.output.found.gaps,
        }
    }
}

impl ScanOutput for RecordDecoder {
    const POLICY: OutputPolicy = OutputPolicy::RECORDS;

    fn prefer_runs(&mut self) {
        self.prefers_runs = self.order == ReadOrder::Partition;
    }

    fn begin(&mut self, left: usize, max_bytes: usize) {
        let left = if self.prefers_runs { 1 } else { left };
        let records = self.max_records.saturating_sub(self.found.records.len());
        // Sorting by time needs at least one record from each partition.
        self.records_left = records
            .div_ceil(left)
            .max(usize::from(self.order != ReadOrder::Partition));
        self.bytes_left = max_bytes.saturating_sub(self.found.bytes).div_ceil(left);
    }

    fn wanted(&self, _: &ScanRange<'_>) -> Option<usize> {
        let guess = self.records_left * RECORD_BYTES_GUESS;
        self.has_share()
            .then(|| self.bytes_left.min(guess).max(READ_BYTES_MIN))
    }

    fn take(
        &mut self,
        span: &mut ScanRange<'_>,
        batches: &[impl Borrow<DecodedBatch>],
        source: BatchSource<'_>,
    ) {
        let before = self.size();
        let mut held = 0;
        for decoded in batches.iter().map(Borrow::borrow) {
            let header = decoded.batch().header();
            let is_next = self.has_share() && header.base_offset < span.end;
            if is_next && let Some(end) = span.lost_before(decoded.batch()) {
                self.gap(span, end, GapReason::Damaged);
            }
            if is_next && !span.skips(decoded.batch()) {
                held += self.decode_batch(span, decoded, source);
            } else if !is_next && matches!(source, BatchSource::TailCache) {
                break;
            }
            held += header.size;
        }
        self.detach_few(before, held);

        // If the partition's share would end inside the next large batch, leave that whole batch to the next read. Otherwise
        // the remainder of the batch would have to be copied.
        let last = batches.last().map(|it| it.borrow().batch().header());
        let exceeds_share = last.is_some_and(|it| {
            it.record_count > 1 && it.size >= READ_BYTES_MIN && it.size > self.bytes_left
        });
        if matches!(source, BatchSource::Store(..)) && self.size() != before && exceeds_share {
            self.bytes_left = 0;
            self.is_full |= self.prefers_runs;
        }
    }

    fn resume(&mut self, span: &mut ScanRange<'_>, replica: &Replica) -> bool {
        let Some(CachedPartialBatch {
            batch: partial_batch,
            version,
            ..
        }) = replica.cache.partial.at(replica.id, span.next)
        else {
            return false;
        };
        let before = self.size();
        let held = partial_batch.records.payload_len();
        self.decode_records(
            span,
            partial_batch,
            BatchSource::Store(replica, version),
            false,
        );
        self.detach_few(before, held);
        true
    }

    fn gap(&mut self, span: &mut ScanRange<'_>, to: Offset, reason: GapReason) {
        if to > span.next {
            self.found.gaps.push(span.gap(to, reason));
        }
    }

    /// Defers the error if there are records to deliver. The next read hits the error again.
    fn fail(&mut self, _slot: usize, error: FetchError) -> Result<(), FetchError> {
        if self.is_empty() { Err(error) } else { Ok(()) }
    }

    /// Drops the collected records. A read that waits for a disk permit must not hold memory, because the disk reads
    /// that hold the permits may be waiting for that memory.
    fn abort(scan: &mut Scan<Self>, positions: Vec<(PartitionIndex, Offset)>) {
        scan.output = Self::new(scan.output.max_records, scan.output.order)
            .preferring_runs(scan.output.prefers_runs, scan.output.batch_records_max);
        scan.positions = positions;
    }

    fn refill(scan: &mut Scan<Self>) -> Option<usize> {
        let count = scan.output.found.records.len();
        if scan.output.order != ReadOrder::StoredTime || scan.output.refilled_at == Some(count) {
            return None;
        }
        let unfinished = scan
            .positions
            .iter()
            .filter(|&&(index, next)| scan.has_updates_at(index, next));
        let unfinished = Vec::from_iter(unfinished.map(|it| it.0));
        let max = ReadLimit {
            records: scan.output.max_records,
            bytes: scan.max_bytes.bytes(),
        };
        let (partition, more) = by_time::next_refill(&scan.output.found, &unfinished, max)?;
        // Refill only local partitions, because reading more of a remote partition would need another fetch.
        scan.local(partition)?;
        scan.output.records_left = more.records;
        scan.output.bytes_left = more.bytes;
        scan.output.refilled_at = Some(count);
        scan.positions.iter().position(|it| it.0 == partition)
    }

    fn complete(scan: &mut Scan<Self>, now: &dyn Fn() -> Timestamp) {
        scan.output.is_full = false;
        let hold = match scan.output.order {
            ReadOrder::Partition => return,
            ReadOrder::Time => by_time::HOLD,
            ReadOrder::StoredTime => Duration::ZERO,
        };
        let position = |&(partition, next): &_| by_time::Position {
            partition,
            next,
            has_more: scan.has_updates_at(partition, next),
        };
        let mut positions: Vec<_> = scan.positions.iter().map(position).collect();
        let max = ReadLimit {
            records: scan.output.max_records,
            // Apply the byte limit only after a refill, because only a refill reads beyond it.
            bytes: (scan.output.refilled_at.take()).map_or(usize::MAX, |_| scan.max_bytes.bytes()),
        };
        let output = &mut scan.output;
        output.held = by_time::sort(&mut output.found, &mut positions, max, now(), hold);
        scan.positions = positions.iter().map(|it| (it.partition, it.next)).collect();
    }

    fn fetch_size(&self, _max_bytes: usize) -> FetchSize {
        FetchSize {
            max_bytes: (self.max_records * RECORD_BYTES_GUESS)
                .clamp(READ_BYTES_MIN, FETCH_BYTES_MAX),
            max_records: Some(self.max_records.max(self.batch_records_max)),
        }
    }

    fn needs_all_leaders(&self) -> bool {
        self.order == ReadOrder::StoredTime
    }

    fn held(&self) -> Option<Duration> {
        self.held
    }

    fn is_empty(&self) -> bool {
        self.found.records.is_empty() && self.found.gaps.is_empty()
    }

    fn is_enough(&self) -> bool {
        !self.is_empty()
    }
}

impl RecordDecoder {
    pub fn new(max_records: usize, order: ReadOrder) -> Self {
        Self {
            max_records: max_records.clamp(1, POLL_RECORDS_MAX),
            order,
            ..Self::default()
        }
    }

    pub(super) fn preferring_runs(mut self, prefers_runs: bool, batch_records_max: usize) -> Self {
        if self.order == ReadOrder::Partition {
            self.prefers_runs = prefers_runs;
            self.batch_records_max = batch_records_max;
        }
        self
    }

    pub const fn size(&self) -> DeliverySize {
        DeliverySize {
            records: self.found.records.len(),
            bytes: self.found.bytes,
        }
    }

    const fn has_share(&self) -> bool {
        self.records_left > 0 && self.bytes_left > 0 && !self.is_full
    }

    /// Decodes a batch, and returns the decompressed bytes that its records pin.
    fn decode_batch(
        &mut self,
        span: &mut ScanRange<'_>,
        decoded: &DecodedBatch,
        source: BatchSource<'_>,
    ) -> usize {
        let header = decoded.batch().header();
        let mut records = match decoded.records() {
            Ok(records) => records,
            Err(why) => {
                self.skip_undecodable(span, header.last_offset, &why);
                return 0;
            }
        };
        let expanded = decoded.bytes_beside(&records);

        let first = self.found.records.len();
        let count = header.record_count as usize;
        let is_whole = span.next <= header.base_offset
            && (WHOLE_RECORDS_MIN..=self.batch_records_max).contains(&count)
            && records.payload_len() <= WHOLE_BYTES_MAX;
        if is_whole && first + count > self.max_records.max(self.batch_records_max) {
            self.is_full = true;
            return 0;
        }

        records.skip_to(span.next);
        let gaps = self.found.gaps.len();
        let partial_batch = PartialBatch {
            base: header.base_offset,
            from: span.next.max(header.base_offset),
            last: header.last_offset,
            is_detached: header.compression != Compression::None,
            records,
        };
        self.decode_records(span, partial_batch, source, is_whole);

        // A batch that contains an undecodable record is not returned whole.
        let is_fully_decoded =
            self.found.records.len() == first + count && self.found.gaps.len() == gaps;
        if is_whole && is_fully_decoded {
            // `placed_at` copies the batch because its buffer is shared, so the response does not pin the read buffer.
            let batch =
                (decoded.batch().clone()).placed_at(header.base_offset, header.leader_epoch);
            self.whole.push(WholeBatch {
                first,
                partition: span.partition,
                batch: batch.without_signature(),
            });
        }

        self.is_full |= expanded > EXPANDED_BYTES_MAX;
        expanded
    }

    /// Decodes records until the partition's share is used up, or all of them if `is_whole` is set. If the batch came
    /// from the store, caches its remainder for the next read.
    fn decode_records(
        &mut self,
        span: &mut ScanRange<'_>,
        partial_batch: PartialBatch,
        source: BatchSource<'_>,
        is_whole: bool,
    ) {
        let mut records = partial_batch.records.clone();
        let unread = records.size_hint().1.unwrap_or(0).saturating_sub(1);
        let share = if is_whole { unread } else { self.records_left };
        self.found.records.reserve(unread.min(share));

        while is_whole || self.has_share() {
            let (offset, record) = match records.next() {
                Some(Ok(next)) => next,
                Some(Err(error)) => {
                    return self.skip_undecodable(span, partial_batch.last, &error.to_string());
                }
                None => return span.pass(partial_batch.last),
            };

            let size = record.size();
            self.records_left -= usize::from(!is_whole);
            self.bytes_left = self.bytes_left.saturating_sub(size);
            self.found.bytes += size;
            self.found.records.push(Delivered {
                partition: span.partition,
                offset,
                record,
            });
            span.pass(offset);
        }

        if let BatchSource::Store(replica, version) = source
            && span.next <= partial_batch.last
            && span.isolation == Isolation::Committed
        {
            replica
                .cache
                .partial
                .keep(replica.id, partial_batch, span.next, version);
        }
    }

    fn skip_undecodable(&mut self, span: &mut ScanRange<'_>, last: Offset, why: &str) {
        let partition = span.partition;
        let from = span.next;
        let to = last.saturating_add(1);
        tracing::warn!(%partition, start = %from, end = %to, why, "skipped records that cannot be decoded");
        self.gap(span, to, GapReason::Damaged);
    }

    /// Copies the newly added records out of their buffer if they are a small part of the `held` bytes that they pin.
    /// `before` is the response size without those records.
    fn detach_few(&mut self, before: DeliverySize, held: usize) {
        if held > 2 * (self.found.bytes - before.bytes) + HELD_BYTES_FREE {
            let added = self.found.records.iter_mut().skip(before.records);
            added.for_each(|found| found.record = detached(&found.record));
        }
    }
}

/// Returns a copy of a record that does not keep the read buffer alive.
pub fn detached(record: &Record) -> Record {
    truncated_copy(record, usize::MAX)
}
