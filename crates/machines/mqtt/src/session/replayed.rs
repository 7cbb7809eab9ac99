//! Keeps the state of a name from going backwards for a new subscription.
//!
//! A publish writes the companion first, and live messages wait during a replay. So the replay can send a value whose predecessors
//! are still to come from the topic. The session remembers the values that it has replayed, and leaves those predecessors out. The
//! value's own message is delivered, and so is every message that an older subscription matches.

use alloc::sync::Arc;
use core::time::Duration;

use bytestring::ByteString;
use model::{Instant, Timestamp};
use sorted::SortedMap;

use crate::{Filter, MemoryMeter, RetainedCopy, SharedMessage, Subscription};

/// The time by which a message may follow its copy in the companion. A publish waits this long for a new leader.
const COPY_LEAD_MAX: Duration = Duration::from_secs(30);
/// The memory up to which old values are remembered too. Their messages can be late in a gossip topic.
const OLD_VALUES_BYTES_MAX: usize = 64 << 10;
/// The size of a [`ReplayedValue`] and its key, with the unused part of the map's nodes.
const VALUE_BYTES: usize = 128;

#[derive(Debug)]
pub(super) struct ReplayedValues {
    /// The time of the connect on both clocks.
    connected_at: (Instant, Timestamp),
    /// The time at which each recent subscription began.
    subscribed_at: SortedMap<Filter, Instant>,
    values: SortedMap<ByteString, ReplayedValue>,
    bytes: usize,
    meter: Option<MemoryMeter>,
    /// Later messages are not predecessors of any of the values.
    horizon: Timestamp,
    pub(super) expires: Option<Instant>,
}

#[derive(Debug)]
struct ReplayedValue {
    copy: RetainedCopy,
    subscribed_at: Instant,
}

impl ReplayedValues {
    pub(super) fn new(now: Instant, time: Timestamp) -> Self {
        Self {
            connected_at: (now, time),
            subscribed_at: SortedMap::new(),
            values: SortedMap::new(),
            bytes: 0,
            meter: None,
            horizon: Timestamp::default(),
            expires: None,
        }
    }

    pub(super) fn on_subscribed(&mut self, now: Instant, filter: Filter) {
        self.subscribed_at.insert(filter, now);
        self.prolong(now);
    }

    /// Lets a subscription with this filter get every message.
    pub(super) fn exempt(&mut self, filter: &Filter) {
        self.subscribed_at.remove(filter);
    }

    /// Remembers a page of a replay, as far as the node has ample memory.
    pub(super) fn note(&mut self, now: Instant, filter: &Filter, page: &[Arc<SharedMessage>]) {
        let Some(&subscribed_at) = self.subscribed_at.get(filter) else {
            return;
        };
        let (connected_at, time) = self.connected_at;
        let recent_from = (time.after(subscribed_at.since(connected_at))).before(COPY_LEAD_MAX);
        for entry in page {
            let is_wanted = entry.timestamp >= recent_from || self.bytes < OLD_VALUES_BYTES_MAX;
            if !is_wanted || !entry.meter.is_ample() || entry.meter.is_overdraft() {
                continue;
            }
            let name = &entry.message.name;
            let copy = RetainedCopy {
                partition: entry.position.partition,
                offset: entry.position.offset,
                timestamp: entry.timestamp,
            };
            let value = ReplayedValue {
                copy,
                subscribed_at,
            };
            if self.values.insert(name.clone(), value).is_none() {
                let meter = self.meter.get_or_insert_with(|| entry.meter.clone());
                meter.add(VALUE_BYTES + name.len());
                self.bytes += VALUE_BYTES + name.len();
            }
            self.horizon = self.horizon.max(entry.timestamp.after(COPY_LEAD_MAX));
        }
        self.prolong(now);
    }

    /// Returns true if a live message must be left out.
    pub(super) fn supersede(
        &mut self,
        now: Instant,
        entry: &SharedMessage,
        subscriptions: &SortedMap<Filter, Arc<Subscription>>,
    ) -> bool {
        if self.values.is_empty() {
            return false;
        }
        if entry.timestamp <= self.horizon {
            self.prolong(now);
        }
        let name = &entry.message.name;
        let Some(value) = self.values.get(name).filter(|it| precedes(entry, it.copy)) else {
            return false;
        };
        let mut matching = subscriptions.keys().filter(|it| it.matches(name));
        matching.all(|it| self.subscribed_at.get(it) >= Some(&value.subscribed_at))
    }

    /// Forgets everything once it has expired. A session that `is_busy` may still have predecessors ahead of it.
    pub(super) fn expire(&mut self, now: Instant, is_busy: bool) {
        if self.expires.is_none_or(|at| at > now) {
            return;
        }
        if is_busy && self.meter.as_ref().is_none_or(MemoryMeter::is_ample) {
            self.prolong(now);
        } else {
            *self = Self::new(self.connected_at.0, self.connected_at.1);
        }
    }

    fn prolong(&mut self, now: Instant) {
        self.expires = Some(now.after(COPY_LEAD_MAX));
    }
}

impl Drop for ReplayedValues {
    fn drop(&mut self) {
        if let Some(meter) = &self.meter {
            meter.remove(self.bytes);
        }
    }
}

/// Returns true if a message's copy has lost against `value`. Offsets do not suffice, because the two may be in different companions.
fn precedes(entry: &SharedMessage, value: RetainedCopy) -> bool {
    entry.copy.is_some_and(|copy| {
        // The copy of a will may be dated long before it.
        let time = match entry.is_will {
            true => entry.timestamp,
            false => copy.timestamp,
        };
        match copy.partition == value.partition {
            true => copy.offset < value.offset && time <= value.timestamp,
            false => time < value.timestamp,
        }
    })
}
