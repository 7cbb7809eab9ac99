//! Stores each partition's end offset redundantly, so that the loss of its last rows can be detected.
//!
//! A missing row in the middle leaves a hole in the offsets. Without the table `ends`, missing rows at the end would look
//! like a shorter log, whose offsets would be used again.
//!
//! A saved end is only a lower bound, because earlier releases append without updating it. If such a release truncates
//! a log, a trigger deletes the saved end. Earlier releases can therefore still use the database, and the table needs
//! no new format version.

use model::{Offset, PartitionId};
use rusqlite::{Connection, OptionalExtension};
use sorted::SortedMap;

use super::Fault;
use super::state::Partition;

const TABLE: &str = "
    CREATE TABLE IF NOT EXISTS ends (
        partition INTEGER PRIMARY KEY,
        next INTEGER NOT NULL,
        crc INTEGER NOT NULL
    ) STRICT;
    CREATE TRIGGER IF NOT EXISTS forget_end AFTER DELETE ON batches BEGIN
        DELETE FROM ends WHERE partition = old.partition AND next = old.last + 1;
    END;
";

/// Creates the table if necessary, and saves each end that is missing or outdated. On a full disk, this is left to the next
/// startup.
pub(super) fn complete(
    connection: &Connection,
    partitions: &SortedMap<PartitionId, Partition>,
) -> Result<(), Fault> {
    let write = || -> Result<(), Fault> {
        let transaction = connection.unchecked_transaction()?;
        transaction.execute_batch(TABLE)?;
        for partition in partitions.values().filter(|it| it.start < it.end) {
            if saved(&transaction, partition.key)? != Some(partition.end) {
                set(&transaction, partition.key, partition.end)?;
            }
        }
        Ok(transaction.commit()?)
    };
    match write() {
        Err(fault) if fault.may_be_full() => Ok(()),
        done => done,
    }
}

/// Returns the saved end of a partition, unless it is missing or corrupt.
pub(super) fn saved(connection: &Connection, key: i64) -> Result<Option<Offset>, Fault> {
    if !has_table(connection)? {
        return Ok(None);
    }
    let mut find = connection.prepare_cached("SELECT next, crc FROM ends WHERE partition = ?1")?;
    let row = find.query_row([key], |row| Ok((row.get(0)?, row.get::<_, i64>(1)?)));
    let valid = row
        .optional()?
        .filter(|(end, crc)| *crc == checksum(key, *end));
    Ok(valid.and_then(|(end, _)| Offset::from_wire(end)))
}

/// Saves an end, unless a higher one is already saved. Use this after writing batches that may not be the last ones of the
/// log.
pub(super) fn raise(connection: &Connection, key: i64, end: Offset) -> Result<(), Fault> {
    if saved(connection, key)? < Some(end) {
        set(connection, key, end)?;
    }
    Ok(())
}

pub(super) fn set(connection: &Connection, key: i64, end: Offset) -> Result<(), Fault> {
    if has_table(connection)? {
        let end = end.to_wire();
        let mut save =
            connection.prepare_cached("INSERT OR REPLACE INTO ends VALUES (?1, ?2, ?3)")?;
        save.execute([key, end, checksum(key, end)])?;
    }
    Ok(())
}

fn has_table(connection: &Connection) -> Result<bool, Fault> {
    let mut find = connection.prepare_cached("SELECT 1 FROM sqlite_schema WHERE name = 'ends'")?;
    Ok(find.exists([])?)
}

fn checksum(key: i64, end: i64) -> i64 {
    crc32c::crc32c([key, end].map(i64::to_be_bytes).as_flattened()).into()
}
