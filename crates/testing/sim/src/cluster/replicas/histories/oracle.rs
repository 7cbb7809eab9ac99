//! The reference model: a topic is a list of messages, whatever happens to its mode, partitions and nodes.

use model::{Delivered, Offset, PartitionIndex};
use simcluster::Machine;
use sorted::{SortedMap, SortedSet};

use super::super::check::{H2, H3, H4};
use crate::check::{Violation, ensure};

/// The index of a message in the oracle. It is also the message's value.
pub(super) type Number = usize;

#[derive(Debug, Default)]
pub(super) struct Oracle {
    messages: Vec<Message>,
    /// The message that each offset has named since the topic was created.
    places: SortedMap<(PartitionIndex, Offset), Number>,
    /// The message numbers at which the order per key starts afresh, because adding a partition moved the keys.
    order_ends: Vec<Number>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Message {
    pub(super) key: &'static str,
    pub(super) node: Machine,
    pub(super) fate: MessageOutcome,
    /// True if the message was published on a node that was cut off. The node may republish it when it returns, so it
    /// may get another offset and arrive out of order.
    pub(super) is_late: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MessageOutcome {
    Stored,
    /// The message may or may not be stored: its publish has failed, or a deletion may have missed it.
    Unknown,
    Deleted,
}

/// The messages that a reader has received, and the duplicates that it must tolerate.
#[derive(Debug, Clone, Default)]
pub(super) struct ReceivedMessages {
    numbers: SortedSet<Number>,
    /// The latest message for each key, publishing node, and period between two `Oracle::order_ends`.
    latest: SortedMap<(&'static str, Machine, usize), Number>,
    /// The messages before this one may come again, because the reader has been through a fault.
    pub(super) repeats_before: Number,
    /// True for a reader that keeps its position throughout the history. Such a reader may get a late message (see
    /// [`Message::is_late`]) twice: before and after it is republished.
    pub(super) is_lasting: bool,
}

impl Oracle {
    pub(super) const fn next_number(&self) -> Number {
        self.messages.len()
    }

    pub(super) fn add(&mut self, message: Message) {
        self.messages.push(message);
    }

    /// Marks all stored messages as deleted. Those from a node that was cut off become unknown instead, because they
    /// may be republished after the deletion.
    pub(super) fn empty(&mut self) {
        for message in &mut self.messages {
            message.fate = match message.fate {
                MessageOutcome::Stored if message.is_late => MessageOutcome::Unknown,
                MessageOutcome::Stored | MessageOutcome::Deleted => MessageOutcome::Deleted,
                MessageOutcome::Unknown => MessageOutcome::Unknown,
            };
        }
    }

    /// Allows messages published from now on to arrive before earlier messages of the same key.
    pub(super) fn end_order(&mut self) {
        self.order_ends.push(self.messages.len());
    }

    pub(super) fn delete_topic(&mut self) {
        for message in &mut self.messages {
            message.fate = MessageOutcome::Deleted;
        }
        self.places.clear();
    }

    /// Returns the number of messages, if it is known.
    pub(super) fn count(&self) -> Option<u64> {
        let count = |fate| self.messages.iter().filter(|it| it.fate == fate).count();
        (count(MessageOutcome::Unknown) == 0).then(|| count(MessageOutcome::Stored) as u64)
    }

    /// Returns the values that a lookup of a key may find.
    pub(super) fn values_of(&self, key: &str) -> Vec<Option<Number>> {
        let mut values = Vec::new();
        let numbered = self.messages.iter().enumerate();
        for (number, message) in numbered.rev().filter(|(_, it)| it.key == key) {
            if message.fate != MessageOutcome::Deleted {
                values.push(Some(number));
            }
            if message.fate == MessageOutcome::Stored {
                return values;
            }
        }
        values.push(None);
        values
    }

    /// Returns the messages that a reader has yet to get. Omits those that a node accepted while it was cut off, if
    /// that node is still `absent`.
    pub(super) fn missing(&self, received: &ReceivedMessages, absent: &[Machine]) -> Vec<Number> {
        let is_due = |it: &Message| {
            it.fate == MessageOutcome::Stored && !(it.is_late && absent.contains(&it.node))
        };
        let numbered = self.messages.iter().enumerate();
        let due = numbered
            .filter(|(_, it)| is_due(it))
            .map(|(number, _)| number);
        due.filter(|it| !received.numbers.contains(it)).collect()
    }

    /// Returns true if a reader has received a message that the topic still has.
    pub(super) fn has_begun(&self, received: &ReceivedMessages) -> bool {
        let mut numbers = received.numbers.iter();
        numbers.any(|it| self.messages[*it].fate == MessageOutcome::Stored)
    }

    /// Returns the deleted messages that a reader has received.
    pub(super) fn deleted(&self, received: &ReceivedMessages) -> Vec<Number> {
        let numbers = received.numbers.iter().copied();
        numbers
            .filter(|it| self.messages[*it].fate == MessageOutcome::Deleted)
            .collect()
    }

    /// Like [`Self::receive`], but also checks that the record's offset has never named another message (H4).
    pub(super) fn receive_record(
        &mut self,
        received: &mut ReceivedMessages,
        record: &Delivered,
    ) -> Result<(), Violation> {
        let number = self.receive(received, record.record.value.as_deref())?;
        let message = self.messages[number];
        if message.is_late || message.fate != MessageOutcome::Stored {
            return Ok(());
        }

        let place = (record.partition, record.offset);
        let first = *self.places.entry(place).or_insert(number);
        ensure(first == number, H4, || {
            format!("{place:?} has the messages {first} and {number}")
        })
    }

    /// Checks that a delivered message was published (H2), and is neither a duplicate nor out of order (H3). Adds it to
    /// `received`.
    pub(super) fn receive(
        &self,
        received: &mut ReceivedMessages,
        value: Option<&[u8]>,
    ) -> Result<Number, Violation> {
        let number = number_in(value).filter(|it| *it < self.messages.len());
        let number = number.ok_or_else(|| Violation::new(H2, format!("{value:?} is unknown")))?;
        let message = self.messages[number];

        if !received.numbers.insert(number) {
            let may_repeat =
                number < received.repeats_before || message.is_late && received.is_lasting;
            ensure(may_repeat, H3, || format!("message {number} comes twice"))?;
        } else if !message.is_late && message.fate == MessageOutcome::Stored {
            let order = self.order_ends.partition_point(|it| *it <= number);
            let previous = received
                .latest
                .insert((message.key, message.node, order), number);
            ensure(previous < Some(number), H3, || {
                format!("message {number} comes after {previous:?}")
            })?;
        }
        Ok(number)
    }
}

pub(super) fn number_in(value: Option<&[u8]>) -> Option<Number> {
    str::from_utf8(value?).ok()?.parse().ok()
}
