//! Messages on their way through the command: which may run now, and up to where all are done.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use http_api::{Encoding, RecordAnswer};
use model::{Offset, PartitionIndex, TopicId};
use wire::cursor::Cursor;

/// A message with its place and its key.
type Message = RecordAnswer<'static>;
/// A key as it was sent: how it is written belongs to it.
type Key = (bool, String);

/// Fetched messages that are not done, and done ones behind them.
#[derive(Debug, Default)]
pub(super) struct Queue {
    waiting: VecDeque<Message>,
    /// Keys of messages that run. The next one with the same key waits for them.
    busy: BTreeSet<Key>,
    topic: Option<TopicId>,
    partitions: BTreeMap<u32, Part>,
}

/// One partition.
#[derive(Debug)]
struct Part {
    /// Everything before this is committed.
    committed: u64,
    /// Behind everything that was fetched; `None` once others may have read on.
    fetched: Option<u64>,
    /// Offsets that were fetched, from the first that is not done on, and whether they are.
    open: BTreeMap<u64, bool>,
}

impl Part {
    /// Everything before this is done.
    fn done(&self) -> Option<u64> {
        let first = self.open.iter().find(|(_, is_done)| !**is_done);
        first.map(|(offset, _)| *offset).or(self.fetched)
    }
}

impl Queue {
    /// Takes an answer: its messages, and the place behind them in each partition that is read. Gives the number of messages
    /// that are new.
    pub(super) fn fetch(&mut self, messages: Vec<Message>, up_to: &Cursor) -> usize {
        if self.topic.replace(up_to.topic()) != Some(up_to.topic()) {
            // What the topic was before is done, or nobody could read on.
            self.partitions.clear();
            self.waiting.clear();
        }
        let places = up_to.positions().iter().filter(|(_, at)| is_known(*at));
        let places: BTreeMap<u32, u64> = places.map(|(index, at)| (index.0, at.get())).collect();
        self.keep(&places);
        let mut firsts = BTreeMap::new();
        for message in &messages {
            firsts.entry(message.partition).or_insert(message.offset);
        }
        for (index, next) in places {
            let first = firsts.get(&index).copied().unwrap_or(next);
            let part = self.partitions.entry(index).or_insert_with(|| Part {
                committed: first,
                fetched: None,
                open: BTreeMap::new(),
            });
            if part.fetched.is_none() {
                // It was read from the group's commit: everything before is done.
                part.committed = part.committed.max(first);
                part.open = part.open.split_off(&first);
            }
            // An answer may begin before the place that was asked for.
            part.fetched = part.fetched.max(Some(next));
        }
        let before = self.waiting.len();
        for message in messages {
            if let Some(part) = self.partitions.get_mut(&message.partition)
                && message.offset >= part.committed
                && !part.open.contains_key(&message.offset)
            {
                part.open.insert(message.offset, false);
                self.waiting.push_back(message);
            }
        }
        self.waiting.len() - before
    }

    /// Others have all but these partitions now, and run what is not done of them.
    fn keep(&mut self, held: &BTreeMap<u32, u64>) {
        self.partitions.retain(|index, _| held.contains_key(index));
        let is_held = |message: &Message| held.contains_key(&message.partition);
        self.waiting.retain(is_held);
    }

    /// The group goes on from its commits. What runs goes on, too, and is not begun again.
    pub(super) fn forget(&mut self) {
        for message in self.waiting.drain(..) {
            if let Some(part) = self.partitions.get_mut(&message.partition) {
                part.open.remove(&message.offset);
            }
        }
        self.partitions
            .values_mut()
            .for_each(|part| part.fetched = None);
    }

    /// The next message that may run.
    pub(super) fn begin(&mut self) -> Option<Message> {
        let is_free = |message: &Message| key(message).is_none_or(|key| !self.busy.contains(&key));
        let index = self.waiting.iter().position(is_free)?;
        let message = self.waiting.remove(index)?;
        self.busy.extend(key(&message));
        Some(message)
    }

    /// A message does not run any more.
    pub(super) fn end(&mut self, message: &Message, is_done: bool) {
        if let Some(key) = key(message) {
            self.busy.remove(&key);
        }
        let part = self.partitions.get_mut(&message.partition);
        if let Some(open) = part.and_then(|part| part.open.get_mut(&message.offset)) {
            *open = is_done;
        }
    }

    /// How many messages wait.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// What is done and not committed yet.
    pub(super) fn news(&self) -> Option<Cursor> {
        let news = self.partitions.iter().filter_map(|(index, part)| {
            let done = part.done().filter(|done| *done > part.committed)?;
            Some((PartitionIndex(*index), Offset::new(done)?))
        });
        let news: Vec<_> = news.collect();
        (!news.is_empty()).then_some(Cursor::new(self.topic?, news))
    }

    /// Everything before this place is committed.
    pub(super) fn committed(&mut self, place: &Cursor) {
        if self.topic != Some(place.topic()) {
            return;
        }
        for (index, at) in place.positions() {
            if let Some(part) = self.partitions.get_mut(&index.0) {
                part.committed = part.committed.max(at.get());
                part.open = part.open.split_off(&part.committed);
            }
        }
    }
}

fn key(message: &Message) -> Option<Key> {
    let key = message.key.as_ref()?;
    Some((
        message.key_encoding == Encoding::Utf8,
        key.as_ref().to_owned(),
    ))
}

/// Whether a place is one. A server gives the two highest for ends that it does not know yet.
fn is_known(at: Offset) -> bool {
    at.get() + 1 < Offset::MAX.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

    fn message(partition: u32, offset: u64, key: &'static str) -> Message {
        RecordAnswer {
            partition,
            offset,
            timestamp: 0,
            key: (!key.is_empty()).then(|| key.into()),
            message: None,
            headers: http_api::Headers::default(),
            key_encoding: Encoding::Utf8,
            message_encoding: Encoding::Utf8,
        }
    }

    fn at(positions: &[(u32, u64)]) -> Cursor {
        let place = |&(index, next)| (PartitionIndex(index), Offset::new(next).unwrap());
        Cursor::new(TOPIC, positions.iter().map(place))
    }

    fn begun(queue: &mut Queue) -> Vec<(u32, u64)> {
        let begun = std::iter::from_fn(|| queue.begin());
        begun.map(|it| (it.partition, it.offset)).collect()
    }

    #[test]
    fn messages_with_the_same_key_run_one_after_the_other() {
        let mut queue = Queue::default();
        let messages = [(0, "a"), (1, "a"), (2, "b"), (3, ""), (4, "a"), (5, "")];
        let messages = messages.map(|(offset, key)| message(0, offset, key));
        assert_eq!(queue.fetch(messages.to_vec(), &at(&[(0, 6)])), 6);
        assert_eq!(begun(&mut queue), [(0, 0), (0, 2), (0, 3), (0, 5)]);
        queue.end(&messages[2], true);
        assert_eq!(begun(&mut queue), []);
        queue.end(&messages[0], true);
        assert_eq!(begun(&mut queue), [(0, 1)]);
    }

    #[test]
    fn only_what_lies_before_every_open_message_is_committed() {
        let mut queue = Queue::default();
        let messages = [0, 1, 2].map(|offset| message(0, 5 + offset, ""));
        queue.fetch(messages.to_vec(), &at(&[(0, 10), (1, 3)]));
        assert_eq!(begun(&mut queue).len(), 3);
        queue.end(&messages[1], true);
        assert_eq!(queue.news(), None);
        queue.end(&messages[0], true);
        assert_eq!(queue.news(), Some(at(&[(0, 7)])));
        queue.committed(&at(&[(0, 7)]));
        assert_eq!(queue.news(), None);
        // One that is not done stays open.
        queue.end(&messages[2], false);
        assert_eq!(queue.news(), None);
        queue.end(&messages[2], true);
        assert_eq!(queue.news(), Some(at(&[(0, 10)])));
    }

    #[test]
    fn what_runs_is_not_begun_again_after_a_rebalance() {
        let mut queue = Queue::default();
        let all = [0, 1, 2, 3].map(|offset| message(0, offset, ""));
        queue.fetch(all.to_vec(), &at(&[(0, 4), (1, 0)]));
        let first = queue.begin().unwrap();
        let second = queue.begin().unwrap();
        queue.end(&second, true);
        queue.forget();
        assert_eq!((queue.waiting(), queue.news()), (0, None));
        // The group's commit is still at 0, and partition 1 belongs to another member.
        assert_eq!(queue.fetch(all.to_vec(), &at(&[(0, 4)])), 2);
        queue.end(&first, true);
        assert_eq!(queue.news(), Some(at(&[(0, 2)])));
        assert_eq!(begun(&mut queue), [(0, 2), (0, 3)]);
        // The one that runs is further than those that wait for it.
        let [a, b, c] = [(4, "k"), (5, "k"), (6, "")].map(|(offset, key)| message(0, offset, key));
        let more = [all[2].clone(), all[3].clone(), a, b, c];
        assert_eq!(queue.fetch(more.to_vec(), &at(&[(0, 7)])), 3);
        assert_eq!(begun(&mut queue), [(0, 4), (0, 6)]);
        queue.forget();
        assert_eq!(queue.fetch(more.to_vec(), &at(&[(0, 7)])), 1);
        // Another member has read on in between.
        queue.forget();
        assert_eq!(queue.fetch(vec![message(0, 9, "")], &at(&[(0, 10)])), 1);
        assert_eq!(queue.news(), None);
        queue.end(&all[2], true);
        let last = queue.begin().unwrap();
        queue.end(&last, true);
        assert_eq!(queue.news(), Some(at(&[(0, 10)])));
    }

    #[test]
    fn an_end_that_is_not_known_yet_is_no_place() {
        let mut queue = Queue::default();
        let unknown = Cursor::new(TOPIC, [(PartitionIndex(0), Offset::MAX)]);
        queue.fetch(Vec::new(), &unknown);
        assert_eq!(queue.news(), None);
        queue.fetch(vec![message(0, 8, "")], &at(&[(0, 9)]));
        assert_eq!((queue.waiting(), queue.news()), (1, None));
    }
}
