//! The one thread that writes: group commits, changes, purging, checkpoints.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rusqlite::Connection;

use super::change::{self, Change};
use super::growth::{self, Growth};
use super::purge::Purge;
use super::reserve::Reserve;
use super::schema::insert_batch;
use super::state::{Append, Reply, Shared, Work};
use super::{Fault, SqliteOptions};
use crate::{Disk, StoreError};

/// Bytes written to the WAL after which it is copied into the database file.
const CHECKPOINT_BYTES: usize = 16 << 20;
/// Pages in the WAL from which on a checkpoint waits for readers, so that it can start over.
const WAL_PAGES_MAX: i64 = 16 * 1024;
/// How long such a checkpoint waits.
const READERS_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a statement waits for a foreign process.
const FOREIGN_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes that must fit before a full disk counts as having space again.
const PROBE_BYTES: u32 = 256 * 1024;
/// What removing a piece counts as: the pages of the index, and the lists of free pages.
const PURGED_BYTES: usize = 256 * 1024;

pub(super) struct Writer {
    connection: Connection,
    growth: Growth,
    shared: Arc<Shared>,
    disk: Arc<dyn Disk>,
    reserve: Reserve,
    purge: Purge,
    /// Bytes written since the last checkpoint.
    unchecked_bytes: usize,
    /// Appends and purging take turns while both have work.
    purged_last: bool,
}

impl Writer {
    pub(super) fn new(
        connection: Connection,
        growth: Growth,
        shared: Arc<Shared>,
        disk: Arc<dyn Disk>,
        options: &SqliteOptions,
    ) -> Result<Self, StoreError> {
        let opening = |fault: Fault| fault.store_error("open the log");
        let purge = Purge::of_everything(&connection).map_err(opening)?;
        let reserve = Reserve::new(options.reserve_bytes);
        let taken = reserve
            .renew(&*disk)
            .and_then(|()| growth::allow_wal(&*disk));
        match taken.map_err(Fault::from) {
            Ok(()) => {}
            // Readers are served, and appends wait until there is space for it.
            Err(Fault::Full) => shared.refuse(Vec::new(), Fault::Full),
            Err(fault) => return Err(fault.store_error("reserve space")),
        }
        Ok(Self {
            connection,
            growth,
            shared,
            disk,
            reserve,
            purge,
            unchecked_bytes: 0,
            purged_last: false,
        })
    }

    /// Works until the store is closed. A `done` that panics stops the store instead of leaving
    /// callers to wait forever.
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
                Work::Group(group) => self.commit(group),
                Work::Change(change, reply) => self.change(&change, &reply),
                Work::Purge => self.purge(),
                Work::Probe => self.probe(),
                Work::Stop => break,
            }
            self.take_turns();
            self.checkpoint_when_due();
        }
        if !self.shared.has_failed() {
            // What cannot be copied now stays in the WAL for the next start.
            drop(checkpoint(&self.connection, "TRUNCATE"));
        }
    }

    fn commit(&mut self, group: Vec<Append>) {
        let began = Instant::now();
        let mut stored = insert(&self.connection, &self.growth, &group);
        if stored.as_ref().is_err_and(Fault::may_be_full) && self.lend_reserve(|| Ok(())).is_ok() {
            // The files may have room where the disk has none.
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

    /// Refuses appends, and from a failure on everything.
    fn refuse(&self, group: Vec<Append>, fault: Fault) {
        self.shared
            .refuse(group, Reserve::judge(&*self.disk, fault));
    }

    fn change(&mut self, change: &Change, reply: &Reply) {
        // It may be what makes room.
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
        // The caller may have gone.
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

    /// A step of purging between two groups, so that appends without end do not fill the disk with
    /// rows that no longer count.
    fn take_turns(&mut self) {
        if !self.purged_last && !self.purge.is_empty() && self.shared.is_well() {
            self.purge();
        }
    }

    /// Does `work`, and on a full disk, which then refuses appends, once more with the space of the
    /// reserve.
    fn with_reserve<T>(&self, mut work: impl FnMut() -> Result<T, Fault>) -> Result<T, Fault> {
        match work() {
            Err(fault) if fault.may_be_full() => {
                self.shared.refuse(Vec::new(), Fault::Full);
                self.lend_reserve(work)
            }
            done => done,
        }
    }

    /// Does `work` with the space of the reserve. The WAL starts over before, so that hardly any of it
    /// is needed for good, and the next time finds it whole.
    fn lend_reserve<T>(&self, mut work: impl FnMut() -> Result<T, Fault>) -> Result<T, Fault> {
        self.reserve.release(&*self.disk)?;
        let done = match self.start_wal_over() {
            Err(fault) if !fault.may_be_full() => Err(fault),
            _ => work(),
        };
        let done = done.map_err(|fault| Reserve::judge(&*self.disk, fault));
        self.reserve.take_rest(&*self.disk)?;
        done
    }

    /// Appends are taken again once the reserve is whole, a good piece fits beside it, and the WAL can
    /// be copied. Purging goes on meanwhile: it may be what makes the space.
    fn probe(&mut self) {
        let step = self.purge_step();
        let space = step.and_then(|()| {
            self.with_reserve(|| self.start_wal_over())?;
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

    fn checkpoint_when_due(&mut self) {
        if self.unchecked_bytes < CHECKPOINT_BYTES || !self.shared.is_well() {
            return;
        }
        self.unchecked_bytes = 0;
        let result = checkpoint(&self.connection, "PASSIVE").and_then(|pages| {
            if pages > WAL_PAGES_MAX {
                self.start_wal_over()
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

    /// Lets the WAL start over although there is always some reader.
    fn start_wal_over(&self) -> Result<(), Fault> {
        self.connection.busy_timeout(READERS_TIMEOUT)?;
        let copied = checkpoint(&self.connection, "RESTART");
        self.connection.busy_timeout(FOREIGN_TIMEOUT)?;
        copied.map(drop)
    }
}

/// Copies the WAL that the last run left into the database file. On a full disk the start serves
/// readers from it as it is.
pub(super) fn empty_wal(connection: &Connection, disk: &dyn Disk) -> Result<(), StoreError> {
    let copied = checkpoint(connection, "TRUNCATE");
    match copied.map_err(|fault| Reserve::judge(disk, fault)) {
        Ok(_) | Err(Fault::Full) => Ok(()),
        Err(fault) => Err(fault.store_error("open the log")),
    }
}

/// Stores a group in one transaction and gives about how many bytes that wrote.
fn insert(connection: &Connection, growth: &Growth, group: &[Append]) -> Result<usize, Fault> {
    let transaction = connection.unchecked_transaction()?;
    let mut bytes = 0;
    for append in group {
        insert_batch(&transaction, append.key, &append.frame)?;
        // The row, and at worst a page of the table and one of the index.
        bytes += append.frame.head().size + 2 * SqliteOptions::PAGE_BYTES as usize;
    }
    growth.allow(&transaction)?;
    transaction.commit()?;
    Ok(bytes)
}

/// Copies what it can from the WAL into the database file and syncs it. Gives the pages in the WAL.
fn checkpoint(connection: &Connection, mode: &str) -> Result<i64, Fault> {
    let sql = format!("PRAGMA wal_checkpoint({mode})");
    // The first column only says whether some reader kept it from finishing; that is no fault.
    Ok(connection.query_row(&sql, [], |row| row.get(1))?)
}

/// Writes a row of some size, durably, and removes it again.
fn fill(connection: &Connection, growth: &Growth) -> Result<(), Fault> {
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
