//! The table `copies`: the closed partitions that this node copies from their leaders. Such a copy has only committed
//! batches. In contrast, a former replica that the catalog has reassigned may also have uncommitted ones.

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
