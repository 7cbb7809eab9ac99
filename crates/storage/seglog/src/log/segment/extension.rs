//! Batches that are written in place beyond a segment's extent (its valid length and end offset). They become part of
//! the segment once the journal has recorded the new extent.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::DiskFile;

use super::super::stored::StoredBatch;
use super::{Extent, Segment};

/// Batches that are written directly to the end of a segment, but are not part of it yet. Until this value is dropped,
/// retention and compaction do not touch the segment.
#[derive(Debug)]
pub(in super::super) struct PendingExtension {
    pub(in super::super) segment: Arc<Segment>,
    /// The extent that the segment will have once it includes the batches.
    pub(in super::super) extent: Extent,
    before: Extent,
    batches: Vec<StoredBatch>,
    segment_bytes: u64,
}

impl PendingExtension {
    /// Reserves the end of the segment for `batches`. Returns `None` unless they continue the segment and fit into
    /// `segment_bytes`, and the segment is neither rolled nor damaged.
    ///
    /// The caller holds the partition's state lock.
    pub(in super::super) fn claim(
        segment: &Arc<Segment>,
        batches: Vec<StoredBatch>,
        segment_bytes: u64,
    ) -> Option<Self> {
        let before = segment.extent();
        let extent = batches.iter().try_fold(before, |extent, stored| {
            (stored.header.base == extent.end).then(|| extent.with(&stored.header))
        })?;
        if extent.bytes > segment_bytes || segment.has_ended() || segment.is_damaged() {
            return None;
        }
        segment.claimed.store(true, Ordering::Relaxed);
        Some(Self {
            segment: Arc::clone(segment),
            extent,
            before,
            batches,
            segment_bytes,
        })
    }

    /// Writes the batches to the page cache, where followers and consumers will find them. Writeback starts after
    /// every `piece_bytes`, so that the disk works while the rest is copied.
    pub(in super::super) fn write(&self, file: &dyn DiskFile, piece_bytes: u64) -> io::Result<()> {
        let segment = &self.segment;
        segment.reserve(file, self.extent.bytes, self.segment_bytes)?;
        let mut position = self.before.bytes;
        let mut filled = 0;
        let pieces = self.batches.split_inclusive(|stored| {
            filled += stored.header.stored_bytes();
            let is_full = filled >= piece_bytes;
            if is_full {
                filled = 0;
            }
            is_full
        });
        for piece in pieces {
            let bytes = StoredBatch::total_bytes(piece);
            segment.write_at(file, piece, position)?;
            file.begin_sending(position..position + bytes);
            position += bytes;
        }
        Ok(())
    }

    /// Writes the batches without keeping them in the page cache. The kernel then reuses a few pages, which is cheaper than
    /// allocating new ones.
    pub(in super::super) fn write_uncached(&self, file: &dyn DiskFile) -> io::Result<()> {
        let segment = &self.segment;
        segment.reserve(file, self.extent.bytes, self.segment_bytes)?;
        segment.with_parts(&self.batches, |parts| {
            file.stream_at(parts, self.before.bytes)
        })
    }

    /// Makes the batches part of the segment.
    pub(in super::super) fn apply(self) {
        self.segment.extend(&self.batches);
        // Mark the range as written back. Starting writeback again would evict its pages, which are clean by now.
        self.segment.take_unsent(0);
    }
}

impl Drop for PendingExtension {
    fn drop(&mut self) {
        self.segment.claimed.store(false, Ordering::Relaxed);
    }
}
