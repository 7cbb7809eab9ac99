//! A subscription delivers topics record by record, each with a cursor to resume from. Used by all streaming reads.

mod chunk;
mod feed;
mod fill;
mod page;
mod source;

use std::collections::VecDeque;
use std::time::Duration;

use broker::{
    Assignment, Delivered, FetchError, Gap, GroupError, KeyFilter, MemberOptions, MultiReadStart,
    PartitionOutage, PollRequest, ReadStart, TopicSelection, TopicSet,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use listener::{ReaderSlot, UNCOUNTED_BYTES};
use memory::Evictable;
use model::limits::BATCH_BYTES_MAX;
use model::{Offset, PartitionIndex, TopicId, TopicName};
use tokio::time::Instant;
use wire::cursor::Cursor;

pub use self::chunk::Encoding;
pub(crate) use self::feed::Feeds;
use self::feed::Subscriber;
use self::page::{Position, TopicRun};
use self::source::PollTemplate;
use crate::{Door, ReadOptions, ReaderMemory};

/// Above this number of partitions, cursors are long, so only the last of the records that were read together carries a
/// cursor.
const CURSOR_PER_RECORD_PARTITIONS_MAX: usize = 64;
/// Approximate memory overhead of one buffered record.
const OVERHEAD_BYTES: usize = 128;

/// A client's position in one topic or in several, with a buffer of prefetched records.
#[derive(Debug)]
pub struct Subscription {
    door: Door,
    source: PollTemplate,
    filter: Option<Box<KeyFilter>>,
    /// The registration with the topic's shared feed. Only an unfiltered read of one whole topic, outside a group, has
    /// one.
    ///
    /// The first poll does not use the feed, because a feed does not validate the cursor, and may lag behind the
    /// acknowledged records.
    subscriber: Option<Subscriber>,
    /// The partitions that the group has assigned to this member. `None` without a group.
    assignment: Option<Assignment>,
    /// The position after the last item that was popped.
    cursor: Position,
    /// The position after the last prefetched item.
    end: Position,
    /// Prefetched items. If they are evicted under memory pressure, they are read again from `cursor`.
    prefetched: Evictable<VecDeque<Delivery>>,
    /// The topics of the last popped item and of the prefetched items. Only used in a subscription to several topics.
    runs: VecDeque<TopicRun>,
    /// A change of the unavailable partitions, to be delivered before the prefetched items.
    availability_change: Option<Delivery>,
    unavailable: Vec<(Option<TopicName>, PartitionIndex)>,
    /// The time of the broker's last response.
    polled: Instant,
    /// The earliest time for the next poll. The pause keeps a long cursor from being sent with every record.
    next_poll: Instant,
    /// The bytes delivered since the subscription last yielded to other responses. Reset when the client has caught up.
    sent: usize,
    memory: ReaderMemory,
    _slot: ReaderSlot,
}

#[derive(Debug)]
pub struct MemberSettings {
    pub group: String,
    pub consumer: String,
    /// The start position for partitions without a committed offset.
    pub start: ReadStart,
    /// The time for which the consumer stays a member after its stream has ended.
    pub session_timeout: Duration,
    /// The options of each poll. Their `after` is ignored, because the subscription reads after its own cursor.
    pub options: MemberOptions,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Delivery {
    Record(Delivered),
    Gap(Gap),
    /// The full list of unavailable partitions, sent whenever it changes. Entries include the topic name only in a
    /// subscription to several topics.
    Unavailable(Vec<(Option<TopicName>, PartitionOutage)>),
}

impl Delivery {
    fn record_bytes(&self) -> Option<usize> {
        match self {
            Self::Record(it) => Some(it.record.size()),
            _ => None,
        }
    }

    /// Returns the position after the item.
    fn end(&self) -> Option<(PartitionIndex, Offset)> {
        match self {
            Self::Record(record) => Some((record.partition, record.offset.saturating_add(1))),
            Self::Gap(gap) => Some((gap.partition, gap.to)),
            Self::Unavailable(_) => None,
        }
    }

    fn advance(&self, cursor: &mut Cursor) {
        if let Some((partition, next)) = self.end() {
            cursor.set(partition, next);
        }
    }
}

impl Subscription {
    /// Subscribes to one topic without a group. Resolves the start position now, so that no later record is missed.
    pub async fn to_topic(
        door: &Door,
        slot: ReaderSlot,
        topic: TopicName,
        partitions: Option<Vec<PartitionIndex>>,
        start: ReadStart,
        options: ReadOptions,
    ) -> Result<Self, FetchError> {
        let mut cursor = door
            .client()
            .resolve_for(&topic, &start, options.copy)
            .await?;
        if let Some(wanted) = &partitions {
            cursor = only(&cursor, &topic, wanted)?;
        }
        let poll = PollRequest {
            topic,
            partitions,
            start,
            max_records: 0,
            wait: Duration::ZERO,
        };
        let source = PollTemplate::Topic(poll, options);
        Ok(Self::new(door, slot, source, Position::One(cursor)))
    }

    /// Subscribes to several topics, like [`to_topic`](Self::to_topic).
    pub fn to_topics(
        door: &Door,
        slot: ReaderSlot,
        topics: TopicSet,
        start: MultiReadStart,
        options: ReadOptions,
    ) -> BoxFuture<'_, Result<Self, GroupError>> {
        let mut poll = Box::new(options.multi_poll(door, topics, start));
        Box::pin(async move {
            let resolved = door.client().poll_topics((*poll).clone()).await?;
            poll.start = MultiReadStart::At(ReadStart::Earliest);
            let cursor = Position::several(resolved.cursor);
            Ok(Self::new(door, slot, PollTemplate::Topics(poll), cursor))
        })
    }

    /// Subscribes as a group member, starting at the committed offsets. The first [`fill`](Self::fill) joins the group.
    /// The subscription never commits.
    pub fn in_group(
        door: &Door,
        slot: ReaderSlot,
        topics: TopicSelection,
        member: MemberSettings,
    ) -> Self {
        let cursor = match topics {
            TopicSelection::One(_) => Position::One(Cursor::awaiting()),
            TopicSelection::Several(_) => Position::Unknown,
        };
        Self::new(door, slot, PollTemplate::member(topics, member), cursor)
    }

    fn new(door: &Door, slot: ReaderSlot, source: PollTemplate, cursor: Position) -> Self {
        Self {
            door: door.clone(),
            assignment: source.session_timeout().map(|_| Assignment::default()),
            source,
            filter: None,
            subscriber: None,
            end: cursor.clone(),
            cursor,
            prefetched: Evictable::gone(),
            runs: VecDeque::new(),
            availability_change: None,
            unavailable: Vec::new(),
            polled: Instant::now(),
            next_poll: Instant::now(),
            sent: 0,
            memory: ReaderMemory::default(),
            _slot: slot,
        }
    }

    /// Holds the reservation from [`Door::reserve_reader`] until the subscription ends.
    pub fn keep_memory(&mut self, memory: ReaderMemory) {
        self.memory = memory;
    }

    /// Restricts the subscription to the records whose key matches `filter`. Has no effect in a group.
    pub fn set_filter(&mut self, filter: Option<KeyFilter>) {
        self.filter = filter.map(Box::new);
    }

    /// Returns true if the subscription has a key filter. Its cursor then also moves past records that are not delivered, so a
    /// door must send the cursor even while nothing matches.
    pub const fn is_filtered(&self) -> bool {
        self.filter.is_some()
    }

    /// Returns true if the last list of unavailable partitions was not empty.
    pub const fn has_unavailable(&self) -> bool {
        !self.unavailable.is_empty()
    }

    /// Returns the topic of the last record or gap that was popped.
    pub fn current_topic(&self) -> Option<(&TopicName, TopicId)> {
        match &self.cursor {
            Position::One(cursor) => Some((self.source.only_topic()?, cursor.topic())),
            _ => self.runs.front().map(|run| (&run.name, run.id)),
        }
    }

    /// Returns the topic name to send with the last record or gap. Returns `None` in a subscription to one topic, where
    /// the topic is implied.
    #[inline]
    pub fn label(&self) -> Option<&TopicName> {
        self.runs.front().map(|run| &run.name)
    }

    pub fn cursor_text(&self) -> String {
        self.cursor.encode()
    }

    /// Returns the number of entries in the cursor. The length of the encoded cursor is roughly proportional to it.
    pub fn cursor_entries(&self) -> usize {
        self.cursor.entries()
    }

    /// Returns the encoded cursor, unless it has too many entries to send it with every record.
    pub fn cheap_cursor(&self) -> Option<String> {
        (self.cursor_entries() <= CURSOR_PER_RECORD_PARTITIONS_MAX).then(|| self.cursor_text())
    }

    pub const fn assignment(&self) -> Option<&Assignment> {
        self.assignment.as_ref()
    }

    /// Returns about `bytes_max` bytes of the next items in encoded form, and advances the cursor past them.
    ///
    /// The shared feed encodes these items once for all subscribers. Returns `None` if the next items do not come from
    /// the feed in that form. The caller must then use [`pop`](Self::pop).
    pub fn pop_encoded(&mut self, encoding: &'static Encoding, bytes_max: usize) -> Option<Bytes> {
        let is_next = self.unavailable.is_empty() && !self.has_more();
        match (&self.subscriber, &mut self.cursor) {
            (Some(subscriber), Position::One(cursor)) if is_next => {
                let items = subscriber.take_encoded(cursor, encoding, bytes_max)?;
                self.sent = if items.len() < bytes_max {
                    0
                } else {
                    self.sent + items.len()
                };
                Some(items)
            }
            _ => None,
        }
    }

    /// Returns the next buffered item, and advances the cursor past it.
    pub fn pop(&mut self) -> Option<Delivery> {
        if let Some(availability_change) = self.availability_change.take() {
            return Some(availability_change);
        }
        let next = |prefetched: &mut VecDeque<Delivery>| {
            Some((prefetched.pop_front()?, prefetched.is_empty()))
        };
        let (item, is_last) = self.prefetched.with(next)??;
        self.sent += item.record_bytes().unwrap_or(0) + OVERHEAD_BYTES;
        self.runs.pop_front_if(|run| run.left == 0);
        let topic = self.runs.front_mut().map(|run| {
            run.left -= 1;
            run.id
        });
        if is_last {
            self.prefetched = Evictable::gone();
            self.cursor.clone_from(&self.end);
        } else {
            self.cursor.advance(topic, &item);
        }
        Some(item)
    }

    /// Pops an item with the encoded cursor after it. A long cursor is included only with the last buffered item.
    pub fn pop_with_cursor(&mut self) -> Option<(Delivery, Option<String>)> {
        let item = self.pop()?;
        let is_last = || !matches!(item, Delivery::Unavailable(_)) && !self.has_more();
        let cursor = (self.cheap_cursor()).or_else(|| is_last().then(|| self.cursor_text()));
        Some((item, cursor))
    }

    fn has_more(&self) -> bool {
        self.availability_change.is_some()
            || self.prefetched.with(|prefetched| !prefetched.is_empty()) == Some(true)
    }
}

/// Returns the memory to reserve for items of these sizes.
///
/// An item that is larger than any stored batch must be a slice of a decompressed batch, whose memory is already
/// counted. Such an item is charged just over `UNCOUNTED_BYTES`, because only data above that size can be evicted.
pub fn memory_cost(sizes: impl Iterator<Item = usize>) -> usize {
    let memory_cost = |bytes| match bytes {
        ..=BATCH_BYTES_MAX => bytes + OVERHEAD_BYTES,
        _ => UNCOUNTED_BYTES + 1,
    };
    sizes.map(memory_cost).sum()
}

/// Returns the cursor with only the `wanted` partitions. Fails if the topic exists but does not have one of those
/// partitions.
fn only(
    cursor: &Cursor,
    topic: &TopicName,
    wanted: &[PartitionIndex],
) -> Result<Cursor, FetchError> {
    let missing = wanted.iter().find(|it| cursor.position(**it).is_none());
    if let Some(&partition) = missing.filter(|_| !cursor.awaits_topic()) {
        let topic = topic.to_string();
        return Err(FetchError::Partition { topic, partition });
    }
    let positions = cursor.positions().iter().copied();
    let positions = positions.filter(|(partition, _)| wanted.contains(partition));
    Ok(Cursor::new(cursor.topic(), positions))
}
