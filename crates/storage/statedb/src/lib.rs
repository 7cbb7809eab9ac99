//! The small SQLite databases of a node, `control.db` and `hark.db`.
//!
//! A node must go on voting and deleting topics when its disk is full, for that is what makes room. So
//! a database keeps space for its next changes, in two places:
//!
//! - **inside its files**: free pages in the database, and blocks for the whole write-ahead log, which
//!   stay when it is closed. Writing there needs no space, and nobody else can take it.
//! - **in a file beside it** (`NAME-reserve`), which is given up when a change finds the disk full: for
//!   file systems that write changed blocks to new places (btrfs, and xfs after a reflink copy), and for
//!   the write-ahead log of a node that starts on a full disk.
//!
//! One connection holds a database, in exclusive mode: SQLite then maps no shared memory, which a full
//! disk would turn into a `SIGBUS`.
//!
//! A start that finds a write-ahead log writes it again before it builds on it; see [`write_log_again`].

mod fault;
mod reserve;

use std::fs::{self, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, Error, OptionalExtension as _, Transaction, TransactionBehavior};

use fault::{full, of_io};
use reserve::Reserve;

pub use fault::{is_full, may_be_full};

/// Space for changes on a full disk, in each of its places.
const ROOM_BYTES: u64 = 2 << 20;
/// Pages in the write-ahead log from which on they are copied into the database: half of its space, so that
/// the change that reaches them has room.
const CHECKPOINT_PAGES: u32 = 256;
/// Changes after which it is tried again to keep room, once there was none.
const CHANGES_BETWEEN_TRIES: u8 = 50;
/// How long opening waits for a process that looks at the file, such as a backup.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// An open database. When it is dropped, one whole file is left, and the space of its log and its reserve: a start may find
/// the disk full.
#[derive(Debug)]
pub struct StateDb {
    connection: Connection,
    reserve: Reserve,
    changes_until_try: u8,
}

impl StateDb {
    /// Opens the database, or makes an empty one for its owner only. Every commit is synced.
    pub fn open(path: &Path) -> rusqlite::Result<Self> {
        let reserve = Reserve::beside(path);
        // SQLite would let all users read a new file, and gives those beside it the same mode. It is SQLite that says
        // why a file cannot be made.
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
        // Before anything else, or the shared memory is there already.
        connection.pragma_update(None, "locking_mode", "EXCLUSIVE")?;
        connection.pragma_update(None, "temp_store", "MEMORY")?;
        // Closing would remove the write-ahead log.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        let mut database = Self {
            connection,
            reserve,
            changes_until_try: 0,
        };
        database.with_reserve(|connection| write_log_again(connection, path))?;
        database.with_reserve(|connection| {
            // The answer is the mode that it got. Without a write-ahead log SQLite keeps a rollback
            // journal, which is as durable.
            connection.query_row("PRAGMA journal_mode = WAL", [], |_| Ok(()))
        })?;
        // They read the database, for which its log must exist. On a full disk only what is above can create it.
        let connection = &database.connection;
        connection.pragma_update(None, "cache_size", -512)?;
        connection.pragma_update(None, "synchronous", "FULL")?;
        connection.pragma_update(None, "wal_autocheckpoint", CHECKPOINT_PAGES)?;
        if let Err(error) = database.reserve.keep_log() {
            tracing::warn!(%error, "the disk has no room for changes of {}", path.display());
        }
        Ok(database)
    }

    /// For reading.
    #[must_use]
    pub const fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Makes a change, all or nothing, and returns when it is on disk. On a full disk `change` may run
    /// twice; for an error that [`is_full`] knows, it can be tried again when there is room.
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

    /// Copies the write-ahead log into the database, so that the one file is whole. The log is left empty, with its space.
    pub fn merge_log(&mut self) -> rusqlite::Result<()> {
        let merged = self
            .connection
            .query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()));
        if let Err(error) = self.reserve.keep_log() {
            tracing::debug!(%error, "no room is kept for the next start");
        }
        merged.optional().map(drop)
    }

    /// Runs `write`, and once more without the reserve if the disk is full.
    fn with_reserve<T>(
        &mut self,
        write: impl Fn(&mut Connection) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<T> {
        let error = match write(&mut self.connection) {
            Err(error) if self.tells_full(&error) => error,
            done => return done,
        };
        if !self.reserve.release() {
            return Err(full(&error));
        }
        write(&mut self.connection).map_err(|error| {
            if self.tells_full(&error) {
                full(&error)
            } else {
                error
            }
        })
    }

    /// Whether a write has failed for want of space. For an exceeded quota the reserve tells: it cannot grow either.
    fn tells_full(&self, error: &Error) -> bool {
        is_full(error) || may_be_full(error) && self.reserve.has_no_room_beside()
    }

    /// Keeps space for the next changes. That there is too little of it is no fault of this one.
    fn keep_room(&mut self) {
        if self.changes_until_try > 0 {
            self.changes_until_try -= 1;
            return;
        }
        let kept = self.reserve.keep().map_err(|error| error.to_string());
        let kept = kept.and_then(|()| self.keep_free_pages().map_err(|error| error.to_string()));
        if let Err(error) = kept {
            tracing::debug!(error, "no room is kept for a full disk");
            self.changes_until_try = CHANGES_BETWEEN_TRIES;
        }
    }

    /// Writes pages and frees them again, so that they exist.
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
        // What cannot be copied stays in the log for the next start.
        if let Err(error) = self.merge_log() {
            tracing::debug!(%error, "the log of a database is not merged");
        }
    }
}

/// Makes durable what the write-ahead log of a database holds, before anything is built on it. `connection` is the first
/// one to the database, and has changed nothing yet.
///
/// After a failed sync the system's cache may hold what the disk does not. A start that trusted the log as it is read
/// would copy half of it into the database after the next power cut.
pub fn write_log_again(connection: &Connection, database: &Path) -> rusqlite::Result<()> {
    let log = with_suffix(database, "-wal");
    // A clean end leaves none.
    if !fs::metadata(&log).is_ok_and(|log| log.len() > 0) {
        return Ok(());
    }
    // Nobody else may write to it meanwhile.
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
