//! Read-only queries. They may report changes that are not on disk yet.

use alloc::vec::Vec;
use core::ops::Range;

use model::{Offset, PartitionId, TopicName};
use sorted::{Order as _, SortedMap};
use wire::Cursor;
use wire::cursor::placeholder::is_unresolved;

use super::Queue;
use crate::open::Entry;
use crate::{
    KeyBlocker, Message, MessageNumber, MessageState, OpenMessage, ParkedRange, Settings,
    StateCounts, Summary, Totals,
};

/// The read-ahead target: the queue keeps this many messages ready, or this many bytes of ready messages.
const READ_AHEAD: usize = 1_000;
const READ_AHEAD_BYTES: usize = 2 << 20;
/// The approximate memory of one entry for a superseded lease serial, or for an individually redriven or discarded
/// copy.
const SMALL_ENTRY_BYTES: usize = 48;

impl Queue {
    pub const fn topic(&self) -> Option<&TopicName> {
        self.definition.topic.as_ref()
    }

    pub const fn settings(&self) -> &Settings {
        &self.definition.settings
    }

    /// Returns the position in the topic of the first record that the queue has not read yet.
    pub const fn cursor(&self) -> &Cursor {
        &self.cursors.topic
    }

    /// Returns the position of the first copy in the failed topic that was neither redriven nor discarded.
    pub const fn failed_cursor(&self) -> &Cursor {
        &self.cursors.failed_topic
    }

    pub const fn counts(&self) -> StateCounts {
        self.open.counts()
    }

    pub const fn totals(&self) -> Totals {
        self.totals
    }

    /// Returns the number that the next message will get.
    pub const fn next_number(&self) -> MessageNumber {
        self.next
    }

    /// Returns true if this record of the failed topic was redriven or discarded, although the cursor has not passed it.
    pub fn is_chosen(&self, partition: PartitionId, offset: Offset) -> bool {
        self.chosen.contains(&(partition, offset))
    }

    /// Returns the parked ranges whose messages will soon be deliverable, each with its number. The host reads them
    /// again, and sends [`Input::Unparked`](crate::Input::Unparked).
    pub fn due_ranges(&self) -> impl Iterator<Item = (MessageNumber, ParkedRange)> {
        // Without key order, apply the read-ahead limit here, because nothing else limits how many messages a parked
        // range opens.
        let is_wanted = self.definition.settings.key_order
            || self.deliverable() == 0
            || self.deliverable() < READ_AHEAD && self.room() > 0;
        self.open.due_ranges().take_while(move |_| is_wanted)
    }

    /// Returns the largest number of blocked messages of any one key.
    pub fn most_blocked(&self) -> u64 {
        self.open.worst_blocker().map_or(0, |(_, blocked)| blocked)
    }

    /// Returns the open messages at an offset of a partition. There are several only if the same record of the failed
    /// topic was redriven more than once.
    pub fn numbers_at(&self, partition: PartitionId, offset: Offset) -> Vec<MessageNumber> {
        self.open
            .within(partition, &(offset..offset.saturating_add(1)))
            .collect()
    }

    /// Returns the open messages from `first` on, oldest first.
    pub fn positions_since(
        &self,
        first: MessageNumber,
    ) -> impl Iterator<Item = (MessageNumber, &Message)> {
        self.open
            .since(first)
            .map(|(number, it)| (number, it.message))
    }

    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Returns the number of ready messages whose records can be read.
    pub const fn deliverable(&self) -> usize {
        self.open.deliverable()
    }

    pub fn first_unleased(&self, partition: PartitionId) -> Option<Message> {
        let mut open = self.open.starting_at(partition, Offset::ZERO);
        let found = open.find(|it| it.status.state != MessageState::Leased);
        found.map(|it| *it.message)
    }

    pub fn last_open_before(&self, partition: PartitionId, end: Offset) -> Option<Offset> {
        let last = self.open.before(partition, end).next_back()?;
        Some(self.open.get(last)?.message.offset)
    }

    /// Returns the number of open messages in each partition that has any.
    pub fn open_by_partition(&self) -> impl Iterator<Item = (PartitionId, usize)> {
        self.open.counts_by_partition()
    }

    /// Returns an upper bound on the memory of failure reasons, consumer names, and the entries kept for closed messages.
    pub fn status_bytes(&self) -> usize {
        self.open.status_bytes() + (self.superseded.len() + self.chosen.len()) * SMALL_ENTRY_BYTES
    }

    /// Returns the number of additional messages that can be opened before `max_open` is reached.
    pub fn room(&self) -> usize {
        (self.definition.settings.max_open as usize).saturating_sub(self.open.len())
    }

    /// Returns the number of records to read at the cursor. If many messages are blocked, the queue reads further only
    /// for a take that is waiting, or is about to arrive (`expects_take`).
    pub fn wanted(&self, expects_take: bool) -> usize {
        let counts = self.open.counts();
        let has_demand =
            (expects_take || !self.takes.is_empty()) && !self.definition.settings.paused;
        let has_enough =
            self.has_read_enough() || !has_demand && counts.blocked >= READ_AHEAD as u64;
        if has_enough || self.definition.topic.is_none() {
            0
        } else {
            self.room()
                .saturating_sub(self.room_for_redrive())
                .min(READ_AHEAD)
        }
    }

    pub(super) const fn has_read_enough(&self) -> bool {
        self.deliverable() >= READ_AHEAD || self.open.ready_bytes() >= READ_AHEAD_BYTES
    }

    /// Returns the share of `max_open` that reading ahead leaves free for copies from the failed topic, so that a
    /// backlog in the topic cannot block a redrive.
    fn room_for_redrive(&self) -> usize {
        let shared = match self.deliverable() {
            0 => self.room(),
            _ => self.definition.settings.max_open as usize,
        };
        self.totals.in_failed_topic.min(shared as u64 / 2) as usize
    }

    /// Returns, for each partition, the offset before which all messages are done.
    pub fn done_before(&self) -> SortedMap<PartitionId, Offset> {
        self.marks(self.open.first_offsets())
    }

    /// Like [`Self::done_before`], but also treats messages that have failed or are waiting for a retry as done.
    ///
    /// Such messages can stay open for days. If the reported offsets stopped at them, another coordinator of a queue on
    /// a gossip topic would redeliver all later messages. This queue remains responsible for the skipped messages, so
    /// its state must be durable. The search starts at the offsets in `known`.
    pub fn attempted_before(
        &self,
        known: &SortedMap<PartitionId, Offset>,
    ) -> SortedMap<PartitionId, Offset> {
        self.marks(self.open.first_offsets().filter_map(|(partition, first)| {
            let mut open = self
                .open
                .starting_at(partition, *known.get(&partition).unwrap_or(&first));
            let pending = open.find(|it| {
                !matches!(
                    it.status.state,
                    MessageState::Failed | MessageState::Waiting
                )
            })?;
            Some((partition, pending.message.offset))
        }))
    }

    /// Returns the ranges of finished messages that lie beyond [`Self::done_before`].
    pub fn done_ranges(&self) -> Vec<(PartitionId, Range<Offset>)> {
        let cursor = &self.cursors.topic;
        let mut done = Vec::new();
        for id in self.open.partitions() {
            let open = self
                .open
                .starting_at(id, Offset::ZERO)
                .map(|it| it.message.offset);
            let mut pending = Vec::from_iter(open.map(|at| (at, at.saturating_add(1))));
            let parked = self.open.parked().values().filter(|it| it.partition == id);
            pending.extend(parked.map(|it| (it.from, it.to)));
            let unread = cursor
                .position(id.index)
                .filter(|at| id.topic == cursor.topic() && !is_unresolved(*at));
            pending.extend(unread.map(|at| (at, Offset::MAX)));
            pending.order();
            let mut end = pending.first().map_or(Offset::ZERO, |(from, _)| *from);
            for (from, to) in pending {
                done.extend((end < from).then_some((id, end..from)));
                end = end.max(to);
            }
        }
        done
    }

    /// Returns the worker of each waiting take, longest waiting first. A worker without a name has an empty one.
    pub fn waiting_workers(&self) -> impl Iterator<Item = &str> {
        self.takes.values().map(|it| &*it.consumer)
    }

    pub fn summary(&self) -> Summary {
        let mut unfinished = self
            .open
            .iter()
            .filter(|(_, it)| it.status.state != MessageState::Failed);
        Summary {
            topic: self.definition.topic.clone(),
            settings: self.definition.settings.clone(),
            open: self.open.counts(),
            totals: self.totals,
            waiting_takes: self.takes.len() as u64,
            oldest: unfinished.next().map(|(_, it)| it.message.timestamp),
            blocker: self
                .open
                .worst_blocker()
                .map(|(entry, blocked)| KeyBlocker {
                    message: *entry.message,
                    blocked,
                }),
        }
    }

    /// Returns the open messages from `first` on, oldest first.
    pub fn messages(
        &self,
        first: MessageNumber,
        state: Option<MessageState>,
    ) -> impl Iterator<Item = OpenMessage> {
        let found = self.open.since(first);
        let found = found.filter(move |(_, it)| state.is_none_or(|state| it.status.state == state));
        found.map(|(number, entry)| self.describe(number, entry))
    }

    pub fn failed(&self, first: MessageNumber) -> impl Iterator<Item = OpenMessage> {
        let found = self.open.failed(first);
        found.filter_map(|number| Some(self.describe(number, self.open.get(number)?)))
    }

    /// Returns, for each partition, the lowest of the cursor's position, the offset in `pending`, and the starts of the
    /// parked ranges.
    fn marks(
        &self,
        pending: impl Iterator<Item = (PartitionId, Offset)>,
    ) -> SortedMap<PartitionId, Offset> {
        let topic = self.cursors.topic.topic();
        let positions = self.cursors.topic.positions().iter();
        let mut marks: SortedMap<_, _> = positions
            .map(|&(index, at)| (PartitionId { topic, index }, at))
            .collect();
        let parked = self
            .open
            .parked()
            .values()
            .map(|it| (it.partition, it.from));
        for (partition, first) in pending.chain(parked) {
            let mark = marks.entry(partition).or_insert(first);
            *mark = first.min(*mark);
        }
        marks
    }

    fn describe(&self, number: MessageNumber, entry: Entry<'_>) -> OpenMessage {
        let status = entry.status;
        OpenMessage {
            lease: self.lease(number, status.serial),
            message: *entry.message,
            state: status.state,
            attempts: status.attempts,
            consumer: status.holder.as_ref().map(|it| it.consumer.clone()),
            reason: status.reason.clone(),
            remaining: entry.deadline.map(|at| at.since(self.now)),
        }
    }
}
