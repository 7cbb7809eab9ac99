//! The journal: a ring of files that are written full of zeros once and used again and again.
//!
//! A sync of blocks that exist already costs a thirtieth of one that makes a file grow.

mod making;

use std::io;
use std::sync::Arc;

use crate::{Disk, DiskFile};

use super::group::{GROUP_ALIGN, GroupEntry, GroupHead, JournalPosition, group_bytes};
use super::options::LogOptions;
use super::poison::Failure;
use super::queue::{Change, Item};

pub(super) use making::{Making, remove_unfinished};

/// The directory of the journal files.
pub(super) const JOURNAL_DIR: &str = "journal";
/// Groups of this size and more are not kept in the system's cache.
const STREAM_FROM_BYTES: u64 = 256 * 1024;

/// This share of each file is kept for changes other than appends: on a full disk no file may come
/// free before a topic is dropped.
const KEPT_SHARE: u64 = 128;
/// A group that writes over a torn one, and one that drops a partition.
const KEPT_BYTES_MIN: u64 = 2 * GROUP_ALIGN;

/// The ring takes at most this share of the space that it and nobody else has, or one file.
const DISK_SHARE: u64 = 8;

/// The fewest full files that a checkpoint covers. With more, it would have to sync much at once.
const FILES_PER_CHECKPOINT_MIN: usize = 2;
/// A checkpoint takes at most this share of the bytes that it covers.
const CHECKPOINT_SHARE: u64 = 16;

/// Once this share of the current file is used, another one has to be there.
const AHEAD_SHARE: u64 = 4;

static PADDING: [u8; GROUP_ALIGN as usize] = [0; GROUP_ALIGN as usize];

/// Path of a journal file.
pub(super) fn path(number: u32) -> String {
    format!("{JOURNAL_DIR}/{number:08}.journal")
}

/// Number of the journal file with this name.
pub(super) fn number(name: &str) -> Option<u32> {
    name.strip_suffix(".journal")?.parse().ok()
}

/// The writing end.
pub(super) struct Journal {
    disk: Arc<dyn Disk>,
    id: u64,
    file_bytes: u64,
    files_max: usize,
    /// Most files as the disk was when it was last looked at.
    files_allowed: usize,
    /// A checkpoint is due when more than these are full.
    files_per_checkpoint: usize,
    files: Vec<RingFile>,
    current: usize,
    /// Where the next group goes in the current file.
    position: u64,
    next_sequence: u64,
    /// The last group has entries, so nothing behind it proves it to be durable.
    unmarked: bool,
    /// The last write found no room on the disk: where the next group goes, a part of a refused one
    /// may stand.
    torn: bool,
    head: Vec<u8>,
}

struct RingFile {
    number: u32,
    file: Box<dyn DiskFile>,
    /// Sequence of the last group in it, 0 when there is none.
    last: u64,
}

/// Where a group would go.
pub(super) enum Space {
    /// As many bytes are left for it.
    Bytes(u64),
    /// Nowhere, until a checkpoint frees a file.
    None,
}

/// A group that is on disk.
pub(super) struct Written {
    pub(super) sequence: u64,
    pub(super) end: JournalPosition,
    /// It is the first one in its file.
    pub(super) begins_file: bool,
    /// Behind it another file should be ready.
    pub(super) needs_next_file: bool,
}

impl Journal {
    /// A ring of these files, all of them free once a checkpoint covers every group before
    /// `next_sequence`.
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        options: &LogOptions,
        id: u64,
        next_sequence: u64,
        numbers: &[u32],
    ) -> io::Result<Self> {
        let last = next_sequence - 1;
        let open = |number: &u32| {
            Ok(RingFile {
                number: *number,
                file: disk.open(&path(*number))?,
                last,
            })
        };
        let files = numbers.iter().map(open).collect::<io::Result<Vec<_>>>()?;
        Ok(Self {
            id,
            file_bytes: options.journal_file_bytes,
            files_max: options.journal_files_max,
            files_allowed: options.journal_files_max,
            files_per_checkpoint: FILES_PER_CHECKPOINT_MIN,
            files,
            current: 0,
            // Past the end: the first group begins a file.
            position: options.journal_file_bytes,
            next_sequence,
            unmarked: false,
            torn: false,
            head: Vec::new(),
            disk,
        })
    }

    /// Goes on behind these groups, which were found and are not covered. What is torn there has the
    /// number of the next one. False when the file has no room for that.
    pub(super) fn go_on_behind(&mut self, found: &[GroupHead]) -> bool {
        let Some(last) = found.last() else {
            return false;
        };
        let end = last.end();
        let position = u64::from(end.position);
        let current = self.files.iter().position(|file| file.number == end.file);
        let Some(current) = current.filter(|_| position < self.file_bytes) else {
            return false;
        };
        for file in &mut self.files {
            let within = |group: &&GroupHead| group.place.file == file.number;
            file.last = found.iter().rfind(within).map_or(0, |group| group.sequence);
        }
        (self.current, self.position) = (current, position);
        self.next_sequence = last.sequence + 1;
        self.torn = true;
        true
    }

    /// Gives up the files that hold none of these groups, for their space.
    pub(super) fn remove_spare(&mut self, found: &[GroupHead]) -> io::Result<()> {
        let is_used = |file: &RingFile| found.iter().any(|it| it.place.file == file.number);
        let spare: Vec<RingFile> = self.files.extract_if(.., |file| !is_used(file)).collect();
        let numbers: Vec<u32> = spare.iter().map(|file| file.number).collect();
        // An open file keeps its space.
        drop(spare);
        numbers
            .iter()
            .try_for_each(|number| self.disk.remove(&path(*number)))
    }

    pub(super) fn file_count(&self) -> usize {
        self.files.len()
    }

    /// Files that hold groups which the checkpoint does not cover.
    pub(super) fn files_in_use(&self, covered: u64) -> usize {
        self.files
            .iter()
            .filter(|file| file.last >= covered)
            .count()
    }

    pub(super) fn is_unmarked(&self) -> bool {
        self.unmarked || self.torn
    }

    /// Whether a group of nothing has to be written next. It takes the place and the number of the
    /// refused one, so that no start can take what is left of that for a group: neither now, nor
    /// when the group that gets its number stands in another file.
    pub(super) fn is_torn(&self) -> bool {
        self.torn
    }

    /// Makes room for a group of `needed` bytes: in the current file, or in one that is free. Only `to_the_end` uses
    /// what is kept for other changes than appends.
    pub(super) fn make_room(&mut self, needed: u64, covered: u64, to_the_end: bool) -> Space {
        let kept = if to_the_end { 0 } else { self.kept() };
        let left = self.left().saturating_sub(kept);
        if left >= needed {
            return Space::Bytes(left);
        }
        let Some(free) = self.files.iter().position(|file| file.last < covered) else {
            return Space::None;
        };
        self.begin_file(free);
        // A batch as large as a file must fit in one.
        Space::Bytes(needed.max(self.left() - kept))
    }

    /// Number of the file to be made before the current one is full; `None` while one is free, or the ring is as large
    /// as it may be.
    fn missing(&mut self, covered: u64) -> Option<u32> {
        let has_free = self.files.iter().any(|file| file.last < covered);
        let is_needed = self.files.is_empty() || self.is_ahead_due(self.position);
        if has_free || !is_needed || self.files.len() >= self.look_at_disk() {
            return None;
        }
        let last = self.files.iter().map(|file| file.number).max();
        Some(last.map_or(0, |last| last + 1))
    }

    /// Whether a group that ends at `position` is one behind which another file should be ready.
    const fn is_ahead_due(&self, position: u64) -> bool {
        position >= self.file_bytes / AHEAD_SHARE
    }

    fn add(&mut self, made: RingFile) {
        self.files.push(made);
    }

    /// Writes a group and syncs it. A file system that puts rewritten blocks in new places may have no
    /// room for it; then nothing was synced, and the journal [is torn](Self::is_torn). After any
    /// other error nothing may be written again.
    pub(super) fn write(&mut self, items: &[Item]) -> Result<Written, Failure> {
        let fatal = |error: io::Error| Failure::fatal("cannot write the journal", error);
        let entries: Vec<GroupEntry> = items
            .iter()
            .map(|item| GroupEntry::of(item.partition.id, &item.change))
            .collect();
        let frames: usize = items.iter().map(Item::frame_bytes).sum();
        let bytes = group_bytes(entries.len(), frames);
        let ring = self
            .files
            .get_mut(self.current)
            .ok_or_else(|| fatal(io::ErrorKind::NotFound.into()))?;
        let too_large = |_| fatal(io::ErrorKind::FileTooLarge.into());
        let narrow = |wide: u64| u32::try_from(wide).map_err(too_large);
        let head = GroupHead {
            sequence: self.next_sequence,
            place: JournalPosition {
                file: ring.number,
                position: narrow(self.position)?,
            },
            length: narrow(bytes)?,
            entries: narrow(entries.len() as u64)?,
        };
        head.encode(self.id, &entries, &mut self.head);
        if let Err(error) = write_group(&*ring.file, &self.head, items, self.position, bytes) {
            self.torn = true;
            return Err(Failure::of_write("cannot write the journal", &error));
        }
        ring.file.sync_data().map_err(fatal)?;
        self.torn = false;
        ring.last = self.next_sequence;
        self.next_sequence += 1;
        self.position += bytes;
        self.unmarked = !items.is_empty();
        Ok(Written {
            sequence: head.sequence,
            end: head.end(),
            begins_file: head.place.position == 0,
            needs_next_file: !self.is_ahead_due(head.place.position.into())
                && self.is_ahead_due(self.position),
        })
    }

    /// Whether the ring holds enough that a checkpoint is worth writing, or has little room left.
    pub(super) fn is_checkpoint_due(&self, covered: u64) -> bool {
        let most = self.files_per_checkpoint.min(self.files_allowed / 3);
        self.files_in_use(covered) > most
    }

    /// Whether commits will soon wait for a checkpoint.
    pub(super) fn is_half_full(&self, covered: u64) -> bool {
        2 * self.files_in_use(covered) > self.files_allowed
    }

    /// A checkpoint was written, and has this size: the next one is due when it is small beside what it covers.
    pub(super) fn checkpointed(&mut self, bytes: u64) {
        let files = (CHECKPOINT_SHARE * bytes).div_ceil(self.file_bytes);
        let files = usize::try_from(files).unwrap_or(usize::MAX);
        self.files_per_checkpoint = files.max(FILES_PER_CHECKPOINT_MIN);
    }

    /// Removes free files that take too much of a small or full disk.
    pub(super) fn fit_disk(&mut self, covered: u64) -> io::Result<()> {
        let surplus = self.files.len().saturating_sub(self.look_at_disk());
        let current = self.files.get(self.current).map(|file| file.number);
        let is_free = |file: &mut RingFile| file.last < covered && Some(file.number) != current;
        let free = self.files.extract_if(.., is_free).take(surplus);
        // An open file keeps its space.
        let numbers: Vec<u32> = free.map(|file| file.number).collect();
        let is_current = |file: &RingFile| Some(file.number) == current;
        self.current = self.files.iter().position(is_current).unwrap_or_default();
        numbers
            .iter()
            .try_for_each(|number| self.disk.remove(&path(*number)))
    }

    /// Finds out how many files the ring may have.
    fn look_at_disk(&mut self) -> usize {
        self.files_allowed = match self.disk.free_bytes() {
            Ok(Some(free)) => {
                let ring = self.files.len() as u64 * self.file_bytes;
                let share = (free + ring) / DISK_SHARE / self.file_bytes;
                let share = usize::try_from(share).unwrap_or(usize::MAX);
                share.clamp(1, self.files_max)
            }
            _ => self.files_max,
        };
        self.files_allowed
    }

    fn left(&self) -> u64 {
        self.file_bytes - self.position
    }

    /// Whether a group of these fits behind the last one.
    pub(super) fn has_room_for(&self, items: &[Item]) -> bool {
        let frames = items.iter().map(Item::frame_bytes).sum();
        group_bytes(items.len(), frames) <= self.left()
    }

    fn kept(&self) -> u64 {
        let share = self.file_bytes / KEPT_SHARE;
        (share - share % GROUP_ALIGN).max(KEPT_BYTES_MIN)
    }

    fn begin_file(&mut self, index: usize) {
        self.current = index;
        self.position = 0;
    }
}

/// Header and table, the frames as they lie in memory, and zeros up to the next page.
fn write_group(
    file: &dyn DiskFile,
    head: &[u8],
    items: &[Item],
    position: u64,
    bytes: u64,
) -> io::Result<()> {
    let mut parts: Vec<&[u8]> = Vec::with_capacity(items.len() + 2);
    parts.push(head);
    parts.extend(items.iter().filter_map(|item| match &item.change {
        Change::Append(stored) => Some(stored.bytes().as_ref()),
        _ => None,
    }));
    let written: usize = parts.iter().map(|part| part.len()).sum();
    // Padding is less than a page, so it always fits in the zeros.
    let padding = (bytes - written as u64) % GROUP_ALIGN;
    parts.extend(
        usize::try_from(padding)
            .ok()
            .and_then(|padding| PADDING.get(..padding)),
    );
    if bytes >= STREAM_FROM_BYTES {
        file.stream_at(&parts, position)
    } else {
        file.write_at(&parts, position)
    }
}
