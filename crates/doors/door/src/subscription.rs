//! A subscription delivers topics record by record, each with a cursor to resume from. Used by all streaming reads.

mod chunk;
mod feed;
mod page;
mod source;

use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;

use broker::{
    Assignment, Delivered, FetchError, Gap, GroupError, KeyFilter, MemberOptions, MultiReadStart,
    PartitionOutage, PollRequest, ReadStart, TopicSelection, TopicSet,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use listener::{PIECE_BYTES, ReaderSlot, UNCOUNTED_BYTES};
use memory::{Evictable, Reservation};
use model::limits::{BATCH_BYTES_MAX, HEARTBEAT_INTERVAL_MAX};
use model::{Offset, PartitionIndex, TopicId, TopicName};
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

pub use self::chunk::Encoding;
pub(crate) use self::feed::Feeds;
use self::feed::{Next, Subscriber};
use self::page::{Page, Position, TopicRun};
use self::source::Source;
use crate::{Door, ReadOptions, ReaderMemory};

/// Maximum number of records that are prefetched and buffered for the client.
const PREFETCH_RECORDS_MAX: usize = 1024;
/// With more partitions than this, cursors are long, so only the last record of each fetch carries one.
const CURSOR_PER_RECORD_PARTITIONS_MAX: usize = 64;
/// A long cursor of several topics is sent at most this often, for each of its entries, unless the records outweigh it.
/// Records that arrive in between share the next cursor.
const CURSOR_INTERVAL_PER_ENTRY: Duration = Duration::from_micros(100);
const CURSOR_INTERVAL_MAX: Duration = Duration::from_millis(200);
/// The approximate length of one entry in such a cursor.
const CURSOR_ENTRY_BYTES: usize = 16;
/// Maximum wait of a poll while partitions are unavailable, so that their recovery is noticed soon.
const UNAVAILABLE_RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Approximate memory overhead of one buffered record.
const OVERHEAD_BYTES: usize = 128;

/// A client's position in one topic or in several, with a buffer of prefetched records.
#[derive(Debug)]
pub struct Subscription {
    door: Door,
    source: Source,
    filter: Option<Box<KeyFilter>>,
    /// Set by the first poll of a whole topic without a group. That poll checks the cursor, and sees all earlier records.
    subscriber: Option<Subscriber>,
    /// `None` without a group.
    assignment: Option<Assignment>,
    /// The position after the last item that was popped.
    cursor: Position,
    /// The position after the last prefetched item.
    end: Position,
    /// Prefetched items. If they are evicted under memory pressure, they are read again from `cursor`.
    prefetched: Evictable<VecDeque<Delivery>>,
    /// With several topics: the topics of the last popped item and of the prefetched ones.
    runs: VecDeque<TopicRun>,
    /// A change of the unavailable partitions, to be delivered before the prefetched items.
    availability_change: Option<Delivery>,
    unavailable: Vec<(Option<TopicName>, PartitionIndex)>,
    /// The time of the broker's last response.
    polled: Instant,
    /// The earliest time for the next poll.
    next_poll: Instant,
    /// The bytes delivered in this turn. A client that has caught up starts a new one.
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
    /// The subscription overwrites `after` in these options.
    pub options: MemberOptions,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Delivery {
    Record(Delivered),
    Gap(Gap),
    /// The full list of unavailable partitions, sent whenever it changes. Names the topics only if there are several.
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
        let source = Source::Topic(poll, options);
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
            Ok(Self::new(door, slot, Source::Topics(poll), cursor))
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
        Self::new(door, slot, Source::member(topics, member), cursor)
    }

    fn new(door: &Door, slot: ReaderSlot, source: Source, cursor: Position) -> Self {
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

    /// Keeps the result of [`Door::reserve_reader`] until the subscription ends.
    pub fn keep_memory(&mut self, memory: ReaderMemory) {
        self.memory = memory;
    }

    /// Delivers only the records that match. Has no effect in a group.
    pub fn set_filter(&mut self, filter: Option<KeyFilter>) {
        self.filter = filter.map(Box::new);
    }

    /// Returns true if the cursor also passes records that are not delivered, and so must be sent while nothing matches.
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

    /// Returns the topic of the last record or gap, if the client must be given it. With one topic it is implied.
    #[inline]
    pub fn label(&self) -> Option<&TopicName> {
        self.runs.front().map(|run| &run.name)
    }

    pub fn cursor_text(&self) -> String {
        self.cursor.encode()
    }

    /// Returns the number of entries in the cursor, to which its length is roughly proportional.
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

    /// Waits until [`pop_encoded`](Self::pop_encoded) or else [`pop`](Self::pop) has an item. Returns false if `wait` elapses
    /// first, or the assignment changes. Cancel safe.
    pub async fn fill(&mut self, wait: Duration) -> Result<bool, GroupError> {
        self.door.budget().take_turns(&mut self.sent).await;
        if self.has_more() {
            return Ok(true);
        }
        let until = Instant::now() + wait;
        if let Some(is_filled) = self.fill_from_feed(until).await? {
            return Ok(is_filled);
        }
        if self.next_poll > Instant::now() {
            Box::pin(sleep_until(self.next_poll.min(until))).await;
        }
        self.prefetch(until.saturating_duration_since(Instant::now()))
            .await?;
        if let (Source::Topic(poll, options), None) = (&self.source, &self.subscriber)
            && poll.partitions.is_none()
            && self.filter.is_none()
        {
            self.subscriber = Some(Subscriber::new(&self.door, poll.topic.clone(), *options));
        }
        Ok(self.has_more())
    }

    /// Returns about `bytes_max` of the next items, if they are encoded once for all subscribers. Advances the cursor past them.
    pub fn pop_encoded(&mut self, encoding: &'static Encoding, bytes_max: usize) -> Option<Bytes> {
        let is_next = self.unavailable.is_empty() && !self.has_more();
        match (&self.subscriber, &mut self.cursor) {
            (Some(subscriber), Position::One(cursor)) if is_next => {
                let items = subscriber.take_encoded(cursor, encoding, bytes_max)?;
                self.sent = match items.len() < bytes_max {
                    true => 0,
                    false => self.sent + items.len(),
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

    /// Sends group heartbeats while the client is not reading. Completes only if a heartbeat fails. Cancel safe.
    pub async fn keep_membership(&mut self) -> GroupError {
        let Some(session_timeout) = self.source.session_timeout() else {
            return pending().await;
        };
        let interval = (session_timeout / 3).min(HEARTBEAT_INTERVAL_MAX);
        loop {
            sleep_until(self.polled + interval).await;
            if let Err(error) = self.heartbeat().await {
                return error;
            }
        }
    }

    /// Sends a heartbeat as a poll, which also takes part in rebalances. Its record is dropped and reread later.
    fn heartbeat(&mut self) -> BoxFuture<'_, Result<(), GroupError>> {
        Box::pin(async {
            let poll = self
                .source
                .poll(&self.door, &self.end, None, 1, Duration::ZERO);
            let page = poll.await?;
            if !page.awaits_assignment() && page.assignment != self.assignment {
                // The prefetched records may now belong to another member.
                self.prefetched = Evictable::gone();
                self.end.clone_from(&self.cursor);
            }
            self.polled = Instant::now();
            Ok(())
        })
    }

    /// Works like [`fill`](Self::fill). Returns `None` if the subscription must poll without the feed.
    fn fill_from_feed(
        &mut self,
        until: Instant,
    ) -> BoxFuture<'_, Result<Option<bool>, GroupError>> {
        Box::pin(async move {
            while let (Some(subscriber), Position::One(cursor)) = (&self.subscriber, &self.cursor)
                && self.unavailable.is_empty()
            {
                let page = match subscriber.next(cursor, until).await? {
                    Next::Encoded => return Ok(Some(true)),
                    Next::Timeout => return Ok(Some(false)),
                    Next::Alone => break,
                    Next::Page(page) => page,
                };
                let Some(memory) = self.door.budget().response_memory_now(page.memory_cost())
                else {
                    break;
                };
                subscriber.deliver(&page)?;
                self.accept(page, memory);
                if self.has_more() {
                    return Ok(Some(true));
                }
            }
            Ok(None)
        })
    }

    /// Polls, and reserves memory for the records. If none is free, drops them, waits for memory and polls again.
    fn prefetch(&mut self, mut wait: Duration) -> BoxFuture<'_, Result<(), GroupError>> {
        if !self.unavailable.is_empty() {
            wait = wait.min(UNAVAILABLE_RECHECK_INTERVAL);
        }
        Box::pin(async move {
            let mut memory = None;
            loop {
                let (door, budget) = (&self.door, self.door.budget());
                let bytes = {
                    let filter = self.filter.as_deref();
                    let poll =
                        (self.source).poll(door, &self.cursor, filter, PREFETCH_RECORDS_MAX, wait);
                    let page = poll.await?;
                    let bytes = page.memory_cost();
                    let enough = bytes.min(budget.memory().answers.bytes_max());
                    let taken = memory
                        .take()
                        .filter(|it: &Reservation| it.bytes() >= enough);
                    if let Some(memory) = taken.or_else(|| budget.response_memory_now(bytes)) {
                        self.accept(page, memory);
                        return Ok(());
                    }
                    bytes
                };
                memory = Some(budget.response_memory(bytes).await);
            }
        })
    }

    /// Buffers a page, and moves the cursor to the position before its items.
    fn accept(&mut self, page: Page, memory: Reservation) {
        self.polled = Instant::now();
        if page.memory_cost() < PIECE_BYTES {
            self.sent = 0;
        }
        self.next_poll = self.polled + pause_after(&page);
        if page.awaits_assignment() {
            if matches!(self.cursor, Position::Unknown) {
                self.cursor = page.end;
            }
            return;
        }
        if let (Source::Topic(poll, _), Position::One(old), Position::One(new)) =
            (&mut self.source, &mut self.cursor, &page.end)
            && new.topic() != old.topic()
        {
            // The topic was created, recreated, or switched its mode: read the new topic from its start.
            let is_new = !self.door.client().has_topic(old) || new.awaits_topic();
            *old = Cursor::new(new.topic(), []).with_snapshot(new.snapshot().cloned());
            poll.partitions = poll.partitions.take().filter(|_| is_new);
        }
        match page.start {
            _ if page.items.is_empty() => self.cursor.clone_from(&page.end),
            Some(start) => self.cursor = start,
            None => {}
        }
        (self.assignment, self.end, self.runs) = (page.assignment, page.end, page.runs);
        self.prefetched = self.door.budget().keep_in(memory, page.items);
        let unavailable = page.unavailable.iter();
        let unavailable =
            Vec::from_iter(unavailable.map(|(name, it)| (name.clone(), it.partition)));
        if self.unavailable != unavailable {
            self.unavailable = unavailable;
            self.availability_change = Some(Delivery::Unavailable(page.unavailable));
        }
    }

    fn has_more(&self) -> bool {
        self.availability_change.is_some()
            || self.prefetched.with(|prefetched| !prefetched.is_empty()) == Some(true)
    }
}

/// Returns the memory to reserve for items of these sizes. An item larger than any batch is a slice of a decompressed
/// batch, whose memory is already counted; it is charged just enough to be evictable.
pub fn memory_cost(sizes: impl Iterator<Item = usize>) -> usize {
    let memory_cost = |bytes| match bytes {
        ..=BATCH_BYTES_MAX => bytes + OVERHEAD_BYTES,
        _ => UNCOUNTED_BYTES + 1,
    };
    sizes.map(memory_cost).sum()
}

/// Returns the time to wait before the next poll, so that a long cursor does not follow every single record.
fn pause_after(page: &Page) -> Duration {
    match page.end {
        Position::Several(_, entries)
            if entries > CURSOR_PER_RECORD_PARTITIONS_MAX
                && (1..entries * CURSOR_ENTRY_BYTES).contains(&page.memory_cost()) =>
        {
            let entries = u32::try_from(entries).unwrap_or(u32::MAX);
            CURSOR_INTERVAL_MAX.min(CURSOR_INTERVAL_PER_ENTRY * entries)
        }
        _ => Duration::ZERO,
    }
}

/// Returns the cursor with only the `wanted` partitions. Fails if the topic exists, and lacks one of them.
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
