//! Moving the end of a partition: back, when a copy has records that its leader does not have, or to a place
//! of its own, when a copy begins where its leader does.
//!
//! The journal says nothing of it. First everything in it is flushed; then the partition's state changes, and a
//! checkpoint makes that durable. It covers every group with an older batch of the partition, so a start never
//! replays one. Until then no append is taken.

use std::sync::Arc;

use model::{Offset, PartitionId};

use crate::{AppendError, Bounds, StoreError};

use super::checkpoint::Save;
use super::partition::Partition;
use super::segment::Segment;
use super::{Log, Progress};

impl Log {
    /// Moves the end of a partition; see [`crate::Store::set_end`]. Takes the steps that it needs itself.
    pub fn set_end(&self, partition: PartitionId, end: Offset) -> Result<Bounds, StoreError> {
        let known = self.partition(partition).ok_or_else(unknown)?;
        {
            let queue = self.queue.lock();
            if let Err(AppendError::Stopped(reason)) = queue.check_open() {
                return Err(StoreError::Stopped(reason));
            }
            known.close_queue()?;
        }
        let moved = self.move_end(&known, end);
        let _order = self.queue.lock();
        known.reopen_queue(moved.is_ok());
        moved
    }

    fn move_end(&self, partition: &Arc<Partition>, end: Offset) -> Result<Bounds, StoreError> {
        self.flush_all()?;
        if self.poison.is_set() {
            return Err(self.stopped());
        }
        if partition.state.lock().end != end {
            let last = self.shortened(partition, end)?;
            let mut state = partition.state.lock();
            if state.dropped {
                return Err(unknown());
            }
            let removed = state.end_at(end, last);
            self.discard(&state, removed);
        }
        // An earlier try may have come as far as here, and no further.
        match self.save(Save::Always) {
            Progress::Worked => {}
            Progress::Blocked => return Err(StoreError::Full),
            Progress::Idle => return Err(self.stopped()),
        }
        let state = partition.state.lock();
        if let Some(last) = state.segments.values().next_back() {
            // It may speak of what is gone, and can be made again.
            let _derivable = self.disk.remove(&last.index_path());
        }
        Ok(state.bounds())
    }

    /// Flushes every group that is in the journal by now: any of them may name a batch of the partition, also
    /// one that was flushed before the start.
    fn flush_all(&self) -> Result<(), StoreError> {
        // A group may be on its way from the journal into the backlog.
        drop(self.journal.lock());
        let last = self
            .backlog
            .lock()
            .groups
            .back()
            .map_or(0, |it| it.sequence);
        while self.backlog.lock().waits_up_to(last) {
            if self.make_way() != Progress::Worked && self.backlog.lock().waits_up_to(last) {
                let stopped = self.poison.reason().map(StoreError::Stopped);
                return Err(stopped.unwrap_or(StoreError::Full));
            }
        }
        Ok(())
    }

    /// What stays of the segment in whose middle `end` is.
    fn shortened(
        &self,
        partition: &Partition,
        end: Offset,
    ) -> Result<Option<Arc<Segment>>, StoreError> {
        let segment = {
            let state = partition.state.lock();
            let before = state.segments.range(..end).next_back();
            let before = before.map(|(_, segment)| Arc::clone(segment));
            before.filter(|it| end < it.extent().end && state.start <= end)
        };
        let Some(segment) = segment else {
            return Ok(None);
        };
        let extent = segment.extent_before(&self.files, end);
        let extent = extent.map_err(|source| StoreError::Io {
            what: format!("cannot read {}", segment.path()),
            source,
        })?;
        let Some(extent) = extent else {
            let message = format!("no batch begins at offset {end}");
            return Err(StoreError::Invalid(message));
        };
        let shorter = Segment::new(segment.partition, segment.base, extent);
        Ok(Some(Arc::new(shorter.of_generation(segment.generation))))
    }
}

fn unknown() -> StoreError {
    StoreError::Invalid("no such partition".to_owned())
}
