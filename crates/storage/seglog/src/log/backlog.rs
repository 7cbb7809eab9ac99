//! Groups that are on disk in the journal and not yet in segments.

use std::collections::VecDeque;
use std::sync::Arc;

use super::group::JournalPosition;
use super::partition::Partition;

/// One such group.
pub(super) struct Committed {
    pub(super) sequence: u64,
    /// Where the group after it stands, if it is in the same file.
    pub(super) end: JournalPosition,
    /// Bytes of its frames.
    pub(super) bytes: usize,
    /// Partitions that it appended to; one may be here more than once.
    pub(super) partitions: Vec<Arc<Partition>>,
}

/// All of them, oldest first.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) groups: VecDeque<Committed>,
    pub(super) bytes: usize,
    /// Of the first groups, which are being flushed: what is in segments already, and not in `bytes` any more.
    flushed_early: usize,
    /// The next group waits until there is less.
    commit_waits: bool,
}

impl Backlog {
    /// Returns how many bytes there are now.
    pub(super) fn push(&mut self, group: Committed) -> usize {
        self.bytes += group.bytes;
        self.groups.push_back(group);
        self.bytes
    }

    /// Whether a group up to `sequence` waits to be flushed.
    pub(super) fn waits_up_to(&self, sequence: u64) -> bool {
        let first = self.groups.front();
        first.is_some_and(|group| group.sequence <= sequence)
    }

    /// How many bytes there may still be of `most`; `None` if fewer than `wanted`, and then the next ones to flush
    /// say that the commit step can go on. An empty backlog takes anything.
    pub(super) fn room(&mut self, most: usize, wanted: usize) -> Option<usize> {
        let room = most.saturating_sub(self.bytes);
        self.commit_waits = self.bytes > 0 && room < wanted;
        (!self.commit_waits).then_some(room)
    }

    /// These bytes are in segments, though others of their groups may not be. Returns whether a commit waits for that.
    pub(super) fn flushed_some(&mut self, bytes: usize) -> bool {
        self.flushed_early += bytes;
        self.bytes = self.bytes.saturating_sub(bytes);
        std::mem::take(&mut self.commit_waits)
    }

    /// Forgets the groups up to `sequence`, which are flushed. Returns whether a commit waits for that.
    pub(super) fn flushed(&mut self, sequence: u64) -> bool {
        let mut bytes = 0;
        while let Some(group) = self.groups.pop_front_if(|group| group.sequence <= sequence) {
            bytes += group.bytes;
        }
        // What was dropped or cut meanwhile was not flushed.
        self.bytes = (self.bytes + std::mem::take(&mut self.flushed_early)).saturating_sub(bytes);
        std::mem::take(&mut self.commit_waits)
    }
}
