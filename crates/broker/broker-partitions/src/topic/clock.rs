//! The timestamps that a node gives to the records of a gossip topic. If several origin logs have a record with the
//! same key, the timestamps decide which one is the newest.
//!
//! A hybrid logical clock absorbs a skew of up to [`CLOCK_SKEW_MAX`], so that a reply sorts after the message that it
//! answers. A record dated further in the future must not advance the clock of the whole topic. Instead, only the next
//! record *with the same key* gets a later timestamp.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::time::Duration;

use memory::PoolShare;
use model::{Offset, PartitionIndex, Timestamp};
use seglog::Store;
use sorted::SortedMap;

use crate::log_reader::{BatchVisibility, LogReader};
use crate::replica::Replica;

const CLOCK_SKEW_MAX: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(1);
/// The memory per entry of [`FutureKeys`], including its share of the hash table's spare capacity.
const KEY_BYTES: usize = 40;

#[derive(Debug, Default)]
pub struct TopicClock {
    /// The earliest timestamp that orders a new record after all stored records, in milliseconds.
    latest: AtomicI64,
    /// Like `latest`, but only for the records that were at most [`CLOCK_SKEW_MAX`] in the future when they arrived.
    plausible: AtomicI64,
    /// False until `latest` also covers the records that were stored before the node started.
    is_recovered: AtomicBool,
    pub future_keys: Arc<tokio::sync::Mutex<Option<FutureKeys>>>,
}

/// The keys of the stored records whose timestamps are at or after this node's current time.
#[derive(Debug)]
pub struct FutureKeys {
    /// The newest timestamp of each key, by its hash.
    times: HashMap<u64, Timestamp>,
    hasher: RandomState,
    /// The newest timestamp that did not fit in `times`. It applies to every key.
    overflow: Timestamp,
    /// The offset up to which each log was searched, and the time of the last search.
    searched: SortedMap<PartitionIndex, Offset>,
    searched_at: Timestamp,
    memory: PoolShare,
}

impl TopicClock {
    /// Notes the newest timestamp of a batch from another node. Call it before readers can see the batch.
    pub fn observe_received(&self, newest: Timestamp, now: Timestamp) {
        self.observe_own(newest.after(TICK), now);
    }

    /// Like [`Self::observe_received`], for this node's own log. The next record may have the same timestamp, because
    /// within one log the offsets order records with equal timestamps.
    pub fn observe_own(&self, newest: Timestamp, now: Timestamp) {
        self.latest.fetch_max(newest.as_millis(), SeqCst);
        if newest <= now.after(CLOCK_SKEW_MAX) {
            self.plausible.fetch_max(newest.as_millis(), SeqCst);
        }
    }

    /// Returns the timestamp for a new record.
    pub fn time_of_next(&self, now: Timestamp) -> Timestamp {
        let plausible = Timestamp::from_millis(self.plausible.load(SeqCst));
        // The node's clock may have been set back since `plausible` was recorded.
        let plausible = plausible.filter(|it| *it <= now.after(CLOCK_SKEW_MAX));
        plausible.map_or(now, |it| it.max(now))
    }

    /// Returns true if a stored record may have a timestamp later than `time`. If false, a new record with this
    /// timestamp supersedes all stored ones.
    pub fn may_have_later(&self, time: Timestamp) -> bool {
        !self.is_recovered.load(SeqCst) || self.latest.load(SeqCst) > time.as_millis()
    }

    /// Initializes `latest` after a restart, from the keys that a search of all logs has found. Later calls do nothing.
    pub fn recover(&self, keys: &FutureKeys) {
        if !self.is_recovered.load(SeqCst) {
            let newest = keys.times.values().fold(keys.overflow, |a, b| a.max(*b));
            let latest = newest.after(TICK).max(keys.searched_at);
            self.latest.fetch_max(latest.as_millis(), SeqCst);
            self.is_recovered.store(true, SeqCst);
        }
    }
}

impl FutureKeys {
    pub fn new(memory: PoolShare) -> Self {
        Self {
            times: HashMap::new(),
            hasher: RandomState::new(),
            overflow: Timestamp::default(),
            searched: SortedMap::new(),
            searched_at: Timestamp::default(),
            memory,
        }
    }

    /// Returns the earliest timestamp with which a new record supersedes the known ones of its key.
    pub fn time_after(&self, key: &[u8]) -> Timestamp {
        let known = self.times.get(&self.hasher.hash_one(key)).copied();
        known.unwrap_or_default().max(self.overflow).after(TICK)
    }

    /// Returns true if a search at `now` would find nothing new.
    pub fn covers(&self, logs: &[Arc<Replica>], now: Timestamp) -> bool {
        let is_searched = |log: &Arc<Replica>| self.searched.get(&log.id.index) == Some(&log.end());
        now >= self.searched_at && logs.iter().all(is_searched)
    }

    /// Adds the keys of the records that are new since the last search. Skips what it cannot read. Blocks on the disk.
    pub fn search(&mut self, store: &dyn Store, logs: &[Arc<Replica>], now: Timestamp) {
        if now.after(CLOCK_SKEW_MAX) < self.searched_at {
            // The clock was set back, so records that earlier searches have skipped may now be dated in the future.
            self.searched.clear();
        }
        self.searched_at = now;

        if self.memory.room() < KEY_BYTES || self.times.len() == self.times.capacity() {
            self.times.retain(|_, time| *time >= now);
            self.memory.set(self.times.len() * KEY_BYTES);
        }

        for log in logs {
            let end = log.end();
            let from = self.searched.insert(log.id.index, end);
            let from = from.or_else(|| store.find_time(log.id, now).ok()?);
            let offsets = from.unwrap_or(end).max(log.start())..end;

            let batches = LogReader::new(store, log.id, offsets, BatchVisibility::Published);
            for batch in batches.flatten() {
                if batch.header().max_timestamp >= now {
                    let records = compress::records(&batch).into_iter().flatten();
                    for (_, record) in records.map_while(Result::ok) {
                        let time = record.timestamp.filter(|it| *it >= now);
                        if let Some((key, time)) = record.key.zip(time) {
                            self.insert(&key, time);
                        }
                    }
                }
            }
        }
    }

    fn insert(&mut self, key: &[u8], time: Timestamp) {
        let hash = self.hasher.hash_one(key);
        let has_room = self.times.contains_key(&hash) || self.memory.room() >= KEY_BYTES;
        let known = if has_room {
            self.times.entry(hash).or_default()
        } else {
            &mut self.overflow
        };
        *known = time.max(*known);
        self.memory.set(self.times.len() * KEY_BYTES);
    }
}
