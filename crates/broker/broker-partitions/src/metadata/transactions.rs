//! The tables `transactions` and `aborted`: the snapshot of each partition's transactions.

use model::{Offset, PartitionId, ProducerId};
use rusqlite::{OptionalExtension as _, params};

use super::Metadata;
use crate::transaction_table::{AbortedRange, SavedTransactions, TransactionTable};

impl Metadata {
    /// Returns `None` if the partition has never had a transaction, and an empty table if its snapshot is unusable.
    pub fn transactions(&self, id: PartitionId) -> rusqlite::Result<Option<TransactionTable>> {
        let offset = |value| Offset::from_wire(value).unwrap_or_default();
        let (database, key) = (self.database.lock(), (id.topic.as_bytes(), id.index.0));
        let query = "SELECT up_to, state FROM transactions WHERE topic = ?1 AND partition = ?2";
        let mut query = database.connection().prepare(query)?;
        let row = query.query_row(key, |row| {
            Ok((offset(row.get(0)?), row.get::<_, Vec<u8>>(1)?))
        });
        let Some((up_to, state)) = row.optional()? else {
            return Ok(None);
        };
        let Some(mut table) = TransactionTable::decode(&state, up_to) else {
            return Ok(Some(TransactionTable::default()));
        };
        let query = "SELECT producer, first, marker FROM aborted WHERE topic = ?1 AND partition = ?2 ORDER BY marker";
        let mut query = database.connection().prepare(query)?;
        let mut rows = query.query(key)?;
        while let Some(row) = rows.next()? {
            table.insert_aborted(AbortedRange {
                producer: ProducerId(row.get::<_, i64>(0)?.cast_unsigned()),
                first: offset(row.get(1)?),
                marker: offset(row.get(2)?),
            });
        }
        Ok(Some(table))
    }

    /// Skips partitions that were dropped concurrently, to leave no orphaned rows.
    pub fn save_transactions(&self, saved: &[SavedTransactions]) -> rusqlite::Result<()> {
        self.change(|change| {
            let mut replace = change.prepare(
                "INSERT OR REPLACE INTO transactions (topic, partition, up_to, state) SELECT ?1, ?2, ?3, ?4 \
                 WHERE EXISTS (SELECT 1 FROM held WHERE topic = ?1 AND partition = ?2)",
            )?;
            let mut delete = change
                .prepare("DELETE FROM aborted WHERE topic = ?1 AND partition = ?2 AND marker >= ?3 AND marker < ?4")?;
            let mut insert = change.prepare("INSERT OR REPLACE INTO aborted VALUES (?1, ?2, ?3, ?4, ?5)")?;
            for one in saved {
                let (topic, index) = (one.partition.topic.as_bytes(), one.partition.index.0);
                if replace.execute(params![topic, index, one.up_to.to_wire(), one.state])? == 0 {
                    continue;
                }
                delete.execute(params![topic, index, 0, one.kept.0.max(one.compacted).to_wire()])?;
                delete.execute(params![topic, index, one.kept.1.to_wire(), i64::MAX])?;
                for it in &one.aborted {
                    let (marker, first) = (it.marker.to_wire(), it.first.to_wire());
                    insert.execute(params![topic, index, marker, it.producer.0.cast_signed(), first])?;
                }
            }
            Ok(())
        })
    }
}
