//! The atomic counters behind [`Counters`].

use std::sync::atomic::{AtomicU64, Ordering};

use broker_api::{Counters, RpcCounters, Traffic};

use crate::writes::WriteCounter;

#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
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
pub struct Counts {
    pub(crate) published: TrafficCount,
    pub publishes_failed: Count,
    pub delivered: TrafficCount,
    pub(crate) polls_waiting: Count,
    pub commits: Count,
    pub logins_failed: Count,
    /// Acknowledged gossip messages that were deleted before any other node had them.
    pub discarded: Count,
    pub scrubbed_bytes: Count,
    pub repairs: Count,
    pub repairs_failed: Count,
    pub calls: CallCounts,
    pub(crate) bytes_copied: Count,
    pub(crate) bytes_copied_again: Count,
    pub(crate) appends: WriteCounter,
}

#[derive(Debug, Default)]
pub struct TrafficCount {
    records: Count,
    bytes: Count,
}

#[derive(Debug, Default)]
pub struct CallCounts {
    pub sent: Count,
    pub failed: Count,
    pub answered: Count,
}

impl Counts {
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
    pub fn add(&self, records: u64, bytes: u64) {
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
