//! The indexes of the open messages that depend on their status. A run is indexed by its first message, but the counts
//! include all its messages.

use model::{Instant, Offset, PartitionId};
use sorted::{SortedMap, SortedSet};

use super::lanes::{LeaseCounts, ReadyByPartition};
use super::{ParkedRange, Run};
use crate::dense::DenseSet;
use crate::{KeyHash, MessageNumber, MessageState, StateCounts};

#[derive(Debug, Default)]
pub(super) struct StatusIndex {
    pub(super) key_order: bool,
    pub(super) counts: StateCounts,
    /// The first message of each ready run, except for runs whose records are `unreadable`.
    pub(super) ready: DenseSet<MessageNumber>,
    /// The total number of messages in the runs of `ready`.
    pub(super) deliverable: usize,
    /// The messages of `ready`, grouped by partition. `None` until a take first selects partitions.
    pub(super) lanes: Option<ReadyByPartition>,
    /// The number of leases per partition. `None` unless that number is limited.
    pub(super) locks: Option<LeaseCounts>,
    pub(super) has_new_ready: bool,
    pub(super) unreadable: SortedMap<PartitionId, Offset>,
    pub(super) ready_bytes: usize,
    /// The sum of the heap memory of all statuses.
    pub(super) status_bytes: usize,
    /// The line of each key: its unfinished messages and parked ranges, in delivery order. Empty without `key_order`.
    pub(super) lines: SortedSet<(KeyHash, Rank, MessageNumber)>,
    /// The number of blocked messages of each key that has any. Parked messages count as blocked.
    pub(super) blocked: SortedMap<KeyHash, u64>,
    /// The leased messages, by the take that holds them.
    pub(super) leased: DenseSet<(u64, MessageNumber)>,
    /// The number of messages that are leased through a share session, whose holder therefore has a gateway.
    pub(super) session_leases: usize,
    pub(super) failed: SortedSet<MessageNumber>,
    pub(super) deadlines: DenseSet<(Instant, MessageNumber)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Leased,
    Queued,
}

impl StatusIndex {
    /// Indexes a run. A message that joins its key's line is blocked until `advance_line` finds it at the head.
    pub(super) fn add(&mut self, number: MessageNumber, run: &mut Run) {
        let place = self.place(number, run);
        if matches!(
            run.status.state,
            MessageState::Ready | MessageState::Blocked
        ) {
            run.status.state = place.map_or(MessageState::Ready, |_| MessageState::Blocked);
        }
        self.lines.extend(place);
        self.status_bytes += run.len() * run.status.heap_bytes();
        if let Some(at) = run.deadline {
            self.deadlines.insert((at, number));
        }
        self.add_state(number, run);
    }

    pub(super) fn remove(&mut self, number: MessageNumber, run: &Run) {
        if let Some(place) = self.place(number, run) {
            self.lines.remove(&place);
        }
        if let Some(at) = run.deadline {
            self.deadlines.remove((at, number));
        }
        self.status_bytes -= run.len() * run.status.heap_bytes();
        self.remove_state(number, run);
    }

    /// Indexes the second part of a run that was split. The counts already include its messages.
    pub(super) fn add_split(&mut self, number: MessageNumber, run: &Run) {
        if run.status.state == MessageState::Leased {
            self.leased.insert((run.status.take(), number));
        } else {
            debug_assert_eq!(run.status.state, MessageState::Ready);
            self.ready.insert(number);
            self.lanes.iter_mut().for_each(|it| it.insert(number, run));
        }
        if let Some(at) = run.deadline {
            self.deadlines.insert((at, number));
        }
    }

    pub(super) fn add_parked(&mut self, number: MessageNumber, range: &ParkedRange) {
        self.lines
            .extend(self.key_order.then_some((range.key, Rank::Queued, number)));
        self.counts.blocked += range.count;
        self.block(range.key, range.count);
    }

    fn block(&mut self, key: KeyHash, count: u64) {
        if count > 0 {
            *self.blocked.entry(key).or_default() += count;
        }
    }

    pub(super) fn unblock(&mut self, key: KeyHash, count: u64) {
        if let Some(blocked) = self.blocked.get_mut(&key) {
            *blocked -= count;
            if *blocked == 0 {
                self.blocked.remove(&key);
            }
        }
    }

    /// Returns the place of a message in the line of its key, if it belongs in one.
    fn place(&self, number: MessageNumber, run: &Run) -> Option<(KeyHash, Rank, MessageNumber)> {
        let key = run.message.key.filter(|_| self.key_order)?;
        match run.status.state {
            MessageState::Leased => Some((key, Rank::Leased, number)),
            MessageState::Ready | MessageState::Blocked | MessageState::Waiting => {
                Some((key, Rank::Queued, number))
            }
            MessageState::Failed => None,
        }
    }

    pub(super) fn add_state(&mut self, number: MessageNumber, run: &Run) {
        *self.counts.of_mut(run.status.state) += run.len() as u64;
        match run.status.state {
            MessageState::Ready => {
                let unreadable = self.unreadable.get(&run.message.partition);
                if unreadable.is_none_or(|from| run.message.offset < *from) {
                    self.ready.insert(number);
                    self.deliverable += run.len();
                    self.ready_bytes += run.bytes();
                    self.has_new_ready = true;
                    self.lanes.iter_mut().for_each(|it| it.insert(number, run));
                }
            }
            MessageState::Leased => {
                self.leased.insert((run.status.take(), number));
                self.locks.iter_mut().for_each(|it| it.add(run));
                self.session_leases += run.status.gateway().map_or(0, |_| run.len());
            }
            MessageState::Failed => drop(self.failed.insert(number)),
            MessageState::Blocked => run
                .message
                .key
                .into_iter()
                .for_each(|key| self.block(key, 1)),
            MessageState::Waiting => {}
        }
    }

    pub(super) fn remove_state(&mut self, number: MessageNumber, run: &Run) {
        *self.counts.of_mut(run.status.state) -= run.len() as u64;
        match run.status.state {
            MessageState::Ready => {
                if self.ready.remove(number) {
                    self.deliverable -= run.len();
                    self.ready_bytes -= run.bytes();
                    self.lanes.iter_mut().for_each(|it| it.remove(number, run));
                }
            }
            MessageState::Leased => {
                self.leased.remove((run.status.take(), number));
                self.has_new_ready |= self.locks.as_mut().is_some_and(|it| it.remove(run));
                self.session_leases -= run.status.gateway().map_or(0, |_| run.len());
            }
            MessageState::Failed => drop(self.failed.remove(&number)),
            MessageState::Blocked => run
                .message
                .key
                .into_iter()
                .for_each(|key| self.unblock(key, 1)),
            MessageState::Waiting => {}
        }
    }
}
