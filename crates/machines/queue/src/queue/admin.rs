//! Changes by operators, and changes of the queue's topic.

use alloc::vec::Vec;

use model::{Offset, PartitionId, TopicId, TopicName};
use wire::Cursor;

use super::Queue;
use crate::message::Status;
use crate::{Error, Message, MessageNumber, QueueReply, SettingsChange, State};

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
        self.open.set_key_order(after.key_order);
        self.definition.settings = after;
        self.storage.require_write();
        Ok(QueueReply::Done)
    }

    pub(super) fn redrive(&mut self, max: usize) -> QueueReply {
        let failed: Vec<MessageNumber> = self
            .open
            .failed(MessageNumber::default())
            .take(max)
            .collect();
        for number in &failed {
            self.open.update(*number, |entry| {
                entry.status.state = State::Ready;
                entry.status.attempts = 0;
            });
        }
        QueueReply::Count(failed.len() as u64)
    }

    pub(super) fn redrive_copies(
        &mut self,
        messages: Vec<Message>,
        cursor: Cursor,
        is_at_end: bool,
    ) -> QueueReply {
        let count = messages.len() as u64;
        self.open_all(messages);
        self.cursors.failed_topic = cursor;
        // Retention may have deleted copies, so the gauge restarts at the end of the topic.
        self.totals.in_failed_topic = match is_at_end {
            true => 0,
            false => self.totals.in_failed_topic.saturating_sub(count),
        };
        self.storage.require_write();
        QueueReply::Count(count)
    }

    pub(super) fn discard_failed(&mut self, cursor: Cursor) -> QueueReply {
        let failed: Vec<MessageNumber> = self.open.failed(MessageNumber::default()).collect();
        failed.iter().for_each(|it| self.close(*it, false));
        self.cursors.failed_topic = cursor;
        self.storage.require_write();
        QueueReply::Count(failed.len() as u64 + core::mem::take(&mut self.totals.in_failed_topic))
    }

    pub(super) fn reset(&mut self, cursor: Cursor) -> Result<QueueReply, Error> {
        self.check_unused()?;
        self.close_partitions(|_| true);
        self.cursors.topic = cursor;
        self.storage.require_snapshot();
        Ok(QueueReply::Done)
    }

    /// The queue may have read beyond `end` since the host looked it up. Those messages stay.
    pub(super) fn purge(&mut self, end: &Cursor) -> QueueReply {
        let is_pending = |status: &Status| !matches!(status.state, State::Leased | State::Failed);
        for (id, _) in Vec::from_iter(self.open.first_offsets()) {
            let before = match id.topic == end.topic() {
                true => end.position(id.index).unwrap_or_default(),
                false => Offset::MAX,
            };
            self.close_before_if(id, before, is_pending);
        }
        let before = core::mem::replace(&mut self.cursors.topic, end.clone());
        for &(index, at) in before
            .positions()
            .iter()
            .filter(|_| before.topic() == end.topic())
        {
            if at != Offset::MAX && Some(at) > end.position(index) {
                self.cursors.topic.set(index, at);
            }
        }
        self.storage.require_snapshot();
        QueueReply::Done
    }

    pub(super) fn check_unused(&self) -> Result<(), Error> {
        let is_unused = self.takes.is_empty() && self.open.counts().leased == 0;
        is_unused.then_some(()).ok_or(Error::InUse)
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
            // A message that was delivered here stays, because this queue's own mark may have passed over it.
            self.close_before_if(id, mark, |status| status.serial == 0);
        }
    }
}
