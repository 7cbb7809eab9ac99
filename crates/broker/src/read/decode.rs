//! Decodes batches into records. Each partition gets a fair share of the answer.

use std::borrow::Borrow;
use std::time::Duration;

use bytes::Bytes;
use model::limits::{FETCH_BYTES_MAX, POLL_RECORDS_MAX};
use model::{Header, Offset, PartitionIndex, Record, Timestamp};
use wire::Compression;
use wire::cursor::Cursor;

use super::output::{Output, Source};
use super::scan::{Scan, Span};
use super::{Read, by_time};
use crate::api::{Delivered, Gap, GapReason, Order, Polled};
use crate::error::FetchError;
use crate::remote::FetchSize;
use crate::replica::Replica;
use crate::replica::fresh::Decoded;
use crate::replica::unfinished::{Begun, Rest};

/// The least that is read from the store or from a leader at once.
const READ_BYTES_MIN: usize = 64 * 1024;
/// The assumed size of a record, to choose how much to read for a few.
const RECORD_BYTES_GUESS: usize = 1024;
/// A batch that expands to more than this is the last of a read. Otherwise a reader that holds the memory of one could
/// wait for that of the next.
const EXPANDED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How much more than its records a read may keep in memory until they are sent.
const HELD_BYTES_FREE: usize = 4 * 1024;

/// Turns the batches of a scan into the records of an answer.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    pub(crate) found: Found,
    pub(super) max_records: usize,
    order: Order,
    /// What the current partition may still add.
    records_left: usize,
    bytes_left: usize,
    /// Whether the answer holds as much memory as one read may.
    is_full: bool,
    held: Option<Duration>,
}

/// What was decoded so far.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) records: Vec<Delivered>,
    pub(super) gaps: Vec<Gap>,
    /// Bytes of the records.
    pub(super) bytes: usize,
}

impl Read<Decoder> {
    /// The answer to a client that came with the cursor `before`.
    pub(crate) fn into_polled(mut self, before: Option<&Cursor>) -> Polled {
        let failed = self.stop().into_iter();
        let unavailable = failed.map(|(index, why)| self.scan.topic.unavailable(index, &why));
        Polled {
            unavailable: unavailable.collect(),
            cursor: self.scan.cursor(before),
            records: self.scan.output.found.records,
            gaps: self.scan.output.found.gaps,
        }
    }
}

impl Output for Decoder {
    const DECODES: bool = true;

    fn begin(&mut self, left: usize, max_bytes: usize) {
        let records = self.max_records.saturating_sub(self.found.records.len());
        // Sorting by time needs a record of each partition.
        self.records_left = records
            .div_ceil(left)
            .max(usize::from(self.order == Order::Time));
        self.bytes_left = max_bytes.saturating_sub(self.found.bytes).div_ceil(left);
    }

    fn wanted(&self, _: &Span<'_>) -> Option<usize> {
        let guess = self.records_left * RECORD_BYTES_GUESS;
        self.has_share()
            .then(|| self.bytes_left.min(guess).max(READ_BYTES_MIN))
    }

    fn take(&mut self, span: &mut Span<'_>, batches: &[impl Borrow<Decoded>], source: Source<'_>) {
        let (before, mut held) = (self.size(), 0);
        for decoded in batches.iter().map(Borrow::borrow) {
            let header = decoded.batch().header();
            let is_next = self.has_share() && header.base_offset < span.end;
            if is_next && !span.skips(decoded.batch()) {
                held += self.decode_batch(span, decoded, source);
            } else if !is_next && matches!(source, Source::Fresh) {
                break;
            }
            held += header.size;
        }
        self.detach_few(before, held);
    }

    fn resume(&mut self, span: &mut Span<'_>, replica: &Replica) -> bool {
        let Some(Rest { begun, version, .. }) = replica.cache.unfinished.at(replica.id, span.next)
        else {
            return false;
        };
        let (before, held) = (self.size(), begun.records.payload_len());
        self.decode_records(span, begun, Source::Store(replica, version));
        self.detach_few(before, held);
        true
    }

    fn gap(&mut self, span: &mut Span<'_>, to: Offset, reason: GapReason) {
        if to > span.next {
            self.found.gaps.push(span.gap(to, reason));
        }
    }

    /// Records that were found go first. The next read meets the error again.
    fn fail(&mut self, _slot: usize, error: FetchError) -> Result<(), FetchError> {
        if self.is_empty() { Err(error) } else { Ok(()) }
    }

    /// Drops the records: a read that waits for the disk must not hold memory that reads on the disk wait for.
    fn abort(scan: &mut Scan<Self>, positions: Vec<(PartitionIndex, Offset)>) {
        scan.output = Self::new(scan.output.max_records, scan.output.order);
        scan.positions = positions;
    }

    fn complete(scan: &mut Scan<Self>, now: &dyn Fn() -> Timestamp) {
        scan.output.is_full = false;
        if scan.output.order != Order::Time {
            return;
        }
        let position = |&(partition, next): &_| by_time::Position {
            partition,
            next,
            has_more: scan.has_news_at((partition, next)),
        };
        let mut positions: Vec<_> = scan.positions.iter().map(position).collect();
        let output = &mut scan.output;
        output.held = by_time::sort(&mut output.found, &mut positions, output.max_records, now());
        scan.positions = positions.iter().map(|it| (it.partition, it.next)).collect();
    }

    fn fetch_size(&self, _max_bytes: usize) -> FetchSize {
        FetchSize {
            max_bytes: (self.max_records * RECORD_BYTES_GUESS)
                .clamp(READ_BYTES_MIN, FETCH_BYTES_MAX),
            max_records: Some(self.max_records),
        }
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

impl Decoder {
    pub(crate) fn new(max_records: usize, order: Order) -> Self {
        Self {
            max_records: max_records.clamp(1, POLL_RECORDS_MAX),
            order,
            ..Self::default()
        }
    }

    /// Records and bytes.
    pub(crate) const fn size(&self) -> (usize, usize) {
        (self.found.records.len(), self.found.bytes)
    }

    const fn has_share(&self) -> bool {
        self.records_left > 0 && self.bytes_left > 0 && !self.is_full
    }

    /// Returns the bytes that the records keep in memory beside the batch.
    fn decode_batch(
        &mut self,
        span: &mut Span<'_>,
        decoded: &Decoded,
        source: Source<'_>,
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
        records.skip_to(span.next);
        let begun = Begun {
            base: header.base_offset,
            from: span.next.max(header.base_offset),
            last: header.last_offset,
            is_apart: header.compression != Compression::None,
            records,
        };
        self.decode_records(span, begun, source);
        self.is_full |= expanded > EXPANDED_BYTES_MAX;
        expanded
    }

    /// Decodes while the share lasts. The rest of a batch from the store is kept for the next read.
    fn decode_records(&mut self, span: &mut Span<'_>, begun: Begun, source: Source<'_>) {
        let mut records = begun.records.clone();
        while self.has_share() {
            let (offset, record) = match records.next() {
                Some(Ok(next)) => next,
                Some(Err(error)) => {
                    return self.skip_undecodable(span, begun.last, &error.to_string());
                }
                None => return span.pass(begun.last),
            };
            let size = record.size();
            self.records_left -= 1;
            self.bytes_left = self.bytes_left.saturating_sub(size);
            self.found.bytes += size;
            self.found.records.push(Delivered {
                partition: span.partition,
                offset,
                record,
            });
            span.pass(offset);
        }
        if let Source::Store(replica, version) = source
            && span.next <= begun.last
        {
            replica
                .cache
                .unfinished
                .keep(replica.id, begun, span.next, version);
        }
    }

    fn skip_undecodable(&mut self, span: &mut Span<'_>, last: Offset, why: &str) {
        let (partition, from, to) = (span.partition, span.next, last.saturating_add(1));
        tracing::warn!(%partition, %from, %to, why, "skipped records that cannot be decoded");
        self.gap(span, to, GapReason::Damaged);
    }

    /// Records share the `held` bytes that they were read from. If those added since the answer had this size are a
    /// small part of them, they are copied out.
    fn detach_few(&mut self, (records, bytes): (usize, usize), held: usize) {
        if held > 2 * (self.found.bytes - bytes) + HELD_BYTES_FREE {
            let added = self.found.records.iter_mut().skip(records);
            added.for_each(|found| found.record = detached(&found.record));
        }
    }
}

/// The same record in memory of its own.
fn detached(record: &Record) -> Record {
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let header = |header: &Header| Header {
        name: copy(&header.name),
        value: header.value.as_ref().map(copy),
    };
    Record {
        key: record.key.as_ref().map(copy),
        value: record.value.as_ref().map(copy),
        headers: record.headers.iter().map(header).collect(),
        timestamp: record.timestamp,
    }
}
