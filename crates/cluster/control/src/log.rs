//! The Raft log and vote: cached in memory, and durable before they are acknowledged.
//!
//! Snapshots keep the log at a few thousand entries, so reads never touch the disk.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use wire::codec::Coded;

use crate::codec::{RaftFormat, sealed, unsealed};
use crate::raft_types::{Entry, Position, TypeConfig, Vote};
use crate::runtime::watch;
use crate::writer::Writer;
use crate::{Change, Key, SavedState, StoreError};

/// The maximum time that applying a catalog change waits for its commit index to reach the disk.
const COMMIT_WRITE_TIMEOUT: Duration = Duration::from_millis(500);

/// openraft's log storage. Clones share the state.
#[derive(Debug, Clone)]
pub(crate) struct LogStore {
    cache: Arc<Mutex<LogCache>>,
    pub(crate) writer: Writer,
    /// The number of appends that the writer has finished.
    finished: watch::Sender<u64>,
    /// The last commit index that the writer has finished writing.
    written_commit: watch::Sender<Option<u64>>,
}

#[derive(Debug, Default)]
struct LogCache {
    vote: Option<Vote>,
    committed: Option<Position>,
    /// The last commit index that was not written in time.
    overdue_commit: Option<u64>,
    purged: Option<Position>,
    entries: BTreeMap<u64, Entry>,
    /// The number of appends submitted to the writer.
    submitted: u64,
}

impl LogStore {
    pub(crate) fn new(saved: &SavedState, writer: Writer) -> Result<Self, StoreError> {
        let cache = LogCache {
            vote: read(saved, Key::Vote)?,
            committed: read(saved, Key::Committed)?.flatten(),
            overdue_commit: None,
            purged: read(saved, Key::Purged)?,
            entries: read_entries(saved)?,
            submitted: 0,
        };
        cache.check()?;
        Ok(Self {
            written_commit: watch::Sender::new(cache.committed.map(|it| it.index)),
            cache: Arc::new(Mutex::new(cache)),
            writer,
            finished: watch::Sender::new(0),
        })
    }

    /// Waits until the commit index is on disk, so that a restart without a majority applies the same entries.
    ///
    /// If the disk is full or hangs, only the first call waits until the timeout. Later calls return at once until the
    /// overdue write completes, because the node must keep applying entries to learn of failovers and deletions.
    pub(crate) async fn until_commit_written(&self) {
        if *self.written_commit.borrow() < self.cache.lock().overdue_commit {
            return;
        }
        let index = self.cache.lock().committed.map(|it| it.index);
        let mut written = self.written_commit.subscribe();
        let arrival = written.wait_for(|it| *it >= index);
        if tokio::time::timeout(COMMIT_WRITE_TIMEOUT, arrival)
            .await
            .is_err()
        {
            self.cache.lock().overdue_commit = index;
        }
    }

    /// Returns a future that completes when the appends submitted before this call are durable or have failed.
    pub(crate) fn appends_finished(&self) -> impl Future<Output = ()> {
        let submitted = self.cache.lock().submitted;
        async move {
            let mut finished = self.finished.subscribe();
            let _ = finished.wait_for(|count| *count >= submitted).await;
        }
    }

    async fn write(&self, change: Change) -> io::Result<()> {
        self.writer
            .write(vec![change])
            .await
            .map_err(io::Error::other)
    }
}

impl LogCache {
    fn last(&self) -> Option<Position> {
        let entry = self.entries.last_key_value().map(|(_, entry)| entry.log_id);
        entry.or(self.purged)
    }

    /// Checks that the log has no gaps and starts right after the purged prefix.
    fn check(&self) -> Result<(), StoreError> {
        let first = self.entries.first_key_value().map(|(index, _)| *index);
        let last = self.entries.last_key_value().map(|(index, _)| *index);
        let Some(first) = first else {
            return Ok(());
        };
        let Some(last) = last else {
            return Ok(());
        };
        let has_holes = last - first + 1 != self.entries.len() as u64;
        let begins_at = self.purged.map_or(0, |purged| purged.index + 1);
        if has_holes || first != begins_at {
            let why = format!("log {first}..={last} of {} entries", self.entries.len());
            return Err(StoreError::Damaged(why));
        }
        Ok(())
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let Some(range) = inclusive_bounds(&range) else {
            return Ok(Vec::new());
        };
        let cache = self.cache.lock();
        Ok(cache.entries.range(range).map(|(_, e)| e.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.cache.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let cache = self.cache.lock();
        Ok(LogState {
            last_purged_log_id: cache.purged,
            last_log_id: cache.last(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.cache.lock().vote = Some(*vote);
        self.write(Change::Put(Key::Vote, sealed(vote))).await
    }

    async fn save_committed(&mut self, committed: Option<Position>) -> io::Result<()> {
        self.cache.lock().committed = committed;
        // Do not wait for this write, which would block Raft's main loop. The state machine waits for it instead.
        let written = self.written_commit.clone();
        let done = Box::new(move |_| written.send_replace(committed.map(|it| it.index)));
        let change = Change::Put(Key::Committed, sealed(&committed));
        self.writer.submit(vec![change], done);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<Position>> {
        Ok(self.cache.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        // Submit under the lock, so that appends reach the writer in order.
        let mut cache = self.cache.lock();
        let mut changes = Vec::new();
        for entry in entries {
            changes.push(Change::Append(entry.index(), sealed(&entry)));
            cache.entries.insert(entry.index(), entry);
        }
        cache.submitted += 1;
        let count = cache.submitted;
        let finished = self.finished.clone();
        let done = move |outcome: Result<(), StoreError>| {
            callback.io_completed(outcome.map_err(io::Error::other));
            finished.send_replace(count);
        };
        self.writer.submit(changes, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<Position>) -> io::Result<()> {
        let from = last.map_or(0, |last| last.index + 1);
        self.cache.lock().entries.split_off(&from);
        self.write(Change::TruncateFrom(from)).await
    }

    async fn purge(&mut self, upto: Position) -> io::Result<()> {
        let changes = {
            let mut cache = self.cache.lock();
            cache.purged = Some(upto);
            cache.entries = cache.entries.split_off(&(upto.index + 1));
            vec![
                Change::Put(Key::Purged, sealed(&upto)),
                Change::PurgeTo(upto.index),
            ]
        };
        self.writer.write(changes).await.map_err(io::Error::other)
    }
}

/// Converts to inclusive bounds. Returns `None` for an empty range, on which `BTreeMap::range` may panic.
fn inclusive_bounds(range: &impl RangeBounds<u64>) -> Option<(Bound<u64>, Bound<u64>)> {
    let first = match range.start_bound() {
        Bound::Included(first) => *first,
        Bound::Excluded(before) => before.checked_add(1)?,
        Bound::Unbounded => 0,
    };
    let last = match range.end_bound() {
        Bound::Included(last) => *last,
        Bound::Excluded(after) => after.checked_sub(1)?,
        Bound::Unbounded => u64::MAX,
    };
    (first <= last).then_some((Bound::Included(first), Bound::Included(last)))
}

fn read_entries(saved: &SavedState) -> Result<BTreeMap<u64, Entry>, StoreError> {
    let entries = saved.log.iter().map(|(index, bytes)| {
        let damaged = || StoreError::Damaged(format!("log entry {index}"));
        let entry: Entry = unsealed(bytes.clone()).map_err(|_| damaged())?;
        if entry.index() != *index {
            return Err(damaged());
        }
        Ok((*index, entry))
    });
    entries.collect()
}

fn read<T: Coded<RaftFormat>>(saved: &SavedState, key: Key) -> Result<Option<T>, StoreError> {
    let value = saved.values.get(&key).cloned();
    let damaged = |_| StoreError::Damaged(format!("value '{}'", key.as_str()));
    value.map(unsealed).transpose().map_err(damaged)
}

#[cfg(test)]
mod tests;
