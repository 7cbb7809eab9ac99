//! Repairs corrupt batches with data from another replica.
//!
//! All replicas store the same batches back to back, so the replacement fits exactly between its valid neighbours. The
//! rest of the segment and its checkpointed extent do not change.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use model::{Offset, PartitionId};
use wire::Batch;

use crate::{DiskFile, Frame, ReadError, StoreError};

use super::Log;
use super::flush::make_file;
use super::index::FIRST_BATCH;
use super::partition::{Partition, directory};
use super::scan::Scan;
use super::segment::Segment;
use super::stored::StoredBatch;

/// A damaged range of a segment: the bytes between two valid headers, or one corrupt batch.
struct DamagedRange {
    offsets: Range<Offset>,
    bytes: Range<u64>,
}

impl Log {
    pub fn damage_around(
        &self,
        partition: PartitionId,
        at: Offset,
    ) -> Result<Range<Offset>, ReadError> {
        let known = self.readable(partition)?;
        let segment = segment_with(&known, at)
            .ok_or_else(|| ReadError::Io(format!("no segment has offset {at}")))?;
        let hole = self.hole_at(&segment, at);
        hole.map(|hole| hole.offsets)
            .map_err(|error| ReadError::Io(error.to_string()))
    }

    pub fn restore(&self, partition: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError> {
        let target = self
            .partition(partition)
            .ok_or_else(|| StoreError::Invalid("no such partition".to_owned()))?;
        let sealed = batches.into_iter().map(|batch| {
            Frame::store(partition, batch, self.sealer.as_deref()).map(StoredBatch::sound)
        });
        let stored: Vec<StoredBatch> = sealed
            .collect::<Result<_, _>>()
            .map_err(|error| StoreError::Stopped(error.to_string()))?;
        let Some(base) = stored.first().map(|stored| stored.header.base) else {
            return Ok(());
        };

        // These locks exclude other syncs of the segment, and other writes to it.
        let _checkpointing = self.checkpointing.write();
        let flushing = self.flushing.lock();
        if let Some(reason) = self.poison.reason() {
            return Err(StoreError::Stopped(reason));
        }

        let segment = segment_with(&target, base)
            .ok_or_else(|| StoreError::Invalid(format!("no segment has offset {base}")))?;
        let failed = |source| StoreError::Io {
            what: format!("cannot restore records in {}", segment.path()),
            source,
        };
        let hole = self.hole_at(&segment, base).map_err(failed)?;
        if !hole.fits(&stored) {
            let message = format!("the batches do not fit the damaged range at offset {base}");
            return Err(StoreError::Invalid(message));
        }

        let dirty = flushing.dirty.get(&(partition, segment.base));
        let file = match dirty {
            Some(dirty) => Arc::clone(dirty),
            None => self.file_to_restore(&segment).map_err(failed)?,
        };
        segment
            .write_at(&*file, &stored, hole.bytes.start)
            .map_err(failed)?;
        let synced = file.sync_data();
        drop(flushing);
        if let Err(error) = synced {
            self.fail(format!("cannot sync {}: {error}", segment.path()));
            return Err(self.stopped());
        }

        segment.restored();
        if let Some(last) = stored.last() {
            let bytes = StoredBatch::total_bytes(&stored);
            // Point the segment's read hint (where its next scan starts) past the restored batches, where the next
            // `restore` call usually continues.
            segment.set_hint(last.header.next(), hole.bytes.start + bytes);
        }
        Ok(())
    }

    /// Returns the segment's file, recreating it if it is missing.
    fn file_to_restore(&self, segment: &Arc<Segment>) -> io::Result<Arc<dyn DiskFile>> {
        match self.files.get(segment) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => return found,
        }
        let header = self.segment_header(segment).encode();
        let file = make_file(self, &segment.path(), &header)?;
        self.disk.sync_dir(&directory(segment.partition))?;
        self.files.keep(segment, &file);
        Ok(file)
    }

    /// Finds the damaged range around `at`, scanning from where the last read ended, or else from the start of the
    /// segment.
    fn hole_at(&self, segment: &Arc<Segment>, at: Offset) -> io::Result<DamagedRange> {
        let extent = segment.extent();
        let mut scan = match segment.scan(&self.files, Scan::HEADERS) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(DamagedRange {
                    offsets: segment.base..extent.end,
                    bytes: FIRST_BATCH..extent.bytes,
                });
            }
            scan => scan?,
        };

        let (mut next, mut position) = segment
            .hint_before(at)
            .unwrap_or((segment.base, FIRST_BATCH));
        loop {
            let found = scan.next_from(position)?;
            let (found_at, base) =
                found.map_or((extent.bytes, extent.end), |(at, header)| (at, header.base));
            if at < base {
                return Ok(DamagedRange {
                    offsets: next..base,
                    bytes: position..found_at,
                });
            }

            let Some((_, header)) = found else {
                let why = format!("{} ends before offset {at}", segment.path());
                return Err(io::Error::other(why));
            };
            let after = found_at + header.stored_bytes();
            if at < header.next() {
                return Ok(DamagedRange {
                    offsets: header.base..header.next(),
                    bytes: found_at..after,
                });
            }

            position = after;
            next = header.next();
        }
    }
}

impl DamagedRange {
    /// Returns true if the batches fill the damaged range exactly, or fill its beginning.
    fn fits(&self, batches: &[StoredBatch]) -> bool {
        let mut next = self.offsets.start;
        let mut bytes = 0;
        for stored in batches {
            if stored.header.base != next {
                return false;
            }
            next = stored.header.next();
            bytes += stored.header.stored_bytes();
        }
        let room = self.bytes.end - self.bytes.start;
        if next == self.offsets.end {
            bytes == room
        } else {
            next < self.offsets.end && bytes < room
        }
    }
}

fn segment_with(partition: &Partition, at: Offset) -> Option<Arc<Segment>> {
    let state = partition.state.lock();
    let (_, segment) = state.segments.range(..=at).next_back()?;
    (at < segment.extent().end).then(|| Arc::clone(segment))
}
