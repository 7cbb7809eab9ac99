//! The tables from which a restart rebuilds a partition's message ids. `id_windows` has the offset of the oldest remembered id,
//! and `deleted_ids` has the ids whose messages are no longer in the log.

use std::collections::HashMap;
use std::ops::Range;

use model::{Offset, PartitionId, Timestamp};
use rusqlite::params;

use super::{MetadataDb, rows, save_offsets};

/// A message id, with everything that is needed to build the receipt for a duplicate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessageIdEntry {
    /// The fingerprint of the id and its message.
    pub message: [u8; 16],
    pub offset: Offset,
    pub timestamp: Timestamp,
}

impl MetadataDb {
    pub fn id_windows(&self) -> rusqlite::Result<HashMap<PartitionId, Offset>> {
        let query = "SELECT topic, partition, start FROM id_windows";
        self.select(query, [], |row| {
            let start = Offset::from_wire(row.get(2)?).unwrap_or_default();
            Ok((rows::partition(row)?, start))
        })
    }

    /// Saves the offset at which each partition's deduplication window starts, and removes the saved ids before that
    /// offset.
    pub fn save_id_windows(&self, windows: &[(PartitionId, Offset)]) -> rusqlite::Result<()> {
        self.change(|change| {
            let mut delete = change.prepare(
                "DELETE FROM deleted_ids WHERE topic = ?1 AND partition = ?2 AND offset < ?3",
            )?;
            for (PartitionId { topic, index }, start) in windows {
                delete.execute(params![topic.as_bytes(), index.0, start.to_wire()])?;
            }
            save_offsets(change, "id_windows", "start", windows)
        })
    }

    /// Replaces the saved ids in a range of offsets.
    pub fn save_deleted_ids(
        &self,
        log: PartitionId,
        offsets: Range<Offset>,
        ids: &[MessageIdEntry],
    ) -> rusqlite::Result<()> {
        let topic = log.topic.as_bytes();
        let [start, end] = [offsets.start, offsets.end].map(Offset::to_wire);
        self.change(|change| {
            change.execute(
                "DELETE FROM deleted_ids WHERE topic = ?1 AND partition = ?2 \
                 AND offset >= ?3 AND offset < ?4",
                params![topic, log.index.0, start, end],
            )?;

            // Skip a partition that was dropped concurrently, to leave no orphaned rows.
            let mut insert = change.prepare(
                "INSERT INTO deleted_ids SELECT ?1, ?2, ?3, ?4, ?5 \
                 WHERE EXISTS (SELECT 1 FROM held WHERE topic = ?1 AND partition = ?2)",
            )?;
            for id in ids {
                let offset = id.offset.to_wire();
                let timestamp = id.timestamp.as_millis();
                insert.execute(params![topic, log.index.0, offset, id.message, timestamp])?;
            }
            Ok(())
        })
    }

    /// Calls `visit` with each saved id before `end`, in the order of their offsets.
    pub fn read_deleted_ids(
        &self,
        log: PartitionId,
        end: Offset,
        mut visit: impl FnMut(MessageIdEntry),
    ) -> rusqlite::Result<()> {
        let database = self.database.lock();
        let mut query = database.connection().prepare(
            "SELECT offset, message, timestamp_ms FROM deleted_ids \
             WHERE topic = ?1 AND partition = ?2 AND offset < ?3 ORDER BY offset",
        )?;
        let mut rows = query.query(params![log.topic.as_bytes(), log.index.0, end.to_wire()])?;
        while let Some(row) = rows.next()? {
            visit(MessageIdEntry {
                offset: Offset::from_wire(row.get(0)?).unwrap_or_default(),
                message: row.get(1)?,
                timestamp: Timestamp::from_millis(row.get(2)?).unwrap_or_default(),
            });
        }
        Ok(())
    }
}
