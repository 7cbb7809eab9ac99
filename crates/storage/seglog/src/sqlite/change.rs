//! Changes other than appends, each in a transaction of its own.

use std::ops::Range;

use model::{Offset, PartitionId};
use rusqlite::Connection;

use super::growth::Preallocator;
use super::schema::{VERSION_OF_GAPS, end_of_rows, insert_batch, save_partition};
use super::state::{Partition, SharedState};
use super::{Fault, ends};
use crate::{Frame, PartitionSettings};

#[derive(Debug)]
pub(super) enum Change {
    /// Creates partitions, or updates their settings.
    Create {
        partitions: Vec<PartitionId>,
        settings: PartitionSettings,
    },
    Drop(Vec<PartitionId>),
    MoveStarts(Vec<NewStart>),
    SetEnd {
        partition: PartitionId,
        end: Offset,
    },
    /// Replaces the batches in `offsets` with their compacted version.
    Replace {
        partition: PartitionId,
        offsets: Range<Offset>,
        batches: Vec<Frame>,
    },
    /// Overwrites damaged batches with data from another replica.
    Restore {
        partition: PartitionId,
        batches: Vec<Frame>,
    },
}

/// A new log start offset. It includes the row key, because the partition may be dropped and recreated while the change
/// is queued.
#[derive(Debug, Clone, Copy)]
pub(super) struct NewStart {
    pub(super) partition: PartitionId,
    pub(super) key: i64,
    pub(super) start: Offset,
}

/// Commits a change, then makes it visible. Returns the row keys of the partitions that may now have obsolete batches
/// to delete.
pub(super) fn apply(
    connection: &Connection,
    growth: &Preallocator,
    shared: &SharedState,
    change: &Change,
) -> Result<Vec<i64>, Fault> {
    match change {
        Change::Create {
            partitions,
            settings,
        } => create(connection, shared, partitions, *settings).map(|()| Vec::new()),
        Change::Drop(partitions) => forget(connection, shared, partitions),
        Change::MoveStarts(moves) => move_starts(connection, shared, moves),
        Change::SetEnd { partition, end } => set_end(connection, shared, *partition, *end),
        Change::Replace {
            partition,
            offsets,
            batches,
        } => replace(connection, growth, shared, *partition, offsets, batches),
        Change::Restore { partition, batches } => {
            restore(connection, growth, shared, *partition, batches).map(|()| Vec::new())
        }
    }
}

fn create(
    connection: &Connection,
    shared: &SharedState,
    ids: &[PartitionId],
    settings: PartitionSettings,
) -> Result<(), Fault> {
    let mut made = Vec::with_capacity(ids.len());
    let transaction = connection.unchecked_transaction()?;
    for id in ids {
        let known = shared.lock().partitions.get(id).copied();
        let mut partition = known.unwrap_or_else(|| Partition::new(0, settings, Offset::ZERO));
        partition.settings = settings;
        partition.key = save_partition(&transaction, *id, &partition)?;
        made.push((*id, partition));
    }
    transaction.commit()?;
    let mut state = shared.lock();
    for (id, partition) in made {
        // An existing partition may have queued appends by now, so update only its settings.
        state.partitions.entry(id).or_insert(partition).settings = settings;
    }
    Ok(())
}

/// Drops partitions by deleting their rows from the `partitions` table. Their batches are purged incrementally
/// afterwards.
fn forget(
    connection: &Connection,
    shared: &SharedState,
    ids: &[PartitionId],
) -> Result<Vec<i64>, Fault> {
    let keys: Vec<i64> = {
        let state = shared.lock();
        ids.iter()
            .filter_map(|id| Some(state.partitions.get(id)?.key))
            .collect()
    };
    if let Err(fault) = delete_rows(connection, &keys) {
        shared.lock().mark(ids, false);
        return Err(fault);
    }
    let mut state = shared.lock();
    for id in ids {
        state.partitions.remove(id);
    }
    Ok(keys)
}

fn delete_rows(connection: &Connection, keys: &[i64]) -> Result<(), Fault> {
    let transaction = connection.unchecked_transaction()?;
    for key in keys {
        delete_row(&transaction, *key)?;
    }
    Ok(transaction.commit()?)
}

fn delete_row(connection: &Connection, key: i64) -> Result<(), Fault> {
    let mut delete = connection.prepare_cached("DELETE FROM partitions WHERE key = ?1")?;
    delete.execute([key])?;
    Ok(())
}

fn move_starts(
    connection: &Connection,
    shared: &SharedState,
    moves: &[NewStart],
) -> Result<Vec<i64>, Fault> {
    let mut moved = Vec::with_capacity(moves.len());
    let transaction = connection.unchecked_transaction()?;
    for change in moves {
        if let Some(mut partition) = current(shared, change) {
            partition.start = change.start;
            save_partition(&transaction, change.partition, &partition)?;
            moved.push(change);
        }
    }
    transaction.commit()?;
    let mut state = shared.lock();
    for change in &moved {
        if let Some(partition) = state.partitions.get_mut(&change.partition) {
            partition.start = change.start;
        }
    }
    Ok(moved.iter().map(|change| change.key).collect())
}

/// Deletes the batches from `end` on. If `end` is outside the bounds, the partition gets a new row key instead, and all
/// its old batches are purged incrementally.
fn set_end(
    connection: &Connection,
    shared: &SharedState,
    id: PartitionId,
    end: Offset,
) -> Result<Vec<i64>, Fault> {
    let Some(before) = shared.lock().partitions.get(&id).copied() else {
        return Ok(Vec::new());
    };

    let transaction = connection.unchecked_transaction()?;
    let mut after = before;
    if before.start <= end && end <= before.end {
        let mut delete = transaction
            .prepare_cached("DELETE FROM batches WHERE partition = ?1 AND base >= ?2")?;
        delete.execute((before.key, end.to_wire()))?;
        ends::set(
            &transaction,
            before.key,
            end_of_rows(&transaction, &before)?,
        )?;
    } else {
        delete_row(&transaction, before.key)?;
        after.start = end;
        after.key = save_partition(&transaction, id, &after)?;
    }
    transaction.commit()?;

    after.set_end(end);
    shared.lock().partitions.insert(id, after);
    Ok(if after.key == before.key {
        Vec::new()
    } else {
        vec![before.key]
    })
}

fn restore(
    connection: &Connection,
    growth: &Preallocator,
    shared: &SharedState,
    id: PartitionId,
    batches: &[Frame],
) -> Result<(), Fault> {
    let Some(key) = shared.lock().partitions.get(&id).map(|it| it.key) else {
        return Ok(());
    };
    let transaction = connection.unchecked_transaction()?;
    for batch in batches {
        let head = batch.head();
        let mut delete = transaction.prepare_cached(
            "DELETE FROM batches WHERE partition = ?1 AND base BETWEEN ?2 AND ?3",
        )?;
        delete.execute((key, head.base_offset.to_wire(), head.last_offset.to_wire()))?;
        drop(delete);
        insert_batch(&transaction, key, batch)?;
        ends::raise(&transaction, key, head.last_offset.saturating_add(1))?;
    }
    growth.allow(&transaction)?;
    transaction.commit()?;
    Ok(())
}

/// Replaces compacted batches. Returns the partition's row key for purging, because the new rows may lie below its
/// start offset.
fn replace(
    connection: &Connection,
    growth: &Preallocator,
    shared: &SharedState,
    id: PartitionId,
    offsets: &Range<Offset>,
    batches: &[Frame],
) -> Result<Vec<i64>, Fault> {
    let Some(partition) = shared.lock().partitions.get(&id).copied() else {
        return Ok(Vec::new());
    };
    if partition.end < offsets.end {
        // The partition was truncated during the compaction, so discard the result.
        return Ok(Vec::new());
    }

    let transaction = connection.unchecked_transaction()?;
    let mut delete = transaction
        .prepare_cached("DELETE FROM batches WHERE partition = ?1 AND base >= ?2 AND base < ?3")?;
    let start = offsets.start.to_wire();
    let end = offsets.end.to_wire();
    delete.execute((partition.key, start, end))?;
    drop(delete);

    for batch in batches {
        insert_batch(&transaction, partition.key, batch)?;
    }
    ends::raise(
        &transaction,
        partition.key,
        end_of_rows(&transaction, &partition)?,
    )?;

    transaction.pragma_update(None, "user_version", VERSION_OF_GAPS)?;
    growth.allow(&transaction)?;
    transaction.commit()?;
    Ok(vec![partition.key])
}

/// Returns the partition that `change` refers to, if it still exists and the change still advances its start offset.
fn current(shared: &SharedState, change: &NewStart) -> Option<Partition> {
    let partition = shared.lock().partitions.get(&change.partition).copied()?;
    (partition.key == change.key && partition.start < change.start).then_some(partition)
}
