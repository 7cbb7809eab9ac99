//! Rebuilds a queue from its records.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use model::Instant;
use sorted::SortedMap;
use wire::Cursor;

use crate::message::Status;
use crate::queue::{ChosenCopies, Cursors, Floors, SupersededLeases};
use crate::record::{Change, Definition};
use crate::{Message, MessageNumber, ParkedRange, Queue, Record, ShareGroupConfig, Totals};

/// Replays the records of one queue in log order.
///
/// If a write is missing because the log is damaged, the later deltas are ignored. The queue then reverts to an earlier
/// state, which may deliver messages again but loses none.
#[derive(Debug, Default)]
pub struct Loader {
    stored: Option<StoredQueue>,
    /// The records read so far of a write that spans several records, until its last record appears.
    parts: Vec<Record>,
    has_gap: bool,
}

#[derive(Debug, Default)]
pub(crate) struct StoredQueue {
    pub(crate) write: u64,
    pub(crate) definition: Definition,
    pub(crate) sharing: Option<ShareGroupConfig>,
    pub(crate) floors: Floors,
    pub(crate) next: MessageNumber,
    pub(crate) totals: Totals,
    pub(crate) cursors: Cursors,
    pub(crate) messages: SortedMap<MessageNumber, (Message, Status)>,
    pub(crate) parked: SortedMap<MessageNumber, ParkedRange>,
    pub(crate) chosen: ChosenCopies,
    pub(crate) superseded: SupersededLeases,
    pub(crate) staged: crate::queue::StagedAcks,
}

impl Loader {
    pub fn apply(&mut self, record: Record) {
        let follows =
            |last: &Record| last.write == record.write && record.part as usize == self.parts.len();
        if !self.parts.last().is_some_and(follows) {
            self.parts.clear();
            if record.part > 0 {
                self.has_gap = true;
                return;
            }
        }

        let write = record.write;
        let is_snapshot = record.is_snapshot;
        let is_last = record.is_last;
        self.parts.push(record);
        if !is_last {
            return;
        }

        let parts = core::mem::take(&mut self.parts);
        if is_snapshot {
            self.stored = Some(StoredQueue::default());
            self.has_gap = false;
        }
        match &mut self.stored {
            Some(stored)
                if is_snapshot || !self.has_gap && write.checked_sub(1) == Some(stored.write) =>
            {
                stored.write = write;
                let changes = parts.into_iter().flat_map(|part| part.changes);
                changes.for_each(|change| stored.apply(change));
            }
            _ => self.has_gap = true,
        }
    }

    pub(crate) fn into_stored(self) -> Option<StoredQueue> {
        self.stored.filter(|_| !self.has_gap)
    }

    /// Starts the queue, or returns `None` if the records held no snapshot. If writes are missing, the queue gets the new id
    /// `random`, so that leases from those writes cannot be mistaken for new ones.
    pub fn start(self, now: Instant, random: u64) -> Option<Queue> {
        let mut stored = self.stored?;
        if self.has_gap {
            stored.definition.id = random;
        }
        Some(Queue::restored(now, stored, self.has_gap))
    }
}

impl StoredQueue {
    fn apply(&mut self, change: Change) {
        match change {
            Change::Definition(definition) => self.definition = Arc::unwrap_or_clone(definition),
            Change::Sharing(sharing) => self.sharing = Some(Arc::unwrap_or_clone(sharing)),
            Change::MaxLocks(max) => self
                .sharing
                .iter_mut()
                .for_each(|it| it.max_locks = Some(max)),
            Change::Floor(partition, offset) => drop(self.floors.insert(partition, offset)),
            Change::Counters { next, totals } => (self.next, self.totals) = (next, totals),
            Change::Opened(number, message) => {
                self.messages.insert(number, (message, Status::default()));
            }
            Change::Status(number, status) => {
                self.staged.remove(&number);
                if let Some((_, stored)) = self.messages.get_mut(&number) {
                    *stored = status;
                }
            }
            Change::Closed(number) => {
                drop((self.messages.remove(&number), self.staged.remove(&number)));
            }
            Change::OpenedRun(run) => {
                for (number, message) in run.messages() {
                    self.messages.insert(number, (message, Status::default()));
                }
            }
            Change::StatusRun(run, status, gateway) => {
                let status = status.with_gateway(gateway);
                remove_range(&mut self.staged, run.numbers());
                for (_, (_, stored)) in self.messages.range_mut(run.numbers()) {
                    stored.clone_from(&status);
                }
            }
            Change::ClosedRun(run) => {
                remove_range(&mut self.staged, run.numbers());
                remove_range(&mut self.messages, run.numbers());
            }
            Change::Staged(number, transaction) => drop(self.staged.insert(number, transaction)),
            Change::Superseded(number, serial) => self.superseded.insert(number, serial),
            Change::Parked(number, Some(range)) => drop(self.parked.insert(number, range)),
            Change::Parked(number, None) => drop(self.parked.remove(&number)),
            Change::Chosen(partition, offset) => drop(self.chosen.insert((partition, offset))),
            Change::Topic(source, topic) => *self.cursors.of_mut(source) = Cursor::new(topic, []),
            Change::Position(source, partition, offset) => {
                self.cursors.of_mut(source).set(partition, offset);
            }
        }
    }
}

fn remove_range<V>(map: &mut SortedMap<MessageNumber, V>, numbers: Range<MessageNumber>) {
    map.extract_if(numbers, |_, _| true).for_each(drop);
}
