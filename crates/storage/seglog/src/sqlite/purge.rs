//! Deletes obsolete rows in small chunks, so that appends are not delayed.

use rusqlite::{Connection, OptionalExtension};
use sorted::SortedSet;

use super::Fault;

const PIECE_ROWS_MAX: i64 = 4096;
const PIECE_BYTES_MAX: i64 = 4 << 20;

/// The row keys of the partitions that may have obsolete batches: those below the start offset, or all of a dropped
/// partition. Startup rebuilds this set.
#[derive(Debug, Default)]
pub(super) struct PurgeQueue {
    keys: SortedSet<i64>,
}

impl PurgeQueue {
    /// Schedules every partition key that has batches, including those of dropped partitions.
    pub(super) fn of_everything(connection: &Connection) -> Result<Self, Fault> {
        let mut keys = SortedSet::new();
        let mut next =
            connection.prepare("SELECT min(partition) FROM batches WHERE partition > ?1")?;
        let mut after = i64::MIN;
        // This takes one index lookup per partition, regardless of the number of batches.
        while let Some(key) = next.query_row([after], |row| row.get::<_, Option<i64>>(0))? {
            keys.insert(key);
            after = key;
        }
        Ok(Self { keys })
    }

    pub(super) fn add(&mut self, key: i64) {
        self.keys.insert(key);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(super) fn step(&mut self, connection: &Connection) -> Result<(), Fault> {
        let Some(key) = self.keys.first().copied() else {
            return Ok(());
        };
        let start = start_of(connection, key)?;
        let Some(upto) = piece(connection, key, start)? else {
            self.keys.remove(&key);
            return Ok(());
        };
        // A single statement is atomic, so no explicit transaction is needed.
        let mut delete =
            connection.prepare_cached("DELETE FROM batches WHERE partition = ?1 AND base <= ?2")?;
        delete.execute([key, upto])?;
        Ok(())
    }
}

/// Returns the stored start offset of a partition, or `None` if it was dropped.
fn start_of(connection: &Connection, key: i64) -> Result<Option<i64>, Fault> {
    let mut start = connection.prepare_cached("SELECT start FROM partitions WHERE key = ?1")?;
    Ok(start.query_row([key], |row| row.get(0)).optional()?)
}

/// Returns the base offset of the last batch in the next chunk, or `None` if nothing is left to delete.
fn piece(connection: &Connection, key: i64, start: Option<i64>) -> Result<Option<i64>, Fault> {
    let below = start.unwrap_or(i64::MAX);
    let mut rows = connection.prepare_cached(
        "SELECT base, last, size FROM batches WHERE partition = ?1 ORDER BY base LIMIT ?2",
    )?;
    let mut rows = rows.query((key, PIECE_ROWS_MAX))?;
    let mut upto = None;
    let mut bytes = 0_i64;
    while let Some(row) = rows.next()? {
        let base: i64 = row.get(0)?;
        let last: i64 = row.get(1)?;
        let size: i64 = row.get(2)?;
        if last >= below || bytes >= PIECE_BYTES_MAX {
            break;
        }
        upto = Some(base);
        bytes = bytes.saturating_add(size);
    }
    Ok(upto)
}
