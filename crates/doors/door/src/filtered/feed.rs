//! One read for all filtered readers that wait at the end of a topic on this node.
//!
//! The feed looks up the key of each record among the waiting readers, and wakes only the readers whose filter matches.
//! The other readers do no work: when their wait ends, their cursors move to the feed's head. The feed stops after
//! anything unusual, such as an error, a gap, an unavailable partition or a change of mode. Its readers then read
//! independently until the feed has been started again.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker::{Caller, Delivered, KeyFilter, ReadStart};
use bytes::Bytes;
use futures_util::future::select_all;
use model::TopicName;
use parking_lot::Mutex;
use sorted::SortedMap;
use system::panics::contain;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

use super::KeyScan;
use super::recent::{Chunk, RecentRecords};
use crate::feeds::{FeedKey, is_passed, is_shareable};
use crate::{Door, ReadOptions};

/// The long-poll timeout of each read of a feed. It is also the time for which a feed keeps running after its last
/// reader has left, which is long enough for a long-polling client to send its next poll.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// A waiter's filter, and a sequence number that distinguishes waiters with equal filters.
type WaiterKey = (KeyFilter, u64);

#[derive(Debug, Default)]
pub(crate) struct KeyFeeds(Mutex<SortedMap<FeedKey, Arc<Feed>>>);

/// A filtered poll's registration with the feed of each of its topics.
pub(super) struct KeySubscriber<'a> {
    door: &'a Door,
    feeds: Vec<Arc<Feed>>,
}

#[derive(Debug)]
struct Feed {
    key: FeedKey,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The records that the feed has read recently. `None` unless the feed is running and has found the end of the
    /// topic.
    recent: Option<RecentRecords>,
    is_running: bool,
    stopped_at: Option<Instant>,
    subscribers: usize,
    left_at: Option<Instant>,
    /// The waiting readers. When a reader is woken, it receives the position up to which no record has matched its filter.
    waiters: SortedMap<WaiterKey, oneshot::Sender<Arc<Cursor>>>,
    waiters_added: u64,
    /// The number of waiting prefix filters, by the length of the prefix. Only the prefixes of these lengths need to be
    /// looked up for a record's key.
    prefix_lengths: SortedMap<usize, usize>,
}

/// A reader's entry in the waiters of a feed. Dropping it removes the entry.
struct WaiterGuard<'a> {
    feed: &'a Feed,
    key: WaiterKey,
    woken: oneshot::Receiver<Arc<Cursor>>,
}

impl<'a> KeySubscriber<'a> {
    pub(super) fn new<'t>(
        door: &'a Door,
        topics: impl IntoIterator<Item = &'t TopicName>,
        options: ReadOptions,
    ) -> Self {
        let join = |topic: &TopicName| {
            let mut feeds = door.shared.key_feeds.0.lock();
            let feed = feeds
                .entry(FeedKey::new(door, topic.clone(), options))
                .or_insert_with_key(|key| {
                    let key = key.clone();
                    let state = Mutex::default();
                    Arc::new(Feed { key, state })
                });
            feed.state.lock().subscribers += 1;
            Arc::clone(feed)
        };
        let feeds = Vec::from_iter(topics.into_iter().map(join));
        let subscriber = Self { door, feeds };
        subscriber.start_feeds();
        subscriber
    }

    /// Waits for matching records, and moves each topic's cursor past all records that were read. Returns the matches of each
    /// topic, or empty lists at the timeout. Returns `None` if the caller must read without the feeds, for example because
    /// `interruption` has completed.
    pub(super) async fn next(
        &self,
        cursors: &mut [Cursor],
        scan: &KeyScan<'_>,
        interruption: impl Future,
    ) -> Option<Vec<Vec<Delivered>>> {
        let mut interruption = pin!(interruption);
        self.start_feeds();

        loop {
            let (found, mut waiting) = self.take(cursors, scan)?;
            let is_done =
                waiting.is_empty() || waiting.len() < found.len() || Instant::now() >= scan.until;
            if is_done {
                return Some(found);
            }

            let is_interrupted = tokio::select! {
                biased;
                (passed, at, _) = select_all(waiting.iter_mut().map(|it| &mut it.woken)) => {
                    if let Some((cursor, passed)) = cursors.get_mut(at).zip(passed.ok()) {
                        cursor.advance_to(&passed);
                    }
                    false
                }
                _ = &mut interruption => true,
                () = sleep_until(scan.until) => false,
            };

            for (cursor, mut waiting) in cursors.iter_mut().zip(waiting) {
                if let Some(passed) = waiting.passed() {
                    cursor.advance_to(&passed);
                }
            }
            if is_interrupted {
                return None;
            }
        }
    }

    /// Returns the buffered matches of each topic, and registers a waiter in each feed that has no match. Returns `None` if the
    /// feeds cannot serve these cursors, and then leaves all cursors unchanged.
    fn take(
        &self,
        cursors: &mut [Cursor],
        scan: &KeyScan<'_>,
    ) -> Option<(Vec<Vec<Delivered>>, Vec<WaiterGuard<'_>>)> {
        let mut found = Vec::new();
        let mut waiting = Vec::new();
        let mut ends = cursors.to_vec();
        let mut records_left = scan.max_records;
        let mut bytes_left = self.door.share().bytes();

        for (feed, end) in self.feeds.iter().zip(&mut ends) {
            let has_duplicates = self.door.client().has_duplicates(&feed.key.topic, end);
            let is_filtered = self.door.client().filters_records(end);
            let must_read_alone = !is_shareable(end) || is_filtered || has_duplicates.ok()?;
            if must_read_alone {
                return None;
            }

            let mut state = feed.state.lock();
            // A cursor beyond the feed's head may be out of range, which the feed cannot tell. Accept such a cursor
            // only if the poll has already made a read of its own, because the broker has then validated it.
            let recent = state
                .recent
                .as_ref()
                .filter(|it| scan.steps > 0 || is_passed(end, &it.head))?;
            let records = recent.take(end, scan.filter, records_left, bytes_left)?;
            if records.is_empty() {
                let (key, woken) = state.add_waiter(scan.filter);
                waiting.push(WaiterGuard { feed, key, woken });
            }

            records_left = records_left.saturating_sub(records.len());
            bytes_left = bytes_left.saturating_sub(records.iter().map(|it| it.record.size()).sum());
            let is_full = !records.is_empty() && (records_left == 0 || bytes_left == 0);
            found.push(records);
            if is_full {
                break;
            }
        }

        cursors.swap_with_slice(&mut ends);
        Some((found, waiting))
    }

    fn start_feeds(&self) {
        for feed in &self.feeds {
            feed.start(self.door);
        }
    }
}

impl Drop for KeySubscriber<'_> {
    fn drop(&mut self) {
        for feed in &self.feeds {
            feed.update(self.door, |state| {
                state.subscribers -= 1;
                state.left_at = Some(Instant::now());
            });
        }
    }
}

impl Feed {
    /// Starts the feed with the rights of one reader. Does nothing if the feed is running, has fewer than two subscribers, or
    /// stopped less than [`RESTART_DELAY`] ago.
    fn start(self: &Arc<Self>, door: &Door) {
        let mut state = self.state.lock();
        let is_pausing = state
            .stopped_at
            .is_some_and(|it| it.elapsed() < RESTART_DELAY);
        if state.is_running || state.subscribers < 2 || is_pausing {
            return;
        }
        state.is_running = true;
        drop(state);
        let feed = Arc::clone(self);
        let door = door.for_caller(Caller {
            deadline: None,
            ..door.client().caller().clone()
        });
        tasks::spawn(async move {
            contain(async {
                let _ = door.unless_closing(feed.run(&door)).await;
            })
            .await;
            feed.update(&door, State::stop);
        });
    }

    /// Follows the topic from its end, until no reader is left, or a read fails, has a gap or cannot be shared.
    async fn run(&self, door: &Door) -> Option<()> {
        let FeedKey { topic, options, .. } = &self.key;
        let end = door
            .client()
            .resolve_for(topic, &ReadStart::Latest, options.copy);
        let mut head = Arc::new(end.await.ok().filter(is_shareable)?);
        self.state.lock().recent = Some(RecentRecords::new(Arc::clone(&head)));

        loop {
            let began = Instant::now();
            let polled = self.key.read(door, &head, IDLE_TIMEOUT).await?;
            // A broker that is closing returns from a poll at once, so the loop would spin.
            let has_not_waited = polled.cursor == *head && began.elapsed() < IDLE_TIMEOUT / 2;
            if has_not_waited || !polled.gaps.is_empty() {
                return None;
            }

            let before = std::mem::replace(&mut head, Arc::new(polled.cursor));
            let chunk = Chunk::new(Arc::clone(&before), polled.records, Arc::clone(&head));
            {
                let mut state = self.state.lock();
                chunk
                    .keys()
                    .for_each(|key| state.wake_matching(key, &before));
                state
                    .recent
                    .as_mut()?
                    .append(chunk, &door.budget().memory().answers);
                if state.subscribers == 0 && state.left_at?.elapsed() >= IDLE_TIMEOUT {
                    return None;
                }
            }

            yield_now().await;
        }
    }

    /// Applies `change` to the feed's state, and unregisters the feed if it is unused afterwards.
    fn update(&self, door: &Door, change: fn(&mut State)) {
        let mut feeds = door.shared.key_feeds.0.lock();
        let mut state = self.state.lock();
        change(&mut state);
        if state.subscribers == 0 && !state.is_running {
            feeds.remove(&self.key);
        }
    }
}

impl State {
    fn add_waiter(&mut self, filter: &KeyFilter) -> (WaiterKey, oneshot::Receiver<Arc<Cursor>>) {
        if let KeyFilter::Prefix(prefix) = filter {
            *self.prefix_lengths.entry(prefix.len()).or_default() += 1;
        }
        self.waiters_added += 1;
        let key = (filter.clone(), self.waiters_added);
        let (sender, receiver) = oneshot::channel();
        self.waiters.insert(key.clone(), sender);
        (key, receiver)
    }

    fn wake_matching(&mut self, key: &Bytes, passed: &Arc<Cursor>) {
        let lengths = self
            .prefix_lengths
            .keys()
            .take_while(|it| **it <= key.len());
        let prefixes = lengths.map(|length| KeyFilter::Prefix(key.slice(..*length)));
        for filter in prefixes.chain([KeyFilter::Exact(key.clone())]) {
            let lowest = (filter, 0);
            loop {
                let next = self.waiters.range::<WaiterKey, _>(&lowest..).next();
                let next = next
                    .map(|(it, _)| it)
                    .filter(|it| it.0 == lowest.0)
                    .cloned();
                let Some(waiter) = next.and_then(|it| self.waiters.remove(&it)) else {
                    break;
                };
                let _ = waiter.send(Arc::clone(passed));
            }
        }
    }

    fn stop(&mut self) {
        self.is_running = false;
        self.stopped_at = Some(Instant::now());
        if let Some(recent) = self.recent.take() {
            while let Some((_, waiter)) = self.waiters.pop_first() {
                let _ = waiter.send(Arc::clone(&recent.head));
            }
        }
    }
}

impl WaiterGuard<'_> {
    /// Returns the position up to which no record has matched the filter. Returns `None` if the reader has already
    /// received that position through `woken`.
    fn passed(&mut self) -> Option<Arc<Cursor>> {
        let state = self.feed.state.lock();
        if state.waiters.contains_key(&self.key) {
            state.recent.as_ref().map(|it| Arc::clone(&it.head))
        } else {
            self.woken.try_recv().ok()
        }
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.feed.state.lock();
        state.waiters.remove(&self.key);
        if let (KeyFilter::Prefix(prefix), _) = &self.key
            && let Some(count) = state.prefix_lengths.get_mut(&prefix.len())
        {
            *count -= 1;
            if *count == 0 {
                state.prefix_lengths.remove(&prefix.len());
            }
        }
    }
}
