//! The flush backlog: groups that are durable in the journal but not yet written to segments.

use std::collections::VecDeque;
use std::sync::Arc;

use super::group::JournalPosition;
use super::partition::Partition;

/// A backlog below this size counts as small, and the flush thread waits longer before it flushes it.
pub(super) const SMALL_BACKLOG_BYTES: usize = 256 * 1024;

pub(super) struct CommittedGroup {
    pub(super) sequence: u64,
    /// The position after the group. The next group starts there, or in another file.
    pub(super) end: JournalPosition,
    pub(super) bytes: usize,
    /// The partitions that the group appended to, possibly with duplicates.
    pub(super) partitions: Vec<Arc<Partition>>,
}

/// The unflushed groups, oldest first.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) groups: VecDeque<CommittedGroup>,
    pub(super) bytes: usize,
    /// Bytes that the running flush has already written and subtracted from `bytes`, although their groups are still
    /// listed.
    flushed_early: usize,
    /// True while the commit step is blocked because the backlog is too large.
    commit_waits: bool,
}

impl Backlog {
    /// Adds a group, and returns the new size of the backlog in bytes.
    pub(super) fn push(&mut self, group: CommittedGroup) -> usize {
        self.bytes += group.bytes;
        self.groups.push_back(group);
        self.bytes
    }

    pub(super) fn waits_up_to(&self, sequence: u64) -> bool {
        let first = self.groups.front();
        first.is_some_and(|group| group.sequence <= sequence)
    }

    /// Returns the number of bytes that the backlog can still accept under the limit `most`. If that is less than
    /// `wanted`, returns `None` and records that the commit step is blocked. An empty backlog never blocks.
    pub(super) fn room(&mut self, most: usize, wanted: usize) -> Option<usize> {
        let room = most.saturating_sub(self.bytes);
        self.commit_waits = self.bytes > 0 && room < wanted;
        (!self.commit_waits).then_some(room)
    }

    /// Subtracts the bytes of a partial flush. Returns true if the commit step must be woken.
    pub(super) fn flushed_some(&mut self, bytes: usize) -> bool {
        self.flushed_early += bytes;
        self.bytes = self.bytes.saturating_sub(bytes);
        std::mem::take(&mut self.commit_waits)
    }

    /// Removes the flushed groups up to `sequence`. Returns true if the commit step must be woken.
    pub(super) fn flushed(&mut self, sequence: u64) -> bool {
        let mut bytes = 0;
        while let Some(group) = self.groups.pop_front_if(|group| group.sequence <= sequence) {
            bytes += group.bytes;
        }
        // Undo the subtractions of `flushed_some`, and subtract the groups' full size instead. That size includes the
        // batches of dropped or truncated partitions, which were never flushed.
        self.bytes = (self.bytes + std::mem::take(&mut self.flushed_early)).saturating_sub(bytes);
        std::mem::take(&mut self.commit_waits)
    }
}
