//! The database schema and connection settings.
//!
//! `partitions` has one row per partition. `start` is the log start offset, and `crc` is the CRC32C of the other
//! columns except `key`. `batches` has one row per batch. `frame` is the batch or its encrypted envelope, and `crc` is
//! its CRC32C. A covering index serves lookups of offsets, timestamps and sizes without reading frames. The module
//! [`ends`] adds a table.
//!
//! Rows below their partition's `start`, and rows of dropped partitions, are obsolete; `purge` deletes them
//! incrementally. A partition's row key (`key`) is never reused.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use model::{Offset, PartitionId, PartitionIndex, TopicId};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, OptionalExtension, Row, params};
use sorted::SortedMap;

use super::sharing::LockingMode;
use super::state::Partition;
use super::{Fault, SqliteOptions, ends};
use crate::{Frame, PartitionSettings, StoreError, seal};

/// Name of the database file in the data directory. SQLite puts `-wal` and `-shm` beside it.
pub const DATABASE_FILE: &str = "hark-log.sqlite";

/// `HARK` in ASCII, which identifies the file as a Hark log.
const APPLICATION_ID: i32 = 0x4841_524b;
const VERSION: i32 = 1;
/// The version of a database that has been compacted. Earlier releases cannot read its gaps, the placeholder batches
/// for removed offsets.
pub(super) const VERSION_OF_GAPS: i32 = 2;
/// The timeout for locks held by another process, such as a backup.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

const TABLES: &str = "
    CREATE TABLE partitions (
        key INTEGER PRIMARY KEY AUTOINCREMENT,
        topic BLOB NOT NULL,
        number INTEGER NOT NULL,
        segment_bytes INTEGER NOT NULL,
        retention_ms INTEGER,
        retention_bytes INTEGER,
        start INTEGER NOT NULL,
        crc INTEGER NOT NULL,
        UNIQUE (topic, number)
    ) STRICT;
    CREATE TABLE batches (
        partition INTEGER NOT NULL,
        base INTEGER NOT NULL,
        last INTEGER NOT NULL,
        max_timestamp INTEGER NOT NULL,
        size INTEGER NOT NULL,
        crc INTEGER NOT NULL,
        frame BLOB NOT NULL -- Encoded messages, which `hark browse` and `hark export` show.
    ) STRICT;
    CREATE UNIQUE INDEX batches_by_offset
        ON batches (partition, base, last, max_timestamp, size);
    CREATE TABLE probe (id INTEGER PRIMARY KEY, filler BLOB NOT NULL) STRICT;
";

/// Opens the only write connection, and creates the tables in a new file.
pub(super) fn open_writer(
    path: &Path,
    options: &SqliteOptions,
    sharing: LockingMode,
) -> Result<Connection, StoreError> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
        | OpenFlags::SQLITE_OPEN_CREATE
        | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let open = || -> Result<(Connection, i32, i32, bool), Fault> {
        let connection = Connection::open_with_flags_and_vfs(path, flags, sharing.vfs())?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        // On macOS, a plain `fsync` does not flush the drive's cache. Other systems ignore this.
        connection.pragma_update(None, "fullfsync", true)?;
        // The page size takes effect only in a new database file.
        connection.pragma_update(None, "page_size", SqliteOptions::PAGE_BYTES)?;

        let application = connection.pragma_query_value(None, "application_id", |r| r.get(0))?;
        let version = connection.pragma_query_value(None, "user_version", |r| r.get(0))?;
        let tables = "SELECT EXISTS (SELECT 1 FROM sqlite_schema)";
        let tables = connection.query_row(tables, [], |row| row.get(0))?;
        Ok((connection, application, version, tables))
    };
    let (connection, application, version, tables) =
        open().map_err(|fault| opening(fault, path))?;

    match (application, version, tables) {
        (0, 0, false) | (APPLICATION_ID, VERSION..=VERSION_OF_GAPS, true) => {}
        (APPLICATION_ID, newer, _) => {
            return Err(StoreError::Format(format!(
                "{} has version {newer}; this program reads versions {VERSION} to {VERSION_OF_GAPS}",
                path.display()
            )));
        }
        _ => return Err(foreign(path)),
    }

    if tables {
        statedb::write_log_again(&connection, path).map_err(|error| opening(error.into(), path))?;
    }
    prepare(&connection, options, !tables, path)?;
    Ok(connection)
}

pub(super) fn open_reader(path: &Path, sharing: LockingMode) -> Result<Connection, Fault> {
    let flags = sharing.reading() | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags_and_vfs(path, flags, sharing.vfs())?;
    connection.pragma_update(None, "query_only", true)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    no_checkpoint_on_close(&connection)?;
    connection.pragma_update(None, "cache_size", -1024)?;
    Ok(connection)
}

pub(super) fn insert_batch(
    connection: &Connection,
    partition: i64,
    frame: &Frame,
) -> Result<(), Fault> {
    let mut insert = connection.prepare_cached(
        "INSERT INTO batches (partition, base, last, max_timestamp, size, crc, frame)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
    )?;
    let head = frame.head();
    let bytes: &[u8] = frame.bytes();
    insert.execute(params![
        partition,
        head.base_offset.to_wire(),
        head.last_offset.to_wire(),
        head.max_timestamp.as_millis(),
        bytes.len() as i64,
        crc32c::crc32c(bytes),
        bytes,
    ])?;
    Ok(())
}

pub(super) fn has_records(connection: &Connection) -> Result<bool, StoreError> {
    let found = connection
        .query_row("SELECT 1 FROM batches LIMIT 1", [], |_| Ok(()))
        .optional();
    found
        .map(|row| row.is_some())
        .map_err(|error| Fault::from(error).store_error("open the log"))
}

/// Visits the first and last batch of each partition, until the visitor returns false. Corrupt batches are skipped.
pub(super) fn visit_samples(
    connection: &Connection,
    visit: seal::Visit<'_>,
) -> Result<(), StoreError> {
    let mut show = || -> Result<(), Fault> {
        let mut partitions = connection.prepare("SELECT topic, number, key FROM partitions")?;
        let mut find = connection.prepare(
            "SELECT frame FROM batches WHERE partition = ?1 AND base IN (
                 (SELECT min(base) FROM batches WHERE partition = ?1),
                 (SELECT max(base) FROM batches WHERE partition = ?1))",
        )?;
        let mut partitions = partitions.query([])?;
        while let Some(row) = partitions.next()? {
            let id = PartitionId {
                topic: TopicId::from_bytes(row.get(0)?),
                index: PartitionIndex(row.get(1)?),
            };
            let mut frames = find.query([row.get::<_, i64>(2)?])?;
            while let Some(row) = frames.next()? {
                let frame = Frame::parse(&Bytes::from(row.get::<_, Vec<u8>>(0)?));
                if frame.is_ok_and(|frame| !visit(id, frame)) {
                    return Ok(());
                }
            }
        }
        Ok(())
    };
    show().map_err(|fault| fault.store_error("open the log"))
}

pub(super) fn load(
    connection: &Connection,
) -> Result<SortedMap<PartitionId, Partition>, StoreError> {
    let read = || -> Result<_, Fault> {
        let mut rows = connection.prepare(
            "SELECT key, topic, number, segment_bytes, retention_ms, retention_bytes, start, crc
             FROM partitions",
        )?;
        let mut rows = rows.query([])?;
        let mut partitions = SortedMap::new();
        while let Some(row) = rows.next()? {
            let (id, mut partition) = partition(row)?;
            let saved = ends::saved(connection, partition.key)?;
            let end = end_of_rows(connection, &partition)?;
            partition.set_end(end.max(saved.unwrap_or_default()));
            partitions.insert(id, partition);
        }
        Ok(partitions)
    };
    read().map_err(|fault| fault.store_error("open the log"))
}

/// Inserts or updates a partition, and returns its key.
pub(super) fn save_partition(
    connection: &Connection,
    id: PartitionId,
    partition: &Partition,
) -> Result<i64, Fault> {
    let columns = ChecksummedColumns::of(partition);
    let mut statement = connection.prepare_cached(
        "INSERT INTO partitions
             (topic, number, segment_bytes, retention_ms, retention_bytes, start, crc)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
         ON CONFLICT (topic, number) DO UPDATE SET segment_bytes = ?3, retention_ms = ?4,
             retention_bytes = ?5, start = ?6, crc = ?7
         RETURNING key",
    )?;
    let values = params![
        id.topic.as_bytes(),
        id.index.0,
        columns.segment_bytes,
        columns.retention_ms,
        columns.retention_bytes,
        columns.start,
        columns.crc(id),
    ];
    Ok(statement.query_row(values, |row| row.get(0))?)
}

fn prepare(
    connection: &Connection,
    options: &SqliteOptions,
    new: bool,
    path: &Path,
) -> Result<(), StoreError> {
    let prepare = || -> Result<String, Fault> {
        let mode =
            connection.pragma_update_and_check(None, "journal_mode", "WAL", |row| row.get(0))?;
        connection.pragma_update(None, "synchronous", "FULL")?;

        // The writer runs checkpoints itself, so that it notices their errors.
        no_checkpoint_on_close(connection)?;
        connection.pragma_update(None, "wal_autocheckpoint", 0)?;
        connection.pragma_update(None, "journal_size_limit", 64 << 20)?;

        // The cache holds a whole group commit, so each page is written to the WAL only once.
        connection.pragma_update(None, "cache_size", -16 * 1024)?;
        // Without a limit, use SQLite's maximum of 2³² − 2, which overrides any earlier setting.
        let pages = options.pages_max.unwrap_or(u32::MAX - 1);
        connection.pragma_update_and_check(None, "max_page_count", pages, |_| Ok(()))?;

        if new {
            make_tables(connection)?;
        }
        Ok(mode)
    };

    let mode = prepare().map_err(|fault| opening(fault, path))?;
    if !mode.eq_ignore_ascii_case("wal") {
        return Err(StoreError::Format(format!(
            "the file system of {} cannot hold a database in WAL mode",
            path.display()
        )));
    }
    Ok(())
}

/// Disables the checkpoint on close, which would sync again even after a failed sync.
fn no_checkpoint_on_close(connection: &Connection) -> Result<(), Fault> {
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    Ok(())
}

/// Creates the tables in one transaction, so that a crash midway leaves an empty database.
fn make_tables(connection: &Connection) -> Result<(), Fault> {
    let transaction = connection.unchecked_transaction()?;
    transaction.execute_batch(TABLES)?;
    transaction.pragma_update(None, "application_id", APPLICATION_ID)?;
    transaction.pragma_update(None, "user_version", VERSION)?;
    Ok(transaction.commit()?)
}

fn partition(row: &Row<'_>) -> Result<(PartitionId, Partition), Fault> {
    let topic = TopicId::from_bytes(row.get(1)?);
    let id = PartitionId {
        topic,
        index: PartitionIndex(row.get(2)?),
    };
    let columns = ChecksummedColumns {
        segment_bytes: row.get(3)?,
        retention_ms: row.get(4)?,
        retention_bytes: row.get(5)?,
        start: row.get(6)?,
    };
    let damaged = || Fault::Damaged(format!("the row of partition {id} is corrupt"));
    if row.get::<_, u32>(7)? != columns.crc(id) {
        return Err(damaged());
    }
    let settings = columns.settings().ok_or_else(damaged)?;
    let start = Offset::from_wire(columns.start).ok_or_else(damaged)?;
    Ok((id, Partition::new(row.get(0)?, settings, start)))
}

/// Returns the offset after a partition's last batch, or its start offset if it has no batches.
pub(super) fn end_of_rows(connection: &Connection, partition: &Partition) -> Result<Offset, Fault> {
    let mut find = connection.prepare_cached(
        "SELECT last FROM batches WHERE partition = ?1 ORDER BY base DESC LIMIT 1",
    )?;
    let last = find
        .query_row([partition.key], |row| row.get(0))
        .optional()?;
    let start = partition.start;
    let Some(last) = last else { return Ok(start) };
    let last = Offset::from_wire(last)
        .ok_or_else(|| Fault::Damaged("a batch has a negative offset".to_owned()))?;
    Ok(start.max(last.saturating_add(1)))
}

/// The columns that a partition's checksum covers, besides its id.
struct ChecksummedColumns {
    segment_bytes: i64,
    retention_ms: Option<i64>,
    retention_bytes: Option<i64>,
    start: i64,
}

impl ChecksummedColumns {
    fn of(partition: &Partition) -> Self {
        let clamp = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        let settings = &partition.settings;
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        Self {
            segment_bytes: clamp(settings.segment_bytes),
            retention_ms: settings.retention.map(millis),
            retention_bytes: settings.retention_bytes.map(clamp),
            start: partition.start.to_wire(),
        }
    }

    fn settings(&self) -> Option<PartitionSettings> {
        let retention = self.retention_ms.map(u64::try_from).transpose().ok()?;
        Some(PartitionSettings {
            segment_bytes: u64::try_from(self.segment_bytes).ok()?,
            retention: retention.map(Duration::from_millis),
            retention_bytes: self.retention_bytes.map(u64::try_from).transpose().ok()?,
        })
    }

    fn crc(&self, id: PartitionId) -> u32 {
        let mut bytes = id.topic.as_bytes().to_vec();
        bytes.extend_from_slice(&id.index.0.to_be_bytes());
        bytes.extend_from_slice(&self.segment_bytes.to_be_bytes());
        for limit in [self.retention_ms, self.retention_bytes] {
            // An absent limit is hashed as -1, which is not a valid limit.
            bytes.extend_from_slice(&limit.unwrap_or(-1).to_be_bytes());
        }
        bytes.extend_from_slice(&self.start.to_be_bytes());
        crc32c::crc32c(&bytes)
    }
}

fn opening(fault: Fault, path: &Path) -> StoreError {
    fault.store_error(&format!("open {}", path.display()))
}

fn foreign(path: &Path) -> StoreError {
    StoreError::Format(format!(
        "{} is a database of another program",
        path.display()
    ))
}
