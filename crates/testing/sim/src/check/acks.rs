//! Checks acks against the disk's operation log: the data (S1) and file name (S6) are durable, and no I/O failed (S4).

use std::io::ErrorKind;

use simdisk::{Op, OpKind};
use sorted::SortedMap;

use super::{S1, S4, S6, Violation, ensure};
use crate::batch::MARK;
use crate::engine;
use crate::history::{Entry, History};

/// The write that carried a batch and the sync that made it durable.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriteAndSync {
    write: u64,
    sync: Option<u64>,
    inode: u64,
}

/// For each batch id, the writes that contained the whole batch.
type Writes = SortedMap<u64, Vec<WriteAndSync>>;

/// Checks S1: before every ack, the whole batch was written to a file, and the next sync of that file succeeded.
pub(crate) fn s1_acked_bytes_were_synced(
    writes: &Writes,
    history: &History,
) -> Result<(), Violation> {
    for ack in &history.acks {
        let synced = writes.get(&ack.entry).into_iter().flatten();
        let before = |sync: Option<u64>| sync.is_some_and(|sync| sync < ack.op_count);
        ensure(synced.clone().any(|cover| before(cover.sync)), S1, || {
            let seen = Vec::from_iter(synced.clone().map(|it| (it.write, it.sync)));
            format!(
                "append {} was acked at operation {} without a sync of its bytes; (write, sync): {seen:?}",
                ack.entry, ack.op_count
            )
        })?;
    }
    Ok(())
}

/// Checks S4 on the `ops` of one process: nothing is acked after a failed write or sync, and a file whose sync failed
/// is not synced again. Index files are exempt because they can be rebuilt.
pub(crate) fn s4_a_failed_write_or_sync_stops_the_store(
    ops: &[Op],
    history: &History,
) -> Result<(), Violation> {
    let Some(failed) = ops.iter().find(|op| is_fatal(op)) else {
        return Ok(());
    };
    let later = ops.iter().filter(|op| op.number > failed.number);
    let mut syncs = later.filter(|op| op.kind == OpKind::Sync && op.inode == failed.inode);
    let again = syncs.next().filter(|_| failed.kind == OpKind::Sync);
    ensure(again.is_none(), S4, || {
        format!("{failed}, and then synced again: {again:?}")
    })?;
    let acked = history
        .acks
        .iter()
        .find(|ack| ack.op_count > failed.number + 1);
    ensure(acked.is_none(), S4, || {
        format!("{failed}, and later an ack: {acked:?}")
    })
}

fn is_fatal(op: &Op) -> bool {
    let hardware = op.error.is_some_and(|kind| kind != ErrorKind::StorageFull);
    let data = matches!(op.kind, OpKind::Sync | OpKind::SyncDir | OpKind::Write);
    hardware && data && !engine::is_index(&op.path)
}

/// Checks S6: when a record is acked, its file's directory entry is durable.
pub(crate) fn s6_acked_files_have_durable_names(
    ops: &[Op],
    writes: &Writes,
    history: &History,
) -> Result<(), Violation> {
    let named = durable_names(ops);
    for ack in &history.acks {
        let reachable = |cover: &WriteAndSync| {
            // A file that was created before the operation log began already has a durable name.
            named
                .get(&cover.inode)
                .is_none_or(|at| at.is_some_and(|at| at < ack.op_count))
        };
        let mut files = writes.get(&ack.entry).into_iter().flatten();
        ensure(files.any(reachable), S6, || {
            format!(
                "append {} was acked in a file whose name was not synced",
                ack.entry
            )
        })?;
    }
    Ok(())
}

/// Finds the writes of each batch, each with the file's next sync. A write whose next sync failed never counts as durable.
pub(crate) fn writes_of_batches(ops: &[Op], history: &History) -> Writes {
    let entries = history.partitions.iter().flat_map(|it| &it.entries);
    let entries: SortedMap<u64, &Entry> = entries.map(|entry| (entry.id, entry)).collect();
    let mut writes = Writes::new();
    // Iterate backwards, so that each file's next sync is known at each write.
    let mut next_syncs: SortedMap<u64, &Op> = SortedMap::new();
    for op in ops.iter().rev() {
        let next_sync = next_syncs.get(&op.inode).copied();
        if op.kind == OpKind::Sync {
            next_syncs.insert(op.inode, op);
        } else if op.kind == OpKind::Write && op.ok() && next_sync.is_none_or(Op::ok) {
            let write = WriteAndSync {
                write: op.number,
                sync: next_sync.map(|sync| sync.number),
                inode: op.inode,
            };
            for id in whole_batches(&op.data, &entries) {
                writes.entry(id).or_default().push(write);
            }
        }
    }
    writes
}

/// Returns the ids of the entries whose batches are fully contained in `data`.
fn whole_batches(data: &[u8], entries: &SortedMap<u64, &Entry>) -> Vec<u64> {
    let mut found = Vec::new();
    for at in marks(data) {
        let Some(id) = id_at(data, at) else { continue };
        let Some(entry) = entries.get(&id).filter(|_| !found.contains(&id)) else {
            continue;
        };
        let bytes = entry.batch.bytes();
        let whole = marks(bytes)
            .next()
            .and_then(|offset| at.checked_sub(offset))
            .and_then(|from| data.get(from..from + bytes.len()));
        if whole == Some(bytes) {
            found.push(id);
        }
    }
    found
}

fn marks(data: &[u8]) -> impl Iterator<Item = usize> {
    (0..data.len()).filter(|at| data[*at] == MARK[0] && data[*at..].starts_with(MARK))
}

fn id_at(data: &[u8], mark: usize) -> Option<u64> {
    let id = data[mark + MARK.len()..].first_chunk()?;
    Some(u64::from_be_bytes(*id))
}

/// Maps the inode of each file created in `ops` to the directory sync that made its name durable, if any.
fn durable_names(ops: &[Op]) -> SortedMap<u64, Option<u64>> {
    let mut named: SortedMap<u64, Option<u64>> = SortedMap::new();
    let mut open: Vec<(u64, &str)> = Vec::new();
    for op in ops.iter().filter(|op| op.ok()) {
        match op.kind {
            OpKind::Create => open.push((op.inode, parent(&op.path))),
            OpKind::Rename => {
                open.retain(|(inode, _)| *inode != op.inode);
                open.push((op.inode, parent(op.to.as_deref().unwrap_or_default())));
            }
            OpKind::SyncDir => {
                for (inode, _) in open.extract_if(.., |(_, dir)| *dir == &*op.path) {
                    named.insert(inode, Some(op.number));
                }
            }
            _ => {}
        }
    }
    for (inode, _) in open {
        named.entry(inode).or_insert(None);
    }
    named
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}
