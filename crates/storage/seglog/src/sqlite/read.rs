//! The read path. Readers have their own connections, so they and the writer do not block each other.

use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;
use model::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;
use rusqlite::{Connection, OptionalExtension, Row, params};
use wire::Batch;

use super::sharing::LockingMode;
use super::state::PartitionView;
use super::{Fault, schema};
use crate::store::follows;
use crate::{CompactionUnit, Frame, ReadError, Sealer};

/// The maximum number of idle connections. Concurrent reads open more as needed.
const IDLE_MAX: usize = 8;

pub(super) struct ReaderPool {
    path: PathBuf,
    sharing: LockingMode,
    /// `None` once the store is closed.
    idle: Mutex<Option<Vec<Connection>>>,
}

enum ScanError {
    /// The batch at this offset is corrupt or missing.
    At(Offset),
    Fault(Fault),
}

impl ReaderPool {
    pub(super) const fn new(path: PathBuf, sharing: LockingMode) -> Self {
        Self {
            path,
            sharing,
            idle: Mutex::new(Some(Vec::new())),
        }
    }

    pub(super) fn close(&self) {
        self.idle.lock().take();
    }

    pub(super) fn read(
        &self,
        partition: PartitionId,
        place: &PartitionView,
        from: Offset,
        max_bytes: usize,
        sealer: Option<&Sealer>,
    ) -> Result<Vec<Batch>, ReadError> {
        let bounds = place.bounds;
        if from < bounds.start || from > bounds.end {
            return Err(ReadError::OutOfRange {
                wanted: from,
                bounds,
            });
        }
        if from == bounds.end {
            return Ok(Vec::new());
        }
        self.with(|connection| {
            let scan = Scan {
                partition,
                place,
                max_bytes,
                sealer,
            };
            scan.run(connection, from).map_err(|error| match error {
                ScanError::At(at) => damaged(connection, place, at),
                // A page is malformed. The affected offsets are unknown, so report the start of the read.
                ScanError::Fault(Fault::Damaged(_)) => damaged(connection, place, from),
                ScanError::Fault(fault) => fault.read_error(),
            })
        })
    }

    /// Finds the first batch with a record at or after `timestamp`, by scanning the covering index from the start
    /// offset.
    pub(super) fn find_time(
        &self,
        place: &PartitionView,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError> {
        let start = place.bounds.start;
        let end = place.bounds.end;
        let found: Option<i64> = self.query(|connection| {
            let mut find = connection.prepare_cached(
                "SELECT base FROM batches WHERE partition = ?1 AND base >= ?2 AND base < ?3
                     AND last >= ?4 AND max_timestamp >= ?5 ORDER BY base LIMIT 1",
            )?;
            let first = first_base(connection, place)?;
            let values = params![
                place.key,
                first,
                end.to_wire(),
                start.to_wire(),
                timestamp.as_millis()
            ];
            Ok(find.query_row(values, |row| row.get(0)).optional()?)
        })?;
        Ok(found
            .and_then(Offset::from_wire)
            .map(|base| base.max(start)))
    }

    /// Returns the total size of the partition's batches, without SQLite's overhead.
    pub(super) fn size(&self, place: &PartitionView) -> Result<u64, ReadError> {
        self.query(|connection| stored_bytes(connection, place))
    }

    /// Divides the batches into ranges of about `part_bytes` for compaction. The newest range may still grow, so it is
    /// omitted unless it ends at or before `rolled_before`.
    pub(super) fn finished(
        &self,
        place: &PartitionView,
        part_bytes: u64,
        rolled_before: Offset,
    ) -> Result<Vec<CompactionUnit>, ReadError> {
        self.query(|connection| {
            let mut rows = connection.prepare_cached(
                "SELECT base, last, size FROM batches
                 WHERE partition = ?1 AND base >= ?2 AND base < ?3 ORDER BY base",
            )?;
            let first = first_base(connection, place)?;
            let mut rows = rows.query(params![place.key, first, place.bounds.end.to_wire()])?;

            let mut parts: Vec<CompactionUnit> = Vec::new();
            let mut open: Option<CompactionUnit> = None;
            while let Some(row) = rows.next()? {
                let base = offset(row.get(0)?)?;
                let next = offset(row.get(1)?)?.saturating_add(1);
                let size = unsigned(row.get(2)?)?;

                let is_finished = |part: &CompactionUnit| {
                    let is_rolled = part.offsets.start < rolled_before && rolled_before <= base;
                    part.bytes >= part_bytes || part.offsets.end != base || is_rolled
                };
                parts.extend(open.take_if(|part| is_finished(part)));

                let part = open.get_or_insert(CompactionUnit {
                    offsets: base..next,
                    bytes: 0,
                });
                part.offsets.end = next;
                part.bytes += size;
            }

            parts.extend(open.filter(|it| it.offsets.end <= rolled_before));
            Ok(parts)
        })
    }

    /// Returns true if the range starts and ends on batch boundaries. The log end offset counts as a boundary only if
    /// the log was rolled at that offset.
    pub(super) fn is_run(
        &self,
        place: &PartitionView,
        offsets: &Range<Offset>,
        rolled_before: Offset,
    ) -> Result<bool, ReadError> {
        self.query(|connection| {
            let mut batch = connection
                .prepare_cached("SELECT 1 FROM batches WHERE partition = ?1 AND base = ?2")?;
            let mut is_base = |at: Offset| batch.exists(params![place.key, at.to_wire()]);
            let is_rolled = offsets.end == place.bounds.end && offsets.end <= rolled_before;
            let has_end = is_rolled || is_base(offsets.end)?;
            Ok(!offsets.is_empty() && has_end && is_base(offsets.start)?)
        })
    }

    /// Returns the offsets of the batch that holds `at`, or the missing range around `at`.
    pub(super) fn damage_around(
        &self,
        place: &PartitionView,
        at: Offset,
    ) -> Result<Range<Offset>, ReadError> {
        self.query(|connection| {
            let mut before = connection.prepare_cached(
                "SELECT base, last FROM batches WHERE partition = ?1 AND base <= ?2
                 ORDER BY base DESC LIMIT 1",
            )?;
            let row = |row: &Row<'_>| Ok((row.get(0)?, row.get(1)?));
            let before = before.query_row(params![place.key, at.to_wire()], row);
            let start = match before.optional()? {
                Some((base, last)) => match (offset(base)?, offset(last)?.saturating_add(1)) {
                    (base, next) if next > at => return Ok(base..next),
                    (_, next) => next,
                },
                None => place.bounds.start,
            };
            Ok(start..next_base(connection, place, at)?.unwrap_or(place.bounds.end))
        })
    }

    pub(super) fn query<T>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, Fault>,
    ) -> Result<T, ReadError> {
        self.with(|connection| query(connection).map_err(Fault::read_error))
    }

    fn with<T>(
        &self,
        read: impl FnOnce(&Connection) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let closed = || ReadError::Io("the store is closed".to_owned());
        let idle = self.idle.lock().as_mut().ok_or_else(closed)?.pop();
        let connection = match idle {
            Some(connection) => connection,
            None => schema::open_reader(&self.path, self.sharing).map_err(Fault::read_error)?,
        };
        let result = read(&connection);
        if let Some(idle) = self.idle.lock().as_mut()
            && idle.len() < IDLE_MAX
        {
            idle.push(connection);
        }
        result
    }
}

struct Scan<'a> {
    partition: PartitionId,
    place: &'a PartitionView,
    max_bytes: usize,
    sealer: Option<&'a Sealer>,
}

impl Scan<'_> {
    fn run(&self, connection: &Connection, from: Offset) -> Result<Vec<Batch>, ScanError> {
        let base = self.base_of(connection, from)?;
        let mut rows = connection.prepare_cached(
            "SELECT base, last, crc, frame FROM batches
             WHERE partition = ?1 AND base >= ?2 AND base < ?3 ORDER BY base",
        )?;
        let end = self.place.bounds.end;
        let mut rows = rows.query(params![self.place.key, base.to_wire(), end.to_wire()])?;

        let mut batches = Vec::new();
        let mut bytes = 0_usize;
        let mut expected = base;
        while expected < end && (batches.is_empty() || bytes < self.max_bytes) {
            let batch = match rows.next() {
                Ok(Some(row)) => self.batch(row, expected),
                // The last rows of the partition are missing.
                Ok(None) => Err(ScanError::At(expected)),
                Err(error) => Err(error.into()),
            };

            match batch {
                Ok(batch) => {
                    let size = batch.bytes().len();
                    if !batches.is_empty() && bytes.saturating_add(size) > self.max_bytes {
                        break;
                    }
                    bytes += size;
                    expected = batch.next_offset();
                    batches.push(batch);
                }
                // Return the valid batches so far. The next read starts at the error and reports it.
                Err(_) if !batches.is_empty() => break,
                Err(error) => return Err(error),
            }
        }

        Ok(batches)
    }

    fn base_of(&self, connection: &Connection, from: Offset) -> Result<Offset, ScanError> {
        let mut find = connection.prepare_cached(
            "SELECT base, last FROM batches WHERE partition = ?1 AND base <= ?2
             ORDER BY base DESC LIMIT 1",
        )?;
        let found: Option<(i64, i64)> = find
            .query_row(params![self.place.key, from.to_wire()], |row| {
                Ok((row.get(0)?, row.get(1)?))
            })
            .optional()?;
        match found {
            Some((base, last)) if last >= from.to_wire() => {
                Offset::from_wire(base).ok_or(ScanError::At(from))
            }
            // The offset may never have been used, because the next batch skipped ahead to an epoch boundary.
            _ => match next_base(connection, self.place, from).map_err(ScanError::Fault)? {
                Some(next) if next.begins_epoch() => Ok(next),
                _ => Err(ScanError::At(from)),
            },
        }
    }

    /// Decodes a row, and verifies its checksum and that it follows offset `expected`.
    fn batch(&self, row: &Row<'_>, expected: Offset) -> Result<Batch, ScanError> {
        let wrong = ScanError::At(expected);
        let base: i64 = row.get(0)?;
        let last: i64 = row.get(1)?;
        let crc: u32 = row.get(2)?;
        let Ok(frame) = row.get_ref(3)?.as_blob() else {
            return Err(wrong);
        };
        let base = Offset::from_wire(base).filter(|base| follows(*base, expected));
        if base.is_none() || crc32c::crc32c(frame) != crc {
            return Err(wrong);
        }
        let Ok(frame) = Frame::parse(&Bytes::copy_from_slice(frame)) else {
            return Err(wrong);
        };
        let head = *frame.head();
        if Some(head.base_offset) != base || head.last_offset.to_wire() != last {
            return Err(wrong);
        }
        frame.batch(self.partition, self.sealer).map_err(|_| wrong)
    }
}

impl From<rusqlite::Error> for ScanError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Fault(Fault::from(error))
    }
}

/// Returns the corruption error for `at`, with the next existing row as the resume offset.
fn damaged(connection: &Connection, place: &PartitionView, at: Offset) -> ReadError {
    let next = next_base(connection, place, at).ok().flatten();
    ReadError::Damaged {
        at,
        resume_at: next.unwrap_or(place.bounds.end),
    }
}

fn next_base(
    connection: &Connection,
    place: &PartitionView,
    at: Offset,
) -> Result<Option<Offset>, Fault> {
    let mut find = connection.prepare_cached(
        "SELECT min(base) FROM batches WHERE partition = ?1 AND base > ?2 AND base < ?3",
    )?;
    let end = place.bounds.end.to_wire();
    let next: Option<i64> =
        find.query_row(params![place.key, at.to_wire(), end], |row| row.get(0))?;
    Ok(next.and_then(Offset::from_wire))
}

pub(super) fn first_base(connection: &Connection, place: &PartitionView) -> Result<i64, Fault> {
    let mut find = connection.prepare_cached(
        "SELECT base FROM batches WHERE partition = ?1 AND base <= ?2 AND last >= ?2
         ORDER BY base DESC LIMIT 1",
    )?;
    let start = place.bounds.start.to_wire();
    let found = find
        .query_row(params![place.key, start], |row| row.get(0))
        .optional()?;
    Ok(found.unwrap_or(start))
}

pub(super) fn stored_bytes(connection: &Connection, place: &PartitionView) -> Result<u64, Fault> {
    let mut sum = connection.prepare_cached(
        "SELECT coalesce(sum(size), 0) FROM batches
         WHERE partition = ?1 AND base >= ?2 AND base < ?3",
    )?;
    let first = first_base(connection, place)?;
    let end = place.bounds.end.to_wire();
    unsigned(sum.query_row(params![place.key, first, end], |row| row.get(0))?)
}

pub(super) fn offset(value: i64) -> Result<Offset, Fault> {
    Offset::from_wire(value)
        .ok_or_else(|| Fault::Damaged("a batch has a negative offset".to_owned()))
}

pub(super) fn unsigned(value: i64) -> Result<u64, Fault> {
    u64::try_from(value).map_err(|_| Fault::Damaged("a size is negative".to_owned()))
}
