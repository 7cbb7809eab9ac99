//! The read path: unflushed batches come from memory, flushed ones from segments.

use std::io;
use std::sync::Arc;

use model::{Offset, PartitionId};
use wire::{Batch, CompactedRange};

use crate::{Bounds, ReadError, Reader};

use super::partition::{Partition, State};
use super::scan::Scan;
use super::segment::Segment;
use super::stored::{STORED_HEADER_BYTES, StoredBatch, StoredHeader, check};
use super::{Log, LogStore};

/// Extra bytes for a read that starts at an index entry, which may precede the wanted batch.
const INDEX_SLACK_BYTES: usize = 64 * 1024;
const READ_BYTES_MAX: usize = 32 << 20;
/// The number of a partition's newest segments that stay in the page cache. Large reads of older segments evict their own
/// pages, so that replaying old records does not displace recent data.
const RECENT_SEGMENTS: usize = 8;

enum Source {
    End,
    Memory(Vec<StoredBatch>),
    /// The batch is in a segment file. If the segment is recent, its pages stay cached for other readers.
    File {
        segment: Arc<Segment>,
        is_recent: bool,
    },
    /// The offset was never used, because the next batch skipped ahead to an epoch boundary (`Offset::begins_epoch`).
    /// Holds the offset of the next batch.
    Later(Offset),
    /// The batch should exist but is lost. Holds the offset of the next batch.
    Missing(Offset),
}

enum Fault {
    Damaged { resume_at: Offset },
    Io(io::Error),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Reader for LogStore {
    fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError> {
        self.log.read(partition, from, max_bytes)
    }
}

impl Log {
    pub fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError> {
        let partition = self.readable(partition)?;
        partition.expect_reads();
        let batches = read(self, &partition, from, max_bytes)?;
        Ok(trim_leading_gap(batches, from))
    }
}

pub(crate) fn trim_leading_gap(mut batches: Vec<Batch>, from: Offset) -> Vec<Batch> {
    if let Some(first) = batches.first_mut()
        && first.header().is_control
    {
        *first = CompactedRange::rest(first.clone(), from);
    }
    batches
}

pub(super) fn read(
    log: &Log,
    partition: &Partition,
    from: Offset,
    max_bytes: usize,
) -> Result<Vec<Batch>, ReadError> {
    let source = source_of(&partition.state.lock(), from, max_bytes)?;
    match source {
        Source::End => Ok(Vec::new()),
        Source::Memory(stored) => from_memory(log, partition, from, stored),
        Source::Later(next) => read(log, partition, next, max_bytes),
        Source::Missing(resume_at) => Err(ReadError::Damaged {
            at: from,
            resume_at,
        }),
        Source::File { segment, is_recent } => {
            match from_segment(log, &segment, is_recent, from, max_bytes) {
                Ok(batches) => Ok(batches),
                Err(fault) => retry_or_report(log, partition, &segment, from, max_bytes, fault),
            }
        }
    }
}

fn source_of(state: &State, from: Offset, max_bytes: usize) -> Result<Source, ReadError> {
    if state.dropped {
        return Err(ReadError::NoPartition);
    }

    let bounds @ Bounds { start, end } = state.bounds();
    if from < start || from > end {
        return Err(ReadError::OutOfRange {
            wanted: from,
            bounds,
        });
    }
    if from == end {
        return Ok(Source::End);
    }

    let first_unflushed = state.tail.front();
    if first_unflushed.is_some_and(|first| first.stored.header.base <= from) {
        return Ok(Source::Memory(read_tail(state, from, max_bytes)));
    }

    Ok(match state.segments.range(..=from).next_back() {
        Some((base, segment)) if from < segment.extent().end => Source::File {
            segment: Arc::clone(segment),
            is_recent: state.segments.range(*base..).nth(RECENT_SEGMENTS).is_none(),
        },
        _ => {
            let next = state.segments.range(from..).next().map(|(base, _)| *base);
            let in_memory = || Some(state.tail.front()?.stored.header.base);
            match next.or_else(in_memory) {
                Some(next) if next.begins_epoch() => Source::Later(next),
                next => {
                    let next = next.unwrap_or(state.flushed);
                    Source::Missing(next.max(from.saturating_add(1)))
                }
            }
        }
    })
}

/// Returns up to `max_bytes` of unflushed batches, but at least one. The data is not copied.
fn read_tail(state: &State, from: Offset, max_bytes: usize) -> Vec<StoredBatch> {
    let first = state
        .tail
        .partition_point(|entry| entry.stored.header.last < from);
    let mut bytes = 0;
    let within = |stored: &&StoredBatch| {
        bytes += stored.bytes().len();
        bytes <= max_bytes || bytes == stored.bytes().len()
    };
    state
        .tail
        .range(first..)
        .map(|entry| &entry.stored)
        .take_while(within)
        .cloned()
        .collect()
}

fn from_memory(
    log: &Log,
    partition: &Partition,
    from: Offset,
    stored: Vec<StoredBatch>,
) -> Result<Vec<Batch>, ReadError> {
    let mut batches = Vec::with_capacity(stored.len());
    for stored in stored {
        let resume_at = stored.header.next();
        match stored.batch(partition.id, log.sealer.as_deref()) {
            Some(batch) => batches.push(batch),
            None if batches.is_empty() => {
                return Err(ReadError::Damaged {
                    at: from,
                    resume_at,
                });
            }
            None => break,
        }
    }
    Ok(batches)
}

fn from_segment(
    log: &Log,
    segment: &Arc<Segment>,
    is_recent: bool,
    from: Offset,
    max_bytes: usize,
) -> Result<Vec<Batch>, Fault> {
    let max_bytes = max_bytes.min(READ_BYTES_MAX);
    let (start, sequential) = segment.locate(&log.files, from)?;
    let slack = if sequential { 0 } else { INDEX_SLACK_BYTES };
    let mut scan = segment
        .scan(&log.files, max_bytes + slack)?
        .for_batches(!is_recent);
    if let Some(leftover) = log.files.take_leftover(segment, start) {
        scan = scan.with(start, leftover);
    }

    let end_of_segment = segment.extent().end;
    match find(&mut scan, start, from)? {
        Some((position, header)) if header.base <= from => {
            let (batches, next, end) = collect(
                log,
                segment.partition,
                &mut scan,
                position,
                header,
                max_bytes as u64,
            )?;
            segment.set_hint(next, end);
            if let Some(leftover) = scan.leftover(end) {
                log.files.keep_leftover(segment, end, leftover);
            }
            Ok(batches)
        }
        found => {
            let resume_at = found.map_or(end_of_segment, |(_, header)| header.base);
            Err(Fault::Damaged { resume_at })
        }
    }
}

/// Finds the batch that holds `from`. If that batch's header is corrupt, returns the next valid one.
fn find(scan: &mut Scan, start: u64, from: Offset) -> io::Result<Option<(u64, StoredHeader)>> {
    let mut position = start;
    while position < scan.end() {
        let Some((at, header)) = scan.next_from(position)? else {
            break;
        };
        if header.last >= from {
            return Ok(Some((at, header)));
        }
        position = at + header.stored_bytes();
    }
    Ok(None)
}

/// Reads and verifies consecutive batches without copying. Also returns the offset and file position of the next batch.
fn collect(
    log: &Log,
    partition: PartitionId,
    scan: &mut Scan,
    from: u64,
    first: StoredHeader,
    max_bytes: u64,
) -> Result<(Vec<Batch>, Offset, u64), Fault> {
    let mut position = from;
    let mut header = first;
    let mut batches = Vec::new();

    loop {
        scan.size_step(&header, (from + max_bytes).saturating_sub(position));
        let frame = scan
            .frame(position, &header)?
            .and_then(|bytes| check(&header, &bytes));
        let batch = frame.and_then(|f| f.batch(partition, log.sealer.as_deref()).ok());
        let next = header.next();
        match batch {
            Some(batch) => batches.push(batch),
            None if batches.is_empty() => return Err(Fault::Damaged { resume_at: next }),
            None => return Ok((batches, header.base, position)),
        }

        position += header.stored_bytes();
        // Stop without another read if even the next header would exceed the limit.
        if position + STORED_HEADER_BYTES as u64 > scan.end().min(from + max_bytes) {
            return Ok((batches, next, position));
        }

        match scan.header(position)? {
            Some(follows)
                if follows.base == next
                    && position + follows.stored_bytes() <= from + max_bytes =>
            {
                header = follows;
            }
            // The next batch exceeds the limit or is corrupt. The next read reports any corruption.
            _ => return Ok((batches, next, position)),
        }
    }
}

/// Retries a failed read if the segment was replaced or its index file may be stale. Otherwise reports the error. Each
/// retry follows an irreversible change of state, so the recursion terminates.
fn retry_or_report(
    log: &Log,
    partition: &Partition,
    segment: &Arc<Segment>,
    from: Offset,
    max_bytes: usize,
    fault: Fault,
) -> Result<Vec<Batch>, ReadError> {
    let io = |error: io::Error| ReadError::Io(error.to_string());

    let still_there = {
        let state = partition.state.lock();
        let now = state.segments.get(&segment.base);
        now.is_some_and(|now| Arc::ptr_eq(now, segment))
    };
    if !still_there {
        return read(log, partition, from, max_bytes);
    }

    match fault {
        Fault::Damaged { .. } if segment.distrust_index(&*log.disk).map_err(io)? => {
            read(log, partition, from, max_bytes)
        }
        Fault::Io(error) if error.kind() != io::ErrorKind::NotFound => Err(io(error)),
        fault => {
            segment.quarantine();
            let resume_at = match fault {
                Fault::Damaged { resume_at } => resume_at,
                Fault::Io(_) => segment.extent().end,
            };
            Err(ReadError::Damaged {
                at: from,
                resume_at,
            })
        }
    }
}
