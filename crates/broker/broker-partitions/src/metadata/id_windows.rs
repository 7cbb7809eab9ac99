//! The table `id_windows`: the offset from which a restart rebuilds a partition's message ids.

use std::collections::HashMap;

use model::{Offset, PartitionId};

use super::{MetadataDb, rows};

impl MetadataDb {
    pub fn id_windows(&self) -> rusqlite::Result<HashMap<PartitionId, Offset>> {
        let query = "SELECT topic, partition, start FROM id_windows";
        self.select(query, [], |row| {
            let start = Offset::from_wire(row.get(2)?).unwrap_or_default();
            Ok((rows::partition(row)?, start))
        })
    }

    pub fn save_id_windows(&self, windows: &[(PartitionId, Offset)]) -> rusqlite::Result<()> {
        self.save_offsets("id_windows", "start", windows)
    }
}
