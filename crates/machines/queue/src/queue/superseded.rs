//! Distinguishes a retried ack from an ack with an outdated lease, after the message has closed.
//!
//! Most messages are acknowledged with their only lease, and need no entry. The number of entries is bounded, so the
//! queue also keeps a *horizon*: for a message up to the horizon, a missing entry may have been evicted, and so proves
//! nothing.

use alloc::collections::VecDeque;
use core::ops::Range;

use sorted::SortedMap;

use crate::record::Change;
use crate::{Lease, MessageNumber};

const ENTRIES_MAX: usize = 4096;
/// The serial that marks a stored `Change::Superseded` as the horizon. No lease has a lower serial, so the entry has no
/// effect on an older release that does not know about the horizon.
const HORIZON_SERIAL: u32 = 0;

#[derive(Debug, Default)]
pub(crate) struct SupersededLeases {
    /// For each recently closed message with an entry, the lowest lease serial with which an ack still succeeds.
    valid: SortedMap<MessageNumber, u32>,
    /// The keys of `valid`, in the order in which their messages closed.
    order: VecDeque<MessageNumber>,
    /// The highest number of a message that had outdated leases, and whose entry was evicted.
    horizon: Option<MessageNumber>,
}

impl SupersededLeases {
    pub(super) fn len(&self) -> usize {
        self.valid.len()
    }

    /// Returns true if a closed message is known to have been acknowledged with this lease.
    pub(super) fn was_acked_with(&self, lease: Lease) -> bool {
        match self.valid.get(&lease.number) {
            Some(valid) => lease.serial >= *valid,
            None => Some(lease.number) > self.horizon,
        }
    }

    /// Records that `count` messages from `first` on have closed. If `is_acked` is set, a repeated ack with the serial
    /// `latest` succeeds. Acks with any other lease are refused.
    pub(super) fn close(
        &mut self,
        first: MessageNumber,
        count: usize,
        latest: u32,
        is_acked: bool,
    ) {
        let valid = latest.saturating_add((!is_acked).into());
        // Also keep an entry for an acked message that the horizon may soon pass. Without an entry, a retry of its ack
        // would be refused.
        let highest = self.valid.keys().next_back().copied().max(self.horizon);
        let numbers = (0..count).map(|it| first.after(it));
        for number in numbers.take_while(|it| valid > 1 || is_acked && Some(*it) < highest) {
            self.insert(number, valid);
        }
    }

    /// Applies a [`Change::Superseded`].
    pub(crate) fn insert(&mut self, number: MessageNumber, serial: u32) {
        if serial == HORIZON_SERIAL {
            self.horizon = self.horizon.max(Some(number));
        } else if self.valid.insert(number, serial).is_none() {
            if self.order.len() == ENTRIES_MAX
                && let Some(oldest) = self.order.pop_front()
                && self.valid.remove(&oldest) > Some(1)
            {
                self.horizon = self.horizon.max(Some(oldest));
            }
            self.order.push_back(number);
        }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Change> {
        self.order.iter().filter_map(|it| self.entry(*it))
    }

    pub(super) fn entries_in(&self, numbers: Range<MessageNumber>) -> impl Iterator<Item = Change> {
        let entries = self.valid.range(numbers);
        entries.map(|(number, valid)| Change::Superseded(*number, *valid))
    }

    fn entry(&self, number: MessageNumber) -> Option<Change> {
        Some(Change::Superseded(number, *self.valid.get(&number)?))
    }

    pub(super) fn horizon(&self) -> Option<Change> {
        Some(Change::Superseded(self.horizon?, HORIZON_SERIAL))
    }
}
