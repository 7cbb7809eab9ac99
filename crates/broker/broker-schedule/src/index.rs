//! The state of a log of scheduled messages: where each waiting message is stored, by time and by id. It holds no
//! message and does no I/O.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use model::{Offset, Timestamp, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};

use super::entry::{Entry, Release, StoredMessageRef};
use super::room::Amounts;
use crate::rpc::{SchedulePosition, TargetTopic};

#[derive(Debug, Default)]
pub(super) struct Index {
    topics: SortedMap<TopicId, TopicIndex>,
    /// The topics that are not in `active`, ordered by the due time of their earliest message.
    agenda: SortedSet<(Timestamp, TopicId)>,
    /// The topics for which a delivery task (`serve_topic`) is running.
    active: SortedSet<TopicId>,
    messages: u64,
    bytes: u64,
    next_sequence: u64,
}

#[derive(Debug)]
pub(super) struct TopicIndex {
    name: TopicName,
    by_time: SortedMap<SchedulePosition, Offset>,
    /// The hash of each message's id, with the message's offset. Hashes can collide, so a match must be confirmed by
    /// reading the message.
    by_id: SortedSet<(u64, Offset)>,
    message_bytes: u64,
    /// The size of the largest message since the topic was last empty.
    pub(super) largest: u64,
    /// The unfinished release, with the offset of its entry.
    pub(super) release: Option<(Release, Offset)>,
}

impl Index {
    /// Applies the entry at `offset`, which takes `size` bytes in the log.
    pub(super) fn apply(&mut self, offset: Offset, entry: &Entry, size: u64) {
        match entry {
            Entry::Add {
                target,
                sequence,
                message,
            } => {
                self.next_sequence = self.next_sequence.max(sequence.saturating_add(1));
                let position = SchedulePosition::of(message, *sequence);
                self.create(target);
                self.update(target.id, |it| it.add(position, &message.id, offset, size));
            }
            Entry::Remove { topic, messages } => self.update(*topic, |it| it.remove(messages)),
            Entry::Release { target, release } => {
                let is_open = !release.positions.is_empty();
                self.create(target);
                self.update(target.id, |it| {
                    it.release = is_open.then(|| (release.clone(), offset));
                });
            }
            Entry::Discard { topic } => {
                self.update(*topic, |it| *it = TopicIndex::new(it.name.clone()));
            }
        }
    }

    pub(super) fn topic(&self, id: TopicId) -> Option<&TopicIndex> {
        self.topics.get(&id)
    }

    pub(super) fn targets(&self) -> Vec<TargetTopic> {
        self.topics.iter().map(|(id, it)| it.target(*id)).collect()
    }

    pub(super) fn amounts(&self) -> Vec<(TargetTopic, Amounts)> {
        let all = self.topics.iter();
        all.map(|(id, it)| (it.target(*id), [it.messages(), it.bytes()]))
            .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) const fn messages(&self) -> u64 {
        self.messages
    }

    /// Returns the stored size of the entries that compaction must keep.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) const fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// Returns the offsets of the messages that may have this id.
    pub(super) fn offsets_of(&self, topic: TopicId, id: &str) -> impl Iterator<Item = Offset> {
        let hash = hash_of(&id);
        let range = (hash, Offset::ZERO)..=(hash, Offset::MAX);
        let found = self.topic(topic).map(|it| it.by_id.range(range));
        found.into_iter().flatten().map(|(_, offset)| *offset)
    }

    /// Returns a topic's messages in delivery order, starting at `from`.
    pub(super) fn in_order(
        &self,
        topic: TopicId,
        from: SchedulePosition,
    ) -> impl Iterator<Item = (SchedulePosition, Offset)> {
        let found = self.topic(topic).map(|it| it.by_time.range(from..));
        found.into_iter().flatten().map(|(it, at)| (*it, *at))
    }

    pub(super) fn offset_at(&self, topic: TopicId, position: SchedulePosition) -> Option<Offset> {
        self.topic(topic)?.by_time.get(&position).copied()
    }

    /// Returns true if the entry at `offset` is the last `Add` of a message that still waits.
    pub(super) fn is_waiting(&self, offset: Offset, entry: &Entry) -> bool {
        let Entry::Add {
            target,
            sequence,
            message,
        } = entry
        else {
            return false;
        };
        self.offset_at(target.id, SchedulePosition::of(message, *sequence)) == Some(offset)
    }

    /// Returns the earliest due time of any message, across all topics.
    pub(super) fn first_due(&self) -> Option<Timestamp> {
        let active = self.active.iter().filter_map(|id| self.topic(*id)?.due());
        active.chain(self.next_due()).min()
    }

    /// Returns the earliest due time of any message in the topics that are not active.
    pub(super) fn next_due(&self) -> Option<Timestamp> {
        self.agenda.first().map(|(due, _)| *due)
    }

    /// Activates and returns a topic that has a message due at `now`.
    pub(super) fn activate_due(&mut self, now: Timestamp) -> Option<TargetTopic> {
        let (_, id) = *self.agenda.first().filter(|(due, _)| *due <= now)?;
        self.activate(id)
    }

    /// Activates and returns a topic, unless it is active already or has no messages.
    pub(super) fn activate(&mut self, id: TopicId) -> Option<TargetTopic> {
        let topic = self.topics.get(&id)?;
        self.agenda.remove(&(topic.due()?, id));
        self.active.insert(id).then(|| topic.target(id))
    }

    pub(super) fn deactivate(&mut self, id: TopicId) {
        self.active.remove(&id);
        let due = self.topic(id).and_then(TopicIndex::due);
        self.agenda.extend(due.map(|due| (due, id)));
    }

    fn create(&mut self, target: &TargetTopic) {
        let new = || TopicIndex::new(target.name.clone());
        self.topics.entry(target.id).or_insert_with(new);
    }

    /// Applies a change to a topic's state, and updates the totals and the agenda to match.
    fn update(&mut self, id: TopicId, change: impl FnOnce(&mut TopicIndex)) {
        let Some(topic) = self.topics.get_mut(&id) else {
            return;
        };
        let before = topic.due();
        self.messages -= topic.messages();
        self.bytes -= topic.bytes();
        change(topic);
        self.messages += topic.messages();
        self.bytes += topic.bytes();
        let after = topic.due();
        if before != after && !self.active.contains(&id) {
            if let Some(due) = before {
                self.agenda.remove(&(due, id));
            }
            self.agenda.extend(after.map(|due| (due, id)));
        }
        if after.is_none() {
            self.topics.remove(&id);
        }
    }
}

impl TopicIndex {
    const fn new(name: TopicName) -> Self {
        Self {
            name,
            by_time: SortedMap::new(),
            by_id: SortedSet::new(),
            message_bytes: 0,
            largest: 0,
            release: None,
        }
    }

    pub(super) fn messages(&self) -> u64 {
        self.by_time.len() as u64
    }

    pub(super) fn bytes(&self) -> u64 {
        let name = self.name.as_str().len() as u64;
        let release = self.release.as_ref().map(|(it, _)| it.size() + name);
        self.message_bytes + release.unwrap_or(0)
    }

    /// Returns true if the message is part of the unfinished release, and so may have been published already.
    pub(super) fn is_released(&self, position: SchedulePosition) -> bool {
        let release = self.release.as_ref();
        release.is_some_and(|(it, _)| it.positions.binary_search(&position).is_ok())
    }

    fn target(&self, id: TopicId) -> TargetTopic {
        let name = self.name.clone();
        TargetTopic { id, name }
    }

    /// Returns the due time of the first message, or `None` if nothing is left to do.
    fn due(&self) -> Option<Timestamp> {
        let waiting = self.by_time.keys().next();
        let released = self.release.as_ref();
        let released = released.and_then(|(it, _)| it.positions.first());
        let first = waiting.into_iter().chain(released).min();
        first.map(|position| position.deliver_at)
    }

    fn add(&mut self, position: SchedulePosition, id: &str, offset: Offset, size: u64) {
        let hash = hash_of(&id);
        match self.by_time.insert(position, offset) {
            Some(before) => drop(self.by_id.take(&(hash, before))),
            None => self.message_bytes += size,
        }
        self.by_id.insert((hash, offset));
        self.largest = self.largest.max(size);
    }

    fn remove(&mut self, messages: &[StoredMessageRef]) {
        for message in messages {
            if let Some(offset) = self.by_time.remove(&message.position) {
                self.by_id.remove(&(hash_of(&message.id.as_str()), offset));
                self.message_bytes = self.message_bytes.saturating_sub(message.size);
            }
        }
        if self.by_time.is_empty() {
            self.message_bytes = 0;
        }
        // Scan the release's positions only if a removed message is among them. A cancelled message never is, so
        // cancellations stay cheap.
        if messages.iter().any(|it| self.is_released(it.position)) {
            let removed: HashSet<SchedulePosition> =
                messages.iter().map(|it| it.position).collect();
            self.release.take_if(|(release, _)| {
                release.positions.retain(|it| !removed.contains(it));
                release.positions.is_empty()
            });
        }
    }
}

/// Returns a hash that is valid only within this process.
pub(super) fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
