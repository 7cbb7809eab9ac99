//! Saves a queue's state for a backup, and replaces it by a saved one.

use alloc::vec::Vec;

use model::{Offset, PartitionId, TopicId, TopicName};
use sorted::SortedMap;
use wire::Cursor;

use super::{ChosenCopies, Cursors, Floors, Queue};
use crate::loader::StoredQueue;
use crate::message::Status;
use crate::record::{Change, Definition, Source};
use crate::{
    Error, Message, MessageNumber, MessageState, ParkedRange, QueueReply, Record, Settings,
    ShareGroupConfig, Totals,
};

/// The state of a queue without its leases. A message that was leased is ready again, and keeps its attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedQueue {
    pub topic: Option<TopicName>,
    pub settings: Settings,
    totals: Totals,
    cursors: Cursors,
    /// Oldest first.
    messages: Vec<SavedMessage>,
    chosen: ChosenCopies,
    sharing: Option<ShareGroupConfig>,
    floors: Floors,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum SavedMessage {
    Open(Message, Status),
    Parked(ParkedRange),
}

impl Queue {
    pub fn save(&self) -> SavedQueue {
        let unleased = |status: &Status| Status {
            state: match status.state {
                MessageState::Leased | MessageState::Blocked => MessageState::Ready,
                state => state,
            },
            holder: None,
            ..status.clone()
        };
        let open = self
            .open
            .iter()
            .map(|(number, it)| (number, (*it.message, unleased(it.status))));
        SavedQueue {
            topic: self.definition.topic.clone(),
            settings: self.definition.settings.clone(),
            totals: self.totals,
            cursors: self.cursors.clone(),
            messages: in_order(open, self.open.parked()),
            chosen: self.chosen.clone(),
            sharing: self.sharing.clone(),
            floors: self.floors.clone(),
        }
    }

    /// Replaces the state with a saved one. The messages get new numbers, so that no earlier lease refers to any of
    /// them. Waiting takes are kept.
    pub(super) fn restore(&mut self, saved: SavedQueue) -> Result<QueueReply, Error> {
        if self.definition.topic.is_some() && self.definition.topic != saved.topic {
            return Err(Error::WrongTopic);
        }

        let replaced = Vec::from_iter(self.open.iter().map(|(number, _)| number));
        replaced.into_iter().for_each(|it| self.close(it, false));
        for number in Vec::from_iter(self.open.parked().keys().copied()) {
            self.open.set_parked(number, None);
        }

        self.open.set_key_order(saved.settings.key_order);
        self.definition.topic = saved.topic;
        self.definition.settings = saved.settings;
        self.totals = saved.totals;
        self.cursors = saved.cursors;
        self.chosen = saved.chosen;
        self.floors = saved.floors;
        self.set_sharing(saved.sharing);

        for saved in saved.messages {
            match saved {
                SavedMessage::Open(message, status) => {
                    let is_waiting = status.state == MessageState::Waiting;
                    self.open.insert(self.next, message, status);
                    if is_waiting {
                        self.open.start_timer(self.next, self.now);
                    }
                    self.next.0 += 1;
                }
                SavedMessage::Parked(mut range) => self
                    .open
                    .set_parked(range.reserve(&mut self.next), Some(range)),
            }
        }

        self.storage.require_snapshot();
        Ok(QueueReply::Done)
    }
}

impl SavedQueue {
    pub const fn open_count(&self) -> usize {
        self.messages.len()
    }

    /// Rewrites the queue to use the ids of restored topics. `new_id` returns `None` for a topic that no longer exists.
    /// `end_of` returns the end offset of a partition in the backup.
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

        let moved = |id: PartitionId| {
            Some(PartitionId {
                topic: new_id(id.topic)?,
                ..id
            })
        };
        self.messages.retain_mut(|saved| {
            let (SavedMessage::Open(Message { partition, .. }, _)
            | SavedMessage::Parked(ParkedRange { partition, .. })) = saved;
            moved(*partition).inspect(|id| *partition = *id).is_some()
        });

        self.chosen = self
            .chosen
            .iter()
            .filter_map(|(id, at)| Some((moved(*id)?, *at)))
            .collect();
        let floor = |(id, at): (&PartitionId, &Offset)| {
            Some((moved(*id)?, end_of(*id).map_or(*at, |end| end.min(*at))))
        };
        self.floors = self.floors.iter().filter_map(floor).collect();
    }

    /// Returns true if the queue has share group settings or start offsets from a seek. Nodes whose command version
    /// (cluster protocol version) is below 19 cannot read those.
    pub fn has_share_state(&self) -> bool {
        self.sharing.is_some() || !self.floors.is_empty()
    }

    /// Returns true if the queue has parked ranges, or individually redriven or discarded copies. Nodes whose command
    /// version (cluster protocol version) is below 17 cannot read those.
    pub fn has_newer_state(&self) -> bool {
        !self.chosen.is_empty()
            || self
                .messages
                .iter()
                .any(|it| matches!(it, SavedMessage::Parked(_)))
    }

    /// Returns the state as the records of a snapshot.
    pub fn to_records(&self) -> Vec<Record> {
        let definition = Definition {
            id: 0,
            topic: self.topic.clone(),
            settings: self.settings.clone(),
        };

        let mut next = MessageNumber::default();
        let totals = self.totals;
        let mut messages = Vec::new();
        for saved in self.messages.iter().cloned() {
            match saved {
                SavedMessage::Open(message, status) => {
                    messages.push(Change::Opened(next, message));
                    messages.extend((status.serial > 0).then_some(Change::Status(next, status)));
                    next.0 += 1;
                }
                SavedMessage::Parked(mut range) => {
                    messages.push(Change::Parked(range.reserve(&mut next), Some(range)));
                }
            }
        }

        let mut changes = alloc::vec![
            Change::Definition(definition.into()),
            Change::Counters { next, totals }
        ];
        changes.extend(self.sharing.iter().flat_map(ShareGroupConfig::changes));
        changes.extend(self.floors.iter().map(|(id, at)| Change::Floor(*id, *at)));
        changes.extend(messages);
        changes.extend(self.chosen.iter().map(|(id, at)| Change::Chosen(*id, *at)));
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
        let stored: StoredQueue = loader.into_stored()?;
        Some(Self {
            topic: stored.definition.topic,
            settings: stored.definition.settings,
            totals: stored.totals,
            cursors: stored.cursors,
            messages: in_order(stored.messages.into_iter(), &stored.parked),
            chosen: stored.chosen,
            sharing: stored.sharing,
            floors: stored.floors,
        })
    }
}

fn in_order(
    open: impl Iterator<Item = (MessageNumber, (Message, Status))>,
    parked: &SortedMap<MessageNumber, ParkedRange>,
) -> Vec<SavedMessage> {
    let open =
        open.map(|(number, (message, status))| (number, SavedMessage::Open(message, status)));
    let next = MessageNumber::default();
    let parked = parked
        .iter()
        .map(|(number, it)| (*number, SavedMessage::Parked(ParkedRange { next, ..*it })));
    SortedMap::from_iter(open.chain(parked))
        .into_values()
        .collect()
}
