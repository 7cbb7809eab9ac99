//! Takes snapshots of a transaction table, and rebuilds it from a snapshot and the batches after that.
//!
//! `hark.db` has a row for each aborted range and [block of hidden offsets](HiddenRunBlock), and the rest of the table
//! in one value. Integers are big-endian:
//!
//! ```text
//! state  version: u8 (1) · list of open · hidden: list of run
//! open   producer id: u64 · first offset: u64 · epoch: u16 · batches: list of run
//! run    start: u64 · end: u64
//! ```

use model::{Offset, PartitionId, ProducerId};
use seglog::{Bounds, ReadError, Reader as StoreReader};
use sorted::SortedSet;
use wire::codec::Format;
use wire::transaction::Marker;

use super::runs::OffsetRuns;
use super::{AbortedRange, DamagedRange, HiddenRunBlock, OpenTransactionState, TransactionTable};
use crate::log_reader::{BatchVisibility, LogReader};

const VERSION: u8 = 1;
/// The number of markers that can still be rolled back after a replay. A truncation that removes more markers replays
/// the log again.
const UNSETTLED_MAX: usize = 1 << 14;

/// The changes of a table since its last snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedTransactions {
    pub partition: PartitionId,
    /// The committed offset at which the state applies.
    pub up_to: Offset,
    pub state: Vec<u8>,
    /// The start and end of the offsets whose aborted ranges and blocks in `hark.db` stay valid. Saving this snapshot
    /// deletes all others.
    pub kept: (Offset, Offset),
    /// The saved ranges before this offset are obsolete, because compaction has removed their batches.
    pub compacted: Offset,
    pub aborted: Vec<AbortedRange>,
    pub blocks: Vec<HiddenRunBlock>,
}

#[derive(Debug)]
struct SnapshotFormat;

impl Format for SnapshotFormat {
    const NAME: &str = "the table of transactions";
}

wire::coded! { SnapshotFormat:
    struct OpenTransactionState { first, epoch, batches; serial: None }
    struct OffsetRuns { 0 }
}

impl TransactionTable {
    /// Returns the state at the last committed offset that the table knows.
    pub fn snapshot(&self, partition: PartitionId) -> SavedTransactions {
        let mut committed = Self {
            open: self.open.clone(),
            ending: self.ending.clone(),
            ..Self::default()
        };
        committed.roll_back(self.settled);
        let mut state = wire::codec::Writer::<SnapshotFormat>::default();
        state
            .u8(VERSION)
            .put(&Vec::from_iter(committed.open))
            .put(&self.hidden.recent);
        SavedTransactions {
            partition,
            up_to: self.settled,
            state: state.finish(),
            kept: (self.start, self.saved_until),
            compacted: self.compacted,
            aborted: self.unsaved.clone(),
            blocks: self.hidden.unsaved.clone(),
        }
    }

    /// Decodes a snapshot's state. The caller [inserts](Self::insert_aborted) its aborted ranges.
    pub fn decode(state: &[u8], up_to: Offset) -> Option<Self> {
        let from = wire::codec::Reader::<SnapshotFormat>::new(state)
            .version(VERSION)
            .ok()?;
        let (open, hidden): (Vec<(ProducerId, OpenTransactionState)>, _) = from.last().ok()?;
        let mut table = Self::empty_until(up_to);
        table.firsts = open.iter().map(|(_, it)| it.first).collect();
        table.open.extend(open);
        table.open_runs = table.undecided().map(|(_, it)| it.batches.0.len()).sum();
        table.hidden.recent = hidden;
        table.saved_until = up_to;
        Some(table)
    }

    /// Treats the oldest marker or gap as committed if more than [`UNSETTLED_MAX`] are pending, which bounds the memory
    /// of a replay.
    fn settle_oldest(&mut self) {
        let end = if self.ending.len() > UNSETTLED_MAX {
            self.first_uncommitted_marker()
                .map(|at| at.saturating_add(1))
        } else if self.gaps.len() > UNSETTLED_MAX {
            self.gaps.front().map(|(_, end)| *end)
        } else {
            None
        };
        if let Some(end) = end {
            self.settle(end);
            self.hidden.limit_unsaved();
        }
    }

    /// Aborts a producer's open batches that precede the transaction which `marker` ends. They belong to an earlier
    /// transaction, whose own marker is unreadable.
    fn abort_unknown(&mut self, marker: Marker) {
        let open = self.open.get(&marker.producer);
        if let Some(mut open) = open.filter(|it| it.first < marker.first).cloned() {
            open.batches.truncate(marker.first);
            let last = Offset::new(marker.first.get() - 1).unwrap_or_default();
            tracing::error!(from = %open.first, to = %last, "the marker of a transaction is damaged, so its records are withheld");
            let first = open.first;
            self.abort(Marker { first, ..marker }, last, &open.batches);
        }
    }
}

/// Rebuilds the table by replaying the log from a snapshot to its end. Replays the whole log if the snapshot lies
/// outside the log's bounds. Blocks on the disk.
///
/// Damaged records block committed reads until the next replay. If `is_beyond_repair` is set, the damage is skipped
/// instead.
pub fn replay(
    store: &dyn StoreReader,
    id: PartitionId,
    bounds: Bounds,
    snapshot: Option<TransactionTable>,
    is_beyond_repair: bool,
) -> Result<TransactionTable, ReadError> {
    // Retention stops at open transactions, so none began before the log's start.
    let snapshot = snapshot.filter(|it| (bounds.start..=bounds.end).contains(&it.settled));
    let mut table = snapshot.unwrap_or_else(|| TransactionTable::empty_until(bounds.start));
    table.forget_before(bounds.start);

    let mut uncertain = SortedSet::new();
    let offsets = table.settled..bounds.end;
    for batch in LogReader::new(store, id, offsets, BatchVisibility::Stored) {
        match batch {
            Ok(batch) => {
                if let Some(marker) =
                    Marker::read(&batch).filter(|it| uncertain.remove(&it.producer))
                {
                    table.abort_unknown(marker);
                }
                table.record(&batch);
                table.settle_oldest();
            }
            Err(ReadError::Damaged { at, .. }) if is_beyond_repair => {
                // Apply the markers before the damage first, so that the aborted ranges stay in order.
                table.settle(at);
                uncertain.extend(table.open.keys().copied());
            }
            Err(ReadError::Damaged { at, .. }) => {
                let stable_end = table.held_from().map_or(at, |first| first.min(at));
                table.damage.get_or_insert(DamagedRange { at, stable_end });
            }
            Err(error) => return Err(error),
        }
    }

    Ok(table)
}
