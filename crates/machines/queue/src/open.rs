//! The open messages of a queue, indexed by state, key, position, holder and deadline.
//!
//! This module alone enforces key order. The unfinished messages of a key form a *line* (a per-key queue): leased
//! messages first, then the others by age. Only the head of a line can be ready. `Ready` and `Blocked` are thus derived
//! from the other states, and a switch between them needs no write.
//!
//! Messages are kept in [runs](Run), so that taking or acknowledging a thousand messages costs about as much as a
//! single message.

mod index;
mod lanes;
mod parked;
mod positions;
mod run;

use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use model::{Instant, Offset, PartitionId};
use sorted::{SortedMap, SortedSet};

use self::index::{Rank, StatusIndex};
use self::lanes::{LeaseCounts, ReadyByPartition};
pub(crate) use self::parked::BLOCK;
pub use self::parked::{ParkedRange, ParkingPolicy};
use self::positions::OffsetIndex;
pub(crate) use self::run::{Entry, Run};
use crate::message::Status;
use crate::{DenseMap, KeyHash, Message, MessageNumber, MessageState, StateCounts};

const FIRST: MessageNumber = MessageNumber(0);
const LAST: MessageNumber = MessageNumber(u64::MAX);

#[derive(Debug, Default)]
pub(crate) struct OpenMessages {
    /// The runs of consecutive messages that share a status, keyed by the number of their first message.
    runs: DenseMap<MessageNumber, Run>,
    /// The number of messages in `runs`.
    len: usize,
    index: StatusIndex,
    positions: SortedMap<PartitionId, OffsetIndex>,
    /// The messages whose status changed, or that were closed, since [`Self::take_changed`].
    changed: Vec<Range<MessageNumber>>,
    parked: SortedMap<MessageNumber, ParkedRange>,
    parked_keys: SortedSet<(KeyHash, MessageNumber)>,
    changed_ranges: SortedSet<MessageNumber>,
    unparked: Vec<MessageNumber>,
}

impl OpenMessages {
    /// Returns the number of open messages. A parked range counts as one.
    pub(crate) fn len(&self) -> usize {
        self.len + self.parked.len()
    }

    pub(crate) const fn counts(&self) -> StateCounts {
        self.index.counts
    }

    pub(crate) const fn deliverable(&self) -> usize {
        self.index.deliverable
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

    pub(crate) fn get(&self, number: MessageNumber) -> Option<Entry<'_>> {
        let (first, run) = self.run_of(number)?;
        run.entry(number.since(first))
    }

    /// Returns the number of messages from `number` to the end of its run, inclusive. Returns 1 if the message is not
    /// open.
    pub(crate) fn rest_of_run(&self, number: MessageNumber) -> usize {
        self.run_of(number)
            .map_or(1, |(first, run)| run.len() - number.since(first))
    }

    /// Returns the runs in order, starting with the run that contains the message `first`, or with the next run if none
    /// does.
    pub(crate) fn runs_since(
        &self,
        first: MessageNumber,
    ) -> impl Iterator<Item = (MessageNumber, &Run)> {
        let first = self.run_of(first).map_or(first, |(first, _)| first);
        self.runs.range(first..=LAST)
    }

    pub(crate) fn since(
        &self,
        since: MessageNumber,
    ) -> impl Iterator<Item = (MessageNumber, Entry<'_>)> {
        self.runs_since(since)
            .flat_map(move |(first, run)| run.entries(first, since))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageNumber, Entry<'_>)> {
        self.since(FIRST)
    }

    pub(crate) fn first_ready(&self) -> Option<(MessageNumber, &Run)> {
        self.run_of(self.index.ready.first()?)
    }

    pub(crate) fn failed(&self, first: MessageNumber) -> impl Iterator<Item = MessageNumber> {
        self.index.failed.range(first..).copied()
    }

    pub(crate) fn leased_to(
        &self,
        takes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = MessageNumber> {
        let range = (*takes.start(), FIRST)..=(*takes.end(), LAST);
        let runs = self.index.leased.range(range);
        runs.flat_map(|(_, first)| (0..self.rest_of_run(first)).map(move |it| first.after(it)))
    }

    /// Returns one leased message for each take that holds leases.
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
        let first = offsets.start;
        let last = last.filter(|it| offsets.start <= *it);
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
    ) -> impl Iterator<Item = Entry<'_>> {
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

    /// Finds the key with the most blocked messages. Returns the message that blocks them, and their number.
    pub(crate) fn worst_blocker(&self) -> Option<(Entry<'_>, u64)> {
        let (key, behind) = self.index.blocked.iter().max_by_key(|(_, count)| **count)?;
        let (_, _, head) = self
            .index
            .lines
            .range((*key, Rank::Leased, FIRST)..)
            .next()?;
        Some((self.get(*head)?, *behind))
    }

    /// Returns how many of the first `messages` can be opened as one run. They must have consecutive offsets in one
    /// readable partition, and must not be subject to key order.
    pub(crate) fn run_length(&self, messages: &[Message]) -> usize {
        let may_join = |it: &Message| {
            (it.key.is_none() || !self.index.key_order)
                && !self.index.unreadable.contains_key(&it.partition)
        };
        let follows = |a: &Message, b: &Message| {
            a.partition == b.partition && a.offset.checked_add(1) == Some(b.offset) && may_join(b)
        };
        if messages.first().is_some_and(may_join) {
            messages.chunk_by(follows).next().map_or(1, <[_]>::len)
        } else {
            1
        }
    }

    pub(crate) fn insert(&mut self, number: MessageNumber, message: Message, status: Status) {
        self.insert_run(number, Run::new(message, &[], status));
    }

    pub(crate) fn insert_run(&mut self, first: MessageNumber, run: Run) {
        let offsets = self.positions.entry(run.message.partition).or_default();
        for (place, message) in run.messages().enumerate() {
            offsets.insert(message.offset, first.after(place));
        }
        self.len += run.len();
        self.index_run(first, run);
    }

    /// Makes `count` messages from `first` on a run of their own, and marks it as one stored batch. Returns false
    /// unless the messages are all in the same run.
    pub(crate) fn mark_batch(&mut self, first: MessageNumber, count: usize) -> bool {
        let is_in_run = self.rest_of_run(first) >= count;
        if is_in_run {
            self.isolate(first, count);
            self.runs
                .get_mut(first)
                .into_iter()
                .for_each(Run::mark_batch);
        }
        is_in_run
    }

    pub(crate) fn update(&mut self, number: MessageNumber, change: impl FnOnce(&mut Run)) {
        self.update_run(number, 1, change);
    }

    /// Splits `count` messages from `first` on off their run, and applies `change` to them. They must all be in the
    /// same run.
    pub(crate) fn update_run(
        &mut self,
        first: MessageNumber,
        count: usize,
        change: impl FnOnce(&mut Run),
    ) {
        self.isolate(first, count);
        let Some(run) = self.runs.get_mut(first) else {
            return;
        };
        self.index.remove(first, run);
        change(run);
        self.index.add(first, run);
        self.changed.push(first..first.after(count));
        let key = run.message.key;
        self.advance_line(key);
    }

    /// Starts the timer, with its full duration, for the lease or retry delay of the run that begins at `first`.
    /// Deadlines are not stored, so this needs no write.
    pub(crate) fn start_timer(&mut self, first: MessageNumber, now: Instant) {
        if let Some(run) = self.runs.get_mut(first) {
            let deadline = now.after(run.status.period());
            if let Some(earlier) = run.deadline.replace(deadline) {
                self.index.deadlines.remove((earlier, first));
            }
            self.index.deadlines.insert((deadline, first));
        }
    }

    /// Removes `count` messages of one run.
    pub(crate) fn remove(&mut self, first: MessageNumber, count: usize) -> Option<Run> {
        self.isolate(first, count);
        let run = self.runs.remove(first)?;
        let partition = run.message.partition;
        if let Some(offsets) = self.positions.get_mut(&partition) {
            for (place, message) in run.messages().enumerate() {
                offsets.remove(message.offset, first.after(place));
            }
            if offsets.is_empty() {
                self.positions.remove(&partition);
            }
        }
        self.len -= count;
        self.index.remove(first, &run);
        self.changed.push(first..first.after(count));
        self.advance_line(run.message.key);
        Some(run)
    }

    /// Turns key order on or off for all open messages. Existing leases stay valid, so a key may have several leases
    /// until they end.
    pub(crate) fn set_key_order(&mut self, key_order: bool) {
        if key_order == self.index.key_order {
            return;
        }
        for number in Vec::from_iter(self.iter().map(|(number, _)| number)) {
            self.split_at(number);
        }
        self.index = StatusIndex {
            key_order,
            lanes: self
                .index
                .lanes
                .as_ref()
                .map(|_| ReadyByPartition::default()),
            locks: self.index.locks.as_ref().map(LeaseCounts::cleared),
            unreadable: core::mem::take(&mut self.index.unreadable),
            ..StatusIndex::default()
        };
        for (number, range) in &self.parked {
            self.index.add_parked(*number, range);
        }
        for (number, run) in core::mem::take(&mut self.runs).into_entries() {
            self.index_run(number, run);
        }
    }

    pub(crate) fn set_unreadable(&mut self, partition: PartitionId, from: Option<Offset>) {
        let offsets = self.positions.get(&partition).into_iter();
        let numbers = Vec::from_iter(offsets.flat_map(|it| it.range(Offset::ZERO..=Offset::MAX)));
        numbers.iter().for_each(|it| self.split_at(*it));
        match from {
            Some(from) => self.index.unreadable.insert(partition, from),
            None => self.index.unreadable.remove(&partition),
        };
        for number in numbers {
            self.switch(Some(number), MessageState::Ready, MessageState::Ready);
        }
    }

    pub(crate) const fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns and clears the changed messages, as ascending ranges that are not adjacent. Each run lies either wholly
    /// inside a range, or outside all of them.
    pub(crate) fn take_changed(&mut self) -> Vec<Range<MessageNumber>> {
        let mut changed = core::mem::take(&mut self.changed);
        changed.sort_unstable_by_key(|it| it.start);
        changed.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches {
                kept.end = kept.end.max(next.end);
            }
            touches
        });
        changed
    }

    /// Returns the run that contains a message, with the run's first number.
    pub(crate) fn run_of(&self, number: MessageNumber) -> Option<(MessageNumber, &Run)> {
        let own = self.runs.get(number).map(|run| (number, run));
        let found = own.or_else(|| self.runs.range(FIRST..=number).next_back());
        found.filter(|(first, run)| number.since(*first) < run.len())
    }

    fn isolate(&mut self, first: MessageNumber, count: usize) {
        if self.runs.get(first).is_none_or(|it| it.len() != count) {
            self.split_at(first);
            self.split_at(first.after(count));
        }
    }

    /// Splits a run, if necessary, so that this open message is the first of its run.
    fn split_at(&mut self, number: MessageNumber) {
        if let Some((first, _)) = self.run_of(number)
            && first < number
            && let Some(run) = self.runs.get_mut(first)
            && let Some(later) = run.split_off(number.since(first))
        {
            self.index.add_split(number, &later);
            self.runs.insert(number, later);
        }
    }

    fn index_run(&mut self, first: MessageNumber, mut run: Run) {
        let key = run.message.key;
        self.index.add(first, &mut run);
        self.runs.insert(first, run);
        self.advance_line(key);
    }

    /// Updates a key's line (its unfinished messages in delivery order) after one of its messages has changed: unblocks
    /// the new head, and blocks the previous head if it was displaced.
    fn advance_line(&mut self, key: Option<KeyHash>) {
        let Some(key) = key else { return };
        let line = (key, Rank::Leased, FIRST)..=(key, Rank::Queued, LAST);
        let mut line = self.index.lines.range(line).map(|(_, _, number)| *number);
        let head = line.next();
        let second = line.next();
        self.switch(head, MessageState::Blocked, MessageState::Ready);
        self.switch(second, MessageState::Ready, MessageState::Blocked);
    }

    fn switch(&mut self, number: Option<MessageNumber>, from: MessageState, to: MessageState) {
        if let Some(number) = number
            && let Some(run) = self.runs.get_mut(number)
            && run.status.state == from
        {
            self.index.remove_state(number, run);
            run.status.state = to;
            self.index.add_state(number, run);
        }
    }
}
