//! One read for all filtered readers that wait at the end of a topic on this node.
//!
//! The feed looks up each key that it reads among the waiting readers, and wakes only those that match. The others do no work:
//! when their wait ends, their cursors move to the feed's head. After anything unusual, such as an error, a gap, an unavailable
//! partition or a change of mode, the feed stops, and its readers read independently until another has started.

use std::sync::Arc;
use std::time::Duration;

use broker::{AccessDenied, Caller, Delivered, KeyFilter, ReadStart};
use bytes::Bytes;
use model::TopicName;
use parking_lot::Mutex;
use sorted::SortedMap;
use system::panics::contain;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

use super::recent::{Chunk, RecentRecords};
use crate::feeds::{FeedKey, advance, is_passed, is_shareable};
use crate::{Door, ReadOptions};

/// The wait of each read, and the time for which a feed outlives its last reader. Long polls come back sooner.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// A filter, and a number that tells equal ones apart.
type WaiterKey = (KeyFilter, u64);

#[derive(Debug, Default)]
pub(crate) struct KeyFeeds(Mutex<SortedMap<FeedKey, Arc<Feed>>>);

/// A poll's share in a feed.
pub(super) struct KeySubscriber<'a> {
    door: &'a Door,
    feed: Arc<Feed>,
}

#[derive(Debug)]
struct Feed {
    key: FeedKey,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` unless the feed runs, and has found the end of the topic.
    recent: Option<RecentRecords>,
    is_running: bool,
    stopped_at: Option<Instant>,
    subscribers: usize,
    left_at: Option<Instant>,
    /// Each is sent the position up to which nothing has matched.
    waiters: SortedMap<WaiterKey, oneshot::Sender<Arc<Cursor>>>,
    waiters_added: u64,
    /// The number of waiting prefixes of each length.
    prefix_lengths: SortedMap<usize, usize>,
}

/// Removes a waiter when it is dropped.
struct Waiting<'a>(&'a Feed, WaiterKey);

impl<'a> KeySubscriber<'a> {
    pub(super) fn new(door: &'a Door, topic: TopicName, options: ReadOptions) -> Self {
        let mut feeds = door.shared.key_feeds.0.lock();
        let feed = feeds
            .entry(FeedKey::new(door, topic, options))
            .or_insert_with_key(|key| {
                let (key, state) = (key.clone(), Mutex::default());
                Arc::new(Feed { key, state })
            });
        let subscriber = Self {
            door,
            feed: Arc::clone(feed),
        };
        subscriber.feed.state.lock().subscribers += 1;
        drop(feeds);
        subscriber.start_feed();
        subscriber
    }

    /// Waits for matches, and moves the cursor past them and the other records. Returns none at the timeout, and `None` if the
    /// caller must read without the feed. A cursor beyond the head is accepted only if a read has checked it.
    pub(super) async fn next(
        &self,
        cursor: &mut Cursor,
        is_checked: bool,
        filter: &KeyFilter,
        max_records: usize,
        until: Instant,
    ) -> Result<Option<Vec<Delivered>>, AccessDenied> {
        let (client, topic) = (self.door.client(), &self.feed.key.topic);
        self.start_feed();
        while is_shareable(cursor) && !client.has_duplicates(topic, cursor)? {
            let max_bytes = self.door.share().bytes();
            let (waiting, mut woken) = {
                let mut state = self.feed.state.lock();
                let recent = state.recent.as_ref();
                let recent = recent.filter(|it| is_checked || is_passed(cursor, &it.head));
                match recent.and_then(|it| it.take(cursor, filter, max_records, max_bytes)) {
                    Some(found) if found.is_empty() => {}
                    found => return Ok(found),
                }
                let (key, woken) = state.add_waiter(filter);
                (Waiting(&self.feed, key), woken)
            };
            let passed = tokio::select! {
                biased;
                passed = &mut woken => passed.ok(),
                denied = client.wait_shared(topic) => return Err(denied),
                () = sleep_until(until) => {
                    if let Some(head) = waiting.head() {
                        advance(cursor, &head);
                        return Ok(Some(Vec::new()));
                    }
                    woken.try_recv().ok()
                }
            };
            if let Some(passed) = passed {
                advance(cursor, &passed);
            }
        }
        Ok(None)
    }

    /// Starts the feed with the rights of this reader, unless it runs or would serve no other.
    fn start_feed(&self) {
        let mut state = self.feed.state.lock();
        let is_pausing = state
            .stopped_at
            .is_some_and(|it| it.elapsed() < RESTART_DELAY);
        if state.is_running || state.subscribers < 2 || is_pausing {
            return;
        }
        state.is_running = true;
        drop(state);
        let feed = Arc::clone(&self.feed);
        let door = self.door.for_caller(Caller {
            deadline: None,
            ..self.door.client().caller().clone()
        });
        tasks::spawn(async move {
            contain(async {
                let _ = door.unless_closing(feed.run(&door)).await;
            })
            .await;
            feed.update(&door, State::stop);
        });
    }
}

impl Drop for KeySubscriber<'_> {
    fn drop(&mut self) {
        self.feed.update(self.door, |state| {
            state.subscribers -= 1;
            state.left_at = Some(Instant::now());
        });
    }
}

impl Feed {
    /// Follows the topic from its end, until no reader is left or anything unusual happens.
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
            // A broker that is closing does not wait.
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

    /// Changes the state, and forgets the feed if it is unused afterwards.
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

impl Waiting<'_> {
    /// Returns the feed's head, unless the waiter was woken.
    fn head(&self) -> Option<Arc<Cursor>> {
        let state = self.0.state.lock();
        state.waiters.get(&self.1)?;
        state.recent.as_ref().map(|it| Arc::clone(&it.head))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.waiters.remove(&self.1);
        if let (KeyFilter::Prefix(prefix), _) = &self.1
            && let Some(count) = state.prefix_lengths.get_mut(&prefix.len())
        {
            *count -= 1;
            if *count == 0 {
                state.prefix_lengths.remove(&prefix.len());
            }
        }
    }
}
