//! Queues outputs, and holds back replies until their writes are on disk.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use sorted::SortedMap;

use crate::{CallId, Error, GroupName, GroupReply, Output, StateRecord, WriteId};

pub(crate) type Reply = (CallId, GroupReply);

/// An in-flight write, with the replies that wait for it.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) group: GroupName,
    pub(crate) records: Vec<StateRecord>,
    pub(crate) replies: Vec<Reply>,
}

#[derive(Debug)]
struct InFlightWrite {
    write: Write,
    /// `Some(true)` if the write was persisted, `Some(false)` if it failed.
    outcome: Option<bool>,
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: VecDeque<Output>,
    writes: SortedMap<WriteId, InFlightWrite>,
    last_ticket: WriteId,
}

impl Outbox {
    pub(crate) fn pop(&mut self) -> Option<Output> {
        self.queue.pop_front()
    }

    pub(crate) fn reply(&mut self, token: CallId, result: Result<GroupReply, Error>) {
        self.queue.push_back(Output::Reply { token, result });
    }

    pub(crate) fn refuse(&mut self, token: CallId, error: Error) {
        self.reply(token, Err(error));
    }

    /// Replies once the write `after` is on disk, or immediately if it is `None`.
    pub(crate) fn reply_after(&mut self, after: Option<WriteId>, reply: Reply) {
        match after.and_then(|ticket| self.writes.get_mut(&ticket)) {
            Some(in_flight) => in_flight.write.replies.push(reply),
            None => self.reply(reply.0, Ok(reply.1)),
        }
    }

    pub(crate) const fn next_ticket(&self) -> WriteId {
        WriteId(self.last_ticket.0 + 1)
    }

    pub(crate) fn persist(&mut self, write: Write) -> WriteId {
        self.last_ticket = self.next_ticket();
        let records = write.records.clone();
        self.writes.insert(
            self.last_ticket,
            InFlightWrite {
                write,
                outcome: None,
            },
        );
        self.queue.push_back(Output::Persist {
            ticket: self.last_ticket,
            records,
        });
        self.last_ticket
    }

    /// Records the outcome of a write. Unknown tickets are ignored.
    pub(crate) fn report(&mut self, ticket: WriteId, stored: bool) {
        if let Some(in_flight) = self.writes.get_mut(&ticket) {
            in_flight.outcome.get_or_insert(stored);
        }
    }

    /// Pops the oldest write if it has completed. Later writes wait for it, so that effects and replies follow log
    /// order.
    pub(crate) fn pop_ended(&mut self) -> Option<(WriteId, Write, bool)> {
        let first = self.writes.first_entry()?;
        let stored = first.get().outcome?;
        let (ticket, in_flight) = first.remove_entry();
        Some((ticket, in_flight.write, stored))
    }
}
