//! Changes other than appends, each in a transaction of its own.

use std::ops::Range;

use model::{Offset, PartitionId};
use rusqlite::Connection;

use super::Fault;
use super::growth::Growth;
use super::schema::{VERSION_OF_GAPS, insert_batch, save_partition};
use super::state::{Partition, Shared};
use crate::{Frame, PartitionSettings};

/// A change of the set of partitions or of their bounds.
#[derive(Debug)]
pub(super) enum Change {
    /// Make partitions, or give them other settings.
    Create {
        partitions: Vec<PartitionId>,
        settings: PartitionSettings,
    },
    /// Remove partitions.
    Drop(Vec<PartitionId>),
    /// Move first offsets forward.
    MoveStarts(Vec<Move>),
    /// Let a partition end here.
    SetEnd { partition: PartitionId, end: Offset },
    /// Put these batches in the place of all that hold these offsets.
    Replace {
        partition: PartitionId,
        offsets: Range<Offset>,
        batches: Vec<Frame>,
    },
    /// Put batches back, in place of whatever is there.
    Restore {
        partition: PartitionId,
        batches: Vec<Frame>,
    },
}

/// A partition's first offset, moved. Names the key too: the partition may be dropped and made
/// again while the change waits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Move {
    pub(super) partition: PartitionId,
    pub(super) key: i64,
    pub(super) start: Offset,
}

/// Makes a change durable, then visible. Gives the keys of partitions that may now hold rows to
/// remove.
pub(super) fn apply(
    connection: &Connection,
    growth: &Growth,
    shared: &Shared,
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
        } => replace(connection, growth, shared, *partition, (offsets, batches)),
        Change::Restore { partition, batches } => {
            restore(connection, growth, shared, *partition, batches).map(|()| Vec::new())
        }
    }
}

fn create(
    connection: &Connection,
    shared: &Shared,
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
        // One that exists may have taken batches meanwhile: its bounds are not to be touched.
        state.partitions.entry(id).or_insert(partition).settings = settings;
    }
    Ok(())
}

/// Only the rows of the partitions go now; their batches are purged in pieces.
fn forget(
    connection: &Connection,
    shared: &Shared,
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
    shared: &Shared,
    moves: &[Move],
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

/// What lies behind the new end goes at once, and everything, if the new end is elsewhere, in pieces: the
/// partition gets another key for that.
fn set_end(
    connection: &Connection,
    shared: &Shared,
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
    growth: &Growth,
    shared: &Shared,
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
    }
    growth.allow(&transaction)?;
    transaction.commit()?;
    Ok(())
}

/// Gives the key of a partition that may have got rows below its start.
fn replace(
    connection: &Connection,
    growth: &Growth,
    shared: &Shared,
    id: PartitionId,
    (offsets, batches): (&Range<Offset>, &[Frame]),
) -> Result<Vec<i64>, Fault> {
    let Some(partition) = shared.lock().partitions.get(&id).copied() else {
        return Ok(Vec::new());
    };
    if partition.end < offsets.end {
        // It has been cut meanwhile.
        return Ok(Vec::new());
    }
    let transaction = connection.unchecked_transaction()?;
    let mut delete = transaction
        .prepare_cached("DELETE FROM batches WHERE partition = ?1 AND base >= ?2 AND base < ?3")?;
    let (start, end) = (offsets.start.to_wire(), offsets.end.to_wire());
    delete.execute((partition.key, start, end))?;
    drop(delete);
    for batch in batches {
        insert_batch(&transaction, partition.key, batch)?;
    }
    transaction.pragma_update(None, "user_version", VERSION_OF_GAPS)?;
    growth.allow(&transaction)?;
    transaction.commit()?;
    Ok(vec![partition.key])
}

/// The partition that a move is for, when it is still there and the move still a move forward.
fn current(shared: &Shared, change: &Move) -> Option<Partition> {
    let partition = shared.lock().partitions.get(&change.partition).copied()?;
    (partition.key == change.key && partition.start < change.start).then_some(partition)
}
