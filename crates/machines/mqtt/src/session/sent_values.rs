//! Reconciles the replay of retained messages with live messages, so that a subscriber never receives an older value
//! for a name after a newer one, or the same value twice.
//!
//! A retained publish is stored twice: first as a value in the companion topic, and then as a message in the topic.
//! Live messages wait during a replay, so the replay can overtake them. The session therefore remembers each replayed
//! value, and skips older live messages with the same name. It also skips the message that set the value, if that was
//! published before the subscription. A message that matches an older subscription is always delivered.
//!
//! A replay that was interrupted by a disconnect works the other way round. The session first delivers its backlog (the
//! messages published while it was offline). The replay then resumes, and skips the values that the backlog has already
//! delivered.

use alloc::sync::Arc;
use core::time::Duration;

use bytestring::ByteString;
use model::{Instant, Timestamp};
use sorted::{SortedMap, SortedSet};

use crate::fanout::is_before;
use crate::{
    Filter, MemoryMeter, Position, RetainedReplay, RetainedVersion, SharedMessage, Subscription,
};

/// The maximum time by which a message may be stored after its copy in the companion. It is the time that a publish
/// waits for a new leader.
const COPY_LEAD_MAX: Duration = Duration::from_secs(30);
/// The memory up to which a session also remembers values older than [`COPY_LEAD_MAX`]. In a gossip topic, their
/// messages can still arrive.
const OLD_VALUES_BYTES_MAX: usize = 64 << 10;
/// The memory of a [`SentValue`] and its key, including unused space in the map's nodes.
const VALUE_BYTES: usize = 160;

#[derive(Debug)]
pub(super) struct SentValues {
    /// The time of the connect on the monotonic clock and on the wall clock, for converting between the two.
    connected_at: (Instant, Timestamp),
    /// The time at which each recent subscription began.
    subscribed_at: SortedMap<Filter, Instant>,
    /// The filters whose replays began in an earlier connection.
    interrupted: SortedSet<Filter>,
    values: SortedMap<ByteString, SentValue>,
    bytes: usize,
    meter: Option<MemoryMeter>,
    /// The latest timestamp that a message can have and still be made obsolete by a remembered value.
    horizon: Timestamp,
    pub(super) expires: Option<Instant>,
}

#[derive(Debug)]
struct SentValue {
    copy: RetainedVersion,
    source: Source,
}

#[derive(Debug, Clone, Copy)]
enum Source {
    /// The value was sent by the replay for the subscription that began at this time.
    Replay(Instant),
    /// The value was sent as the backlog message at this position.
    Backlog(Position),
}

impl SentValues {
    pub(super) fn new(now: Instant, time: Timestamp, interrupted: &[RetainedReplay]) -> Self {
        Self {
            connected_at: (now, time),
            subscribed_at: SortedMap::new(),
            interrupted: interrupted.iter().map(|it| it.filter.clone()).collect(),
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

    /// Exempts the subscription with this filter from deduplication, so that it receives every message and every
    /// retained value.
    pub(super) fn exempt(&mut self, filter: &Filter) {
        self.subscribed_at.remove(filter);
        self.interrupted.remove(filter);
    }

    /// Returns false if a replay must skip a retained value. Otherwise records the value as sent.
    pub(super) fn admit_value(
        &mut self,
        now: Instant,
        entry: &SharedMessage,
        subscription: &Subscription,
    ) -> bool {
        let copy = RetainedVersion {
            partition: entry.position.partition,
            offset: entry.position.offset,
            timestamp: entry.timestamp,
        };
        if let Some(&subscribed_at) = self.subscribed_at.get(&subscription.filter) {
            let recent_from = self.time_at(subscribed_at).before(COPY_LEAD_MAX);
            if entry.timestamp >= recent_from || self.bytes < OLD_VALUES_BYTES_MAX {
                self.remember(entry, copy, Source::Replay(subscribed_at));
                self.horizon = self.horizon.max(entry.timestamp.after(COPY_LEAD_MAX));
            }
            self.prolong(now);
            return true;
        }
        match self.values.get(&entry.message.name) {
            Some(&SentValue {
                copy: sent,
                source: Source::Backlog(position),
            }) if sent == copy && self.interrupted.contains(&subscription.filter) => {
                // Send the value if its backlog message is from before this subscription's start, because only an older
                // subscription has received that message.
                (subscription.starts.iter()).any(|(_, start)| is_before(position, start))
            }
            _ => true,
        }
    }

    /// Returns false if a live message must be left out. `has_replays` says whether a replay is still to come.
    pub(super) fn admit_message(
        &mut self,
        now: Instant,
        entry: &SharedMessage,
        subscriptions: &SortedMap<Filter, Arc<Subscription>>,
        has_replays: bool,
    ) -> bool {
        if !self.values.is_empty() && entry.timestamp <= self.horizon {
            self.prolong(now);
        }
        let Some(copy) = entry.copy else {
            return true;
        };
        if self.is_replaced(entry, copy, subscriptions) {
            return false;
        }
        if has_replays && !self.interrupted.is_empty() {
            self.remember(entry, copy, Source::Backlog(entry.position));
            self.prolong(now);
        }
        true
    }

    /// Forgets all remembered values once they have expired. If `is_busy` is set and memory is ample, extends the
    /// expiry instead, because the session may still have to deliver older messages.
    pub(super) fn expire(&mut self, now: Instant, is_busy: bool) {
        if self.expires.is_none_or(|at| at > now) {
            return;
        }
        if is_busy && self.meter.as_ref().is_none_or(MemoryMeter::is_ample) {
            self.prolong(now);
        } else {
            *self = Self::new(self.connected_at.0, self.connected_at.1, &[]);
        }
    }

    /// Returns true if a replayed value makes this message obsolete for all the subscriptions that match it.
    fn is_replaced(
        &self,
        entry: &SharedMessage,
        copy: RetainedVersion,
        subscriptions: &SortedMap<Filter, Arc<Subscription>>,
    ) -> bool {
        let name = &entry.message.name;
        let Some(&SentValue {
            copy: value,
            source: Source::Replay(subscribed_at),
        }) = self.values.get(name)
        else {
            return false;
        };

        // Use a will's own timestamp, because its copy in the companion may have a much earlier one.
        let time = if entry.is_will {
            entry.timestamp
        } else {
            copy.timestamp
        };

        // Compare the timestamps too. The message's copy and the replayed value may be in different companion topics,
        // whose offsets are unrelated.
        let is_replaced = if copy == value {
            // This is the value's own message. Skip it only if it predates the subscription, because a client that
            // ignores retained messages must still get everything published after it subscribed.
            time < self.time_at(subscribed_at)
        } else if copy.partition == value.partition {
            copy.offset < value.offset && time <= value.timestamp
        } else {
            time < value.timestamp
        };

        let mut matching = subscriptions.keys().filter(|it| it.matches(name));
        is_replaced && matching.all(|it| self.subscribed_at.get(it) >= Some(&subscribed_at))
    }

    /// Remembers a sent value, provided that the node has ample memory.
    fn remember(&mut self, entry: &SharedMessage, copy: RetainedVersion, source: Source) {
        let name = &entry.message.name;
        if entry.meter.is_ample()
            && !entry.meter.is_overdraft()
            && (self.values.insert(name.clone(), SentValue { copy, source })).is_none()
        {
            let meter = self.meter.get_or_insert_with(|| entry.meter.clone());
            meter.add(VALUE_BYTES + name.len());
            self.bytes += VALUE_BYTES + name.len();
        }
    }

    fn time_at(&self, instant: Instant) -> Timestamp {
        let (connected_at, time) = self.connected_at;
        time.after(instant.since(connected_at))
    }

    fn prolong(&mut self, now: Instant) {
        self.expires = Some(now.after(COPY_LEAD_MAX));
    }
}

impl Drop for SentValues {
    fn drop(&mut self) {
        if let Some(meter) = &self.meter {
            meter.remove(self.bytes);
        }
    }
}
