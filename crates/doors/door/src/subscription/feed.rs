//! One read for all subscribers that follow the end of a topic on this node.
//!
//! A feed reads more whenever a subscriber has received all of the feed's [chunks](super::chunk), so the fastest
//! subscriber sets the pace. A subscriber that falls behind the oldest chunk reads independently until it has caught
//! up. All subscribers read independently after anything unusual, such as an error, an unavailable partition or a
//! change of mode. The right to read is checked for each subscriber.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker::{DeliverySize, GroupError, Operation, Resource};
use bytes::Bytes;
use memory::{Evictable, Pool, Reservation};
use model::TopicName;
use parking_lot::Mutex;
use sorted::SortedMap;
use system::panics::contain;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, yield_now};
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

use super::chunk::{Chunk, Encoding};
use super::page::Page;
use crate::feeds::{FeedKey, KEPT_BYTES_MAX, KEPT_FOR, is_passed, is_shareable};
use crate::{Door, ReadOptions};

const READ_WAIT: Duration = Duration::from_secs(30);
/// If a subscriber is still ahead of the feed after this many reads, it moves the feed to its own position.
const CATCH_UP_READS_MAX: usize = 4;
/// The number of subscribers that are woken at a time before other tasks get to run, so that a publisher does not queue
/// behind all subscribers.
const WAKE_AT_ONCE: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct Feeds(Mutex<SortedMap<FeedKey, Arc<Feed>>>);

/// A subscription's registration with a feed.
#[derive(Debug)]
pub(super) struct Subscriber {
    door: Door,
    feed: Arc<Feed>,
}

/// The result of waiting for a feed.
#[expect(
    clippy::large_enum_variant,
    reason = "a return value, which is never stored"
)]
pub(super) enum FeedOutcome {
    /// The next items are ready to be fetched with [`Subscriber::take_encoded`].
    Encoded,
    /// Items that the subscriber must still encode. May be empty.
    Page(Page),
    Timeout,
    /// The subscriber must read without the feed.
    Alone,
}

#[derive(Debug)]
struct Feed {
    key: FeedKey,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug)]
struct State {
    /// The position after the newest chunk. `None` until a subscriber sets it.
    head: Option<Cursor>,
    chunks: Evictable<VecDeque<Chunk>>,
    read: Option<AbortHandle>,
    /// Incremented whenever the head or the chunks change, or the running read ends.
    version: u64,
    failures: u64,
    subscribers: usize,
    /// The number of subscribers that wait for `version` to change. When it changes, they are moved to `due`, which
    /// counts the subscribers that have yet to be woken.
    waiting: usize,
    due: usize,
}

/// A guard that counts a subscriber as waiting until the guard is dropped.
struct WaiterGuard<'a>(&'a Feed, u64);

impl Subscriber {
    pub(super) fn new(
        door: &Door,
        topic: TopicName,
        options: ReadOptions,
        cursor: &Cursor,
    ) -> Self {
        let mut key = FeedKey::new(door, topic, options);
        key.follows_snapshot = cursor.snapshot().is_some();
        let mut feeds = door.feeds().0.lock();
        let feed = feeds
            .entry(key)
            .or_insert_with_key(|key| Feed::new(key.clone()));
        feed.state.lock().subscribers += 1;
        Self {
            door: door.clone(),
            feed: Arc::clone(feed),
        }
    }

    /// Waits for the items after `cursor`. Cancel safe.
    pub(super) async fn next(
        &self,
        cursor: &Cursor,
        until: Instant,
    ) -> Result<FeedOutcome, GroupError> {
        let client = self.door.client();
        let feed = &self.feed;
        client.check(Operation::Read, Resource::Topic(&feed.key.topic))?;
        if cursor.snapshot().is_some() != feed.key.follows_snapshot
            || client.filters_records(cursor)
        {
            return Ok(FeedOutcome::Alone);
        }

        let mut denied = pin!(client.wait_shared(&feed.key.topic));
        let mut timeout = pin!(sleep_until(until));
        let mut failures = None;
        let mut reads = 0;

        loop {
            let mut changed = pin!(feed.changed.notified());
            let _waiting = {
                let mut state = feed.state.lock();
                if *failures.get_or_insert(state.failures) != state.failures {
                    return Ok(FeedOutcome::Alone);
                }
                if let Some(next) = state.find(cursor) {
                    drop(state);
                    let is_own = matches!(next, FeedOutcome::Page(_))
                        && client.has_duplicates(&feed.key.topic, cursor)?;
                    return Ok(if is_own { FeedOutcome::Alone } else { next });
                }

                let is_near = |head: &Cursor| {
                    head == cursor || head.topic() == cursor.topic() && reads < CATCH_UP_READS_MAX
                };
                if !state.head.as_ref().is_some_and(is_near) {
                    feed.move_to(&mut state, Some(cursor.clone()));
                }
                feed.read_next(&mut state, &self.door);

                changed.as_mut().enable();
                state.waiting += 1;
                if state.waiting == state.subscribers {
                    state.chunks = Evictable::gone();
                }
                WaiterGuard(feed, state.version)
            };

            tokio::select! {
                biased;
                () = changed => reads += 1,
                denied = &mut denied => return Err(denied.into()),
                () = &mut timeout => return Ok(FeedOutcome::Timeout),
            }
        }
    }

    /// Returns about `bytes_max` bytes of the encoded items after `cursor`, and moves the cursor past them.
    pub(super) fn take_encoded(
        &self,
        cursor: &mut Cursor,
        encoding: &'static Encoding,
        bytes_max: usize,
    ) -> Option<Bytes> {
        let mut parts = Vec::new();
        let mut bytes = 0;
        let mut size = DeliverySize::default();

        let take = |chunks: &mut VecDeque<Chunk>| {
            let first = chunks.partition_point(|it| is_passed(&it.after, cursor));
            chunks.get(first).filter(|it| it.before == *cursor)?;

            let mut last = None;
            for chunk in chunks.range_mut(first..).take_while(|it| !it.is_large) {
                let part = chunk.encoded(encoding, pool(&self.door));
                bytes += part.len();
                parts.push(part);
                size += chunk.size;
                last = Some(&chunk.after);
                if bytes >= bytes_max {
                    break;
                }
            }
            last.cloned()
        };

        let after = self.feed.state.lock().chunks.with(take)??;
        self.door
            .client()
            .deliver_shared(&self.feed.key.topic, size)
            .ok()?;
        *cursor = after;

        match parts.len() {
            1 => parts.pop(),
            _ => Some(parts.concat().into()),
        }
    }

    /// Checks that the subscriber may receive a page, and counts its records as delivered.
    pub(super) fn deliver(&self, page: &Page) -> Result<(), GroupError> {
        let sizes = page.items.iter().filter_map(super::Delivery::record_bytes);
        let size = DeliverySize::of_records(sizes);
        Ok(self
            .door
            .client()
            .deliver_shared(&self.feed.key.topic, size)?)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut feeds = self.door.feeds().0.lock();
        let mut state = self.feed.state.lock();
        state.subscribers -= 1;
        if state.subscribers == 0 {
            self.feed.move_to(&mut state, None);
            feeds.remove(&self.feed.key);
        }
    }
}

impl Feed {
    fn new(key: FeedKey) -> Arc<Self> {
        let state = State {
            head: None,
            chunks: Evictable::gone(),
            read: None,
            version: 0,
            failures: 0,
            subscribers: 0,
            waiting: 0,
            due: 0,
        };
        Arc::new(Self {
            key,
            state: Mutex::new(state),
            changed: Notify::new(),
        })
    }

    /// Starts a read at the head, with the rights of `door`, unless one is running.
    fn read_next(self: &Arc<Self>, state: &mut State, door: &Door) {
        if state.read.is_some() {
            return;
        }
        let Some(head) = &state.head else {
            return;
        };

        let feed = Arc::clone(self);
        let door = door.clone();
        let head = head.clone();
        let version = state.version;
        let read = tokio::spawn(async move {
            let mut chunks = None;
            contain(async { chunks = feed.read(&door, head).await }).await;

            let mut state = feed.state.lock();
            match chunks {
                _ if state.version != version => {}
                Some(chunks) => {
                    state.append(chunks, &door);
                    feed.publish(&mut state);
                }
                None => {
                    state.failures += 1;
                    feed.move_to(&mut state, None);
                }
            }
        });
        state.read = Some(read.abort_handle());
    }

    /// Reads the chunks after `head`. Returns `None` if the result cannot be shared (see [`FeedKey::read`]) or memory
    /// is short.
    async fn read(&self, door: &Door, head: Cursor) -> Option<Vec<Chunk>> {
        let polled = self.key.read(door, &head, READ_WAIT).await?;
        let end = polled.cursor.clone();
        if end == head {
            Some(Vec::new())
        } else {
            Chunk::split(head, Page::of_topic(polled, None).items, end, pool(door))
        }
    }

    fn move_to(self: &Arc<Self>, state: &mut State, head: Option<Cursor>) {
        state.read.as_ref().inspect(|read| read.abort());
        state.head = head;
        state.chunks = Evictable::gone();
        self.publish(state);
    }

    /// Ends the current read, and wakes the waiting subscribers.
    fn publish(self: &Arc<Self>, state: &mut State) {
        state.read = None;
        state.version += 1;
        let is_waking = state.due > 0;
        state.due += std::mem::take(&mut state.waiting);
        if !is_waking && self.wake_some(state) {
            let feed = Arc::clone(self);
            tasks::spawn(async move {
                loop {
                    yield_now().await;
                    if !feed.wake_some(&mut feed.state.lock()) {
                        return;
                    }
                }
            });
        }
    }

    /// Wakes some of the subscribers that have waited longest. Returns true if more subscribers remain to be woken.
    fn wake_some(&self, state: &mut State) -> bool {
        let count = state.due.min(WAKE_AT_ONCE);
        (0..count).for_each(|_| self.changed.notify_one());
        state.due -= count;
        state.due > 0
    }
}

impl State {
    /// Looks up the items after `cursor`. Returns `None` if the subscriber must wait for the next read.
    fn find(&self, cursor: &Cursor) -> Option<FeedOutcome> {
        let found = self.chunks.with(|chunks| {
            while chunks
                .pop_front_if(|it| it.read_at.elapsed() > KEPT_FOR)
                .is_some()
            {}

            let chunk = chunks.get(chunks.partition_point(|it| is_passed(&it.after, cursor)))?;
            Some(if chunk.before == *cursor && !chunk.is_large {
                FeedOutcome::Encoded
            } else if is_passed(&chunk.before, cursor) {
                FeedOutcome::Page(chunk.page_after(cursor))
            } else {
                FeedOutcome::Alone
            })
        });

        // If the head has another topic id than the cursor and no read is running, the head may be outdated, left in
        // the topic as it was before a change of mode. The subscriber then does not count as behind the feed.
        let is_behind = |head: &Cursor| {
            !is_passed(head, cursor) && (head.topic() == cursor.topic() || self.read.is_some())
        };
        let is_alone = || {
            self.subscribers == 1
                || !is_shareable(cursor)
                || self.head.as_ref().is_some_and(is_behind)
        };

        found
            .flatten()
            .or_else(|| is_alone().then_some(FeedOutcome::Alone))
    }

    fn append(&mut self, new: Vec<Chunk>, door: &Door) {
        let Some(last) = new.last() else { return };
        self.head = Some(last.after.clone());
        if self.chunks.with(|_| ()).is_none() {
            // Each chunk holds its own reservation, so the queue needs none. An eviction drops all chunks together.
            self.chunks = pool(door).keep(VecDeque::new(), Reservation::default(), Duration::ZERO);
        }
        self.chunks.with(|chunks| {
            let mut bytes: usize = chunks.iter().map(|it| it.memory.bytes()).sum();
            while let Some(oldest) = chunks.pop_front_if(|_| bytes > KEPT_BYTES_MAX) {
                bytes -= oldest.memory.bytes();
            }
            chunks.extend(new);
        });
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.waiting -= usize::from(state.version == self.1);
    }
}

fn pool(door: &Door) -> &Pool {
    &door.budget().memory().answers
}
