//! Finds batches in a segment by offset and time, using the index and the *read hint*: the position at which the last
//! read ended.

use std::io;
use std::sync::Arc;

use model::{Offset, Timestamp};

use crate::Disk;

use super::super::files::SegmentFileCache;
use super::super::index::{FIRST_BATCH, Index};
use super::super::scan::Scan;
use super::{Extent, Segment, SegmentState};

impl Segment {
    /// Returns the position from which to scan for `offset`, and whether the batch starts exactly there.
    pub(in super::super) fn locate(
        self: &Arc<Self>,
        files: &SegmentFileCache,
        offset: Offset,
    ) -> io::Result<(u64, bool)> {
        let (hint, position) = {
            let state = self.state.lock();
            (state.hint, state.index.locate(offset))
        };
        match (hint, position) {
            (Some((at, position)), _) if at == offset => Ok((position, true)),
            (_, Some(position)) => Ok((position, false)),
            (_, None) => {
                self.load_index(files)?;
                let position = self.state.lock().index.locate(offset);
                Ok((position.unwrap_or(FIRST_BATCH), false))
            }
        }
    }

    /// Returns the segment's extent if truncated at `end`, or `None` if `end` is not a batch boundary.
    pub(in super::super) fn extent_before(
        self: &Arc<Self>,
        files: &SegmentFileCache,
        end: Offset,
    ) -> io::Result<Option<Extent>> {
        self.load_index(files)?;
        let (mut position, mut max_timestamp) = self.state.lock().index.entry_before(end);
        let mut scan = self.scan(files, Scan::HEADERS)?;
        let mut next = self.base;
        while let Some((at, header)) = scan.next_from(position)?
            && header.base <= end
        {
            next = header.base;
            if next == end {
                position = at;
                break;
            }
            next = header.next();
            position = at + header.stored_bytes();
            max_timestamp = max_timestamp.max(header.max_timestamp);
        }
        Ok((next == end).then_some(Extent {
            bytes: position,
            end,
            max_timestamp,
        }))
    }

    pub(in super::super) fn locate_time(
        self: &Arc<Self>,
        files: &SegmentFileCache,
        timestamp: Timestamp,
    ) -> io::Result<u64> {
        self.load_index(files)?;
        Ok(self
            .state
            .lock()
            .index
            .locate_time(timestamp)
            .unwrap_or(FIRST_BATCH))
    }

    /// Returns the offset and position at which the last read ended, if that offset is at most `offset`.
    pub(in super::super) fn hint_before(&self, offset: Offset) -> Option<(Offset, u64)> {
        let hint = self.state.lock().hint;
        hint.filter(|(end, _)| *end <= offset)
    }

    pub(in super::super) fn set_hint(&self, offset: Offset, position: u64) {
        self.state.lock().hint = Some((offset, position));
    }

    /// If the index was loaded from its file, which may be stale, discards both the index and the file. Returns true if
    /// it did so.
    pub(in super::super) fn distrust_index(&self, disk: &dyn Disk) -> io::Result<bool> {
        let distrusted = {
            let mut state = self.state.lock();
            let distrusted = state.index_from_file;
            if distrusted {
                state.forget_index();
            }
            distrusted
        };
        if distrusted {
            disk.remove(&self.index_path())?;
        }
        Ok(distrusted)
    }

    /// Frees the in-memory index. It is reloaded on demand.
    pub(in super::super) fn unload_index(&self) {
        self.state.lock().forget_index();
    }

    /// Encodes the index, unless it is only partly loaded.
    pub(in super::super) fn encode_index(&self) -> Option<Vec<u8>> {
        let state = self.state.lock();
        state.index.is_complete().then(|| state.index.encode())
    }

    /// Returns true if the in-memory index covers any batch: either batches were appended since the segment was opened
    /// or its index was unloaded, or the index has been loaded.
    pub(in super::super) fn has_grown(&self) -> bool {
        let state = self.state.lock();
        state.index.known_from() < state.extent.bytes
    }

    /// Loads the missing part of the index, from its file or by scanning the segment.
    pub(in super::super) fn load_index(
        self: &Arc<Self>,
        files: &SegmentFileCache,
    ) -> io::Result<()> {
        let _one_loads = self.loading.lock();
        let known_from = {
            let state = self.state.lock();
            if state.index.is_complete() {
                return Ok(());
            }
            state.index.known_from()
        };
        let from_file = self.read_index(files, known_from);
        let trusted = from_file.is_some();
        let older = self.rest_of_index(files, known_from, from_file)?;
        let mut state = self.state.lock();
        state.index.complete_with(older);
        state.index_from_file = trusted;
        Ok(())
    }

    fn read_index(&self, files: &SegmentFileCache, segment_bytes: u64) -> Option<Index> {
        let file = files.open_path(&self.index_path()).ok()?;
        let bytes = file
            .len()
            .ok()
            .filter(|len| *len <= Index::file_bytes_max(segment_bytes))?;
        let mut buffer = vec![0; usize::try_from(bytes).ok()?];
        file.read_at(&mut buffer, 0).ok()?;
        Index::decode(&buffer).filter(|index| index.last_position() < segment_bytes)
    }

    /// Extends a partial or missing index up to position `until` by scanning the segment.
    fn rest_of_index(
        self: &Arc<Self>,
        files: &SegmentFileCache,
        until: u64,
        from_file: Option<Index>,
    ) -> io::Result<Index> {
        let newest = Timestamp::default();
        let mut index = from_file.unwrap_or_else(|| Index::from(FIRST_BATCH, newest));
        let mut scan = self.scan(files, Scan::HEADERS)?;
        let mut position = index.last_position();
        while position < until {
            let Some((found_at, header)) = scan.next_from(position)? else {
                break;
            };
            index.note(&header, found_at);
            position = found_at + header.stored_bytes();
        }
        Ok(index)
    }
}

impl SegmentState {
    fn forget_index(&mut self) {
        self.index = Index::from(self.extent.bytes, self.extent.max_timestamp);
        self.index_from_file = false;
        self.hint = None;
    }
}
