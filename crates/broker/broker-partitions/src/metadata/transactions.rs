//! The tables `transactions`, `aborted` and `hidden`: the snapshot of each partition's transactions.

use std::ops::Range;

use model::{Offset, PartitionId, ProducerId};
use rusqlite::{Connection, OptionalExtension as _, params};

use super::MetadataDb;
use crate::transaction_table::{AbortedRange, HiddenRunBlock, SavedTransactions, TransactionTable};

impl MetadataDb {
    /// Returns `None` if the partition has never had a transaction, and an empty table if its snapshot is unusable.
    pub fn transactions(&self, id: PartitionId) -> rusqlite::Result<Option<TransactionTable>> {
        let database = self.database.lock();
        let key = (id.topic.as_bytes(), id.index.0);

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

        let saved = &mut table.hidden.saved;
        visit_blocks(database.connection(), id, Offset::ZERO..up_to, |block| {
            saved.count += block.count;
            saved.end = saved.end.max(block.end);
        })?;

        Ok(Some(table))
    }

    /// Counts the hidden offsets (those without a message) at or after each of `offsets`. Uses the blocks that were
    /// saved with the snapshot at `up_to`.
    pub fn count_hidden(
        &self,
        id: PartitionId,
        up_to: Offset,
        offsets: Vec<Offset>,
    ) -> rusqlite::Result<Vec<(Offset, u64)>> {
        let lowest = offsets.iter().copied().min().unwrap_or(up_to);
        let mut counts = Vec::from_iter(offsets.into_iter().map(|at| (at, 0)));
        let database = self.database.lock();
        visit_blocks(database.connection(), id, lowest..up_to, |block| {
            for (at, count) in &mut counts {
                *count += block.count_from(*at);
            }
        })?;
        Ok(counts)
    }

    /// Saves snapshots. Skips partitions that were dropped concurrently, to leave no orphaned rows.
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
                let topic = one.partition.topic.as_bytes();
                let index = one.partition.index.0;
                if replace.execute(params![topic, index, one.up_to.to_wire(), one.state])? == 0 {
                    continue;
                }

                delete.execute(params![topic, index, 0, one.kept.0.max(one.compacted).to_wire()])?;
                delete.execute(params![topic, index, one.kept.1.to_wire(), i64::MAX])?;
                for it in &one.aborted {
                    let marker = it.marker.to_wire();
                    let first = it.first.to_wire();
                    insert.execute(params![topic, index, marker, it.producer.0.cast_signed(), first])?;
                }

                save_blocks(change, one)?;
            }
            Ok(())
        })
    }
}

fn save_blocks(database: &Connection, saved: &SavedTransactions) -> rusqlite::Result<()> {
    let id = saved.partition;
    let (start, saved_until) = saved.kept;
    let topic = id.topic.as_bytes();
    let index = id.index.0;

    let mut delete = database.prepare("DELETE FROM hidden WHERE topic = ?1 AND partition = ?2 AND formed_at >= ?3 AND formed_at < ?4")?;
    delete.execute(params![topic, index, 0, start.to_wire()])?;
    delete.execute(params![topic, index, saved_until.to_wire(), i64::MAX])?;

    // Merge the blocks in the compacted part of the log into one, which keeps only the number of hidden offsets and not
    // their positions. Compaction also removes records there, so no count of messages would be exact anyway.
    let mut joined = None;
    visit_blocks(database, id, start..saved.compacted, |block| {
        joined = joined
            .take()
            .into_iter()
            .chain([block])
            .reduce(HiddenRunBlock::joined);
    })?;
    delete.execute(params![topic, index, 0, saved.compacted.to_wire()])?;

    for it in joined.iter().chain(&saved.blocks) {
        let formed_at = it.formed_at.to_wire();
        let first = it.first.to_wire();
        let end = it.end.to_wire();
        let count = it.count.cast_signed();
        let row = params![topic, index, formed_at, first, end, count, it.runs];
        let insert = "INSERT OR REPLACE INTO hidden VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
        database.execute(insert, row)?;
    }
    Ok(())
}

/// Calls `visit` with each saved block of hidden offsets whose `formed_at` lies in `formed`.
fn visit_blocks(
    database: &Connection,
    id: PartitionId,
    formed: Range<Offset>,
    mut visit: impl FnMut(HiddenRunBlock),
) -> rusqlite::Result<()> {
    if formed.is_empty() {
        return Ok(());
    }
    let mut query = database.prepare(
        "SELECT formed_at, first, end_offset, count, runs FROM hidden \
         WHERE topic = ?1 AND partition = ?2 AND formed_at >= ?3 AND formed_at < ?4",
    )?;
    let mut rows = query.query(params![
        id.topic.as_bytes(),
        id.index.0,
        formed.start.to_wire(),
        formed.end.to_wire()
    ])?;
    while let Some(row) = rows.next()? {
        visit(HiddenRunBlock {
            formed_at: offset(row.get(0)?),
            first: offset(row.get(1)?),
            end: offset(row.get(2)?),
            count: row.get::<_, i64>(3)?.cast_unsigned(),
            runs: row.get(4)?,
        });
    }
    Ok(())
}

fn offset(value: i64) -> Offset {
    Offset::from_wire(value).unwrap_or_default()
}
