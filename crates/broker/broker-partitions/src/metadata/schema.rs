//! The schema of `hark.db` and its migrations.

use std::path::Path;

use broker_api::error::{Corruption, DatabaseMismatch, OpenError};
use rusqlite::{Connection, Transaction};
use statedb::StateDb;

const VERSION: i64 = 4;

const TABLES: &str = "
CREATE TABLE node (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    storage_id BLOB NOT NULL CHECK (length(storage_id) = 16),
    next_producer_id INTEGER NOT NULL DEFAULT 0,
    default_retention_ms INTEGER,
    default_retention_bytes INTEGER,
    default_segment_bytes INTEGER,
    cluster BLOB CHECK (length(cluster) = 16),
    boot BLOB CHECK (length(boot) = 16),
    opened INTEGER NOT NULL DEFAULT 1
) STRICT;
CREATE TABLE producers (
    topic BLOB NOT NULL,
    partition INTEGER NOT NULL,
    up_to INTEGER NOT NULL,
    state BLOB NOT NULL,
    PRIMARY KEY (topic, partition)
) STRICT, WITHOUT ROWID;
";

/// Since version 3. Names are not unique: a topic may be deleted and recreated while this node is down.
const TOPICS: &str = "
CREATE TABLE topics (
    id BLOB PRIMARY KEY CHECK (length(id) = 16),
    name TEXT NOT NULL,
    partitions INTEGER NOT NULL CHECK (partitions > 0),
    created_ms INTEGER NOT NULL,
    applied INTEGER NOT NULL,
    retention_ms INTEGER,
    retention_bytes INTEGER,
    segment_bytes INTEGER,
    max_message_bytes INTEGER
) STRICT, WITHOUT ROWID;
CREATE TABLE held (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    PRIMARY KEY (topic, partition)
) STRICT, WITHOUT ROWID;
";

/// Migrates from version 1. NULL stands for the built-in defaults, which that version applied to the store.
const ADD_DEFAULTS: &str = "
ALTER TABLE node ADD COLUMN default_retention_ms INTEGER;
ALTER TABLE node ADD COLUMN default_retention_bytes INTEGER;
ALTER TABLE node ADD COLUMN default_segment_bytes INTEGER;
";

/// Migrates from version 2, followed by [`TOPICS`] and [`COPY_OLD_TOPICS`]. In that version a node held all partitions of
/// every topic, and belonged to no cluster.
const RENAME_OLD_TOPICS: &str = "
ALTER TABLE node ADD COLUMN cluster BLOB CHECK (length(cluster) = 16);
ALTER TABLE topics RENAME TO topics_before;
";
const COPY_OLD_TOPICS: &str = "
INSERT INTO topics SELECT id, name, partitions, created_ms, applied, retention_ms, retention_bytes,
    segment_bytes, max_message_bytes FROM topics_before;
DROP TABLE topics_before;
WITH RECURSIVE numbers (number) AS (
    SELECT 0 UNION ALL
    SELECT number + 1 FROM numbers WHERE number + 1 < (SELECT max(partitions) FROM topics)
) INSERT INTO held SELECT id, number FROM topics JOIN numbers ON number < partitions;
";

/// Migrates from version 3. It adds `boot`, which is unknown, and `opened`, which is true for an existing database.
const ADD_BOOT: &str = "
ALTER TABLE node ADD COLUMN boot BLOB CHECK (length(boot) = 16);
ALTER TABLE node ADD COLUMN opened INTEGER NOT NULL DEFAULT 1;
";

/// Added without a new schema version: older releases ignore these tables, so a rollback stays possible.
const OPTIONAL_TABLES: &str = "
CREATE TABLE IF NOT EXISTS lifetime (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    lived BLOB NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS ages (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    marks BLOB NOT NULL,
    PRIMARY KEY (topic, partition)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS id_windows (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    start INTEGER NOT NULL,
    PRIMARY KEY (topic, partition)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS replicated_ends (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    end_offset INTEGER,
    PRIMARY KEY (topic, partition)
) STRICT, WITHOUT ROWID;
INSERT OR IGNORE INTO replicated_ends SELECT topic, partition, NULL FROM held;
";

const DELETED_IDS_TABLE: &str = "
CREATE TABLE deleted_ids (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    offset INTEGER NOT NULL,
    message BLOB NOT NULL CHECK (length(message) = 16),
    timestamp_ms INTEGER NOT NULL,
    PRIMARY KEY (topic, partition, offset)
) STRICT, WITHOUT ROWID;
";

const DISCARDED_TABLE: &str =
    "CREATE TABLE discarded (one INTEGER PRIMARY KEY, messages INTEGER NOT NULL) STRICT;";

/// Optional tables, like those in `OPTIONAL_TABLES`. They stay empty until the cluster's version rules out a rollback.
const TRANSACTION_TABLES: &str = "
CREATE TABLE transactions (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    up_to INTEGER NOT NULL,
    state BLOB NOT NULL,
    PRIMARY KEY (topic, partition)
) STRICT, WITHOUT ROWID;
CREATE TABLE aborted (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    marker INTEGER NOT NULL,
    producer INTEGER NOT NULL,
    first INTEGER NOT NULL,
    PRIMARY KEY (topic, partition, marker)
) STRICT, WITHOUT ROWID;
";

const HIDDEN_TABLE: &str = "
CREATE TABLE hidden (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    formed_at INTEGER NOT NULL,
    first INTEGER NOT NULL,
    end_offset INTEGER NOT NULL,
    count INTEGER NOT NULL,
    runs BLOB NOT NULL,
    PRIMARY KEY (topic, partition, formed_at, end_offset)
) STRICT, WITHOUT ROWID;
";

const COPIES_TABLE: &str = "
CREATE TABLE copies (
    topic BLOB NOT NULL CHECK (length(topic) = 16),
    partition INTEGER NOT NULL,
    PRIMARY KEY (topic, partition)
) STRICT, WITHOUT ROWID;
";

/// Opens the database. Creates a missing one if `new_identity` is given, migrates an older one, and rejects a newer
/// one.
pub(super) fn open(path: &Path, new_identity: Option<[u8; 16]>) -> Result<StateDb, OpenError> {
    let mut database = with_step("opening it", StateDb::open(path))?;
    let version = with_step("reading its version", version_of(database.connection()))?;
    match version {
        0 => {
            let identity = new_identity.ok_or(OpenError::Foreign(DatabaseMismatch::Missing))?;
            let created = create_tables(&mut database, identity);
            with_step("creating its tables", created)?;
        }
        1..VERSION => with_step("migrating it", migrate(&mut database, version))?,
        VERSION => {}
        newer => {
            return Err(OpenError::Corrupt(Corruption::NewerSchema {
                found: newer,
                supported: VERSION,
            }));
        }
    }
    with_step("adding tables", add_optional_tables(&mut database))?;
    Ok(database)
}

fn add_optional_tables(database: &mut StateDb) -> rusqlite::Result<()> {
    let query = "SELECT count(*) FROM sqlite_master WHERE name IN ('lifetime', 'ages', 'id_windows', 'replicated_ends')";
    let known: i64 = database
        .connection()
        .query_row(query, [], |row| row.get(0))?;
    let lacks = |table| {
        database
            .connection()
            .table_exists(None, table)
            .map(|it| !it)
    };
    let missing = [
        (known < 4, OPTIONAL_TABLES),
        (lacks("transactions")?, TRANSACTION_TABLES),
        (lacks("hidden")?, HIDDEN_TABLE),
        (lacks("copies")?, COPIES_TABLE),
        (lacks("discarded")?, DISCARDED_TABLE),
        (lacks("deleted_ids")?, DELETED_IDS_TABLE),
    ];
    let missing = String::from_iter(missing.into_iter().filter(|it| it.0).map(|it| it.1));
    if !missing.is_empty() {
        database.change(|change| change.execute_batch(&missing))?;
    }
    Ok(())
}

fn version_of(connection: &Connection) -> rusqlite::Result<i64> {
    connection.query_row("PRAGMA user_version", [], |row| row.get(0))
}

fn create_tables(database: &mut StateDb, storage_id: [u8; 16]) -> rusqlite::Result<()> {
    database.change(|change| {
        change.execute_batch(TABLES)?;
        change.execute_batch(TOPICS)?;
        change.execute(
            "INSERT INTO node (one, storage_id, opened) VALUES (1, ?1, 0)",
            [storage_id],
        )?;
        set_version(change)
    })
}

fn migrate(database: &mut StateDb, version: i64) -> rusqlite::Result<()> {
    let steps: &[&str] = match version {
        1 => &[
            ADD_DEFAULTS,
            RENAME_OLD_TOPICS,
            TOPICS,
            COPY_OLD_TOPICS,
            ADD_BOOT,
        ],
        2 => &[RENAME_OLD_TOPICS, TOPICS, COPY_OLD_TOPICS, ADD_BOOT],
        _ => &[ADD_BOOT],
    };
    database.change(|change| {
        for step in steps {
            change.execute_batch(step)?;
        }
        set_version(change)
    })
}

fn set_version(change: &Transaction<'_>) -> rusqlite::Result<()> {
    change.pragma_update(None, "user_version", VERSION)
}

fn with_step<T>(what: &'static str, result: rusqlite::Result<T>) -> Result<T, OpenError> {
    result.map_err(|source| OpenError::Control { what, source })
}
