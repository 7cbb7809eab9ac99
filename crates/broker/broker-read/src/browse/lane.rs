//! A lane, which is the state of one partition while a page is built: its unread offsets, and the records that are
//! queued for the merge.

use std::collections::VecDeque;
use std::ops::Range;

use model::{Offset, PartitionIndex, Timestamp};
use wire::cursor::{BrowseKind, BrowsePosition};

use super::window::{BrowseWindow, WindowEntry};

/// The factor by which a window grows after each read.
const GROWTH: u64 = 4;
/// The target size of a window's records, in bytes.
const WINDOW_BYTES: u64 = 1024 * 1024;

#[derive(Debug)]
pub(super) struct PartitionBuffer {
    pub(super) index: PartitionIndex,
    is_forward: bool,
    /// The offsets that have not been read into the queue yet. The bound at which reading continues never lies in a
    /// hole (a range of unused offsets).
    unread: Range<Offset>,
    holes: Vec<Range<Offset>>,
    /// Matches and gaps, in reading order.
    queue: VecDeque<QueuedEntry>,
    /// The timestamp of the record that was examined last.
    time: Option<Timestamp>,
    /// The number of offsets in the next window; `None` before the first.
    window: Option<u64>,
    /// The offset of a recent record, and a lower bound on its timestamp. The records after it arrived later, so they count as
    /// at least that recent, regardless of their own timestamps.
    floor: Option<(Offset, Timestamp)>,
    /// The memory that the queue holds.
    pub(super) bytes: usize,
    pub(super) has_failed: bool,
}

#[derive(Debug)]
struct QueuedEntry {
    entry: WindowEntry,
    /// The number of records that the page advances past when it takes this entry: the entry itself, and the
    /// non-matching records after it.
    records: u64,
}

impl PartitionBuffer {
    pub(super) fn new(
        index: PartitionIndex,
        kind: BrowseKind,
        unread: Range<Offset>,
        holes: Vec<Range<Offset>>,
        time: Option<Timestamp>,
    ) -> Self {
        let mut lane = Self {
            index,
            is_forward: kind == BrowseKind::Oldest,
            unread,
            holes,
            queue: VecDeque::new(),
            time,
            window: None,
            floor: None,
            bytes: 0,
            has_failed: false,
        };
        lane.skip_holes();
        lane
    }

    pub(super) fn has_unread(&self) -> bool {
        self.has_queued() || !self.unread.is_empty()
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Returns the position before the first entry that the page has not taken.
    pub(super) fn position(&self) -> BrowsePosition {
        let (offsets, time) = match self.queue.front() {
            Some(QueuedEntry { entry, .. }) => (&entry.offsets, entry.time),
            None => (&self.unread, self.time),
        };
        let floor = self.floor.filter(|(from, _)| offsets.end > *from);
        let time = time.max(floor.map(|(_, time)| time));
        BrowsePosition {
            partition: self.index,
            offset: if self.is_forward {
                offsets.start
            } else {
                offsets.end
            },
            time,
        }
    }

    /// Returns the lane's rank in the merge. The lane with the lowest rank goes first. A lane whose timestamp is
    /// unknown precedes all others.
    pub(super) fn rank(&self) -> i64 {
        match self.position().time.map(Timestamp::as_millis) {
            None => i64::MIN,
            Some(millis) if self.is_forward => millis,
            Some(millis) => -millis,
        }
    }

    pub(super) const fn set_floor(&mut self, from: Offset, time: Timestamp) {
        self.floor = Some((from, time));
    }

    /// Returns the offsets to read next. `first` is the size of the first window.
    pub(super) fn next_window(&self, first: u64) -> Range<Offset> {
        let Range { start, end } = self.unread.clone();
        let size = self.window.unwrap_or(first);
        if self.is_forward {
            return start..start.saturating_add(size).min(end);
        }
        let hole_ends = self.holes.iter().map(|hole| hole.end);
        let floor = hole_ends.filter(|it| *it < end).fold(start, Ord::max);
        let from = Offset::new(end.get().saturating_sub(size)).unwrap_or_default();
        from.max(floor)..end
    }

    /// Queues the matching records of a window, and sizes the next window for at most `window_max` records. Returns the
    /// number of non-matching records that precede all queued entries, which the page skips immediately.
    pub(super) fn receive(&mut self, mut window: BrowseWindow, window_max: u64) -> u64 {
        let size = window.offsets.end.since(window.offsets.start);
        let records = window.entries.len() as u64;

        // Scale the window by the ratio of offsets to records, so that it crosses the holes of a compacted log quickly.
        let by_bytes = WINDOW_BYTES.saturating_mul(size) / (window.bytes as u64).max(1);
        let by_records = window_max.saturating_mul(size) / records.max(1);
        let next = size.saturating_mul(GROWTH).min(by_bytes).min(by_records);
        self.window = Some(next.max(1));

        if self.is_forward {
            self.unread.start = window.offsets.end;
        } else {
            self.unread.end = window.offsets.start;
            window.entries.reverse();
        }
        self.skip_holes();

        let mut passed = 0;
        for mut entry in window.entries {
            let records = u64::from(entry.is_record());
            entry.time = entry.time.or(self.time);
            self.time = entry.time;
            if entry.is_shown() {
                self.bytes += entry.bytes();
                self.queue.push_back(QueuedEntry { entry, records });
            } else {
                let last = self.queue.back_mut();
                *last.map_or(&mut passed, |it| &mut it.records) += records;
            }
        }

        passed
    }

    /// Removes and returns the next entry, with the number of records that the page advances past by taking it.
    pub(super) fn pop(&mut self) -> Option<(WindowEntry, u64)> {
        let QueuedEntry { entry, records } = self.queue.pop_front()?;
        self.bytes -= entry.bytes();
        Some((entry, records))
    }

    /// Drops the queue to free its memory. The lane keeps its rank, and reads the entries again when the merge reaches
    /// them.
    pub(super) fn rewind(&mut self) {
        let position = self.position();
        if self.is_forward {
            self.unread.start = position.offset;
        } else {
            self.unread.end = position.offset;
        }
        self.time = position.time;
        self.queue = VecDeque::new();
        self.bytes = 0;
    }

    /// Returns the number of offsets that the page has not reached yet, excluding holes.
    pub(super) fn remaining(&mut self) -> u64 {
        self.rewind();
        let Range { start, end } = self.unread;
        let unused = self.holes.iter();
        let unused = unused.map(|hole| hole.end.min(end).since(hole.start.max(start)));
        end.since(start).saturating_sub(unused.sum())
    }

    fn skip_holes(&mut self) {
        let Range { start, end } = &mut self.unread;
        if self.is_forward {
            for hole in &self.holes {
                if hole.contains(start) {
                    *start = hole.end;
                }
            }
        } else {
            for hole in self.holes.iter().rev() {
                if hole.start < *end && *end <= hole.end {
                    *end = hole.start;
                }
            }
        }
    }
}
