//! The table `id_windows`: the offset from which a restart rebuilds a partition's message ids.

use std::collections::HashMap;

use model::{Offset, PartitionId};
use rusqlite::params;

use super::{Metadata, rows};

impl Metadata {
    pub fn id_windows(&self) -> rusqlite::Result<HashMap<PartitionId, Offset>> {
        let query = "SELECT topic, partition, start FROM id_windows";
        self.select(query, [], |row| {
            let start = Offset::from_wire(row.get(2)?).unwrap_or_default();
            Ok((rows::partition(row)?, start))
        })
    }

    pub fn save_id_windows(&self, windows: &[(PartitionId, Offset)]) -> rusqlite::Result<()> {
        self.change(|change| {
            // Skip partitions that were dropped concurrently, to leave no orphaned rows.
            let mut insert = change.prepare(
                "INSERT OR REPLACE INTO id_windows (topic, partition, start) SELECT ?1, ?2, ?3 \
                 WHERE EXISTS (SELECT 1 FROM held WHERE topic = ?1 AND partition = ?2)",
            )?;
            for (PartitionId { topic, index }, start) in windows {
                insert.execute(params![topic.as_bytes(), index.0, start.to_wire()])?;
            }
            Ok(())
        })
    }
}
