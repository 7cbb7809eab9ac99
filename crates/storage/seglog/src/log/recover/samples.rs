//! Samples stored batches, so that startup can determine their encryption keys when `KEY_CHECK` is missing.

use std::io;
use std::sync::Arc;

use model::{Offset, PartitionId};

use crate::seal::Visit;
use crate::{Disk, Frame, StoreError};

use super::super::checkpoint::{CheckpointTable, SegmentRow};
use super::super::files::SegmentFileCache;
use super::super::group::EntryChange;
use super::super::index::FIRST_BATCH;
use super::super::scan::Scan;
use super::super::segment::Segment;
use super::super::stored::check;
use super::io_error;
use super::tail::JournalTail;

/// Visits the first batch of each segment, all batches in the journal, and the last batch of each partition, until the
/// visitor returns false. Corrupt batches are skipped.
pub(super) fn show(
    disk: &Arc<dyn Disk>,
    table: &CheckpointTable,
    tail: &JournalTail,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    let files = SegmentFileCache::new(Arc::clone(disk), 1);
    let failed = |error| io_error("cannot read a segment", error);

    let rows = table.partitions.iter();
    let segments = rows.flat_map(|row| row.segments.iter().map(|segment| (row.id, segment)));
    for (partition, row) in segments {
        let first = first_of(&files, partition, row).map_err(failed)?;
        if first.is_some_and(|frame| !visit(partition, frame)) {
            return Ok(());
        }
    }

    for head in &tail.groups {
        let group = tail.read(&**disk, head)?;
        let mut at = usize::try_from(head.table_end()).unwrap_or(usize::MAX);
        for entry in &group.entries {
            let bytes = group.bytes.slice(at..at + entry.frame_bytes() as usize);
            at += bytes.len();
            if let EntryChange::Append(header) = entry.change
                && let Some(frame) = check(&header, &bytes)
                && !visit(entry.partition, frame)
            {
                return Ok(());
            }
        }
    }

    for row in &table.partitions {
        let last = row
            .segments
            .last()
            .map(|newest| last_of(&files, row.id, newest))
            .transpose()
            .map_err(failed)?
            .flatten();
        if last.is_some_and(|frame| !visit(row.id, frame)) {
            return Ok(());
        }
    }

    Ok(())
}

fn first_of(
    files: &SegmentFileCache,
    partition: PartitionId,
    row: &SegmentRow,
) -> io::Result<Option<Frame>> {
    let segment = segment(partition, row);
    unless_lost(frame_from(files, &segment, FIRST_BATCH, segment.base))
}

fn last_of(
    files: &SegmentFileCache,
    partition: PartitionId,
    row: &SegmentRow,
) -> io::Result<Option<Frame>> {
    let segment = segment(partition, row);
    let last = Offset::new(row.extent.end.get().saturating_sub(1)).unwrap_or(row.base);
    let found = segment.locate(files, last);
    unless_lost(found.and_then(|(position, _)| frame_from(files, &segment, position, last)))
}

fn segment(partition: PartitionId, row: &SegmentRow) -> Arc<Segment> {
    let segment = Segment::new(partition, row.base, row.extent);
    Arc::new(segment.of_generation(row.generation))
}

/// Scans from `position` for the frame that holds `offset`, or the next one with a valid header.
fn frame_from(
    files: &SegmentFileCache,
    segment: &Arc<Segment>,
    mut position: u64,
    offset: Offset,
) -> io::Result<Option<Frame>> {
    let mut scan = segment.scan(files, Scan::HEADERS)?;
    while let Some((at, header)) = scan.next_from(position)? {
        if header.last >= offset {
            let bytes = scan.frame(at, &header)?;
            return Ok(bytes.and_then(|bytes| check(&header, &bytes)));
        }
        position = at + header.stored_bytes();
    }
    Ok(None)
}

fn unless_lost(frame: io::Result<Option<Frame>>) -> io::Result<Option<Frame>> {
    match frame {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        frame => frame,
    }
}
