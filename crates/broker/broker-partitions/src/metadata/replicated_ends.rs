//! The table `replicated_ends`: for each of this node's origin logs, the offset up to which it has been replicated to
//! another node.

use std::collections::HashMap;

use model::{Offset, PartitionId, PartitionIndex};

use super::{MetadataDb, rows, save_offsets};

impl MetadataDb {
    /// Returns the replicated ends of this node's origin logs, which have the partition index `own`. The end is `None`
    /// for a log that is older than the table.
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
        self.change(|change| save_offsets(change, "replicated_ends", "end_offset", ends))
    }

    pub fn discarded(&self) -> rusqlite::Result<u64> {
        let counts: Vec<i64> =
            self.select("SELECT messages FROM discarded", [], |row| row.get(0))?;
        Ok(counts.first().map_or(0, |it| it.cast_unsigned()))
    }

    pub fn save_discarded(&self, messages: u64) -> rusqlite::Result<()> {
        if self.discarded()? == messages {
            return Ok(());
        }
        let query = "INSERT OR REPLACE INTO discarded VALUES (1, ?1)";
        self.execute(query, [messages.cast_signed()])
    }
}
