//! Runs: open messages with consecutive numbers and offsets, which share one status and one entry in each index.
//!
//! Runs are formed when messages are read from the topic. After that they can split, but never merge. A run of several
//! messages is ready or leased, and none of its messages is subject to key order.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use core::iter::once;
use core::mem;

use model::{Instant, PartitionId};

use crate::message::Status;
use crate::{Message, MessageNumber};

#[derive(Debug)]
pub(crate) struct Run {
    /// The first message.
    pub(crate) message: Message,
    /// The messages after the first. Boxed, because with key order most runs have only one message.
    rest: Option<Box<RunTail>>,
    pub(crate) status: Status,
    /// The end of the lease or retry delay. `None` in other states, for a lease that is not on disk yet, and for a
    /// lease whose ack is staged in a transaction.
    pub(crate) deadline: Option<Instant>,
    /// For a copy that was redriven from the failed topic, the partition of the original message, once the host has
    /// reported it. Boxed, because it is rarely set.
    pub(crate) origin: Option<Box<PartitionId>>,
}

#[derive(Debug)]
struct RunTail {
    /// The run's messages after the first, of which there is at least one. At least half of the capacity is used.
    messages: VecDeque<Message>,
    is_batch: bool,
}

/// One message of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) message: &'a Message,
    pub(crate) status: &'a Status,
    pub(crate) deadline: Option<Instant>,
}

impl Run {
    pub(crate) fn new(message: Message, rest: &[Message], status: Status) -> Self {
        Self {
            message,
            rest: RunTail::of(rest.to_vec().into()),
            status,
            deadline: None,
            origin: None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        1 + self.rest.as_ref().map_or(0, |it| it.messages.len())
    }

    pub(crate) fn messages(&self) -> impl Iterator<Item = &Message> {
        once(&self.message).chain(self.rest.iter().flat_map(|it| &it.messages))
    }

    /// Returns true if the messages are exactly those of a [stored batch](crate::Queue::mark_batch).
    pub(crate) fn is_batch(&self) -> bool {
        self.rest.as_ref().is_some_and(|it| it.is_batch)
    }

    pub(super) fn mark_batch(&mut self) {
        self.rest.iter_mut().for_each(|it| it.is_batch = true);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.messages().map(|it| it.bytes as usize).sum()
    }

    pub(super) fn entry(&self, place: usize) -> Option<Entry<'_>> {
        let message = match place.checked_sub(1) {
            Some(later) => self.rest.as_ref()?.messages.get(later)?,
            None => &self.message,
        };
        Some(Entry {
            message,
            status: &self.status,
            deadline: self.deadline,
        })
    }

    /// Returns the messages from `since` on, of a run that begins at `first`.
    pub(super) fn entries(
        &self,
        first: MessageNumber,
        since: MessageNumber,
    ) -> impl Iterator<Item = (MessageNumber, Entry<'_>)> {
        let places = since.since(first)..self.len();
        places.filter_map(move |place| Some((first.after(place), self.entry(place)?)))
    }

    /// Keeps the first `count` messages, and returns the others as a new run. Both parts must be non-empty. Only the smaller
    /// part is copied.
    pub(super) fn split_off(&mut self, count: usize) -> Option<Self> {
        let mut kept = self.rest.take()?.messages;
        let mut later = if 2 * count <= kept.len() {
            let front = kept.drain(..count - 1).collect();
            mem::replace(&mut kept, front)
        } else {
            kept.split_off(count - 1)
        };
        self.rest = RunTail::of(kept);
        Some(Self {
            message: later.pop_front()?,
            rest: RunTail::of(later),
            status: self.status.clone(),
            deadline: self.deadline,
            origin: None,
        })
    }
}

impl RunTail {
    fn of(mut messages: VecDeque<Message>) -> Option<Box<Self>> {
        if messages.is_empty() {
            return None;
        }
        if 2 * messages.len() < messages.capacity() {
            messages.shrink_to_fit();
        }
        let is_batch = false;
        Some(Box::new(Self { messages, is_batch }))
    }
}
