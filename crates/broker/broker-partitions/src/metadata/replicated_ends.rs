//! The table `replicated_ends`: the offset up to which another node has had each of this node's origin logs.

use std::collections::HashMap;

use model::{Offset, PartitionId, PartitionIndex};
use rusqlite::params;

use super::{Metadata, rows};

impl Metadata {
    /// Returns the ends of the logs with this index. The end is `None` for a log that is older than the table.
    pub fn replicated_ends(
        &self,
        own: PartitionIndex,
    ) -> rusqlite::Result<HashMap<PartitionId, Option<Offset>>> {
        let query = "SELECT topic, partition, end_offset FROM replicated_ends WHERE partition = ?1";
        self.select(query, [own.0], |row| {
            let end: Option<i64> = row.get(2)?;
            Ok((rows::partition(row)?, end.and_then(Offset::from_wire)))
        })
    }

    pub fn save_replicated_ends(&self, ends: &[(PartitionId, Offset)]) -> rusqlite::Result<()> {
        self.change(|change| {
            // Skip logs that were dropped concurrently, to leave no orphaned rows.
            let mut insert = change.prepare(
                "INSERT OR REPLACE INTO replicated_ends (topic, partition, end_offset) SELECT ?1, ?2, ?3 \
                 WHERE EXISTS (SELECT 1 FROM held WHERE topic = ?1 AND partition = ?2)",
            )?;
            for (PartitionId { topic, index }, end) in ends {
                insert.execute(params![topic.as_bytes(), index.0, end.to_wire()])?;
            }
            Ok(())
        })
    }
}
