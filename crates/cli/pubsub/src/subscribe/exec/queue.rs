//! The queue of fetched messages. It decides which may start, and up to which offset each partition can be committed.
//!
//! With `--jobs`, a message can overtake earlier ones that wait for their key. A commit cannot express such a hole, so
//! a partition is released only after every message before the last started one has run.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use http_api::{Encoding, RecordAnswer};
use model::{Offset, PartitionIndex, TopicId};
use wire::cursor::Cursor;

type Message = RecordAnswer<'static>;
/// Whether the key is UTF-8 rather than base64, and its text.
type Key = (bool, String);

#[derive(Debug, Default)]
pub(super) struct Queue {
    waiting: VecDeque<Message>,
    /// Keys of running messages. The next message with the same key waits.
    busy: BTreeSet<Key>,
    topic: Option<TopicId>,
    /// Empty without a group.
    partitions: BTreeMap<u32, Partition>,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) message: Message,
    /// The id of the message's topic, which may be replaced by another of the same name while the job runs.
    topic: Option<TopicId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobEnd {
    Done,
    /// The shutdown began before the command could start.
    NotStarted,
    /// Its command ran without success. The message will be delivered again.
    Unfinished,
}

#[derive(Debug)]
struct Partition {
    committed: u64,
    /// The next offset to fetch; `None` after the membership was lost.
    fetched: Option<u64>,
    /// The state of each fetched message that is not committed yet, by offset.
    open: BTreeMap<u64, State>,
    is_revoked: bool,
    /// The offset after the last message that had started when the partition was last revoked.
    handover_end: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    Running,
    Done,
    Unfinished,
}

impl Queue {
    pub(super) fn extend(&mut self, messages: Vec<Message>) {
        self.waiting.extend(messages);
    }

    /// Adds a group poll's response, whose cursor lists the member's partitions. Returns the number of new messages.
    pub(super) fn fetch(&mut self, messages: Vec<Message>, up_to: &Cursor) -> usize {
        if self.topic.replace(up_to.topic()) != Some(up_to.topic()) {
            // The topic has a new id. The old id is fully committed or was deleted, so its positions are obsolete.
            self.clear();
        }
        let places = up_to.positions().iter().filter(|(_, at)| is_known(*at));
        let places: BTreeMap<u32, u64> = places.map(|(index, at)| (index.0, at.get())).collect();
        self.partitions
            .retain(|index, partition| places.contains_key(index) || partition.revoke());
        let mut firsts = BTreeMap::new();
        for message in &messages {
            firsts.entry(message.partition).or_insert(message.offset);
        }
        for (index, next) in places {
            let partition = self.partitions.entry(index).or_insert_with(Partition::new);
            partition.advance(firsts.get(&index).copied(), next);
        }
        self.drop_closed();
        let before = self.waiting.len();
        for message in messages {
            if let Some(partition) = self.partitions.get_mut(&message.partition)
                && message.offset >= partition.committed
                && !partition.open.contains_key(&message.offset)
            {
                partition.open.insert(message.offset, State::Waiting);
                self.waiting.push_back(message);
            }
        }
        self.waiting.len() - before
    }

    /// Removes the waiting messages that their partition no longer tracks.
    fn drop_closed(&mut self) {
        self.waiting.retain(|message| {
            let partition = self.partitions.get(&message.partition);
            partition.is_some_and(|it| it.open.contains_key(&message.offset))
        });
    }

    /// Drops everything but the keys of running messages.
    pub(super) fn clear(&mut self) {
        self.partitions.clear();
        self.waiting.clear();
    }

    /// Restarts at the group's commits after a lost membership. Running and finished messages are not started again.
    pub(super) fn rewind(&mut self) {
        self.waiting.clear();
        for partition in self.partitions.values_mut() {
            partition.open.retain(|_, state| *state != State::Waiting);
            partition.fetched = None;
        }
    }

    /// Starts the next message whose key is free, among the first `window` waiting ones.
    pub(super) fn start(&mut self, window: usize) -> Option<Job> {
        let mut candidates = self.waiting.iter().take(window);
        self.start_at(candidates.position(|message| self.is_free(message))?)
    }

    /// Starts the next message whose key is free and that a later message of its partition has overtaken.
    pub(super) fn start_overtaken(&mut self) -> Option<Job> {
        let partitions = self.partitions.iter();
        let ends: BTreeMap<u32, u64> = partitions
            .filter(|(_, it)| !it.open.values().any(|state| *state == State::Unfinished))
            .filter_map(|(index, it)| Some((*index, it.started_end()?)))
            .collect();
        let is_overtaken =
            |it: &Message| ends.get(&it.partition).is_some_and(|end| it.offset < *end);
        let mut waiting = self.waiting.iter();
        self.start_at(waiting.position(|it| is_overtaken(it) && self.is_free(it))?)
    }

    fn is_free(&self, message: &Message) -> bool {
        key(message).is_none_or(|key| !self.busy.contains(&key))
    }

    fn start_at(&mut self, index: usize) -> Option<Job> {
        let message = self.waiting.remove(index)?;
        self.busy.extend(key(&message));
        if let Some(state) = self.state_of(&message) {
            *state = State::Running;
        }
        let topic = self.topic;
        Some(Job { message, topic })
    }

    /// Records the end of a job. The key of an unfinished one stays blocked, so that no later message passes it.
    pub(super) fn end(&mut self, Job { message, topic }: Job, end: JobEnd) {
        if let Some(key) = key(&message).filter(|_| end != JobEnd::Unfinished) {
            self.busy.remove(&key);
        }
        let is_current = topic == self.topic;
        let state = self.state_of(&message);
        let Some(state) = state.filter(|state| is_current && **state == State::Running) else {
            return;
        };
        *state = match end {
            JobEnd::Done => State::Done,
            JobEnd::NotStarted => State::Waiting,
            JobEnd::Unfinished => State::Unfinished,
        };
        if end == JobEnd::NotStarted {
            self.waiting.push_front(message);
        }
    }

    fn state_of(&mut self, message: &Message) -> Option<&mut State> {
        let partition = self.partitions.get_mut(&message.partition)?;
        partition.open.get_mut(&message.offset)
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the position from which the next poll reads. It lists revoked partitions too, so that their new owners
    /// wait.
    pub(super) fn after(&self) -> Option<Cursor> {
        self.cursor(|partition| partition.fetched)
    }

    /// Returns the positions that are done and not committed yet.
    pub(super) fn uncommitted(&self) -> Option<Cursor> {
        self.cursor(Partition::uncommitted)
    }

    /// Returns whether messages started before their partition was revoked are still uncommitted.
    pub(super) fn is_handing_over(&self) -> bool {
        self.partitions.values().any(Partition::is_handing_over)
    }

    /// Returns whether a partition with uncommitted messages from before its revocation has progress to commit.
    pub(super) fn has_handover_commit(&self) -> bool {
        let mut partitions = self.partitions.values();
        partitions.any(|it| it.is_handing_over() && it.uncommitted().is_some())
    }

    /// Records a commit, and drops the revoked partitions that it completes.
    pub(super) fn committed(&mut self, place: &Cursor) {
        if self.topic != Some(place.topic()) {
            return;
        }
        for (index, at) in place.positions() {
            if let Some(partition) = self.partitions.get_mut(&index.0) {
                partition.skip_to(at.get());
            }
        }
        self.partitions
            .retain(|_, it| !it.is_revoked || it.is_handing_over());
    }

    fn cursor(&self, position: impl Fn(&Partition) -> Option<u64>) -> Option<Cursor> {
        let positions = self.partitions.iter().filter_map(|(index, partition)| {
            Some((PartitionIndex(*index), Offset::new(position(partition)?)?))
        });
        let positions: Vec<_> = positions.collect();
        (!positions.is_empty()).then_some(Cursor::new(self.topic?, positions))
    }
}

impl Partition {
    const fn new() -> Self {
        Self {
            committed: 0,
            fetched: None,
            open: BTreeMap::new(),
            is_revoked: false,
            handover_end: 0,
        }
    }

    /// Applies a response whose first message is at `first` and whose cursor is at `next`.
    fn advance(&mut self, first: Option<u64>, next: u64) {
        if self.fetched.is_none() {
            // The response began at the group's commit. Even an empty response must be committed: the records before it
            // may have been deleted, and the group moves on to a successor topic only from the end.
            self.open = self.open.split_off(&first.unwrap_or(next));
            self.committed = first.unwrap_or(0);
            self.handover_end = 0;
        }
        self.is_revoked = false;
        // A coordinator of an earlier release may respond from before the requested position.
        self.fetched = self.fetched.max(Some(next));
    }

    /// Drops the messages after the last started one. Returns whether any are left to finish or commit.
    fn revoke(&mut self) -> bool {
        let Some((end, fetched)) = self.started_end().zip(self.fetched) else {
            return false;
        };
        self.open.split_off(&end);
        self.handover_end = end.min(fetched);
        self.fetched = Some(self.handover_end);
        self.is_revoked = true;
        self.is_handing_over()
    }

    fn skip_to(&mut self, committed: u64) {
        self.committed = self.committed.max(committed);
        self.open = self.open.split_off(&self.committed);
    }

    const fn is_handing_over(&self) -> bool {
        self.committed < self.handover_end
    }

    fn started_end(&self) -> Option<u64> {
        let last = self.open.iter().rfind(|(_, it)| **it != State::Waiting);
        last.map(|(offset, _)| offset + 1)
    }

    fn uncommitted(&self) -> Option<u64> {
        let fetched = self.fetched?;
        let first = self.open.iter().find(|(_, it)| **it != State::Done);
        let done = first.map_or(fetched, |(offset, _)| fetched.min(*offset));
        (done > self.committed).then_some(done)
    }
}

fn key(message: &Message) -> Option<Key> {
    let key = message.key.as_ref()?;
    Some((
        message.key_encoding == Encoding::Utf8,
        key.as_ref().to_owned(),
    ))
}

/// Returns false for the two highest offsets, with which a server marks positions that it has not resolved yet.
fn is_known(at: Offset) -> bool {
    at.get() + 1 < Offset::MAX.get()
}
