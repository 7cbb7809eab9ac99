//! The table `copies`: the partitions of superseded topics that this node copies from their leaders, although the
//! catalog does not list it as a replica.
//!
//! Such a copy has only committed batches. The table tells it apart from a former replica that the catalog has
//! reassigned, which may also have uncommitted ones.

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
