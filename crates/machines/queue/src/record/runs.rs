//! Collects the changes of a write. In the queue of a share group, changes of consecutive messages are merged into one
//! change, called a *run*.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use model::{Offset, PartitionId, Timestamp};

use super::Change;
use crate::message::Status;
use crate::{KeyHash, Message, MessageNumber};

/// The maximum number of opened messages in one run. It keeps the run below 1 KiB, so that the limit on the number of
/// changes in a record still bounds the record's size.
const OPENED_RUN_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct ChangeCollector {
    pub(crate) list: Vec<Change>,
    /// True to merge the changes of consecutive messages into runs. Nodes below command version 19 cannot read runs,
    /// so only share groups use them: they require that version anyway.
    pub(crate) has_runs: bool,
}

/// Opened messages with consecutive numbers and offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpenedRun {
    pub(super) first: MessageNumber,
    pub(super) partition: PartitionId,
    pub(super) offset: Offset,
    pub(super) messages: Vec<RunMessage>,
}

/// The fields of a [`Message`] that differ within a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RunMessage {
    pub(super) key: Option<KeyHash>,
    pub(super) bytes: u32,
    pub(super) timestamp: Timestamp,
}

/// Consecutive message numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NumberRun {
    pub(super) first: MessageNumber,
    pub(super) count: u64,
}

impl ChangeCollector {
    pub(crate) fn add_opened(&mut self, number: MessageNumber, message: &Message) {
        if !self.has_runs {
            return self.list.push(Change::Opened(number, *message));
        }
        let next = RunMessage {
            key: message.key,
            bytes: message.bytes,
            timestamp: message.timestamp,
        };
        match self.list.last_mut() {
            Some(Change::OpenedRun(run)) if run.continues_with(number, message) => {
                run.messages.push(next);
            }
            _ => self.list.push(Change::OpenedRun(OpenedRun {
                first: number,
                partition: message.partition,
                offset: message.offset,
                messages: vec![next],
            })),
        }
    }

    pub(crate) fn add_status(&mut self, numbers: Range<MessageNumber>, status: &Status) {
        let added = NumberRun::of(numbers);
        match self.list.last_mut() {
            Some(Change::StatusRun(run, same, _)) if run.end() == added.first && same == status => {
                run.count += added.count;
            }
            _ if self.has_runs => {
                self.list
                    .push(Change::StatusRun(added, status.clone(), status.gateway()));
            }
            _ => self
                .list
                .extend(added.each().map(|it| Change::Status(it, status.clone()))),
        }
    }

    pub(crate) fn add_closed(&mut self, numbers: Range<MessageNumber>) {
        let added = NumberRun::of(numbers);
        if self.has_runs {
            self.list.push(Change::ClosedRun(added));
        } else {
            self.list.extend(added.each().map(Change::Closed));
        }
    }
}

impl OpenedRun {
    pub(crate) fn messages(&self) -> impl Iterator<Item = (MessageNumber, Message)> {
        self.messages.iter().zip(0..).map(|(it, place)| {
            let message = Message {
                partition: self.partition,
                offset: self.offset.saturating_add(place),
                key: it.key,
                bytes: it.bytes,
                timestamp: it.timestamp,
            };
            (MessageNumber(self.first.0.saturating_add(place)), message)
        })
    }

    fn continues_with(&self, number: MessageNumber, message: &Message) -> bool {
        let count = self.messages.len() as u64;
        self.messages.len() < OPENED_RUN_MAX
            && self.first.0.checked_add(count) == Some(number.0)
            && self.offset.checked_add(count) == Some(message.offset)
            && self.partition == message.partition
    }
}

impl NumberRun {
    pub(crate) const fn numbers(self) -> Range<MessageNumber> {
        self.first..self.end()
    }

    const fn of(numbers: Range<MessageNumber>) -> Self {
        Self {
            first: numbers.start,
            count: numbers.end.0 - numbers.start.0,
        }
    }

    fn each(self) -> impl Iterator<Item = MessageNumber> {
        (self.first.0..self.end().0).map(MessageNumber)
    }

    const fn end(self) -> MessageNumber {
        MessageNumber(self.first.0.saturating_add(self.count))
    }
}
