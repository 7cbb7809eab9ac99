//! Caches the retained messages that were read ahead, for all subscribers of the node.
//!
//! The cache uses only the idle part of the memory for deliveries, and is emptied when that memory is short.

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use mqtt::{MemoryMeter, Position, SharedMessage};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::time::{Instant, sleep};

/// The time after which an unused cache is emptied. It is also the time after which messages that were never sent may
/// be evicted.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// The smallest amount of memory, as a fraction (1/n) of the cache's limit, that is worth a pass to evict messages or
/// to read ahead.
const WORTHWHILE_SHARE: usize = 16;

#[derive(Debug)]
pub(crate) struct RetainedCache {
    state: Arc<Mutex<CacheState>>,
    meter: MemoryMeter,
    /// The cache grows only while the memory meter's usage is below this limit.
    limit: usize,
    /// Held while messages are read ahead, so that subscribers who arrive together share the read.
    pub(super) filling: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct CacheState {
    contents: CacheContents,
    /// The time of the last use. Set only while the task that empties an unused cache is running.
    used_at: Option<Instant>,
    /// The number of cache misses since [`RetainedCache::has_missed`] last returned true.
    misses: usize,
}

#[derive(Debug, Default)]
struct CacheContents {
    messages: SortedMap<Position, CachedMessage>,
    sent_bytes: usize,
    first_filled_at: Option<Instant>,
}

#[derive(Debug)]
struct CachedMessage {
    message: Arc<SharedMessage>,
    is_sent: bool,
}

impl RetainedCache {
    /// Creates a cache for a meter with this `capacity`. The cache's limit is below half of the capacity, because
    /// subscribers get smaller inboxes once the meter is half full.
    pub(crate) fn new(meter: MemoryMeter, capacity: usize) -> Self {
        Self {
            state: Arc::default(),
            meter,
            limit: capacity / 8 * 3,
            filling: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn clear(&self) {
        let _dropped_without_the_lock = take(&mut self.state.lock().contents);
    }

    /// Fills the empty slots whose messages are cached, and marks those messages as sent. Returns the number of slots
    /// that stay empty.
    pub(super) fn fill_slots(&self, slots: &mut [(Position, Option<Arc<SharedMessage>>)]) -> usize {
        let mut state = self.state.lock();
        self.note_use(&mut state);
        let contents = &mut state.contents;
        let mut missing = 0;
        for (position, slot) in slots.iter_mut().filter(|it| it.1.is_none()) {
            let Some(cached) = contents.messages.get_mut(position) else {
                missing += 1;
                continue;
            };
            if !cached.is_sent {
                cached.is_sent = true;
                contents.sent_bytes += cached.message.size();
            }
            *slot = Some(Arc::clone(&cached.message));
        }
        missing
    }

    /// Adds `count` cache misses. Returns true, and starts to count again, each time that the total reaches
    /// `threshold`.
    pub(super) fn has_missed(&self, count: usize, threshold: usize) -> bool {
        let mut state = self.state.lock();
        state.misses += count;
        state.misses >= threshold && take(&mut state.misses) > 0
    }

    pub(super) fn remove_cached(&self, wanted: &mut Vec<(Position, usize)>) {
        let state = self.state.lock();
        wanted.retain(|(position, _)| !state.contents.messages.contains_key(position));
    }

    /// Evicts messages, and returns the number of bytes that may be read ahead. Returns `None` if that is too little to
    /// be worthwhile. Keeps recent messages that have not been sent yet, because two replays would otherwise evict each
    /// other's messages.
    pub(super) fn make_room(&self) -> Option<usize> {
        let room = || self.limit.saturating_sub(self.meter.used());
        let worthwhile = self.limit / WORTHWHILE_SHARE;
        if room() < self.limit / 2 {
            let contents = &mut self.state.lock().contents;
            if contents
                .first_filled_at
                .is_some_and(|at| at.elapsed() >= KEPT_FOR)
            {
                *contents = CacheContents::default();
            } else if contents.sent_bytes >= worthwhile {
                contents.messages.retain(|_, it| !it.is_sent);
                contents.sent_bytes = 0;
            }
        }
        Some(room()).filter(|it| *it >= worthwhile)
    }

    /// Adds messages to the cache. Returns false if other deliveries have used up the room in the meantime.
    pub(super) fn extend(&self, messages: Vec<Arc<SharedMessage>>) -> bool {
        if self.meter.used() > self.limit + self.limit / WORTHWHILE_SHARE {
            return false;
        }
        let mut state = self.state.lock();
        self.note_use(&mut state);
        state
            .contents
            .first_filled_at
            .get_or_insert_with(Instant::now);
        for message in messages {
            let is_sent = false;
            state
                .contents
                .messages
                .insert(message.position, CachedMessage { message, is_sent });
        }
        true
    }

    fn note_use(&self, state: &mut CacheState) {
        if state.used_at.replace(Instant::now()).is_none() {
            tasks::spawn(empty_when_unused(Arc::clone(&self.state)));
        }
    }
}

async fn empty_when_unused(state: Arc<Mutex<CacheState>>) {
    let mut left = KEPT_FOR;
    loop {
        sleep(left).await;
        let mut state = state.lock();
        left = state
            .used_at
            .map_or(Duration::ZERO, |at| KEPT_FOR.saturating_sub(at.elapsed()));
        if left.is_zero() {
            let unused = take(&mut *state);
            drop(state);
            return drop(unused);
        }
    }
}
