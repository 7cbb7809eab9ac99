//! Changes by operators, and changes of the queue's topic.

use alloc::vec::Vec;
use core::ops::Range;

use model::{Offset, PartitionId, TopicId, TopicName};
use wire::Cursor;
use wire::cursor::placeholder::is_unresolved;

use super::Queue;
use crate::message::Status;
use crate::{
    CHOSEN_COPIES_MAX, Disposal, Error, Message, MessageNumber, MessageState, QueueReply,
    SettingsChange,
};

impl Queue {
    pub(super) fn bind(&mut self, topic: TopicName, start: Cursor) -> Result<QueueReply, Error> {
        match &self.definition.topic {
            Some(own) if *own != topic => return Err(Error::WrongTopic),
            Some(_) => {}
            None => {
                self.definition
                    .settings
                    .check(Some(&topic))
                    .map_err(Error::Setting)?;
                self.definition.topic = Some(topic);
                self.cursors.topic = start;
                self.storage.require_write();
            }
        }
        Ok(QueueReply::Done)
    }

    pub(super) fn configure(&mut self, change: &SettingsChange) -> Result<QueueReply, Error> {
        let before = &self.definition.settings;
        let after = before
            .changed(change, self.definition.topic.as_ref())
            .map_err(Error::Setting)?;
        let has_fewer_attempts = after.max_attempts < before.max_attempts;
        self.open.set_key_order(after.key_order);
        self.definition.settings = after;
        if has_fewer_attempts {
            let attempted = self.open.iter().filter(|(_, it)| it.status.attempts > 0);
            for number in Vec::from_iter(attempted.map(|(number, _)| number)) {
                self.fail_if_exhausted(number);
            }
        }
        self.storage.require_write();
        Ok(QueueReply::Done)
    }

    pub(super) fn redrive(&mut self, max: usize) -> QueueReply {
        let failed: Vec<MessageNumber> = self
            .open
            .failed(MessageNumber::default())
            .take(max)
            .collect();
        failed.iter().for_each(|it| self.make_ready(*it));
        QueueReply::Count(failed.len() as u64)
    }

    pub(super) fn redrive_copies(
        &mut self,
        messages: Vec<Message>,
        cursor: Cursor,
        is_at_end: bool,
    ) -> QueueReply {
        let count = messages.len() as u64;
        messages.into_iter().for_each(|it| self.open_one(it));
        self.move_failed_cursor(cursor, is_at_end);
        // Reset `in_failed_topic` at the end of the failed topic. Subtracting might never reach 0, because retention
        // may have deleted some of the counted copies.
        self.totals.in_failed_topic = if is_at_end {
            0
        } else {
            self.totals.in_failed_topic.saturating_sub(count)
        };
        self.storage.require_write();
        QueueReply::Count(count)
    }

    pub(super) fn discard_failed(&mut self, cursor: Cursor) -> QueueReply {
        let failed: Vec<MessageNumber> = self.open.failed(MessageNumber::default()).collect();
        failed.iter().for_each(|it| self.close(*it, false));
        self.move_failed_cursor(cursor, true);
        self.storage.require_write();
        QueueReply::Count(failed.len() as u64 + core::mem::take(&mut self.totals.in_failed_topic))
    }

    /// Redrives or discards individual messages. Skips those that the disposal does not apply to, so that a repeated request
    /// has no effect.
    pub(super) fn dispose(
        &mut self,
        disposal: Disposal,
        open: &[MessageNumber],
        copies: Vec<Message>,
    ) -> Result<QueueReply, Error> {
        if self.chosen.len() + copies.len() > CHOSEN_COPIES_MAX {
            return Err(Error::TooManyChosen);
        }

        let mut count = 0;
        for number in open {
            match (disposal, self.open.get(*number).map(|it| it.status.state)) {
                (_, None | Some(MessageState::Leased))
                | (Disposal::Redrive, Some(MessageState::Ready | MessageState::Blocked)) => {
                    continue;
                }
                (Disposal::Redrive, Some(MessageState::Failed | MessageState::Waiting)) => {
                    self.make_ready(*number);
                }
                (Disposal::Discard, Some(_)) => self.close(*number, false),
            }
            count += 1;
        }

        for copy in copies {
            if self.chosen.insert((copy.partition, copy.offset)) {
                if disposal == Disposal::Redrive {
                    self.open_one(copy);
                }
                self.totals.in_failed_topic = self.totals.in_failed_topic.saturating_sub(1);
                self.storage.require_snapshot();
                count += 1;
            }
        }

        Ok(QueueReply::Count(count))
    }

    fn make_ready(&mut self, number: MessageNumber) {
        self.open.update(number, |entry| {
            if entry.status.state == MessageState::Failed {
                entry.status.attempts = 0;
            }
            entry.status.state = MessageState::Ready;
            entry.deadline = None;
        });
    }

    /// Moves the cursor in the failed topic, and forgets the individually redriven or discarded copies before it.
    /// Forgetting them needs no write, because a stored entry before the cursor is harmless.
    fn move_failed_cursor(&mut self, cursor: Cursor, is_at_end: bool) {
        self.chosen.retain(|(id, offset)| {
            if id.topic == cursor.topic() {
                cursor.position(id.index).is_none_or(|at| at <= *offset)
            } else {
                !is_at_end
            }
        });
        self.cursors.failed_topic = cursor;
    }

    pub(super) fn reset(&mut self, cursor: Cursor) -> Result<QueueReply, Error> {
        self.check_unused()?;
        self.close_partitions(|_| true);
        self.cursors.topic = cursor;
        self.floors.clear();
        self.storage.require_snapshot();
        Ok(QueueReply::Done)
    }

    /// Discards the messages before `end` that are neither leased nor failed. Messages after `end` are kept, even if
    /// the queue has read them since the host looked up `end`.
    pub(super) fn purge(&mut self, end: &Cursor) -> QueueReply {
        let is_pending =
            |status: &Status| !matches!(status.state, MessageState::Leased | MessageState::Failed);
        for id in self.open.partitions() {
            let before = if id.topic == end.topic() {
                end.position(id.index).unwrap_or_default()
            } else {
                Offset::MAX
            };
            self.open.cut_parked(id, before, false);
            self.close_before_if(id, before, is_pending);
        }
        let before = core::mem::replace(&mut self.cursors.topic, end.clone());
        for &(index, at) in before
            .positions()
            .iter()
            .filter(|_| before.topic() == end.topic())
        {
            if !is_unresolved(at) && Some(at) > end.position(index) {
                self.cursors.topic.set(index, at);
            }
        }
        self.storage.require_snapshot();
        QueueReply::Done
    }

    /// Returns true if the queue has leases or waiting takes, and so refuses to be moved or deleted.
    pub fn is_in_use(&self) -> bool {
        !self.takes.is_empty() || self.open.counts().leased > 0
    }

    pub(super) fn check_unused(&self) -> Result<(), Error> {
        (!self.is_in_use()).then_some(()).ok_or(Error::InUse)
    }

    /// Closes the topic's messages. A new topic of the same name is read from its start.
    pub(super) fn on_topic_deleted(&mut self, topic: TopicId) {
        self.totals.lost += self.close_partitions(|it| it.topic == topic);
        if self.cursors.topic.topic() == topic {
            self.cursors.topic = Cursor::awaiting();
        }
    }

    pub(super) fn skip_done(&mut self, marks: Vec<(PartitionId, Offset)>) {
        for (id, mark) in marks {
            let cursor = &mut self.cursors.topic;
            if id.topic == cursor.topic() && cursor.position(id.index).unwrap_or_default() < mark {
                cursor.set(id.index, mark);
            }
            // Keep the messages that this queue has already delivered. `mark` may be an offset that this queue reported
            // itself, and `attempted_before` reports offsets beyond messages that have failed or are waiting for a
            // retry.
            self.close_before_if(id, mark, |status| status.serial == 0);
            self.open.cut_parked(id, mark, false);
        }
    }

    pub(super) fn skip_done_ranges(&mut self, ranges: Vec<(PartitionId, Range<Offset>)>) {
        for (id, offsets) in ranges {
            let is_new =
                |it: &MessageNumber| self.open.get(*it).is_some_and(|it| it.status.serial == 0);
            let done = Vec::from_iter(self.open.within(id, &offsets).filter(is_new));
            done.into_iter().for_each(|it| self.close(it, false));
        }
    }
}
