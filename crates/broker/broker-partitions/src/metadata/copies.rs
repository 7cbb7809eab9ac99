//! The table `copies`: the closed partitions that this node copies from their leaders. Such a log has only committed batches,
//! unlike a replica that the catalog has moved away.

use model::PartitionId;
use rusqlite::params;
use sorted::SortedSet;

use super::{MetadataDb, rows};

impl MetadataDb {
    pub fn copies(&self) -> rusqlite::Result<SortedSet<PartitionId>> {
        self.select("SELECT topic, partition FROM copies", [], rows::partition)
    }

    pub fn add_copies(&self, partitions: &[PartitionId]) -> rusqlite::Result<()> {
        self.change(|change| {
            let mut insert = change.prepare("INSERT OR IGNORE INTO copies VALUES (?1, ?2)")?;
            for PartitionId { topic, index } in partitions {
                insert.execute(params![topic.as_bytes(), index.0])?;
            }
            Ok(())
        })
    }
}
