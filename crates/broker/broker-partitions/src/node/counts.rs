//! The atomic counters behind [`Counters`].

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use broker_api::{Counters, RpcCounters, Traffic};
use model::TopicName;
use parking_lot::Mutex;

use crate::writes::WriteCounter;

#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, by: u64) {
        self.0.fetch_add(by, Ordering::Relaxed);
    }

    pub(crate) fn subtract(&self, by: u64) {
        self.0.fetch_sub(by, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
pub struct NodeCounters {
    published: TrafficCount,
    pub publishes_failed: Counter,
    delivered: TrafficCount,
    pub(crate) polls_waiting: Counter,
    pub commits: Counter,
    pub logins_failed: Counter,
    /// Acknowledged gossip messages that were deleted before any other node had them.
    pub discarded: Counter,
    pub scrubbed_bytes: Counter,
    pub repairs: Counter,
    pub repairs_failed: Counter,
    pub calls: CallCounts,
    pub transactions: TransactionCounts,
    pub(crate) bytes_copied: Counter,
    pub(crate) bytes_copied_again: Counter,
    pub(crate) appends: WriteCounter,
    /// The topics with traffic since [`Self::take_active_topics`], so that idle ones need no scan.
    active_topics: Mutex<Vec<Arc<TopicCounts>>>,
}

/// Counts of the transactions that this node has finished as their coordinator, or has aborted in a log because they
/// had no coordinator.
#[derive(Debug, Default)]
pub struct TransactionCounts {
    pub committed: Counter,
    pub aborted: Counter,
    pub orphaned: Counter,
}

/// A guard that counts a reader as waiting until the guard is dropped.
#[derive(Debug)]
pub struct WaitingReader<'a>(&'a Counter);

impl Drop for WaitingReader<'_> {
    fn drop(&mut self) {
        self.0.subtract(1);
    }
}

/// A topic's traffic on this node since the counters were last collected.
#[derive(Debug, Default)]
pub struct TopicCounts {
    pub(crate) name: OnceLock<TopicName>,
    published: TrafficCount,
    delivered: TrafficCount,
    is_active: AtomicBool,
}

#[derive(Debug, Default)]
struct TrafficCount {
    records: Counter,
    bytes: Counter,
}

#[derive(Debug, Default)]
pub struct CallCounts {
    pub sent: Counter,
    pub failed: Counter,
    pub answered: Counter,
}

impl NodeCounters {
    pub(crate) fn add_published(&self, topic: &Arc<TopicCounts>, records: u64, bytes: u64) {
        self.published.add(records, bytes);
        topic.published.add(records, bytes);
        self.activate(topic);
    }

    pub fn count_waiting(&self) -> WaitingReader<'_> {
        self.polls_waiting.add(1);
        WaitingReader(&self.polls_waiting)
    }

    pub fn add_delivered(&self, topic: Option<&Arc<TopicCounts>>, records: u64, bytes: u64) {
        self.delivered.add(records, bytes);
        if let Some(topic) = topic.filter(|_| records > 0) {
            topic.delivered.add(records, bytes);
            self.activate(topic);
        }
    }

    /// Returns what each topic has published and delivered since the last call.
    pub fn take_active_topics(&self) -> Vec<(TopicName, [Traffic; 2])> {
        let active = std::mem::take(&mut *self.active_topics.lock());
        let taken = active.iter().filter_map(|topic| {
            topic.is_active.store(false, Ordering::SeqCst);
            Some((
                topic.name.get()?.clone(),
                [topic.published.take(), topic.delivered.take()],
            ))
        });
        taken.collect()
    }

    fn activate(&self, topic: &Arc<TopicCounts>) {
        if !topic.is_active.load(Ordering::Relaxed) && !topic.is_active.swap(true, Ordering::SeqCst)
        {
            self.active_topics.lock().push(Arc::clone(topic));
        }
    }

    /// Reads all counters, though not atomically as a set. `bytes_in_flight` comes from the memory budget.
    pub(crate) fn snapshot(&self, bytes_in_flight: u64) -> Counters {
        Counters {
            published: self.published.get(),
            publishes_failed: self.publishes_failed.get(),
            delivered: self.delivered.get(),
            polls_waiting: self.polls_waiting.get(),
            bytes_in_flight,
            commits: self.commits.get(),
            logins_failed: self.logins_failed.get(),
            calls: RpcCounters {
                sent: self.calls.sent.get(),
                failed: self.calls.failed.get(),
                answered: self.calls.answered.get(),
            },
            bytes_copied: self.bytes_copied.get(),
            bytes_copied_again: self.bytes_copied_again.get(),
        }
    }
}

impl TrafficCount {
    fn take(&self) -> Traffic {
        let [records, bytes] =
            [&self.records, &self.bytes].map(|it| it.0.swap(0, Ordering::Relaxed));
        Traffic { records, bytes }
    }

    fn add(&self, records: u64, bytes: u64) {
        self.records.add(records);
        self.bytes.add(bytes);
    }

    fn get(&self) -> Traffic {
        Traffic {
            records: self.records.get(),
            bytes: self.bytes.get(),
        }
    }
}
