//! The checkpoint step: syncs the flushed segments, records their ends, and frees journal files.
//!
//! Crash safety depends on the order. First the segments are synced. Then two copies of the checkpoint are written,
//! synced and renamed, and the directory is synced. Only then are journal files reused and obsolete files removed.

mod table;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use sorted::SortedSet;

use crate::{Disk, DiskFile, StoreError};

use super::flush::{FlushState, write_index};
use super::partition::{Partition, State};
use super::poison::Failure;
use super::retain::RemovableFiles;
use super::segment::Segment;
use super::{Log, StepOutcome};

pub(super) use table::{CheckpointTable, PartitionRow, SegmentRow};

/// The checkpoint is stored twice, so that one flipped bit does not destroy the store.
pub(super) const COPIES: [&str; 2] = ["checkpoint", "checkpoint.copy"];
/// The number of concurrent segment syncs. It is low because they delay the journal's sync.
const SYNCS_AT_ONCE: usize = 2;
/// The number of concurrent segment syncs while a caller or a commit is waiting for the checkpoint. Syncing a growing
/// file waits for a commit of the file system's own journal, and concurrent syncs share that commit.
const SYNCS_AT_ONCE_MAX: usize = 64;
/// A sanity limit, far above the size of any real checkpoint.
const CHECKPOINT_BYTES_MAX: u64 = 1 << 31;

pub(super) struct CheckpointState {
    pub(super) generation: u64,
    pub(super) journal: u64,
    /// The sequence number of the first group that the checkpoint does not cover.
    pub(super) next_sequence: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckpointMode {
    IfChanged,
    Always,
    /// Writes a checkpoint even if nothing changed, and marks it as a clean shutdown.
    Closing,
}

/// The contents of a checkpoint, and the files to sync before it is written.
struct PendingCheckpoint {
    table: CheckpointTable,
    files: Vec<Arc<dyn DiskFile>>,
    names: SortedSet<String>,
    removable: RemovableFiles,
    /// The active segments to which large appends may be written directly (see `in_place.rs`) once the checkpoint is
    /// durable.
    extensible: Vec<Arc<Segment>>,
}

impl Log {
    /// Syncs the flushed segments, writes a checkpoint if anything changed, and frees the journal files that it covers.
    /// Returns `Blocked` if the disk is full.
    pub fn checkpoint_step(&self) -> StepOutcome {
        self.save(CheckpointMode::IfChanged)
    }

    pub(super) fn save(&self, save: CheckpointMode) -> StepOutcome {
        self.save_after(&mut self.checkpointing.write(), save)
    }

    pub(super) fn save_after(
        &self,
        last: &mut CheckpointState,
        save: CheckpointMode,
    ) -> StepOutcome {
        if self.poison.is_set() {
            return StepOutcome::Idle;
        }
        let Some(snapshot) = self.snapshot(last, save) else {
            return StepOutcome::Idle;
        };
        // Check again whether the log is poisoned. A journal group whose write failed in the meantime may still have
        // reached the disk, with a new extent for a segment that retention has removed since. If this checkpoint
        // omitted that segment, recovery would report the group as damage.
        if self.poison.is_set() {
            return StepOutcome::Idle;
        }

        if let Err(error) = self.sync(&snapshot, save) {
            return self.fail(format!("cannot sync the segments: {error}"));
        }

        let table = snapshot.table.encode();
        let written = write_copies(self, &table);
        // The segments are synced by now, so close their files even if writing the checkpoint failed.
        drop(snapshot.files);
        self.flushing.lock().held = 0;
        match written {
            Ok(()) => {}
            Err(Failure::Full) => {
                self.garbage.lock().put_back(snapshot.removable);
                return self.enter_full();
            }
            Err(Failure::Fatal(reason)) => return self.fail(reason),
        }

        for segment in snapshot.extensible {
            segment.mark_checkpointed();
        }
        last.generation = snapshot.table.generation;
        last.next_sequence = snapshot.table.next_sequence;
        self.covered.store(last.next_sequence, Ordering::Release);
        self.remove(snapshot.removable);

        let mut journal = self.journal.lock();
        journal.checkpointed(table.len() as u64);
        // Ignore errors: a journal file that cannot be removed only wastes space.
        let _space = journal.shrink_to_disk(last.next_sequence);
        drop(journal);

        self.renew_shared_reserve(last);
        self.wakes.commit.notify();
        self.wakes.flush.notify();
        StepOutcome::Worked
    }

    /// Captures the state to checkpoint under the flush lock. Returns `None` if no checkpoint is needed.
    fn snapshot(&self, last: &CheckpointState, save: CheckpointMode) -> Option<PendingCheckpoint> {
        let mut flushing = self.flushing.lock();
        let next_sequence = flushing.sequence + 1;
        let removable = self.garbage.lock().take(flushing.sequence);

        // A flush that was interrupted by a full disk may have reached the open-file limit, and only a checkpoint
        // closes those files.
        let files_max = self.options.written_files_max();
        let crowded = flushing.is_at_file_limit(files_max);
        let changed = next_sequence > last.next_sequence || !removable.is_empty() || crowded;
        if save == CheckpointMode::IfChanged && !changed {
            return None;
        }

        if save == CheckpointMode::Closing {
            self.write_open_indexes();
        }

        flushing.held += flushing.dirty.len();
        let FlushState {
            dirty, names, end, ..
        } = &mut *flushing;
        let dirty = std::mem::take(dirty);
        let files = dirty.into_values().collect();

        let clean = save == CheckpointMode::Closing;
        let allows_extents = !clean && self.wants_extents.load(Ordering::Relaxed);
        let partitions = self.all_partitions();
        let (partitions, active): (Vec<_>, Vec<_>) = partitions.iter().map(|it| row(it)).unzip();
        let active = active.into_iter().flatten();
        let extensible = active.filter(|it| allows_extents && !it.needs_directory_sync());

        Some(PendingCheckpoint {
            table: CheckpointTable {
                generation: last.generation + 1,
                journal: last.journal,
                next_sequence,
                end: *end,
                clean,
                allows_extents,
                partitions,
            },
            extensible: extensible.collect(),
            files,
            names: std::mem::take(names),
            removable,
        })
    }

    fn sync(&self, snapshot: &PendingCheckpoint, save: CheckpointMode) -> io::Result<()> {
        for files in snapshot.files.chunks(SYNCS_AT_ONCE_MAX) {
            let is_waited_for = save != CheckpointMode::IfChanged
                || self.journal.lock().is_half_full(self.covered());
            let at_once = if is_waited_for {
                SYNCS_AT_ONCE_MAX
            } else {
                SYNCS_AT_ONCE
            };
            self.disk.sync_files(files, at_once)?;
        }
        snapshot
            .names
            .iter()
            .try_for_each(|dir| self.disk.sync_dir(dir))
    }

    /// Writes the indexes of the active segments, so that the next startup need not scan them.
    fn write_open_indexes(&self) {
        for partition in self.all_partitions() {
            let newest = partition
                .state
                .lock()
                .segments
                .values()
                .next_back()
                .cloned();
            let Some(newest) = newest.filter(|segment| segment.has_grown()) else {
                continue;
            };
            // Ignore errors: an index can be rebuilt.
            if newest.load_index(&self.files).is_ok()
                && let Some(bytes) = newest.encode_index()
            {
                let _derivable = write_index(self, &newest, &bytes);
            }
        }
    }
}

/// Returns a partition's row, and its active segment.
fn row(partition: &Partition) -> (PartitionRow, Option<Arc<Segment>>) {
    let state: &State = &partition.state.lock();
    let segments = state.segments.values();
    let segments = segments.map(|it| SegmentRow::new(it, it.extent()));
    let row = PartitionRow {
        id: partition.id,
        settings: state.settings,
        start: state.start,
        flushed: state.flushed,
        segments: segments.collect(),
    };
    (row, state.segments.values().next_back().cloned())
}

fn write_copies(log: &Log, bytes: &[u8]) -> Result<(), Failure> {
    for name in COPIES {
        log.with_reserve(|| write_new(&*log.disk, name, bytes))?;
    }
    let fatal = |error: io::Error| Failure::fatal("cannot rename the checkpoint", error);
    for name in COPIES {
        log.disk.rename(&unfinished(name), name).map_err(fatal)?;
    }
    log.disk.sync_dir("").map_err(fatal)
}

fn unfinished(name: &str) -> String {
    format!("{name}.new")
}

fn write_new(disk: &dyn Disk, name: &str, bytes: &[u8]) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::of_write("cannot write the checkpoint", &error);
    let path = unfinished(name);
    disk.remove(&path).map_err(failed)?;
    let file = disk.create(&path).map_err(failed)?;
    let written = file
        .reserve(bytes.len() as u64)
        .and_then(|()| file.write_at(&[bytes], 0));
    if let Err(error) = written {
        drop(file);
        disk.remove(&path).map_err(failed)?;
        return Err(failed(error));
    }
    file.sync_data()
        .map_err(|error| Failure::fatal("cannot sync the checkpoint", error))
}

/// Loads the newest valid copy of the checkpoint. Returns `None` if neither copy exists.
pub(super) fn load(disk: &dyn Disk) -> Result<Option<CheckpointTable>, StoreError> {
    let mut newest: Option<CheckpointTable> = None;
    let mut damage = None;
    for name in COPIES {
        match read_copy(disk, name) {
            Ok(None) => {}
            Ok(Some(table)) => {
                if newest
                    .as_ref()
                    .is_none_or(|other| other.generation < table.generation)
                {
                    newest = Some(table);
                }
            }
            Err(StoreError::Damaged(what)) => damage = Some(what),
            Err(error) => return Err(error),
        }
    }
    match (newest, damage) {
        (None, Some(what)) => Err(StoreError::Damaged(what)),
        (newest, _) => Ok(newest),
    }
}

fn read_copy(disk: &dyn Disk, name: &str) -> Result<Option<CheckpointTable>, StoreError> {
    let failed = |source| StoreError::Io {
        what: format!("cannot read {name}"),
        source,
    };
    let damaged = || StoreError::Damaged(format!("{name} is corrupt"));
    let file = match disk.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(failed)?,
    };
    let bytes = file.len().map_err(failed)?;
    if bytes > CHECKPOINT_BYTES_MAX {
        return Err(damaged());
    }
    let mut buffer = vec![0; usize::try_from(bytes).map_err(|_| damaged())?];
    file.read_at(&mut buffer, 0).map_err(failed)?;
    CheckpointTable::decode(&buffer, name).map(Some)
}
