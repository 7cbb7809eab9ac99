//! A bounded cache of open segment files for readers, with FIFO eviction.
//!
//! The flush step keeps its own reference to each file with unsynced writes, and writes and syncs through that
//! descriptor. A reopened descriptor might not report a writeback error.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{Disk, DiskFile};

use super::segment::Segment;

pub(super) struct SegmentFileCache {
    disk: Arc<dyn Disk>,
    open_max: usize,
    open: Mutex<VecDeque<Weak<Segment>>>,
    leftovers: Mutex<VecDeque<ReadAheadBytes>>,
}

/// Bytes that a streaming read fetched beyond its last batch. The next sequential read starts with them.
struct ReadAheadBytes {
    segment: Weak<Segment>,
    position: u64,
    bytes: Bytes,
}

/// The maximum number of kept read-ahead remainders. It bounds their memory regardless of the number of partitions.
const LEFTOVERS_MAX: usize = 32;

impl SegmentFileCache {
    pub(super) fn new(disk: Arc<dyn Disk>, open_max: usize) -> Self {
        Self {
            disk,
            open_max,
            open: Mutex::default(),
            leftovers: Mutex::default(),
        }
    }

    pub(super) fn get(&self, segment: &Arc<Segment>) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = segment.open_file() {
            return Ok(file);
        }
        let file: Arc<dyn DiskFile> = Arc::from(self.disk.open(&segment.path())?);
        self.keep(segment, &file);
        Ok(file)
    }

    pub(super) fn open_path(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open(path)
    }

    /// Caches an open file. An evicted file stays open until its last user drops it.
    pub(super) fn keep(&self, segment: &Arc<Segment>, file: &Arc<dyn DiskFile>) {
        segment.set_open_file(Some(Arc::clone(file)));
        let mut open = self.open.lock();
        open.push_back(Arc::downgrade(segment));
        while open.len() > self.open_max {
            if let Some(oldest) = open.pop_front().and_then(|oldest| oldest.upgrade()) {
                oldest.set_open_file(None);
            }
        }
    }

    pub(super) fn keep_leftover(&self, segment: &Arc<Segment>, position: u64, bytes: Bytes) {
        let mut leftovers = self.leftovers.lock();
        if leftovers.len() >= LEFTOVERS_MAX {
            leftovers.pop_front();
        }
        leftovers.push_back(ReadAheadBytes {
            segment: Arc::downgrade(segment),
            position,
            bytes,
        });
    }

    pub(super) fn take_leftover(&self, segment: &Arc<Segment>, position: u64) -> Option<Bytes> {
        let mut leftovers = self.leftovers.lock();
        let at = leftovers.iter().position(|leftover| {
            leftover.position == position && leftover.segment.as_ptr() == Arc::as_ptr(segment)
        })?;
        leftovers.remove(at).map(|leftover| leftover.bytes)
    }
}
