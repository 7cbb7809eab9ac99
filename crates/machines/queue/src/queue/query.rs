//! Read-only queries. They may report changes that are not on disk yet.

use alloc::collections::BTreeMap;

use model::{Offset, PartitionId, TopicName};
use wire::Cursor;

use super::Queue;
use crate::open::Entry;
use crate::{
    KeyBlocker, Message, MessageNumber, OpenMessage, Settings, State, StateCounts, Summary, Totals,
};

/// The queue keeps this many messages ready, or this many bytes of them.
const READ_AHEAD: usize = 1_000;
const READ_AHEAD_BYTES: usize = 2 << 20;

impl Queue {
    pub const fn topic(&self) -> Option<&TopicName> {
        self.definition.topic.as_ref()
    }

    pub const fn settings(&self) -> &Settings {
        &self.definition.settings
    }

    /// Returns the position of the first record that is not open yet.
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

    /// Returns the numbers that the next messages will get.
    pub fn next_numbers(&self) -> impl Iterator<Item = MessageNumber> + use<> {
        (self.next.0..).map(MessageNumber)
    }

    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Returns the number of ready messages whose records can be read.
    pub fn deliverable(&self) -> usize {
        self.open.deliverable()
    }

    pub fn first_unleased(&self, partition: PartitionId) -> Option<Message> {
        let mut open = self.open.starting_at(partition, Offset::ZERO);
        Some(open.find(|it| it.status.state != State::Leased)?.message)
    }

    pub fn last_open_before(&self, partition: PartitionId, end: Offset) -> Option<Offset> {
        let last = self.open.before(partition, end).next_back()?;
        Some(self.open.get(last)?.message.offset)
    }

    /// Returns the number of open messages in each partition that has any.
    pub fn open_by_partition(&self) -> impl Iterator<Item = (PartitionId, usize)> {
        self.open.counts_by_partition()
    }

    /// Returns an upper bound on the memory of the open messages' reasons and consumer names.
    pub const fn status_bytes(&self) -> usize {
        self.open.status_bytes()
    }

    /// Returns the number of further messages that `max_open` allows.
    pub fn room(&self) -> usize {
        (self.definition.settings.max_open as usize).saturating_sub(self.open.len())
    }

    /// Returns the number of records to read at the cursor. The queue searches past many blocked messages only for a
    /// take that is waiting, or about to arrive (`expects_take`).
    pub fn wanted(&self, expects_take: bool) -> usize {
        let counts = self.open.counts();
        let has_demand =
            (expects_take || !self.takes.is_empty()) && !self.definition.settings.paused;
        let has_enough = self.deliverable() >= READ_AHEAD
            || self.open.ready_bytes() >= READ_AHEAD_BYTES
            || !has_demand && counts.blocked >= READ_AHEAD as u64;
        match has_enough || self.definition.topic.is_none() {
            true => 0,
            false => self
                .room()
                .saturating_sub(self.room_for_redrive())
                .min(READ_AHEAD),
        }
    }

    /// Returns the room that reading ahead leaves free, so that a backlog cannot keep redriven copies out.
    fn room_for_redrive(&self) -> usize {
        let shared = match self.deliverable() {
            0 => self.room(),
            _ => self.definition.settings.max_open as usize,
        };
        self.totals.in_failed_topic.min(shared as u64 / 2) as usize
    }

    /// Returns, for each partition, the offset before which all messages are done.
    pub fn done_before(&self) -> BTreeMap<PartitionId, Offset> {
        self.marks(self.open.first_offsets())
    }

    /// Like [`Self::done_before`], but passes over messages that have failed or wait for a retry. They can stay open for
    /// days, and another coordinator would repeat all later ones. This queue remains responsible for them, so its state
    /// must be durable. The search starts at the `known` marks.
    pub fn attempted_before(
        &self,
        known: &BTreeMap<PartitionId, Offset>,
    ) -> BTreeMap<PartitionId, Offset> {
        self.marks(self.open.first_offsets().filter_map(|(partition, first)| {
            let mut open = self
                .open
                .starting_at(partition, *known.get(&partition).unwrap_or(&first));
            let pending =
                open.find(|it| !matches!(it.status.state, State::Failed | State::Waiting))?;
            Some((partition, pending.message.offset))
        }))
    }

    pub fn summary(&self) -> Summary {
        let mut unfinished = self
            .open
            .iter()
            .filter(|(_, it)| it.status.state != State::Failed);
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
                    message: entry.message,
                    blocked,
                }),
        }
    }

    /// Returns the open messages from `first` on, oldest first.
    pub fn messages(
        &self,
        first: MessageNumber,
        state: Option<State>,
    ) -> impl Iterator<Item = OpenMessage> {
        let found = self.open.since(first);
        let found = found.filter(move |(_, it)| state.is_none_or(|state| it.status.state == state));
        found.map(|(number, entry)| self.describe(number, entry))
    }

    pub fn failed(&self, first: MessageNumber) -> impl Iterator<Item = OpenMessage> {
        let found = self.open.failed(first);
        found.filter_map(|number| Some(self.describe(number, self.open.get(number)?)))
    }

    /// Returns the cursor's positions, lowered to the offsets of the `pending` messages.
    fn marks(
        &self,
        pending: impl Iterator<Item = (PartitionId, Offset)>,
    ) -> BTreeMap<PartitionId, Offset> {
        let topic = self.cursors.topic.topic();
        let positions = self.cursors.topic.positions().iter();
        let mut marks: BTreeMap<_, _> = positions
            .map(|&(index, at)| (PartitionId { topic, index }, at))
            .collect();
        for (partition, first) in pending {
            let mark = marks.entry(partition).or_insert(first);
            *mark = first.min(*mark);
        }
        marks
    }

    fn describe(&self, number: MessageNumber, entry: &Entry) -> OpenMessage {
        let status = &entry.status;
        OpenMessage {
            lease: self.lease(number, status.serial),
            message: entry.message,
            state: status.state,
            attempts: status.attempts,
            consumer: status.holder.as_ref().map(|it| it.consumer.clone()),
            reason: status.reason.clone(),
            remaining: entry.deadline.map(|at| at.since(self.now)),
        }
    }
}
