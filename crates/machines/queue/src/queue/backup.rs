//! Saves a queue's state for a backup, and replaces it by a saved one.

use alloc::vec::Vec;

use model::{Offset, PartitionId, TopicId, TopicName};
use wire::Cursor;

use super::{Cursors, Queue};
use crate::loader::Stored;
use crate::message::Status;
use crate::record::{Change, Definition, Source};
use crate::{Error, Message, MessageNumber, QueueReply, Record, Settings, State, Totals};

/// The state of a queue without its leases. A message that was leased is ready again, and keeps its attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedQueue {
    pub topic: Option<TopicName>,
    pub settings: Settings,
    totals: Totals,
    cursors: Cursors,
    messages: Vec<(Message, Status)>,
}

impl Queue {
    pub fn save(&self) -> SavedQueue {
        let unleased = |status: &Status| Status {
            state: match status.state {
                State::Leased | State::Blocked => State::Ready,
                state => state,
            },
            holder: None,
            ..status.clone()
        };
        let messages = self.open.iter();
        SavedQueue {
            topic: self.definition.topic.clone(),
            settings: self.definition.settings.clone(),
            totals: self.totals,
            cursors: self.cursors.clone(),
            messages: messages
                .map(|(_, it)| (it.message, unleased(&it.status)))
                .collect(),
        }
    }

    /// Gives the messages new numbers, so that no earlier lease names one of them. Waiting takes stay.
    pub(super) fn restore(&mut self, saved: SavedQueue) -> Result<QueueReply, Error> {
        if self.definition.topic.is_some() && self.definition.topic != saved.topic {
            return Err(Error::WrongTopic);
        }
        let replaced = Vec::from_iter(self.open.iter().map(|(number, _)| number));
        replaced.into_iter().for_each(|it| self.close(it, false));
        self.open.set_key_order(saved.settings.key_order);
        (self.definition.topic, self.definition.settings) = (saved.topic, saved.settings);
        (self.totals, self.cursors) = (saved.totals, saved.cursors);
        for (message, status) in saved.messages {
            let is_waiting = status.state == State::Waiting;
            self.open.insert(self.next, message, status);
            if is_waiting {
                self.open.start_timer(self.next, self.now);
            }
            self.next.0 += 1;
        }
        self.storage.require_snapshot();
        Ok(QueueReply::Done)
    }
}

impl SavedQueue {
    pub const fn open_count(&self) -> usize {
        self.messages.len()
    }

    /// Moves the queue to restored topics. `new_id` returns `None` for a topic that is gone, and `end_of` the saved
    /// end of a partition.
    pub fn relocate(
        &mut self,
        new_id: impl Fn(TopicId) -> Option<TopicId>,
        end_of: impl Fn(PartitionId) -> Option<Offset>,
    ) {
        for source in [Source::Topic, Source::FailedTopic] {
            let cursor = self.cursors.of_mut(source);
            let topic = cursor.topic();
            let clamp = |&(index, at): &_| {
                (
                    index,
                    end_of(PartitionId { topic, index }).map_or(at, |end| end.min(at)),
                )
            };
            let positions = Vec::from_iter(cursor.positions().iter().map(clamp));
            *cursor = new_id(topic).map_or_else(Cursor::awaiting, |id| Cursor::new(id, positions));
        }
        self.messages.retain_mut(|(message, _)| {
            let id = new_id(message.partition.topic);
            id.inspect(|id| message.partition.topic = *id).is_some()
        });
    }

    /// Returns the state as the records of a snapshot.
    pub fn to_records(&self) -> Vec<Record> {
        let definition = Definition {
            id: 0,
            topic: self.topic.clone(),
            settings: self.settings.clone(),
        };
        let (next, totals) = (MessageNumber(self.messages.len() as u64), self.totals);
        let mut changes = alloc::vec![
            Change::Definition(definition.into()),
            Change::Counters { next, totals }
        ];
        for (number, (message, status)) in (0..).map(MessageNumber).zip(&self.messages) {
            changes.push(Change::Opened(number, *message));
            changes.extend((status.serial > 0).then(|| Change::Status(number, status.clone())));
        }
        for source in [Source::Topic, Source::FailedTopic] {
            let cursor = self.cursors.of(source);
            super::storage::write_cursor(source, cursor, &mut Cursor::awaiting(), &mut changes);
        }
        Record::split(1, true, changes)
    }

    /// Reverses [`Self::to_records`]. Returns `None` unless the records are a whole snapshot.
    pub fn from_records(records: Vec<Record>) -> Option<Self> {
        let mut loader = crate::Loader::default();
        records.into_iter().for_each(|it| loader.apply(it));
        let stored: Stored = loader.into_stored()?;
        Some(Self {
            topic: stored.definition.topic,
            settings: stored.definition.settings,
            totals: stored.totals,
            cursors: stored.cursors,
            messages: stored.messages.into_values().collect(),
        })
    }
}
