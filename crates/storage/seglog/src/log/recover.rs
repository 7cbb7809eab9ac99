//! Recovery at startup.
//!
//! 1. Load the checkpoint, which has the durable segment ends and the first group to replay. Segments are not read.
//! 2. Scan the journal (`recover/tail.rs`) to find its end, and to distinguish a torn write from corruption. Corruption
//!    aborts the startup before anything is changed.
//! 3. Rewrite the last group, which may exist only in the page cache, so that the replay can rely on every group.
//! 4. Truncate the segments to their durable ends, from the checkpoint or from later extent entries. The journal has
//!    all acknowledged data beyond those.
//! 5. Replay the journal, flush, and write a checkpoint. So all recovered data is synced again before it is relied on,
//!    and the ring starts empty.

mod samples;
mod tail;
mod truncate;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use model::{Offset, PartitionId};
use parking_lot::{Mutex, RwLock};
use sorted::{SortedMap, SortedSet};

use crate::disk::{lock_directory, wrong_engine};
use crate::sqlite::DATABASE_FILE;
use crate::{Disk, DiskFile, PartitionSettings, Sealer, StoreError, seal};

use super::backlog::{Backlog, CommittedGroup};
use super::checkpoint::{self, CheckpointMode, CheckpointState, CheckpointTable, PartitionRow};
use super::files::SegmentFileCache;
use super::flush::FlushState;
use super::group::{EntryChange, GroupEntry, GroupHead, JournalPosition};
use super::journal::{self, JOURNAL_DIR, Journal};
use super::options::LogOptions;
use super::partition::{PARTITIONS_DIR, Partition};
use super::poison::{Failure, PoisonState};
use super::queue::{Change, Queue};
use super::retain::PendingDeletions;
use super::segment::Segment;
use super::stored::StoredBatch;
use super::waits::WaitMeter;
use super::wake::WakeSignals;
use super::{Log, StepOutcome};

use self::tail::JournalTail;

pub(super) fn open(
    disk: Arc<dyn Disk>,
    options: LogOptions,
    sealer: Option<Arc<Sealer>>,
) -> Result<Log, StoreError> {
    lock_directory(&*disk)?;
    refuse_other_engine(&*disk)?;

    let found = checkpoint::load(&*disk)?;
    let numbers = journal_files(&*disk)?;
    if found.is_none() && (!numbers.is_empty() || !list(&*disk, PARTITIONS_DIR)?.is_empty()) {
        let message = "the checkpoint is missing, though there is a journal";
        return Err(StoreError::Damaged(message.to_owned()));
    }

    let has_partitions = found
        .as_ref()
        .is_some_and(|table| !table.partitions.is_empty());
    let has_records = has_partitions || !numbers.is_empty();

    let mut table = found.unwrap_or_else(|| CheckpointTable::fresh(options.new_journal_id));
    let tail = JournalTail::find(&*disk, &table, &numbers)?;
    tail.apply_extents(&mut table)?;

    let show = |visit: seal::Visit<'_>| samples::show(&disk, &table, &tail, visit);
    seal::check_or_create(&*disk, sealer.as_deref(), has_records, show)?;

    make_directories(&*disk)
        .map_err(|error| io_error("cannot create the log's directories", error))?;
    let log = assemble(disk, options, sealer, &table, &tail)?;

    // The replay skips the changes before a drop, so a drop in the last group must be durable first. On a copy-on-write
    // file system the rewrite needs free space, so it also comes before truncating and flushing can use that up.
    let written = log.rewrite_last_group(&tail);
    if !table.clean {
        log.truncate_unsynced(&table)
            .map_err(|error| io_error("cannot truncate the segments", error))?;
    }
    match written {
        // The disk was full, but the truncation may have freed space by removing whole segments.
        Err(StoreError::Full) => log.rewrite_last_group(&tail)?,
        written => written?,
    }

    log.replay(&tail)?;
    log.begin_empty(&tail)?;
    Ok(log)
}

/// Fails if the directory has a non-empty SQLite log, whose records this engine would not see.
fn refuse_other_engine(disk: &dyn Disk) -> Result<(), StoreError> {
    let bytes = match disk.open(DATABASE_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => file.and_then(|file| file.len()),
    };
    match bytes {
        Ok(0) => Ok(()),
        Ok(_) => Err(wrong_engine(disk, "sqlite")),
        Err(error) => Err(io_error("cannot check for a SQLite log", error)),
    }
}

/// Returns the sequence number of the first new group. One number is skipped, so that a torn group on disk never shares
/// its number with a valid group.
const fn first_sequence(tail: &JournalTail) -> u64 {
    tail.next_sequence + 1
}

fn assemble(
    disk: Arc<dyn Disk>,
    options: LogOptions,
    sealer: Option<Arc<Sealer>>,
    table: &CheckpointTable,
    tail: &JournalTail,
) -> Result<Log, StoreError> {
    let reusable = tail.reusable(options.journal_file_bytes);
    let first_sequence = first_sequence(tail);
    let journal = Journal::new(
        Arc::clone(&disk),
        &options,
        table.journal,
        first_sequence,
        &reusable,
    )
    .map_err(|error| io_error("cannot open the journal", error))?;

    let flushing = FlushState {
        sequence: table.next_sequence - 1,
        end: table.end,
        dirty: SortedMap::new(),
        held: 0,
        names: SortedSet::new(),
        interrupted: None,
    };
    let checkpointing = CheckpointState {
        generation: table.generation,
        journal: table.journal,
        next_sequence: table.next_sequence,
    };
    let partitions = table
        .partitions
        .iter()
        .map(|row| (row.id, restore(row, table.clean)))
        .collect();

    Ok(Log {
        files: SegmentFileCache::new(Arc::clone(&disk), options.read_files_max()),
        free_bytes: disk.free_bytes().ok().flatten().unwrap_or(u64::MAX).into(),
        queue: Mutex::new(Queue::new(options.in_place_from_bytes)),
        disk,
        options,
        sealer,
        partitions: RwLock::new(partitions),
        making: Mutex::default(),
        is_file_ending: AtomicBool::new(false),
        journal: Mutex::new(journal),
        backlog: Mutex::new(Backlog::default()),
        flushing: Mutex::new(flushing),
        checkpointing: RwLock::new(checkpointing),
        garbage: Mutex::new(PendingDeletions::default()),
        covered: AtomicU64::new(table.next_sequence),
        begins_at: AtomicU64::new(first_sequence),
        wants_extents: AtomicBool::new(tail.has_extents()),
        poison: PoisonState::default(),
        reserve_released: AtomicBool::new(false),
        closed: AtomicBool::new(false),
        waits: WaitMeter::default(),
        wakes: WakeSignals::default(),
    })
}

fn restore(row: &PartitionRow, clean: bool) -> Arc<Partition> {
    let partition = Partition::new(row.id, row.settings, row.flushed);
    let mut state = partition.state.lock();
    state.start = row.start;
    for segment in &row.segments {
        let restored = Segment::new(row.id, segment.base, segment.extent);
        let mut restored = restored.of_generation(segment.generation);
        if !clean {
            restored = restored.after_a_crash();
        }
        state.segments.insert(segment.base, Arc::new(restored));
    }
    drop(state);
    Arc::new(partition)
}

fn make_directories(disk: &dyn Disk) -> io::Result<()> {
    disk.create_dir(JOURNAL_DIR)?;
    disk.create_dir(PARTITIONS_DIR)?;
    journal::remove_unfinished(disk)?;
    // The previous process may have crashed between renaming a journal file and syncing the directory.
    disk.sync_dir(JOURNAL_DIR)?;
    disk.sync_dir("")
}

fn journal_files(disk: &dyn Disk) -> Result<Vec<u32>, StoreError> {
    Ok(list(disk, JOURNAL_DIR)?
        .iter()
        .filter_map(|name| journal::number(name))
        .collect())
}

fn list(disk: &dyn Disk, dir: &str) -> Result<Vec<String>, StoreError> {
    disk.list(dir)
        .map_err(|error| io_error("cannot list a directory", error))
}

fn io_error(what: &str, source: io::Error) -> StoreError {
    StoreError::Io {
        what: what.to_owned(),
        source,
    }
}

impl Log {
    /// Replays the journal's groups. Flushes at a quarter of the usual backlog limit to keep peak memory low, because
    /// the allocator does not return that memory to the system.
    fn replay(&self, tail: &JournalTail) -> Result<(), StoreError> {
        for head in &tail.groups {
            let group = tail.read(&*self.disk, head)?;
            self.replay_group(tail, head, &group)?;
            let full = self.backlog.lock().bytes >= self.options.unflushed_bytes_max / 4;
            // On a full disk the batches stay in memory. The ring's size bounds them.
            if full && self.flush_replayed() == StepOutcome::Idle {
                return Err(self.stopped());
            }
        }
        // Add an empty group for the sequence number that `first_sequence` skips, so that the checkpoint covers it.
        let sequence = tail.next_sequence;
        let end = JournalPosition {
            file: 0,
            position: 0,
        };
        self.backlog.lock().push(CommittedGroup {
            sequence,
            end,
            bytes: 0,
            partitions: Vec::new(),
        });
        Ok(())
    }

    fn replay_group(
        &self,
        tail: &JournalTail,
        head: &GroupHead,
        group: &RecoveredGroup,
    ) -> Result<(), StoreError> {
        let mut partitions: SortedMap<PartitionId, Arc<Partition>> = SortedMap::new();
        let mut at = usize::try_from(head.table_end()).unwrap_or(usize::MAX);
        let mut bytes = 0;
        for entry in &group.entries {
            let length = entry.frame_bytes() as usize;
            let frame = group.bytes.slice(at..at + length);
            at += length;
            let Some((partition, change)) = self.replayed(tail, head, entry, frame)? else {
                continue;
            };
            if matches!(change, Change::Append(_)) {
                partitions.insert(partition.id, Arc::clone(&partition));
                bytes += length;
            }
            self.apply_change(head.sequence, &partition, change);
        }
        self.backlog.lock().push(CommittedGroup {
            sequence: head.sequence,
            end: head.end(),
            bytes,
            partitions: partitions.into_values().collect(),
        });
        Ok(())
    }

    /// Converts a journal entry to a change. Returns `None` if it is already applied, or a later drop makes it void.
    fn replayed(
        &self,
        tail: &JournalTail,
        head: &GroupHead,
        entry: &GroupEntry,
        frame: Bytes,
    ) -> Result<Option<(Arc<Partition>, Change)>, StoreError> {
        let empty = |settings| Arc::new(Partition::new(entry.partition, settings, Offset::ZERO));
        let partition = match (self.partition(entry.partition), entry.change) {
            (Some(known), _) => known,
            // Replay the drop, so that the partition is not recreated before a checkpoint covers it.
            (None, EntryChange::Drop) => empty(PartitionSettings::default()),
            // A checkpoint omits a dropped partition even if it does not cover the drop. Skip a `Create` too: it may only
            // have changed the settings, and then the appends after it do not begin at zero.
            (None, _) if tail.drops_later(entry.partition, head) => return Ok(None),
            (None, EntryChange::Create(settings)) => empty(settings),
            (None, _) => {
                let what = "a change of an unknown partition";
                return Err(tail::damaged_at(head.place, what));
            }
        };

        let change = match entry.change {
            EntryChange::Append(header) => {
                let end = partition.state.lock().end;
                if header.last < end {
                    return Ok(None);
                }
                if !header.follows(end) {
                    return Err(tail::damaged_at(head.place, "a gap in the offsets"));
                }
                Change::Append(StoredBatch::read_back(header, frame))
            }
            EntryChange::Extent(_) => return Ok(None),
            EntryChange::Drop => Change::Drop,
            EntryChange::Start(offset) => Change::Start(offset),
            EntryChange::Create(settings) => Change::Create(settings),
        };
        Ok(Some((partition, change)))
    }

    /// Flushes the replayed batches, with a checkpoint whenever the open-file limit is reached.
    fn flush_replayed(&self) -> StepOutcome {
        loop {
            let flushed = self.flush_step();
            let crowded = flushed == StepOutcome::Blocked && !self.is_full();
            if !crowded || self.save(CheckpointMode::IfChanged) != StepOutcome::Worked {
                return flushed;
            }
        }
    }

    /// Flushes the replayed batches and writes the first checkpoint. If the disk is too full for that, the log serves
    /// reads and rejects appends until there is space.
    fn begin_empty(&self, tail: &JournalTail) -> Result<(), StoreError> {
        for partition in self.all_partitions() {
            partition.queue_from(partition.state.lock().end);
        }
        let flushed = self.flush_replayed();
        if flushed != StepOutcome::Blocked {
            self.save(CheckpointMode::Always);
        }
        if self.poison.is_set() {
            return Err(self.stopped());
        }
        if self.is_full() {
            self.resume_after(tail);
            self.restore_partial_reserve();
            return Ok(());
        }
        tail.remove_unusable(&*self.disk, self.options.journal_file_bytes)
            .map_err(|error| io_error("cannot remove a journal file", error))?;
        self.renew_reserve();
        Ok(())
    }

    /// Resumes the journal after the recovered groups without a checkpoint. Dropping a topic needs the journal, and may
    /// be the only way to free a full disk. Appends still wait for the checkpoint.
    fn resume_after(&self, tail: &JournalTail) {
        // Discard any interrupted flush round. It may end with the empty group that `replay` added to the backlog. That
        // group is removed below, and its sequence number is then reused.
        self.flushing.lock().interrupted = None;
        let mut journal = self.journal.lock();
        let mut backlog = self.backlog.lock();
        // With nothing to flush, there is no need to resume: the next checkpoint makes the journal writable.
        if !backlog.groups.is_empty() && journal.resume_after(&tail.groups) {
            backlog.groups.pop_back();
            self.begins_at.store(0, Ordering::Release);
        }
    }

    /// Rewrites the last recovered group, to make sure that it is durable. If that hits a full disk, deletes the
    /// reserve and then spare journal files.
    fn rewrite_last_group(&self, tail: &JournalTail) -> Result<(), StoreError> {
        match tail.rewrite_last_group(&*self.disk) {
            Err(StoreError::Full) => {
                self.release_reserve().map_err(|failure| match failure {
                    Failure::Full => StoreError::Full,
                    Failure::Fatal(reason) => StoreError::Stopped(reason),
                })?;
                match tail.rewrite_last_group(&*self.disk) {
                    Err(StoreError::Full) => {
                        let freed = self.journal.lock().remove_spare(&tail.groups);
                        freed.map_err(|error| io_error("cannot free journal files", error))?;
                        tail.rewrite_last_group(&*self.disk)
                    }
                    written => written,
                }
            }
            written => written,
        }
    }

    pub(super) fn stopped(&self) -> StoreError {
        StoreError::Stopped(self.poison.reason().unwrap_or_default())
    }
}

struct RecoveredGroup {
    /// The whole group, including its header.
    bytes: Bytes,
    entries: Vec<GroupEntry>,
}

fn read_exact(file: &dyn DiskFile, position: u64, bytes: u64) -> io::Result<Vec<u8>> {
    let bytes = usize::try_from(bytes).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut buffer = vec![0; bytes];
    file.read_at(&mut buffer, position)?;
    Ok(buffer)
}
