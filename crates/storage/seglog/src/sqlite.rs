//! The SQLite engine: all batches in one database file, which existing tools can copy and replicate.
//!
//! # Durability
//! The database runs in WAL mode with `synchronous = FULL`. A commit appends the changed pages to `hark-log.sqlite-wal`
//! and syncs it. Only then is the data visible and acknowledged.
//!
//! A *checkpoint* copies the WAL into the database file, syncs that, and restarts the WAL. It runs on the writer
//! thread, so that its errors are noticed. A failed checkpoint leaves all commits in the WAL, and stops the store like
//! any other failed sync. Startup rewrites the WAL before relying on it, because after a failed sync the page cache may
//! hold data that is not on disk.
//!
//! To copy a running store, use `VACUUM INTO`, the backup API or a replication tool. Copying the database file without
//! its WAL loses everything since the last checkpoint.
//!
//! # Corruption
//! Every read verifies each row's checksum, and that offsets are contiguous. SQLite has no page checksums, so a flipped
//! bit in its own structures shows only as a malformed page or a missing row. The `ends` table reveals missing rows at
//! the end of a partition. `PRAGMA integrity_check` finds more, but reads the whole file, so startup does not run it.
//!
//! Start with `schema` for the tables, `writer` for the only thread that changes them, and `read`.

mod change;
mod ends;
mod fault;
mod growth;
mod purge;
mod read;
mod reserve;
mod retain;
mod schema;
mod sharing;
mod state;
mod writer;

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc;
use std::thread::JoinHandle;

use model::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;
use rusqlite::Connection;
use sorted::SortedMap;
use wire::Batch;

use crate::disk::{lock_directory, wrong_engine};
use crate::log::trim_leading_gap;
use crate::seal::{self, Sealer};
use crate::{
    AppendDone, AppendError, AppendWaits, Appender, Bounds, CompactionUnit, Disk, DiskFile,
    DiskSpace, Frame, Health, PartitionSettings, ReadError, Reader, RetentionCutoff, Store,
    StoreError,
};
use change::{Change, NewStart};
use fault::Fault;
use growth::Preallocator;
use read::ReaderPool;
use reserve::DiskReserve;
use sharing::LockingMode;
use state::SharedState;
use writer::Writer;

pub use schema::DATABASE_FILE;

/// The size at which a [`crate::CompactionUnit`] ends at the latest. It is small because compaction rewrites each part in
/// one transaction.
const PART_BYTES_MAX: u64 = 8 << 20;
/// The subdirectory whose presence shows that a data directory belongs to the log engine.
const LOG_ENGINE_DIR: &str = "journal";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SqliteOptions {
    /// The maximum size of the database in pages of [`SqliteOptions::PAGE_BYTES`] bytes, or `None` for no limit.
    /// Exceeding it acts like a full disk.
    pub pages_max: Option<u32>,
    /// Disk space that is reserved so that deletions and metadata changes still work on a full disk. It must hold the
    /// WAL, which is usually below 24 MiB.
    pub reserve_bytes: u64,
}

impl SqliteOptions {
    pub const PAGE_BYTES: u32 = 8192;
}

impl Default for SqliteOptions {
    fn default() -> Self {
        Self {
            pages_max: None,
            reserve_bytes: 32 << 20,
        }
    }
}

pub struct SqliteStore {
    shared: Arc<SharedState>,
    readers: ReaderPool,
    sealer: Option<Arc<Sealer>>,
    writer: Mutex<Option<JoinHandle<()>>>,
    /// For each partition, the offset at which retention has requested the equivalent of a segment roll. The rows
    /// before this offset may be compacted, even if they are the newest ones.
    rolled_before: Mutex<SortedMap<PartitionId, Offset>>,
    /// Holds the lock of the directory.
    disk: Arc<dyn Disk>,
    /// Kept open for as long as SQLite may hold locks on the file; see [`Preallocator`].
    _database: Arc<dyn DiskFile>,
}

impl SqliteStore {
    fn rolled_before(&self, partition: PartitionId) -> Offset {
        let rolled = self.rolled_before.lock().get(&partition).copied();
        rolled.unwrap_or_default()
    }

    /// Opens or creates the database in `directory`, which must be the root of `disk`.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        options: SqliteOptions,
        sealer: Option<Arc<Sealer>>,
    ) -> Result<Self, StoreError> {
        lock_directory(&*disk)?;
        refuse_other_engine(&*disk)?;

        let database = open_file(&*disk)?;
        let path = directory.join(DATABASE_FILE);
        let sharing = LockingMode::on(&*disk);
        let connection = open_writer(&*disk, &path, &options, sharing)?;

        let has_records = schema::has_records(&connection)?;
        let show = |visit: seal::Visit<'_>| schema::visit_samples(&connection, visit);
        seal::check_or_create(&*disk, sealer.as_deref(), has_records, show)?;

        writer::empty_wal(&connection, &*disk)?;
        let partitions = schema::load(&connection)?;
        ends::complete(&connection, &partitions)
            .map_err(|fault| fault.store_error("open the log"))?;

        let shared = Arc::new(SharedState::new(partitions));
        let growth = Preallocator::new(Arc::clone(&database));
        let writer = Writer::new(
            connection,
            growth,
            Arc::clone(&shared),
            Arc::clone(&disk),
            &options,
        )?;
        let thread = std::thread::Builder::new()
            .name("sqlite-writer".to_owned())
            .spawn(move || writer.run())
            .map_err(|source| io_error("start the writer thread", source))?;

        let readers = ReaderPool::new(path, sharing);
        Ok(Self {
            shared,
            rolled_before: Mutex::default(),
            readers,
            sealer,
            writer: Mutex::new(Some(thread)),
            disk,
            _database: database,
        })
    }

    /// Reads batches as stored. If the first batch is a placeholder for compacted offsets, it is not trimmed to start
    /// at `from`.
    fn read_whole(
        &self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError> {
        let place = self.shared.place(partition)?;
        let sealer = self.sealer.as_deref();
        let batches = self
            .readers
            .read(partition, &place, from, max_bytes, sealer);
        batches.map_err(|error| self.shared.explain(partition, &place, from, error))
    }

    fn change(&self, change: Change) -> Result<(), StoreError> {
        let (reply, response) = mpsc::channel();
        self.shared.submit(change, reply)?;
        let stopped = |_| StoreError::Stopped("the writer thread has exited".to_owned());
        response.recv().map_err(stopped)?
    }
}

impl fmt::Debug for SqliteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqliteStore")
            .field("disk", &self.disk)
            .field("sealer", &self.sealer)
            .field("health", &self.health())
            .finish_non_exhaustive()
    }
}

impl Appender for SqliteStore {
    fn append(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        let frame = Frame::store(partition, batch, self.sealer.as_deref())
            .map_err(|error| AppendError::Stopped(error.to_string()))?;
        self.shared.append(partition, frame, done)
    }
}

impl Reader for SqliteStore {
    fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError> {
        let batches = self.read_whole(partition, from, max_bytes)?;
        Ok(trim_leading_gap(batches, from))
    }
}

impl Store for SqliteStore {
    fn create_partitions(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<(), StoreError> {
        self.change(Change::Create {
            partitions: partitions.to_vec(),
            settings,
        })
    }

    fn drop_partitions(&self, partitions: &[PartitionId]) -> Result<(), StoreError> {
        self.change(Change::Drop(partitions.to_vec()))
    }

    fn partitions(&self) -> Vec<PartitionId> {
        self.shared.partitions()
    }

    fn bounds(&self, partition: PartitionId) -> Result<Bounds, ReadError> {
        self.shared.place(partition).map(|place| place.bounds)
    }

    fn find_time(
        &self,
        partition: PartitionId,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError> {
        let place = self.shared.place(partition)?;
        self.readers.find_time(&place, timestamp)
    }

    fn delete_before(&self, partition: PartitionId, before: Offset) -> Result<Bounds, StoreError> {
        let invalid = |error: ReadError| StoreError::Invalid(error.to_string());
        let place = self.shared.place(partition).map_err(invalid)?;
        let bounds = place.bounds;
        if before > bounds.end {
            return Err(StoreError::Invalid(format!(
                "cannot delete up to {before}: the partition ends at {}",
                bounds.end
            )));
        }
        if before > bounds.start {
            let change = NewStart {
                partition,
                key: place.key,
                start: before,
            };
            self.change(Change::MoveStarts(vec![change]))?;
        }
        self.bounds(partition).map_err(invalid)
    }

    fn set_end(&self, partition: PartitionId, end: Offset) -> Result<Bounds, StoreError> {
        let invalid = |error: ReadError| StoreError::Invalid(error.to_string());
        let bounds = self.bounds(partition).map_err(invalid)?;
        if bounds.start <= end && end < bounds.end {
            let there = match self.read_whole(partition, end, 1) {
                Ok(batches) => batches.first().map(|batch| batch.header().base_offset),
                Err(ReadError::Damaged { at, .. }) => Some(at),
                Err(error) => return Err(invalid(error)),
            };
            if there != Some(end) {
                let message = format!("no batch begins at offset {end}");
                return Err(StoreError::Invalid(message));
            }
        }
        self.change(Change::SetEnd { partition, end })?;
        self.bounds(partition).map_err(invalid)
    }

    fn damage_around(
        &self,
        partition: PartitionId,
        at: Offset,
    ) -> Result<Range<Offset>, ReadError> {
        let place = self.shared.place(partition)?;
        self.readers.damage_around(&place, at)
    }

    fn restore(&self, partition: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError> {
        let sealer = self.sealer.as_deref();
        let frames = batches
            .into_iter()
            .map(|batch| Frame::store(partition, batch, sealer));
        let batches = frames
            .collect::<Result<_, _>>()
            .map_err(|error| StoreError::Stopped(error.to_string()))?;
        self.change(Change::Restore { partition, batches })
    }

    fn finished(&self, partition: PartitionId) -> Result<Vec<CompactionUnit>, ReadError> {
        let place = self.shared.place(partition)?;
        let part_bytes = place.settings.segment_bytes.min(PART_BYTES_MAX);
        self.readers
            .finished(&place, part_bytes, self.rolled_before(partition))
    }

    fn replace(
        &self,
        partition: PartitionId,
        offsets: Range<Offset>,
        batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>,
    ) -> Result<(), StoreError> {
        let sealer = self.sealer.as_deref();
        let mut next = offsets.start;
        let mut frames = Vec::new();
        for batch in batches {
            let batch = batch.map_err(|error| StoreError::Damaged(error.to_string()))?;
            let frame = Frame::store(partition, batch, sealer)
                .map_err(|error| StoreError::Stopped(error.to_string()))?;
            if frame.head().base_offset != next {
                break;
            }
            next = frame.head().next_offset();
            frames.push(frame);
        }

        let place = self.shared.place(partition);
        let rolled_before = self.rolled_before(partition);
        let is_finished = place
            .and_then(|place| self.readers.is_run(&place, &offsets, rolled_before))
            .map_err(|error| StoreError::Invalid(error.to_string()))?;
        if next != offsets.end || !is_finished {
            let Range { start, end } = offsets;
            let message = format!("no finished part {start}..{end} matches the batches");
            return Err(StoreError::Invalid(message));
        }

        self.change(Change::Replace {
            partition,
            offsets,
            batches: frames,
        })
    }

    fn retain(&self, ages: &SortedMap<PartitionId, RetentionCutoff>) -> Result<(), StoreError> {
        *self.rolled_before.lock() = ages.iter().map(|(id, it)| (*id, it.ending)).collect();
        let moves = retain::moves(&self.shared, &self.readers, ages);
        let moves = moves.map_err(|error| io_error("apply retention", io::Error::other(error)))?;
        if moves.is_empty() {
            Ok(())
        } else {
            self.change(Change::MoveStarts(moves))
        }
    }

    fn written(&self, partition: PartitionId) -> Vec<(Offset, Timestamp)> {
        let place = self.shared.place(partition);
        let written = place.and_then(|place| self.readers.written(&place));
        written.unwrap_or_default()
    }

    fn size(&self, partition: PartitionId) -> Result<u64, ReadError> {
        let place = self.shared.place(partition)?;
        self.readers.size(&place)
    }

    fn name(&self) -> &'static str {
        "sqlite"
    }

    fn health(&self) -> Health {
        self.shared.lock().health.clone()
    }

    /// Counts the database's free pages as free space, because deletions do not shrink its file.
    fn space(&self) -> Option<DiskSpace> {
        let disk = self.disk.space().ok()??;
        let reusable = self.shared.lock().reusable_bytes.min(disk.used_bytes);
        Some(DiskSpace {
            used_bytes: disk.used_bytes - reusable,
            free_bytes: disk.free_bytes + reusable,
        })
    }

    fn waits(&self) -> AppendWaits {
        AppendWaits {
            disk: self.shared.lock().disk,
            ..AppendWaits::default()
        }
    }

    fn close(&self) {
        self.shared.close();
        if let Some(thread) = self.writer.lock().take() {
            // The writer catches its own panics.
            drop(thread.join());
        }
        self.readers.close();
        let mut state = self.shared.lock();
        if !matches!(state.health, Health::Failed(_)) {
            state.health = Health::Failed("the store was closed".to_owned());
        }
    }
}

impl Drop for SqliteStore {
    fn drop(&mut self) {
        self.close();
    }
}

/// Fails if the directory belongs to the log engine, whose records this engine would not see.
fn refuse_other_engine(disk: &dyn Disk) -> Result<(), StoreError> {
    let names = disk
        .list("")
        .map_err(|source| io_error("list the data directory", source))?;
    if names.iter().any(|name| name == LOG_ENGINE_DIR) {
        return Err(wrong_engine(disk, "log"));
    }
    Ok(())
}

/// Opens the write connection. Opening may need disk space, so on failure this deletes the reserve and retries.
fn open_writer(
    disk: &dyn Disk,
    path: &Path,
    options: &SqliteOptions,
    sharing: LockingMode,
) -> Result<Connection, StoreError> {
    match schema::open_writer(path, options, sharing) {
        Err(StoreError::Full | StoreError::Io { .. }) => {
            let freed = DiskReserve::new(options.reserve_bytes).release(disk);
            freed.map_err(|source| io_error("free the reserve", source))?;
            match schema::open_writer(path, options, sharing) {
                Err(StoreError::Io { .. }) if reserve::is_full(disk) => Err(StoreError::Full),
                opened => opened,
            }
        }
        opened => opened,
    }
}

/// Opens the database file. Creates it before SQLite would, to give it mode 0600 and a durable directory entry.
fn open_file(disk: &dyn Disk) -> Result<Arc<dyn DiskFile>, StoreError> {
    let opened = match disk.open(DATABASE_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(DATABASE_FILE),
        opened => opened,
    };
    let opened = opened.map_err(|source| io_error("create the database file", source))?;
    disk.sync_dir("")
        .map_err(|source| io_error("sync the data directory", source))?;
    Ok(Arc::from(opened))
}

fn io_error(what: &str, source: io::Error) -> StoreError {
    StoreError::Io {
        what: what.to_owned(),
        source,
    }
}
