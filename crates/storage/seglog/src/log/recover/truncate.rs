//! Truncates segments to their durable ends. All acknowledged data beyond those ends is in the journal.

use std::io;
use std::sync::Arc;

use sorted::SortedMap;

use super::super::Log;
use super::super::checkpoint::{CheckpointTable, PartitionRow, SegmentRow};
use super::super::partition::{PARTITIONS_DIR, directory};
use super::super::segment::{Segment, SegmentName};

impl Log {
    /// Removes all segment data and partition directories that the checkpoint does not list.
    pub(super) fn truncate_unsynced(&self, table: &CheckpointTable) -> io::Result<()> {
        let known: SortedMap<String, &PartitionRow> = table
            .partitions
            .iter()
            .map(|row| (row.id.to_string(), row))
            .collect();
        for name in self.disk.list(PARTITIONS_DIR)? {
            if !known.contains_key(&name) {
                self.disk.remove_dir(&format!("{PARTITIONS_DIR}/{name}"))?;
            }
        }
        for row in known.values() {
            self.truncate_partition(row)?;
        }
        Ok(())
    }

    fn truncate_partition(&self, row: &PartitionRow) -> io::Result<()> {
        let dir = directory(row.id);
        let newest = row.segments.last().map(SegmentRow::name);
        for name in self.disk.list(&dir)? {
            let known = SegmentName::of(&name)
                .is_some_and(|name| row.segments.iter().any(|segment| segment.name() == name));
            // The active segment's index may point into the truncated part.
            let stale = name.ends_with(".index") && SegmentName::of(&name) == newest;
            if !known || stale {
                self.disk.remove(&format!("{dir}/{name}"))?;
            }
        }
        match self
            .partition(row.id)
            .and_then(|p| p.state.lock().segments.values().next_back().cloned())
        {
            Some(newest) => self.truncate_segment(&newest),
            None => Ok(()),
        }
    }

    /// Truncates a segment file. A missing or short file is marked as damaged and left unchanged.
    fn truncate_segment(&self, segment: &Arc<Segment>) -> io::Result<()> {
        let file = match self.disk.open(&segment.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                segment.quarantine();
                return Ok(());
            }
            file => file?,
        };
        let length = file.len()?;
        let bytes = segment.extent().bytes;
        match length.cmp(&bytes) {
            std::cmp::Ordering::Greater => match file.set_len(bytes) {
                // Ignore a full disk: on some file systems, truncation rewrites the last block, which needs space. The
                // excess bytes are never read, and later appends overwrite them.
                Err(error) if files::durable::is_full(&error) => Ok(()),
                cut => cut,
            },
            std::cmp::Ordering::Equal => Ok(()),
            std::cmp::Ordering::Less => {
                segment.quarantine();
                Ok(())
            }
        }
    }
}
