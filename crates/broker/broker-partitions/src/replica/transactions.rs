//! The transactions in a replica's log: which are open, which were aborted, and how far readers may go.
//!
//! Every replica derives its [`TransactionTable`] from its own log. Committed reads end at the *last stable offset*: the first
//! offset of the oldest transaction whose marker is not committed, or else the high watermark. The leader also
//! [admits](admission) transactions, and appends their [markers](marking).
//!
//! A replica that has never had a transaction has none of this state. Its only overhead is one atomic load per read or
//! append.

mod admission;
mod compaction;
mod marking;
mod recovery;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use broker_api::{Isolation, Watermarks};
use memory::PoolShare;
use model::{Offset, ProducerId};
use parking_lot::Mutex;
use wire::{Batch, BatchHeader};

use self::admission::TransactionAdmissions;
pub use self::admission::{AdmissionPermit, AdmissionTicket};
pub use self::compaction::OutcomePin;
use super::Replica;
use crate::log_reader::BatchVisibility;
use crate::transaction_table::{OpenTransaction, TransactionTable};

#[derive(Debug)]
pub(super) struct Transactions {
    state: Mutex<State>,
    rewrites: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct State {
    table: TransactionTable,
    admissions: TransactionAdmissions,
    memory: PoolShare,
    /// Counts the readers that have read batches, but not filtered them yet. Each of them holds a clone.
    pins: Arc<()>,
    /// Only records before this offset may have caused compaction to remove older records of their keys.
    superseding_end: Offset,
}

impl Replica {
    /// Begins to track transactions, unless the replica already does. `hark.db` must have a snapshot to replay from.
    pub fn track_transactions(&self, table: TransactionTable, mut memory: PoolShare) {
        memory.set(table.bytes());
        let state = State {
            superseding_end: table.held_from().unwrap_or_else(|| self.synced_end()),
            table,
            admissions: TransactionAdmissions::default(),
            memory,
            pins: Arc::default(),
        };
        let _tracked = self.transactions.set(Box::new(Transactions {
            state: Mutex::new(state),
            rewrites: tokio::sync::Mutex::default(),
        }));
    }

    pub fn has_transactions(&self) -> bool {
        self.transactions.get().is_some()
    }

    /// Returns the last stable offset.
    pub fn stable_end(&self) -> Offset {
        let end = self.end();
        let held = self.with_transactions(|it| it.table.held_from()).flatten();
        held.map_or(end, |first| first.max(self.start()).min(end))
    }

    /// Returns the last stable offset and the high watermark, or `None` if the replica has never had a transaction.
    pub fn watermarks(&self) -> Option<Watermarks> {
        self.has_transactions().then(|| Watermarks {
            stable: self.stable_end(),
            high: self.end(),
        })
    }

    /// Returns the offset at which a read ends.
    pub fn visible_end(&self, isolation: Isolation) -> Offset {
        let end = match isolation {
            Isolation::Committed => self.stable_end(),
            Isolation::Uncommitted => self.end(),
        };
        let final_end = Offset::new(self.origin.final_end.load(SeqCst));
        final_end.map_or(end, |it| end.min(self.start().max(it)))
    }

    /// Returns true if a batch below the high watermark belongs to a transaction that is not known to be committed. The
    /// caller must have [pinned the outcomes](Self::pin_outcomes) before it read the batch.
    #[inline]
    pub fn withholds(&self, header: &BatchHeader) -> bool {
        header.is_transactional
            && self.with_transactions(|it| it.table.withholds(header)) == Some(true)
    }

    /// Like [`Self::withholds`], but false while the batch's transaction has no known outcome.
    pub fn is_aborted(&self, header: &BatchHeader) -> bool {
        header.is_transactional
            && self.with_transactions(|it| it.table.is_aborted(header)) == Some(true)
    }

    /// Returns true if a committed read delivers the records of a batch.
    pub fn delivers(&self, header: &BatchHeader) -> bool {
        BatchVisibility::Published.includes(header) && !self.withholds(header)
    }

    /// Returns the offset before which all markers are known. Also returns the producer and the first offset of each
    /// transaction that has no marker before that offset.
    pub fn undecided_transactions(&self) -> (Offset, Vec<(ProducerId, Offset)>) {
        let end = self.end();
        let undecided = self.with_transactions(|State { table, .. }| {
            let firsts = table.undecided().map(|(producer, it)| (producer, it.first));
            (
                table.damage.map_or(table.settled, |it| it.stable_end),
                firsts.collect(),
            )
        });
        undecided.unwrap_or((end, Vec::new()))
    }

    /// Returns the transactions without a marker, by producer.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        let open = self.with_transactions(|it| it.table.open().collect());
        open.unwrap_or_default()
    }

    /// Returns the ranges of offsets that have no message for committed readers. All but the last
    /// [`BLOCK_RUNS`](crate::transaction_table::BLOCK_RUNS) ranges may be merged into a single one with the same total length.
    pub fn offsets_without_messages(&self) -> Vec<(Offset, Offset)> {
        let mut ranges = self.origin.skipped.ranges();
        self.with_transactions(|it| {
            let hidden = &it.table.hidden;
            ranges.extend(hidden.ranges(&[(self.start(), hidden.saved.count)]));
        });
        ranges
    }

    /// Like [`Self::offsets_without_messages`], but exact when the ranges are summed from one of the offsets in
    /// `counted`.
    ///
    /// `counted` pairs each of those offsets with its [count](crate::metadata::MetadataDb::count_hidden) from the
    /// current snapshot in `hark.db`.
    pub fn offsets_without_messages_from(
        &self,
        counted: &[(Offset, u64)],
    ) -> Vec<(Offset, Offset)> {
        let mut ranges = self.origin.skipped.ranges();
        self.with_transactions(|it| ranges.extend(it.table.hidden.ranges(counted)));
        ranges
    }

    /// Returns the number of offsets in a range that [have no message](Self::offsets_without_messages).
    pub fn count_without_messages(&self, offsets: &Range<Offset>) -> u64 {
        let ranges = self.offsets_without_messages().into_iter();
        let shared =
            ranges.map(|(start, end)| end.min(offsets.end).since(start.max(offsets.start)));
        shared.sum::<u64>().min(offsets.end.since(offsets.start))
    }

    /// Adds a batch to the transaction table. Call it before passing the batch to the store, because the high watermark
    /// may move past the batch at any time after that.
    pub(super) fn note_in_transactions(&self, batch: &Batch) {
        let header = batch.header();
        if header.is_transactional || header.is_control {
            self.with_transactions(|it| it.record(batch));
        }
    }

    pub(super) fn roll_back_transactions(&self, end: Offset) {
        self.with_transactions(|it| it.table.roll_back(end));
    }

    pub(super) fn forget_transactions_before(&self, start: Offset) {
        self.with_transactions(|it| it.table.forget_before(start));
    }

    /// Returns the offset of the first marker that is not known to be committed.
    pub(super) fn first_uncommitted_marker(&self) -> Option<Offset> {
        self.with_transactions(|it| it.table.first_uncommitted_marker())?
    }

    /// Runs `work` on the state, after applying the markers that were committed since the last time.
    fn with_transactions<T>(&self, work: impl FnOnce(&mut State) -> T) -> Option<T> {
        let state = &mut *self.transactions.get()?.state.lock();
        state.table.settle(self.end());
        let result = work(state);
        state.memory.set(state.table.bytes());
        Some(result)
    }
}

impl State {
    fn record(&mut self, batch: &Batch) {
        self.table.record(batch);
        if let Some(producer) = batch.header().transactional_producer()
            && let Some(permit) = self
                .admissions
                .take_permit(producer.id, batch.header().leader_epoch)
        {
            self.table.set_serial(producer.id, permit.serial);
        }
    }
}
