//! The open messages of a queue, indexed by state, key, position, holder and deadline.
//!
//! This module alone enforces the order of keys. The unfinished messages of a key form a *line*: leased ones first, then
//! the others by age. Only the head of a line can be ready. `Ready` and `Blocked` thus follow from the other states, and
//! a switch between them needs no write.

mod lanes;
mod parked;
mod positions;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use model::{Instant, Offset, PartitionId};
use sorted::{SortedMap, SortedSet};

use self::lanes::{Lanes, Locks};
pub(crate) use self::parked::BLOCK;
pub use self::parked::{ParkedRange, ParkingPolicy};
use self::positions::Positions;
use crate::dense::DenseSet;
use crate::message::Status;
use crate::{DenseMap, KeyHash, Message, MessageNumber, MessageState, StateCounts};

const FIRST: MessageNumber = MessageNumber(0);
const LAST: MessageNumber = MessageNumber(u64::MAX);

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) message: Message,
    pub(crate) status: Status,
    /// The end of the lease or retry delay. `None` for a lease that is not on disk yet.
    pub(crate) deadline: Option<Instant>,
    /// The partition of a redriven copy's original, once the host has reported it. Boxed, because it is rare.
    pub(crate) origin: Option<Box<PartitionId>>,
}

#[derive(Debug, Default)]
pub(crate) struct OpenMessages {
    entries: DenseMap<MessageNumber, Entry>,
    index: Index,
    positions: SortedMap<PartitionId, Positions>,
    /// The messages whose status changed, or that were closed, since [`Self::take_changed`].
    changed: Vec<MessageNumber>,
    parked: SortedMap<MessageNumber, ParkedRange>,
    parked_keys: SortedSet<(KeyHash, MessageNumber)>,
    changed_ranges: SortedSet<MessageNumber>,
    unparked: Vec<MessageNumber>,
}

/// The indexes that depend on the status of a message.
#[derive(Debug, Default)]
struct Index {
    key_order: bool,
    counts: StateCounts,
    /// The ready messages, without those that are `unreadable`.
    ready: DenseSet<MessageNumber>,
    /// The same messages as `ready`. `None` before the first selective take.
    lanes: Option<Lanes>,
    /// `None` unless the leases of a partition are limited.
    locks: Option<Locks>,
    has_new_ready: bool,
    unreadable: SortedMap<PartitionId, Offset>,
    ready_bytes: usize,
    /// The sum of [`Status::heap_bytes`].
    status_bytes: usize,
    /// Empty without `key_order`.
    lines: SortedSet<(KeyHash, Rank, MessageNumber)>,
    /// The number of blocked messages of each key that has any. Parked messages count as blocked.
    blocked: SortedMap<KeyHash, u64>,
    /// The leased messages, by the take that holds them.
    leased: DenseSet<(u64, MessageNumber)>,
    /// The number of leased messages whose holder has a gateway.
    session_leases: usize,
    failed: SortedSet<MessageNumber>,
    deadlines: DenseSet<(Instant, MessageNumber)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Leased,
    Queued,
}

impl OpenMessages {
    /// Returns the number of open messages. A parked range counts as one.
    pub(crate) fn len(&self) -> usize {
        self.entries.len() + self.parked.len()
    }

    pub(crate) const fn counts(&self) -> StateCounts {
        self.index.counts
    }

    pub(crate) const fn deliverable(&self) -> usize {
        self.index.ready.len()
    }

    pub(crate) fn counts_by_partition(&self) -> impl Iterator<Item = (PartitionId, usize)> {
        self.positions.iter().map(|(id, it)| (*id, it.len()))
    }

    pub(crate) const fn ready_bytes(&self) -> usize {
        self.index.ready_bytes
    }

    pub(crate) const fn status_bytes(&self) -> usize {
        self.index.status_bytes
    }

    pub(crate) fn get(&self, number: MessageNumber) -> Option<&Entry> {
        self.entries.get(number)
    }

    pub(crate) fn since(
        &self,
        first: MessageNumber,
    ) -> impl Iterator<Item = (MessageNumber, &Entry)> {
        self.entries.range(first..=LAST)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageNumber, &Entry)> {
        self.since(FIRST)
    }

    pub(crate) fn first_ready(&self) -> Option<(MessageNumber, &Entry)> {
        let number = self.index.ready.first()?;
        Some((number, self.get(number)?))
    }

    pub(crate) fn failed(&self, first: MessageNumber) -> impl Iterator<Item = MessageNumber> {
        self.index.failed.range(first..).copied()
    }

    pub(crate) fn leased_to(
        &self,
        takes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = MessageNumber> {
        let range = (*takes.start(), FIRST)..=(*takes.end(), LAST);
        self.index.leased.range(range).map(|(_, number)| number)
    }

    /// Returns one message of each take that holds any.
    pub(crate) fn first_of_each_take(&self) -> impl Iterator<Item = MessageNumber> {
        let mut last = None;
        let leased = self.index.leased.iter();
        leased.filter_map(move |(take, it)| (last.replace(take) != Some(take)).then_some(it))
    }

    pub(crate) const fn session_leases(&self) -> usize {
        self.index.session_leases
    }

    /// Returns the messages of a partition whose offsets are below `end`.
    pub(crate) fn before(
        &self,
        partition: PartitionId,
        end: Offset,
    ) -> impl DoubleEndedIterator<Item = MessageNumber> {
        self.within(partition, &(Offset::ZERO..end))
    }

    pub(crate) fn within(
        &self,
        partition: PartitionId,
        offsets: &Range<Offset>,
    ) -> impl DoubleEndedIterator<Item = MessageNumber> + use<'_> {
        let last = offsets.end.get().checked_sub(1).and_then(Offset::new);
        let (first, last) = (offsets.start, last.filter(|it| offsets.start <= *it));
        let found = self.positions.get(&partition).zip(last).into_iter();
        found.flat_map(move |(it, last)| it.range(first..=last))
    }

    /// Returns the partitions that have open or parked messages.
    pub(crate) fn partitions(&self) -> SortedSet<PartitionId> {
        let parked = self.parked.values().map(|it| it.partition);
        self.positions.keys().copied().chain(parked).collect()
    }

    /// Returns the messages of a partition from `start` on, in the order of their offsets.
    pub(crate) fn starting_at(
        &self,
        partition: PartitionId,
        start: Offset,
    ) -> impl Iterator<Item = &Entry> {
        let offsets = self.positions.get(&partition).into_iter();
        let offsets = offsets.flat_map(move |it| it.range(start..=Offset::MAX));
        offsets.filter_map(|number| self.get(number))
    }

    /// Returns the lowest offset in each partition that has open messages.
    pub(crate) fn first_offsets(&self) -> impl Iterator<Item = (PartitionId, Offset)> {
        let partitions = self.positions.iter();
        partitions.filter_map(|(partition, offsets)| Some((*partition, offsets.first()?)))
    }

    pub(crate) fn first_deadline(&self) -> Option<(Instant, MessageNumber)> {
        self.index.deadlines.first()
    }

    /// Returns the head of the longest line, and the number of messages behind it.
    pub(crate) fn worst_blocker(&self) -> Option<(&Entry, u64)> {
        let (key, behind) = self.index.blocked.iter().max_by_key(|(_, count)| **count)?;
        let (_, _, head) = self
            .index
            .lines
            .range((*key, Rank::Leased, FIRST)..)
            .next()?;
        Some((self.get(*head)?, *behind))
    }

    pub(crate) fn insert(&mut self, number: MessageNumber, message: Message, status: Status) {
        let offsets = self.positions.entry(message.partition).or_default();
        offsets.insert(message.offset, number);
        let deadline = None;
        let entry = Entry {
            message,
            status,
            deadline,
            origin: None,
        };
        self.insert_entry(number, entry);
    }

    pub(crate) fn update(&mut self, number: MessageNumber, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entries.get_mut(number) else {
            return;
        };
        self.index.remove(number, entry);
        change(entry);
        self.index.add(number, entry);
        self.changed.push(number);
        let key = entry.message.key;
        self.advance_line(key);
    }

    /// Starts the full period of a lease or retry delay. Deadlines are not stored, so this needs no write.
    pub(crate) fn start_timer(&mut self, number: MessageNumber, now: Instant) {
        if let Some(entry) = self.entries.get_mut(number) {
            let deadline = now.after(entry.status.period());
            if let Some(earlier) = entry.deadline.replace(deadline) {
                self.index.deadlines.remove((earlier, number));
            }
            self.index.deadlines.insert((deadline, number));
        }
    }

    pub(crate) fn remove(&mut self, number: MessageNumber) -> Option<Entry> {
        let entry = self.entries.remove(number)?;
        let Message {
            partition, offset, ..
        } = entry.message;
        if let Some(offsets) = self.positions.get_mut(&partition) {
            offsets.remove(offset, number);
            if offsets.is_empty() {
                self.positions.remove(&partition);
            }
        }
        self.index.remove(number, &entry);
        self.changed.push(number);
        self.advance_line(entry.message.key);
        Some(entry)
    }

    /// Applies the setting to all open messages. Leases stay, so a key may have several until they end.
    pub(crate) fn set_key_order(&mut self, key_order: bool) {
        if key_order == self.index.key_order {
            return;
        }
        self.index = Index {
            key_order,
            lanes: self.index.lanes.as_ref().map(|_| Lanes::default()),
            locks: self.index.locks.as_ref().map(Locks::cleared),
            unreadable: core::mem::take(&mut self.index.unreadable),
            ..Index::default()
        };
        for (number, range) in &self.parked {
            self.index.add_parked(*number, range);
        }
        for (number, entry) in core::mem::take(&mut self.entries).into_entries() {
            self.insert_entry(number, entry);
        }
    }

    pub(crate) fn set_unreadable(&mut self, partition: PartitionId, from: Option<Offset>) {
        match from {
            Some(from) => self.index.unreadable.insert(partition, from),
            None => self.index.unreadable.remove(&partition),
        };
        let offsets = self.positions.get(&partition).into_iter();
        for number in offsets.flat_map(|it| it.range(Offset::ZERO..=Offset::MAX)) {
            if let Some(entry) = self
                .entries
                .get(number)
                .filter(|it| it.status.state == MessageState::Ready)
            {
                self.index.remove_state(number, entry);
                self.index.add_state(number, entry);
            }
        }
    }

    pub(crate) const fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    pub(crate) fn take_changed(&mut self) -> Vec<MessageNumber> {
        let mut changed = core::mem::take(&mut self.changed);
        changed.sort_unstable();
        changed.dedup();
        changed
    }

    fn insert_entry(&mut self, number: MessageNumber, mut entry: Entry) {
        let key = entry.message.key;
        self.index.add(number, &mut entry);
        self.entries.insert(number, entry);
        self.advance_line(key);
    }

    /// Unblocks the head of a line after one of its messages has changed, and blocks a head that was displaced.
    fn advance_line(&mut self, key: Option<KeyHash>) {
        let Some(key) = key else { return };
        let line = (key, Rank::Leased, FIRST)..=(key, Rank::Queued, LAST);
        let mut line = self.index.lines.range(line).map(|(_, _, number)| *number);
        let (head, second) = (line.next(), line.next());
        self.switch(head, MessageState::Blocked, MessageState::Ready);
        self.switch(second, MessageState::Ready, MessageState::Blocked);
    }

    fn switch(&mut self, number: Option<MessageNumber>, from: MessageState, to: MessageState) {
        if let Some(number) = number
            && let Some(entry) = self.entries.get_mut(number)
            && entry.status.state == from
        {
            self.index.remove_state(number, entry);
            entry.status.state = to;
            self.index.add_state(number, entry);
        }
    }
}

impl Index {
    /// Indexes a message. One that joins a line is blocked until [`OpenMessages::advance_line`] finds it at the head.
    fn add(&mut self, number: MessageNumber, entry: &mut Entry) {
        let place = self.place(number, entry);
        if matches!(
            entry.status.state,
            MessageState::Ready | MessageState::Blocked
        ) {
            entry.status.state = place.map_or(MessageState::Ready, |_| MessageState::Blocked);
        }
        self.lines.extend(place);
        self.status_bytes += entry.status.heap_bytes();
        if let Some(at) = entry.deadline {
            self.deadlines.insert((at, number));
        }
        self.add_state(number, entry);
    }

    fn remove(&mut self, number: MessageNumber, entry: &Entry) {
        if let Some(place) = self.place(number, entry) {
            self.lines.remove(&place);
        }
        if let Some(at) = entry.deadline {
            self.deadlines.remove((at, number));
        }
        self.status_bytes -= entry.status.heap_bytes();
        self.remove_state(number, entry);
    }

    fn add_parked(&mut self, number: MessageNumber, range: &ParkedRange) {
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

    fn unblock(&mut self, key: KeyHash, count: u64) {
        if let Some(blocked) = self.blocked.get_mut(&key) {
            *blocked -= count;
            if *blocked == 0 {
                self.blocked.remove(&key);
            }
        }
    }

    /// Returns the place of a message in the line of its key, if it belongs in one.
    fn place(
        &self,
        number: MessageNumber,
        entry: &Entry,
    ) -> Option<(KeyHash, Rank, MessageNumber)> {
        let key = entry.message.key.filter(|_| self.key_order)?;
        match entry.status.state {
            MessageState::Leased => Some((key, Rank::Leased, number)),
            MessageState::Ready | MessageState::Blocked | MessageState::Waiting => {
                Some((key, Rank::Queued, number))
            }
            MessageState::Failed => None,
        }
    }

    fn add_state(&mut self, number: MessageNumber, entry: &Entry) {
        *self.counts.of_mut(entry.status.state) += 1;
        match entry.status.state {
            MessageState::Ready => {
                let unreadable = self.unreadable.get(&entry.message.partition);
                if unreadable.is_none_or(|from| entry.message.offset < *from) {
                    self.ready.insert(number);
                    self.ready_bytes += entry.message.bytes as usize;
                    self.has_new_ready = true;
                    self.lanes
                        .iter_mut()
                        .for_each(|it| it.insert(number, entry));
                }
            }
            MessageState::Leased => {
                self.leased.insert((entry.status.take(), number));
                self.locks.iter_mut().for_each(|it| it.add(entry));
                self.session_leases += usize::from(entry.status.gateway().is_some());
            }
            MessageState::Failed => drop(self.failed.insert(number)),
            MessageState::Blocked => entry
                .message
                .key
                .into_iter()
                .for_each(|key| self.block(key, 1)),
            MessageState::Waiting => {}
        }
    }

    fn remove_state(&mut self, number: MessageNumber, entry: &Entry) {
        *self.counts.of_mut(entry.status.state) -= 1;
        match entry.status.state {
            MessageState::Ready => {
                if self.ready.remove(number) {
                    self.ready_bytes -= entry.message.bytes as usize;
                    self.lanes
                        .iter_mut()
                        .for_each(|it| it.remove(number, entry));
                }
            }
            MessageState::Leased => {
                self.leased.remove((entry.status.take(), number));
                self.has_new_ready |= self.locks.as_mut().is_some_and(|it| it.remove(entry));
                self.session_leases -= usize::from(entry.status.gateway().is_some());
            }
            MessageState::Failed => drop(self.failed.remove(&number)),
            MessageState::Blocked => entry
                .message
                .key
                .into_iter()
                .for_each(|key| self.unblock(key, 1)),
            MessageState::Waiting => {}
        }
    }
}
