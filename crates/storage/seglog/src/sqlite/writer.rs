//! The writer thread: group commits, metadata changes, purging and checkpoints.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rusqlite::Connection;
use sorted::SortedMap;

use super::change::{self, Change};
use super::growth::{self, Preallocator};
use super::purge::PurgeQueue;
use super::reserve::DiskReserve;
use super::schema::insert_batch;
use super::state::{Append, Reply, SharedState, WriterTask};
use super::{Fault, SqliteOptions, ends};
use crate::{Disk, StoreError};

/// The WAL is checkpointed after about this many written bytes.
const CHECKPOINT_BYTES: usize = 16 << 20;
/// Above this many WAL pages, a checkpoint waits for readers so that the WAL can restart.
const WAL_PAGES_MAX: i64 = 16 * 1024;
/// The time that a checkpoint waits for readers once the WAL exceeds [`WAL_PAGES_MAX`].
const READERS_TIMEOUT: Duration = Duration::from_millis(200);
const FOREIGN_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of the test row that must fit before a full disk counts as recovered.
const PROBE_BYTES: u32 = 256 * 1024;
/// The estimated number of WAL bytes that purging one chunk writes, for index and freelist pages.
const PURGED_BYTES: usize = 256 * 1024;

pub(super) struct Writer {
    connection: Connection,
    growth: Preallocator,
    shared: Arc<SharedState>,
    disk: Arc<dyn Disk>,
    reserve: DiskReserve,
    purge: PurgeQueue,
    unchecked_bytes: usize,
    /// True if the last write was a purge. Appends and purging alternate while both have work.
    purged_last: bool,
}

impl Writer {
    pub(super) fn new(
        connection: Connection,
        growth: Preallocator,
        shared: Arc<SharedState>,
        disk: Arc<dyn Disk>,
        options: &SqliteOptions,
    ) -> Result<Self, StoreError> {
        let opening = |fault: Fault| fault.store_error("open the log");
        let purge = PurgeQueue::of_everything(&connection).map_err(opening)?;
        let reserve = DiskReserve::new(options.reserve_bytes);
        let taken = reserve
            .renew(&*disk)
            .and_then(|()| growth::allow_wal(&*disk));
        match taken.map_err(Fault::from) {
            Ok(()) => {}
            // Start in the disk-full state: serve reads, and reject appends until the reserve fits.
            Err(Fault::Full) => shared.refuse(Vec::new(), Fault::Full),
            Err(fault) => return Err(fault.store_error("reserve space")),
        }
        let writer = Self {
            connection,
            growth,
            shared,
            disk,
            reserve,
            purge,
            unchecked_bytes: 0,
            purged_last: false,
        };
        writer.count_free_pages();
        Ok(writer)
    }

    /// Runs until the store is closed. A panic in a `done` callback stops the store, so that no caller waits forever.
    pub(super) fn run(self) {
        let shared = Arc::clone(&self.shared);
        if catch_unwind(AssertUnwindSafe(|| self.work())).is_err() {
            shared.refuse(
                Vec::new(),
                Fault::Failed("the writer has panicked".to_owned()),
            );
        }
    }

    fn work(mut self) {
        loop {
            match self.shared.next_work(!self.purge.is_empty()) {
                WriterTask::Group(group) => self.commit(group),
                WriterTask::Change(change, reply) => self.change(&change, &reply),
                WriterTask::Purge => self.purge(),
                WriterTask::Probe => self.probe(),
                WriterTask::Stop => break,
            }
            self.take_turns();
            self.checkpoint_when_due();
            self.count_free_pages();
        }
        if !self.shared.has_failed() {
            // If the checkpoint fails, the data stays in the WAL for the next startup.
            drop(checkpoint(&self.connection, "TRUNCATE"));
        }
    }

    fn commit(&mut self, group: Vec<Append>) {
        let began = Instant::now();
        let mut stored = insert(&self.connection, &self.growth, &group);
        if stored.as_ref().is_err_and(Fault::may_be_full) && self.lend_reserve(|| Ok(())).is_ok() {
            // Retry the insert, because there may now be room in the restarted WAL and in the database's free pages.
            stored = insert(&self.connection, &self.growth, &group);
        }
        match stored {
            Ok(bytes) => {
                self.unchecked_bytes += bytes;
                self.purged_last = false;
                self.shared.committed(&group, began.elapsed());
                group.into_iter().for_each(|append| (append.done)(Ok(())));
            }
            Err(fault) => self.refuse(group, fault),
        }
    }

    /// Fails the group and the queued appends. Any fault other than a full disk stops the store.
    fn refuse(&self, group: Vec<Append>, fault: Fault) {
        self.shared
            .refuse(group, DiskReserve::judge(&*self.disk, fault));
    }

    fn change(&mut self, change: &Change, reply: &Reply) {
        // The change may free disk space, so it is allowed to use the reserve.
        let made = self
            .with_reserve(|| change::apply(&self.connection, &self.growth, &self.shared, change));
        let result = match made {
            Ok(keys) => {
                keys.into_iter().for_each(|key| self.purge.add(key));
                Ok(())
            }
            Err(Fault::Full) => Err(StoreError::Full),
            Err(Fault::Refused(why) | Fault::Damaged(why) | Fault::Failed(why)) => {
                self.shared.refuse(Vec::new(), Fault::Failed(why.clone()));
                Err(StoreError::Stopped(why))
            }
        };
        drop(reply.send(result));
        if self.shared.is_full() {
            self.probe();
        }
    }

    fn purge(&mut self) {
        self.purged_last = true;
        match self.purge_step() {
            Ok(()) => self.unchecked_bytes += PURGED_BYTES,
            Err(fault) => self.refuse(Vec::new(), fault),
        }
    }

    fn purge_step(&mut self) -> Result<(), Fault> {
        let mut purge = std::mem::take(&mut self.purge);
        let done = self.with_reserve(|| purge.step(&self.connection));
        self.purge = purge;
        done
    }

    /// Purges one chunk between two groups, so that continuous appends cannot starve purging and fill the disk.
    fn take_turns(&mut self) {
        if !self.purged_last && !self.purge.is_empty() && self.shared.is_healthy() {
            self.purge();
        }
    }

    /// Runs `work`. On a full disk, rejects appends and retries once with the reserve's space.
    fn with_reserve<T>(&self, mut work: impl FnMut() -> Result<T, Fault>) -> Result<T, Fault> {
        match work() {
            Err(fault) if fault.may_be_full() => {
                self.shared.refuse(Vec::new(), Fault::Full);
                self.lend_reserve(work)
            }
            done => done,
        }
    }

    /// Deletes the reserve file to free its space, runs `work`, and recreates as much of the reserve as fits.
    ///
    /// The WAL is restarted first, so that `work` needs little new space and most of the reserve can be restored.
    fn lend_reserve<T>(&self, mut work: impl FnMut() -> Result<T, Fault>) -> Result<T, Fault> {
        self.reserve.release(&*self.disk)?;
        let done = match self.restart_wal() {
            Err(fault) if !fault.may_be_full() => Err(fault),
            _ => work(),
        };
        let done = done.map_err(|fault| DiskReserve::judge(&*self.disk, fault));
        self.reserve.take_rest(&*self.disk)?;
        done
    }

    /// Probes a full disk. Accepts appends again if the reserve and a test row fit, and a checkpoint succeeds. Purges
    /// one chunk first, which may free enough space.
    fn probe(&mut self) {
        let step = self.purge_step();
        let space = step.and_then(|()| {
            self.with_reserve(|| self.restart_wal())?;
            self.reserve.take(&*self.disk)?;
            growth::allow_wal(&*self.disk)?;
            fill(&self.connection, &self.growth)?;
            checkpoint(&self.connection, "PASSIVE").map(drop)
        });
        match space {
            Ok(()) => self.shared.recovered(),
            Err(fault) => self.refuse(Vec::new(), fault),
        }
    }

    /// Updates the total size of the database's free pages. On an error, keeps the previous value, and leaves the error
    /// for the next write to report.
    fn count_free_pages(&self) {
        let pages = self
            .connection
            .pragma_query_value(None, "freelist_count", |row| row.get::<_, u32>(0));
        if let Ok(pages) = pages {
            self.shared.lock().reusable_bytes =
                u64::from(pages) * u64::from(SqliteOptions::PAGE_BYTES);
        }
    }

    fn checkpoint_when_due(&mut self) {
        if self.unchecked_bytes < CHECKPOINT_BYTES || !self.shared.is_healthy() {
            return;
        }
        self.unchecked_bytes = 0;
        let result = checkpoint(&self.connection, "PASSIVE").and_then(|pages| {
            if pages > WAL_PAGES_MAX {
                self.restart_wal()
            } else {
                Ok(())
            }
        });
        let renewed = result.and_then(|()| {
            if self.disk.moves_blocks() {
                self.reserve.renew(&*self.disk)?;
            }
            Ok(())
        });
        if let Err(fault) = renewed {
            self.refuse(Vec::new(), fault);
        }
    }

    /// Runs a checkpoint that waits briefly for readers, so that the WAL restarts even under constant reads.
    fn restart_wal(&self) -> Result<(), Fault> {
        self.connection.busy_timeout(READERS_TIMEOUT)?;
        let copied = checkpoint(&self.connection, "RESTART");
        self.connection.busy_timeout(FOREIGN_TIMEOUT)?;
        copied.map(drop)
    }
}

/// Checkpoints the WAL left by the previous process. On a full disk the WAL stays, and reads are served from it.
pub(super) fn empty_wal(connection: &Connection, disk: &dyn Disk) -> Result<(), StoreError> {
    let copied = checkpoint(connection, "TRUNCATE");
    match copied.map_err(|fault| DiskReserve::judge(disk, fault)) {
        Ok(_) | Err(Fault::Full) => Ok(()),
        Err(fault) => Err(fault.store_error("open the log")),
    }
}

/// Inserts a group in one transaction, and returns an estimate of the bytes written.
fn insert(
    connection: &Connection,
    growth: &Preallocator,
    group: &[Append],
) -> Result<usize, Fault> {
    let transaction = connection.unchecked_transaction()?;
    let mut bytes = 0;
    let mut new_ends = SortedMap::new();
    for append in group {
        insert_batch(&transaction, append.key, &append.frame)?;
        new_ends.insert(
            append.key,
            append.frame.head().last_offset.saturating_add(1),
        );
        // Count the row, plus at worst one table page and one index page.
        bytes += append.frame.head().size + 2 * SqliteOptions::PAGE_BYTES as usize;
    }
    for (key, end) in new_ends {
        ends::set(&transaction, key, end)?;
    }

    growth.allow(&transaction)?;
    transaction.commit()?;
    Ok(bytes)
}

/// Runs a WAL checkpoint, and returns the number of pages in the WAL.
fn checkpoint(connection: &Connection, mode: &str) -> Result<i64, Fault> {
    let sql = format!("PRAGMA wal_checkpoint({mode})");
    // Ignore the first column, which only says whether a reader kept the checkpoint from finishing.
    Ok(connection.query_row(&sql, [], |row| row.get(1))?)
}

/// Commits a test row and deletes it again.
fn fill(connection: &Connection, growth: &Preallocator) -> Result<(), Fault> {
    let transaction = connection.unchecked_transaction()?;
    transaction.execute(
        "INSERT OR REPLACE INTO probe VALUES (1, zeroblob(?1))",
        [PROBE_BYTES],
    )?;
    growth.allow(&transaction)?;
    transaction.commit()?;
    connection.execute("DELETE FROM probe", [])?;
    Ok(())
}
