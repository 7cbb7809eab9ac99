//! `control.db`: the SQLite implementation of the store, on a dedicated thread.
//!
//! [`StateDb`] provides one sync per commit, and reserves space for a full disk. There are two tables:
//!
//! ```text
//! value(key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID
//! log(position INTEGER PRIMARY KEY, entry BLOB NOT NULL)
//! ```
//!
//! `user_version` holds the format version, 1. The lock on the data directory, not this module, keeps other processes
//! out.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;

use rusqlite::{Connection, Transaction};
use statedb::StateDb;
use tokio::sync::oneshot;

use super::{Change, Key, SavedState, Store, StoreError};
use crate::BoxFuture;

const FORMAT: i64 = 1;

/// A handle to the database thread, which exits when the handle is dropped.
#[derive(Debug)]
pub struct SqliteStore {
    jobs: mpsc::Sender<Job>,
}

enum Job {
    Load(oneshot::Sender<Result<SavedState, StoreError>>),
    Commit(Vec<Change>, oneshot::Sender<Result<(), StoreError>>),
    Close(oneshot::Sender<()>),
}

impl SqliteStore {
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let database = connect(path)?;
        sync_directory(path)?;
        let (jobs, inbox) = mpsc::channel();
        thread::Builder::new()
            .name("control-db".to_owned())
            .spawn(move || serve(database, &inbox))
            .map_err(|error| StoreError::Failed(error.to_string()))?;
        Ok(Self { jobs })
    }

    pub fn path_in(directory: &Path) -> PathBuf {
        directory.join("control.db")
    }
}

impl Store for SqliteStore {
    fn load(&self) -> BoxFuture<'_, Result<SavedState, StoreError>> {
        let (answer, arrival) = oneshot::channel();
        let sent = self.jobs.send(Job::Load(answer));
        Box::pin(async move {
            sent.map_err(|_| ended())?;
            arrival.await.map_err(|_| ended())?
        })
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        let (answer, arrival) = oneshot::channel();
        let sent = self.jobs.send(Job::Commit(changes, answer));
        Box::pin(async move {
            sent.map_err(|_| ended())?;
            arrival.await.map_err(|_| ended())?
        })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        let (answer, arrival) = oneshot::channel();
        let sent = self.jobs.send(Job::Close(answer));
        Box::pin(async move {
            if sent.is_ok() {
                let _ = arrival.await;
            }
        })
    }
}

fn ended() -> StoreError {
    StoreError::Failed("its thread has ended".to_owned())
}

/// Runs jobs in order until the store is closed or dropped. After a failed commit, all later commits fail too, because
/// the pages on disk may differ from SQLite's cache. A commit that fails on a full disk is the exception, because
/// SQLite rolls that transaction back.
fn serve(mut database: StateDb, inbox: &mpsc::Receiver<Job>) {
    let mut failure = None;
    while let Ok(job) = inbox.recv() {
        match job {
            Job::Load(answer) => {
                let _ = answer.send(load(database.connection()));
            }
            Job::Commit(changes, answer) => {
                let outcome = match &failure {
                    Some(failure) => Err(StoreError::clone(failure)),
                    None => commit(&mut database, &changes),
                };
                failure = outcome
                    .clone()
                    .err()
                    .filter(|error| *error != StoreError::Full);
                let _ = answer.send(outcome);
            }
            Job::Close(answer) => {
                drop(database);
                let _ = answer.send(());
                return;
            }
        }
    }
}

fn connect(path: &Path) -> Result<StateDb, StoreError> {
    let mut database = StateDb::open(path).map_err(failed)?;
    match version(database.connection())? {
        0 => make(&mut database)?,
        FORMAT => {}
        found => {
            return Err(StoreError::Version {
                found,
                expected: FORMAT,
            });
        }
    }
    Ok(database)
}

/// Syncs the parent directory, so that newly created files survive a power failure.
fn sync_directory(path: &Path) -> Result<(), StoreError> {
    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or_else(|| Path::new(".")))
        .and_then(|directory| directory.sync_all())
        .map_err(|error| StoreError::Failed(error.to_string()))
}

fn version(connection: &Connection) -> Result<i64, StoreError> {
    connection
        .pragma_query_value(None, "user_version", |row| row.get(0))
        .map_err(failed)
}

fn make(database: &mut StateDb) -> Result<(), StoreError> {
    let tables = "
        CREATE TABLE value(key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
        CREATE TABLE log(position INTEGER PRIMARY KEY, entry BLOB NOT NULL);
        PRAGMA user_version = 1;";
    let made = database.change(|change| change.execute_batch(tables));
    made.map_err(failed)
}

fn load(connection: &Connection) -> Result<SavedState, StoreError> {
    let mut saved = SavedState::default();
    let mut values = connection
        .prepare("SELECT key, value FROM value")
        .map_err(failed)?;
    let mut rows = values.query([]).map_err(failed)?;
    while let Some(row) = rows.next().map_err(failed)? {
        let key: String = row.get(0).map_err(failed)?;
        let key = Key::parse(&key).ok_or_else(|| StoreError::Damaged(format!("value '{key}'")))?;
        saved.values.insert(key, row.get(1).map_err(failed)?);
    }
    let mut entries = connection
        .prepare("SELECT position, entry FROM log ORDER BY position")
        .map_err(failed)?;
    let mut rows = entries.query([]).map_err(failed)?;
    while let Some(row) = rows.next().map_err(failed)? {
        let position: i64 = row.get(0).map_err(failed)?;
        let entry = row.get(1).map_err(failed)?;
        saved.log.insert(from_sql(position), entry);
    }
    Ok(saved)
}

fn commit(database: &mut StateDb, changes: &[Change]) -> Result<(), StoreError> {
    let done = database.change(|transaction| {
        let mut changes = changes.iter();
        changes.try_for_each(|change| make_change(transaction, change))
    });
    done.map_err(failed)?;
    if !changes.contains(&Change::Erase) {
        return Ok(());
    }
    match database.erase_deleted() {
        Err(error) if statedb::is_full(&error) => {
            tracing::warn!(
                "the disk is too full to erase withdrawn credentials from control.db; free some space, and restart the node"
            );
            Ok(())
        }
        erased => erased.map_err(failed),
    }
}

fn make_change(transaction: &Transaction<'_>, change: &Change) -> rusqlite::Result<()> {
    match change {
        Change::Put(key, value) => transaction
            .prepare_cached("INSERT OR REPLACE INTO value(key, value) VALUES (?1, ?2)")?
            .execute((key.as_str(), value)),
        Change::Remove(key) => transaction
            .prepare_cached("DELETE FROM value WHERE key = ?1")?
            .execute((key.as_str(),)),
        Change::Append(position, entry) => transaction
            .prepare_cached("INSERT OR REPLACE INTO log(position, entry) VALUES (?1, ?2)")?
            .execute((to_sql(*position), entry)),
        Change::TruncateFrom(position) => transaction
            .prepare_cached("DELETE FROM log WHERE position >= ?1")?
            .execute((to_sql(*position),)),
        Change::PurgeTo(position) => transaction
            .prepare_cached("DELETE FROM log WHERE position <= ?1")?
            .execute((to_sql(*position),)),
        Change::Erase => Ok(0),
    }
    .map(drop)
}

/// Converts a log index to SQLite's signed integer type. This is safe, because no log reaches 2^63 entries.
const fn to_sql(position: u64) -> i64 {
    position.cast_signed()
}

const fn from_sql(position: i64) -> u64 {
    position.cast_unsigned()
}

#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
fn failed(error: rusqlite::Error) -> StoreError {
    match error.sqlite_error_code() {
        Some(rusqlite::ErrorCode::DatabaseCorrupt | rusqlite::ErrorCode::NotADatabase) => {
            StoreError::Damaged(error.to_string())
        }
        _ if statedb::is_full(&error) => StoreError::Full,
        _ => StoreError::Failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests;
