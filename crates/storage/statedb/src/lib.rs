//! The small SQLite databases of a node, `control.db` and `hark.db`.
//!
//! A node must keep voting and deleting topics on a full disk, because that is how space is freed. So each database
//! reserves space for future changes in two places:
//!
//! - **Inside its files**: free pages in the database, and preallocated blocks for the write-ahead log (WAL), which
//!   remain after closing. Writing there needs no new space.
//! - **In a reserve file** (`NAME-reserve`), which is deleted when a change hits a full disk. It serves copy-on-write
//!   file systems (btrfs, and XFS after a reflink copy), and the WAL of a node that starts on a full disk.
//!
//! Each database has one connection, in exclusive locking mode. SQLite then maps no shared memory, which could raise
//! `SIGBUS` on a full disk.
//!
//! Startup rewrites an existing WAL before relying on it; see [`write_log_again`].

mod fault;
mod reserve;

use std::fs::{self, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, Error, OptionalExtension as _, Transaction, TransactionBehavior};

use fault::{full, of_io};
use reserve::DiskReserve;

pub use fault::{is_full, may_be_full};

/// The space reserved in each of the database, the WAL and the reserve file.
const ROOM_BYTES: u64 = 2 << 20;
/// The WAL is checkpointed at this many pages. That is half of its preallocated space, so the change that crosses the
/// threshold still fits.
const CHECKPOINT_PAGES: u32 = 256;
/// After a failure to reserve space, the number of changes before the next attempt.
const CHANGES_BETWEEN_TRIES: u8 = 50;
/// The timeout for locks held by another process, such as a backup.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// An open database. Dropping it checkpoints the WAL but keeps the reserved space, because the next startup may find
/// the disk full.
#[derive(Debug)]
pub struct StateDb {
    connection: Connection,
    reserve: DiskReserve,
    changes_until_try: u8,
}

impl StateDb {
    /// Opens the database, or creates it with mode 0600. Every commit is synced.
    pub fn open(path: &Path) -> rusqlite::Result<Self> {
        let reserve = DiskReserve::beside(path);

        // Create the file before SQLite does, because SQLite would make it world-readable. SQLite copies the file's
        // mode to the WAL. Any error is left for SQLite to report.
        let new = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path);
        drop(new);

        let connection = Connection::open(path)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        // On macOS, a plain `fsync` does not flush the drive's cache. Other systems ignore this.
        connection.pragma_update(None, "fullfsync", true)?;
        // Set this before the first read, which would create the shared memory.
        connection.pragma_update(None, "locking_mode", "EXCLUSIVE")?;
        connection.pragma_update(None, "temp_store", "MEMORY")?;
        // A checkpoint on close would delete the preallocated WAL.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;

        let mut database = Self {
            connection,
            reserve,
            changes_until_try: 0,
        };
        database.with_reserve(|connection| write_log_again(connection, path))?;
        database.with_reserve(|connection| {
            // Ignore the resulting mode: if WAL is unavailable, SQLite uses a rollback journal, which is equally
            // durable.
            connection.query_row("PRAGMA journal_mode = WAL", [], |_| Ok(()))
        })?;

        // These pragmas must come last. They need the WAL, and on a full disk only the calls above can create it.
        let connection = &database.connection;
        connection.pragma_update(None, "cache_size", -512)?;
        connection.pragma_update(None, "synchronous", "FULL")?;
        connection.pragma_update(None, "wal_autocheckpoint", CHECKPOINT_PAGES)?;

        if let Err(error) = database.reserve.keep_log() {
            tracing::warn!(%error, "cannot preallocate the WAL of {}; free some disk space", path.display());
        }
        Ok(database)
    }

    pub const fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Runs `change` in a transaction, and returns once it is durable. On a full disk `change` may run twice. If
    /// [`is_full`] holds for the error, the caller can retry when there is space.
    pub fn change<T>(
        &mut self,
        change: impl Fn(&Transaction<'_>) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<T> {
        let changed = self.with_reserve(|connection| {
            let transaction = Transaction::new(connection, TransactionBehavior::Immediate)?;
            let changed = change(&transaction)?;
            transaction.commit()?;
            Ok(changed)
        })?;
        self.keep_room();
        Ok(changed)
    }

    /// Checkpoints the WAL, so that the database file is complete on its own. The emptied WAL is preallocated again.
    pub fn merge_log(&mut self) -> rusqlite::Result<()> {
        let merged = self
            .connection
            .query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()));
        if let Err(error) = self.reserve.keep_log() {
            tracing::debug!(%error, "cannot preallocate the WAL for the next startup");
        }
        merged.optional().map(drop)
    }

    /// Rewrites the database and empties the WAL, so that neither file has remains of deleted rows.
    pub fn erase_deleted(&mut self) -> rusqlite::Result<()> {
        let rewritten = self.connection.execute_batch("VACUUM");
        let erased = rewritten.and_then(|()| self.merge_log());
        // The rewrite has dropped the free pages.
        self.keep_room();
        erased.map_err(|error| {
            if self.is_out_of_space(&error) {
                full(&error)
            } else {
                error
            }
        })
    }

    /// Runs `write`. On a full disk, deletes the reserve and retries once.
    fn with_reserve<T>(
        &mut self,
        write: impl Fn(&mut Connection) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<T> {
        let error = match write(&mut self.connection) {
            Err(error) if self.is_out_of_space(&error) => error,
            done => return done,
        };
        if !self.reserve.release() {
            return Err(full(&error));
        }
        write(&mut self.connection).map_err(|error| {
            if self.is_out_of_space(&error) {
                full(&error)
            } else {
                error
            }
        })
    }

    /// Returns true if a write failed for lack of space. A probe file detects an exceeded quota.
    fn is_out_of_space(&self, error: &Error) -> bool {
        is_full(error) || may_be_full(error) && self.reserve.has_no_room_beside()
    }

    /// Reserves space for future changes. A failure is only logged, because the current change has committed.
    fn keep_room(&mut self) {
        if self.changes_until_try > 0 {
            self.changes_until_try -= 1;
            return;
        }
        let kept = self.reserve.keep().map_err(|error| error.to_string());
        let kept = kept.and_then(|()| self.keep_free_pages().map_err(|error| error.to_string()));
        if let Err(error) = kept {
            tracing::debug!(error, "cannot reserve disk space for the database");
            self.changes_until_try = CHANGES_BETWEEN_TRIES;
        }
    }

    /// Adds free pages to the database by writing and dropping a filler table.
    fn keep_free_pages(&mut self) -> rusqlite::Result<()> {
        let pragma = |name| {
            let value = self
                .connection
                .pragma_query_value(None, name, |row| row.get::<_, u32>(0));
            value.map(u64::from)
        };
        if pragma("freelist_count")? * pragma("page_size")? >= ROOM_BYTES / 2 {
            return Ok(());
        }
        let write = self.connection.transaction()?;
        write.execute_batch("CREATE TABLE IF NOT EXISTS room (filler BLOB)")?;
        write.execute(
            "INSERT INTO room VALUES (zeroblob(?1))",
            [ROOM_BYTES.cast_signed()],
        )?;
        write.commit()?;
        self.connection.execute_batch("DROP TABLE room")
    }
}

impl Drop for StateDb {
    fn drop(&mut self) {
        // If the checkpoint fails, the data stays in the WAL for the next startup.
        if let Err(error) = self.merge_log() {
            tracing::debug!(%error, "cannot checkpoint the WAL of a database");
        }
    }
}

/// Rewrites and syncs an existing WAL. `connection` must be the first connection to the database, and must not have
/// written yet.
///
/// After a failed sync, the page cache may hold WAL frames that are not on disk. If they were trusted, the next power
/// cut could leave the database with only part of them.
pub fn write_log_again(connection: &Connection, database: &Path) -> rusqlite::Result<()> {
    let log = with_suffix(database, "-wal");
    // A clean shutdown leaves the WAL empty.
    if !fs::metadata(&log).is_ok_and(|log| log.len() > 0) {
        return Ok(());
    }
    // The transaction excludes other writers.
    let _alone = Transaction::new_unchecked(connection, TransactionBehavior::Immediate)?;
    files::durable::write_again(&log).map_err(of_io)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

#[cfg(test)]
mod tests;
