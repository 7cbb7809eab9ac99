//! The journal: a ring of files that are filled with zeros once and then reused.
//!
//! Syncing an overwrite of existing blocks costs a thirtieth as much as syncing a write that extends the file.

mod making;

use std::io;
use std::sync::Arc;

use crate::{Disk, DiskFile};

use super::group::{GROUP_ALIGN, GroupEntry, GroupHead, JournalPosition, group_bytes};
use super::options::LogOptions;
use super::poison::Failure;
use super::queue::{Change, Item};

pub(super) use making::{Preallocation, remove_unfinished};

pub(super) const JOURNAL_DIR: &str = "journal";

/// The fraction (1/n) of each file that is reserved for metadata changes. On a full disk, it is possible that no file
/// becomes free until a topic is dropped, and the drop itself needs journal space.
const KEPT_SHARE: u64 = 128;
/// The minimum space for metadata changes: one group to overwrite a torn group, and one to drop a partition.
const KEPT_BYTES_MIN: u64 = 2 * GROUP_ALIGN;

/// The largest fraction (1/n) of the available space that the ring uses, counting its own files as available.
const DISK_SHARE: u64 = 8;

/// The minimum number of full files between checkpoints. A higher value would make each checkpoint sync more at once.
const FILES_PER_CHECKPOINT_MIN: usize = 2;
/// The amount of journal data written between two checkpoints is at least this multiple of the checkpoint's size.
const CHECKPOINT_SHARE: u64 = 16;

/// The next file is preallocated once this fraction (1/n) of the current file is used.
const AHEAD_SHARE: u64 = 4;
/// The preallocation of the next file is completed once only this fraction (1/n) of the current file is left.
const ENDING_SHARE: u64 = 4;

static PADDING: [u8; GROUP_ALIGN as usize] = [0; GROUP_ALIGN as usize];

pub(super) fn path(number: u32) -> String {
    format!("{JOURNAL_DIR}/{number:08}.journal")
}

pub(super) fn number(name: &str) -> Option<u32> {
    name.strip_suffix(".journal")?.parse().ok()
}

pub(super) struct Journal {
    disk: Arc<dyn Disk>,
    id: u64,
    file_bytes: u64,
    files_max: usize,
    /// The file limit derived from the free disk space at the last check.
    files_allowed: usize,
    /// A checkpoint is due when more than this many files hold groups that no checkpoint covers.
    files_per_checkpoint: usize,
    files: Vec<RingFile>,
    current: usize,
    position: u64,
    next_sequence: u64,
    /// True if the last group has entries and no group follows it. If that group became corrupt, recovery would mistake
    /// it for a torn write.
    unmarked: bool,
    /// True if the last write hit a full disk, so a partial group may be at `position`.
    torn: bool,
    head: Vec<u8>,
}

struct RingFile {
    number: u32,
    file: Box<dyn DiskFile>,
    /// The sequence number of the file's last group, or 0 if it has none.
    last: u64,
}

pub(super) enum JournalSpace {
    Bytes(u64),
    /// There is no space until a checkpoint frees a file, or a new file has been preallocated.
    None,
}

pub(super) struct WrittenGroup {
    pub(super) sequence: u64,
    pub(super) end: JournalPosition,
    pub(super) begins_file: bool,
    /// True if this group crossed the threshold for preallocating the next file.
    pub(super) needs_next_file: bool,
}

impl Journal {
    /// Opens the ring. No file is reused until a checkpoint covers every group before `next_sequence`.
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
            // Start past the end, so that the first group switches to a free file.
            position: options.journal_file_bytes,
            next_sequence,
            unmarked: false,
            torn: false,
            head: Vec::new(),
            disk,
        })
    }

    /// Resumes writing after the recovered groups, which no checkpoint covers yet. The journal is marked as torn,
    /// because a partial group with the next sequence number may follow them.
    ///
    /// Returns false if there are no such groups, or if the file with the last one is full or no longer in the ring.
    pub(super) fn resume_after(&mut self, found: &[GroupHead]) -> bool {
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
        self.current = current;
        self.position = position;
        self.next_sequence = last.sequence + 1;
        self.torn = true;
        true
    }

    /// Removes the files that hold none of these groups, to free disk space.
    pub(super) fn remove_spare(&mut self, found: &[GroupHead]) -> io::Result<()> {
        let is_used = |file: &RingFile| found.iter().any(|it| it.place.file == file.number);
        let spare: Vec<RingFile> = self.files.extract_if(.., |file| !is_used(file)).collect();
        let numbers: Vec<u32> = spare.iter().map(|file| file.number).collect();
        // Close the files first, or their space would not be freed.
        drop(spare);
        numbers
            .iter()
            .try_for_each(|number| self.disk.remove(&path(*number)))
    }

    pub(super) fn file_count(&self) -> usize {
        self.files.len()
    }

    /// Counts the files with groups that the checkpoint does not cover.
    pub(super) fn files_in_use(&self, covered: u64) -> usize {
        self.files
            .iter()
            .filter(|file| file.last >= covered)
            .count()
    }

    pub(super) fn is_unmarked(&self) -> bool {
        self.unmarked || self.torn
    }

    /// Returns true if the last write failed on a full disk. An empty group must then overwrite the partial group and
    /// reuse its sequence number. That ensures that recovery never accepts the partial group, even if later groups go
    /// to another file.
    pub(super) fn is_torn(&self) -> bool {
        self.torn
    }

    /// Finds space for a group of `needed` bytes, in the current file or a free one. With `use_reserved`, the space
    /// reserved for metadata changes may be used too.
    pub(super) fn make_room(
        &mut self,
        needed: u64,
        covered: u64,
        use_reserved: bool,
    ) -> JournalSpace {
        let kept = if use_reserved { 0 } else { self.kept() };
        let left = self.left().saturating_sub(kept);
        if left >= needed {
            return JournalSpace::Bytes(left);
        }
        let Some(free) = self.files.iter().position(|file| file.last < covered) else {
            return JournalSpace::None;
        };
        self.begin_file(free);
        // A batch as large as a whole file may use the reserved space.
        JournalSpace::Bytes(needed.max(self.left() - kept))
    }

    /// Returns the number of the file to preallocate. Returns `None` if none is needed yet, a file is free, or the ring
    /// is at its limit.
    fn missing(&mut self, covered: u64) -> Option<u32> {
        let has_free = self.files.iter().any(|file| file.last < covered);
        let is_needed = self.files.is_empty() || self.is_ahead_due(self.position);
        if has_free || !is_needed || self.files.len() >= self.update_file_limit() {
            return None;
        }
        let last = self.files.iter().map(|file| file.number).max();
        Some(last.map_or(0, |last| last + 1))
    }

    /// Returns true if the next file should be ready once the current one is filled to `position`.
    const fn is_ahead_due(&self, position: u64) -> bool {
        position >= self.file_bytes / AHEAD_SHARE
    }

    /// Returns true if so little of the current file is left that the next one must be ready.
    pub(super) const fn is_file_ending(&self) -> bool {
        self.file_bytes - self.position <= self.file_bytes / ENDING_SHARE
    }

    fn add(&mut self, made: RingFile) {
        self.files.push(made);
    }

    /// Writes and syncs a group. On a copy-on-write file system the write may hit a full disk; then nothing was synced,
    /// and the journal [is torn](Self::is_torn). After any other error the journal must not be written again.
    pub(super) fn write(&mut self, items: &[Item]) -> Result<WrittenGroup, Failure> {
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

        Ok(WrittenGroup {
            sequence: head.sequence,
            end: head.end(),
            begins_file: head.place.position == 0,
            needs_next_file: !self.is_ahead_due(head.place.position.into())
                && self.is_ahead_due(self.position),
        })
    }

    /// Returns true if enough files are in use to justify a checkpoint, or if the ring is running out of free files.
    pub(super) fn is_checkpoint_due(&self, covered: u64) -> bool {
        let most = self.files_per_checkpoint.min(self.files_allowed / 3);
        self.files_in_use(covered) > most
    }

    /// Returns true if more than half of the allowed files hold groups that no checkpoint covers. Commits will then
    /// soon have to wait for a checkpoint.
    pub(super) fn is_half_full(&self, covered: u64) -> bool {
        2 * self.files_in_use(covered) > self.files_allowed
    }

    /// Adapts the checkpoint interval to the size of the last checkpoint, so that its overhead stays small.
    pub(super) fn checkpointed(&mut self, bytes: u64) {
        let files = (CHECKPOINT_SHARE * bytes).div_ceil(self.file_bytes);
        let files = usize::try_from(files).unwrap_or(usize::MAX);
        self.files_per_checkpoint = files.max(FILES_PER_CHECKPOINT_MIN);
    }

    /// Removes free files while the ring exceeds its share of the disk.
    pub(super) fn shrink_to_disk(&mut self, covered: u64) -> io::Result<()> {
        let surplus = self.files.len().saturating_sub(self.update_file_limit());
        let current = self.files.get(self.current).map(|file| file.number);
        let is_free = |file: &mut RingFile| file.last < covered && Some(file.number) != current;
        let free = self.files.extract_if(.., is_free).take(surplus);
        // Close the files first, or their space would not be freed.
        let numbers: Vec<u32> = free.map(|file| file.number).collect();
        let is_current = |file: &RingFile| Some(file.number) == current;
        self.current = self.files.iter().position(is_current).unwrap_or_default();
        numbers
            .iter()
            .try_for_each(|number| self.disk.remove(&path(*number)))
    }

    fn update_file_limit(&mut self) -> usize {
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

/// Writes the header and table, the frames without copying them, and zeros up to the next page boundary.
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
    // The padding is less than a page, so `PADDING` is always long enough.
    let padding = (bytes - written as u64) % GROUP_ALIGN;
    parts.extend(
        usize::try_from(padding)
            .ok()
            .and_then(|padding| PADDING.get(..padding)),
    );
    file.stream_at(&parts, position)
}
