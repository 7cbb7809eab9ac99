//! Finds the end of the journal, and distinguishes a torn write from corruption.
//!
//! A group is written only after its predecessor is durable. So if the chain of sequence numbers breaks and no higher
//! number exists, the break is a torn write that was never acknowledged. If a higher number exists, the missing group
//! was once durable and is now corrupt.

use std::io;

use bytes::Bytes;
use model::PartitionId;
use sorted::SortedMap;

use crate::{Disk, DiskFile, StoreError};

use super::super::checkpoint::{CheckpointTable, SegmentRow};
use super::super::group::{
    EntryChange, GROUP_ALIGN, GROUP_HEADER_BYTES, GroupEntry, GroupHead, JournalPosition,
};
use super::super::journal;
use super::super::stored::check;
use super::{RecoveredGroup, io_error, read_exact};

/// The size of one read when searching for group headers.
const SEARCH_BYTES: u64 = 1 << 20;

/// The groups that the checkpoint does not cover.
pub(super) struct JournalTail {
    /// Oldest first, without gaps.
    pub(super) groups: Vec<GroupHead>,
    pub(super) next_sequence: u64,
    /// The sequence number of each dropped partition's last drop.
    drops: SortedMap<PartitionId, u64>,
    /// The extent entries, which record writes in place, oldest first and each with its group.
    extents: Vec<(GroupHead, PartitionId, SegmentRow)>,
    journal: u64,
    /// Number and length of every journal file.
    files: Vec<(u32, u64)>,
}

struct GroupSearch<'a> {
    journal: u64,
    files: Vec<SearchFile>,
    disk: &'a dyn Disk,
}

struct SearchFile {
    number: u32,
    file: Box<dyn DiskFile>,
    length: u64,
    /// The file's first group, if it is valid.
    first: Option<GroupHead>,
}

struct ValidGroup {
    head: GroupHead,
    entries: Vec<GroupEntry>,
}

pub(super) fn damaged_at(place: JournalPosition, what: &str) -> StoreError {
    let JournalPosition { file, position } = place;
    let path = journal::path(file);
    StoreError::Damaged(format!("{path} at byte {position}: {what}"))
}

/// Reports damage that was found before the recovery wrote anything.
fn damaged(place: JournalPosition, what: &str) -> StoreError {
    damaged_at(place, &format!("{what}; nothing was changed"))
}

fn failed(error: io::Error) -> StoreError {
    io_error("cannot read the journal", error)
}

impl JournalTail {
    /// Scans the journal without modifying it.
    pub(super) fn find(
        disk: &dyn Disk,
        table: &CheckpointTable,
        numbers: &[u32],
    ) -> Result<Self, StoreError> {
        let search = GroupSearch::over(disk, table.journal, numbers).map_err(failed)?;
        let mut tail = Self {
            groups: Vec::new(),
            next_sequence: table.next_sequence,
            drops: SortedMap::new(),
            extents: Vec::new(),
            journal: table.journal,
            files: search
                .files
                .iter()
                .map(|file| (file.number, file.length))
                .collect(),
        };

        let mut place = table.end;
        while let Some(group) = search.next(place, tail.next_sequence).map_err(failed)? {
            place = group.head.end();
            tail.next_sequence += 1;
            for GroupEntry { partition, change } in group.entries {
                match change {
                    EntryChange::Drop => drop(tail.drops.insert(partition, group.head.sequence)),
                    EntryChange::Extent(row) => tail.extents.push((group.head, partition, row)),
                    _ => {}
                }
            }
            tail.groups.push(group.head);
        }

        // A torn write can only be the last one. If a later group exists, the missing group is corrupt.
        if let Some(later) = search.later(place, tail.next_sequence).map_err(failed)? {
            let missing = tail.next_sequence;
            let file = journal::path(later.place.file);
            let what = format!(
                "group {missing} is corrupt (group {} follows in {file})",
                later.sequence
            );
            return Err(damaged(place, &what));
        }

        tail.drop_torn(disk)?;
        Ok(tail)
    }

    pub(super) const fn has_extents(&self) -> bool {
        !self.extents.is_empty()
    }

    /// Returns true if this group or a later one drops the partition.
    pub(super) fn drops_later(&self, partition: PartitionId, group: &GroupHead) -> bool {
        let dropped_in = self.drops.get(&partition);
        dropped_in.is_some_and(|sequence| *sequence >= group.sequence)
    }

    /// Advances the segments' durable ends in `table` over the batches that were written in place after the checkpoint.
    pub(super) fn apply_extents(&self, table: &mut CheckpointTable) -> Result<(), StoreError> {
        let rows = table.partitions.iter_mut();
        let mut rows: SortedMap<_, _> = rows.map(|row| (row.id, row)).collect();
        for (group, partition, segment) in &self.extents {
            // A checkpoint may reflect changes from groups that it does not cover. So it may already include these
            // batches, or may no longer list the partition.
            let row = rows.get_mut(partition);
            let Some(row) = row.filter(|row| row.flushed < segment.extent.end) else {
                continue;
            };
            match row.segments.last_mut() {
                Some(active) if active.name() == segment.name() => *active = *segment,
                _ => return Err(damaged(group.place, "an extent of an unknown segment")),
            }
            row.flushed = segment.extent.end;
        }
        Ok(())
    }

    pub(super) fn read(
        &self,
        disk: &dyn Disk,
        head: &GroupHead,
    ) -> Result<RecoveredGroup, StoreError> {
        let place = head.place;
        let file = disk.open(&journal::path(place.file)).map_err(failed)?;
        let position = u64::from(place.position);
        let bytes = read_exact(&*file, position, u64::from(head.length)).map_err(failed)?;
        let again = GroupHead::peek(&bytes, self.journal, place, u64::MAX);
        let entries = again
            .filter(|again| again == head)
            .and_then(|head| head.decode_table(&bytes))
            .ok_or_else(|| damaged(place, "the group reads differently each time"))?;
        let frames: u64 = entries
            .iter()
            .map(|entry| u64::from(entry.frame_bytes()))
            .sum();
        if head.table_end() + frames > u64::from(head.length) {
            return Err(damaged(place, "a table that does not fit its group"));
        }
        Ok(RecoveredGroup {
            bytes: Bytes::from(bytes),
            entries,
        })
    }

    /// Rewrites and syncs the last group. After a failed sync, that group may exist only in the page cache, and readers
    /// must not see data that is not durable. Earlier groups need no rewrite, because they were synced before the last
    /// group was written. The bytes do not change, so a crash during the rewrite is harmless.
    pub(super) fn rewrite_last_group(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        let Some(last) = self.groups.last() else {
            return Ok(());
        };
        let group = self.read(disk, last)?;
        let failed = |error| io_error("cannot write the journal", error);
        let file = disk.open(&journal::path(last.place.file)).map_err(failed)?;
        match file.write_at(&[&group.bytes], u64::from(last.place.position)) {
            Err(error) if files::durable::is_full(&error) => return Err(StoreError::Full),
            written => written.map_err(failed)?,
        }
        file.sync_data().map_err(failed)
    }

    /// Returns the numbers of the files that have the configured size.
    pub(super) fn reusable(&self, file_bytes: u64) -> Vec<u32> {
        let right = self
            .files
            .iter()
            .filter(|(_, length)| *length == file_bytes);
        right.map(|(number, _)| *number).collect()
    }

    /// Removes the journal files that do not have the configured size. Call this only after a checkpoint covers them.
    pub(super) fn remove_unusable(&self, disk: &dyn Disk, file_bytes: u64) -> io::Result<()> {
        let wrong = self
            .files
            .iter()
            .filter(|(_, length)| *length != file_bytes);
        wrong
            .map(|(number, _)| journal::path(*number))
            .try_for_each(|path| disk.remove(&path))
    }

    /// Discards the last group if its frames are corrupt, because its sync may never have completed.
    fn drop_torn(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        let Some(last) = self.groups.last().copied() else {
            return Ok(());
        };
        let group = self.read(disk, &last)?;
        if !frames_are_valid(&last, &group) {
            self.groups.pop();
            self.extents.retain(|(group, ..)| *group != last);
            self.drops.retain(|_, sequence| *sequence != last.sequence);
            // `next_sequence` is not lowered, so no new group gets the torn group's number.
        }
        Ok(())
    }
}

fn frames_are_valid(head: &GroupHead, group: &RecoveredGroup) -> bool {
    let mut at = usize::try_from(head.table_end()).unwrap_or(usize::MAX);
    group.entries.iter().all(|entry| {
        let EntryChange::Append(header) = entry.change else {
            return true;
        };
        let frame = group.bytes.slice(at..at + header.length as usize);
        at += frame.len();
        check(&header, &frame).is_some()
    })
}

impl<'a> GroupSearch<'a> {
    fn over(disk: &'a dyn Disk, journal: u64, numbers: &[u32]) -> io::Result<Self> {
        let mut search = Self {
            journal,
            files: Vec::new(),
            disk,
        };
        for number in numbers {
            let file = search.disk.open(&journal::path(*number))?;
            let length = file.len()?;
            let mut found = SearchFile {
                number: *number,
                file,
                length,
                first: None,
            };
            found.first = search.group(&found, 0)?.map(|group| group.head);
            search.files.push(found);
        }
        Ok(search)
    }

    /// Finds the group with this sequence number, at `place` or at the start of another file.
    fn next(&self, place: JournalPosition, sequence: u64) -> io::Result<Option<ValidGroup>> {
        let here = self.files.iter().find(|file| file.number == place.file);
        if let Some(file) = here
            && let Some(group) = self.group(file, u64::from(place.position))?
            && group.head.sequence == sequence
        {
            return Ok(Some(group));
        }
        let begins = |file: &&SearchFile| file.first.is_some_and(|g| g.sequence == sequence);
        match self.files.iter().find(begins) {
            Some(file) => self.group(file, 0),
            None => Ok(None),
        }
    }

    /// Searches all files for a group with a sequence number above `sequence`. `end` is the position at which the chain
    /// of consecutive groups ended.
    ///
    /// Files are filled from the start, so a file that begins with an older group has no newer groups, and is skipped.
    /// The exception is the file in which the chain ended, which is searched from `end` on.
    fn later(&self, end: JournalPosition, sequence: u64) -> io::Result<Option<GroupHead>> {
        for file in &self.files {
            let from = match file.first {
                Some(first) if first.sequence > sequence => return Ok(Some(first)),
                _ if file.number == end.file => u64::from(end.position),
                Some(_) => continue,
                None => 0,
            };
            if let Some(found) = self.later_in(file, from, sequence)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn later_in(
        &self,
        file: &SearchFile,
        from: u64,
        sequence: u64,
    ) -> io::Result<Option<GroupHead>> {
        let mut window_at = from;
        while window_at < file.length {
            let bytes = SEARCH_BYTES.min(file.length - window_at);
            let window = read_exact(&*file.file, window_at, bytes)?;
            for (page, bytes) in (0..).zip(window.chunks(GROUP_ALIGN as usize)) {
                let position = window_at + page * GROUP_ALIGN;
                // Most pages are not headers, and are ruled out without another read.
                let Some(head) = self.peek(file, position, bytes) else {
                    continue;
                };
                if head.sequence > sequence && self.group(file, position)?.is_some() {
                    return Ok(Some(head));
                }
            }
            window_at += bytes;
        }
        Ok(None)
    }

    fn peek(&self, file: &SearchFile, position: u64, bytes: &[u8]) -> Option<GroupHead> {
        let place = JournalPosition {
            file: file.number,
            position: u32::try_from(position).ok()?,
        };
        GroupHead::peek(bytes, self.journal, place, file.length)
    }

    fn group(&self, file: &SearchFile, position: u64) -> io::Result<Option<ValidGroup>> {
        if position + GROUP_HEADER_BYTES as u64 > file.length {
            return Ok(None);
        }
        let bytes = read_exact(&*file.file, position, GROUP_HEADER_BYTES as u64)?;
        let Some(head) = self.peek(file, position, &bytes) else {
            return Ok(None);
        };
        let bytes = read_exact(&*file.file, position, head.table_end())?;
        let entries = head.decode_table(&bytes);
        Ok(entries.map(|entries| ValidGroup { head, entries }))
    }
}
