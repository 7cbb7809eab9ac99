//! Ensures that the last message a subscriber gets for a name is its retained value, even if several nodes write that
//! name.
//!
//! The origin logs of a gossip topic reach a node in any order. So a subscriber may receive a name's retained value
//! first and an older message for that name last. An *audit* compares the last retained message that each subscriber
//! has taken for a name with the [`RetainedIndex`], and resends the retained value (the *winner*) if they differ.
//! Withholding the older message instead would lose an acknowledged message.
//!
//! The audit also covers the messages that a node republishes after it has missed a change to leader mode.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Waker;
use core::time::Duration;

use bytestring::ByteString;
use model::{PartitionIndex, Timestamp};
use sorted::SortedMap;

use super::{Fanout, ReadChunk, SubscriberId};
use crate::{
    Delivery, DeliveryOptions, LatestRecord, MemoryMeter, Position, Qos, RetainedIndex,
    SharedMessage,
};

/// The interval between audits. A message is checked in the second audit after its delivery.
pub const AUDIT_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum time by which a message's timestamp may be later than that of its copy in the companion, which is
/// written first. If the value in the index is older than the message by more than this, the message's copy has simply
/// not arrived yet.
const COPY_LEAD_MAX: Duration = Duration::from_secs(2);
/// The memory of a [`TakenValue`] and its key, including unused space in the map's nodes.
const VALUE_BYTES: usize = 128;

/// The last retained message of each name that a subscriber has taken, until it is audited.
#[derive(Debug, Default)]
pub(super) struct TakenValues(SortedMap<ByteString, TakenValue>);

#[derive(Debug)]
struct TakenValue {
    source: Source,
    payload_hash: i32,
    /// True once one audit has passed over this value. The next audit checks it.
    is_settled: bool,
}

#[derive(Debug, Clone, Copy)]
enum Source {
    OriginLog {
        origin: PartitionIndex,
        /// The message's timestamp. `None` for a will, because a will's copy in the companion may have a much earlier
        /// timestamp.
        timestamp: Option<Timestamp>,
    },
    /// A possibly republished message in a partition with a leader. Holds the timestamp of the message's copy in the
    /// companion.
    Late(Timestamp),
}

impl Source {
    fn may_lose_against(self, latest: &LatestRecord) -> bool {
        match self {
            Self::OriginLog { origin, timestamp } => {
                latest.position.partition != origin
                    && Some(latest.timestamp.after(COPY_LEAD_MAX)) >= timestamp
            }
            Self::Late(timestamp) => latest.timestamp > timestamp,
        }
    }
}

/// A subscriber whose last message for a name may not be the retained value. `winner` is the position of that value in
/// the companion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Conflict {
    pub subscriber: SubscriberId,
    pub winner: Position,
}

impl TakenValues {
    pub(super) fn note(&mut self, entry: &SharedMessage, meter: &MemoryMeter) {
        let source = Source::OriginLog {
            origin: entry.position.partition,
            timestamp: (!entry.is_will).then_some(entry.timestamp),
        };
        self.replace(entry, source, meter);
    }

    pub(super) fn note_if_late(
        &mut self,
        entry: &SharedMessage,
        late_before: Timestamp,
        meter: &MemoryMeter,
    ) {
        if entry.timestamp < late_before {
            let copied_at = entry.copy.map_or(entry.timestamp, |it| it.timestamp);
            self.replace(entry, Source::Late(copied_at), meter);
        } else {
            self.remove(&entry.message.name, meter);
        }
    }

    fn replace(&mut self, entry: &SharedMessage, source: Source, meter: &MemoryMeter) {
        let message = &entry.message;
        self.remove(&message.name, meter);
        if message.retain && meter.is_ample() {
            let value = TakenValue {
                source,
                payload_hash: wire::murmur2(&message.payload),
                is_settled: false,
            };
            meter.add(cost(&message.name));
            self.0.insert(message.name.clone(), value);
        }
    }

    pub(super) fn clear(&mut self, meter: &MemoryMeter) {
        meter.remove(self.0.keys().map(|it| cost(it)).sum());
        self.0 = SortedMap::new();
    }

    fn remove(&mut self, name: &ByteString, meter: &MemoryMeter) -> Option<TakenValue> {
        self.0.remove(name).inspect(|_| meter.remove(cost(name)))
    }
}

impl Fanout {
    /// Takes from the latest non-empty chunk which deliveries are audited: all, only the late ones, or none.
    pub(super) const fn choose_audit(&mut self, chunk: &ReadChunk<'_>) {
        if !chunk.records.is_empty() {
            self.is_audited = chunk.has_several_origins;
            self.late_before = chunk.late_before;
        }
    }

    pub fn needs_audit(&self) -> bool {
        let mut all = self.subscribers.iter().flatten();
        all.any(|it| !it.values.0.is_empty())
    }

    /// Runs an audit. Forgets the taken messages that no other value in the index can outrank, and returns the rest as
    /// conflicts.
    ///
    /// Conflicts are reported only for subscribers that have taken all their messages.
    pub fn audit(&mut self, index: &RetainedIndex, time: Timestamp) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        for (id, subscriber) in self.subscribers.iter_mut().enumerate() {
            let Some(subscriber) = subscriber else {
                continue;
            };
            let is_current = subscriber.is_current();
            if !is_current && self.meter.is_short() {
                subscriber.values.clear(&self.meter);
            }

            subscriber.values.0.retain(|name, taken| {
                if !core::mem::replace(&mut taken.is_settled, true) {
                    return true;
                }

                let rival = index
                    .latest(name)
                    .filter(|it| taken.source.may_lose_against(it));
                let Some(rival) = rival else {
                    self.meter.remove(cost(name));
                    return false;
                };

                // Ignore a very recent value, because its own message may still be on its way to the subscriber.
                if is_current && rival.timestamp.after(AUDIT_INTERVAL) <= time {
                    conflicts.push(Conflict {
                        subscriber: SubscriberId(id),
                        winner: rival.position,
                    });
                }
                true
            });
        }
        conflicts
    }

    /// Sends the winner of a conflict, unless the subscriber has received another message with the same name since the
    /// audit.
    pub fn correct(&mut self, id: SubscriberId, winner: &Arc<SharedMessage>) -> Option<Waker> {
        let subscriber = self.subscribers.get_mut(id.0)?.as_mut()?;
        let message = &winner.message;
        let name = &winner.message.name;
        let is_settled = subscriber.values.0.get(name)?.is_settled;
        if !(is_settled && subscriber.is_current() && subscriber.has_room_for(winner, &self.meter))
        {
            return None;
        }
        let taken = subscriber.values.remove(name, &self.meter)?;
        if taken.payload_hash == wire::murmur2(&message.payload) {
            return None;
        }
        let all = subscriber.filters.values().map(Arc::as_ref);
        let matching = all.filter(|it| it.filter.matches(name));
        let mut grant = DeliveryOptions::combined(winner, &subscriber.client, matching)?;
        // Downgrade to QoS 1: the subscriber may have received this message before, and QoS 2 forbids duplicates.
        grant.qos = grant.qos.min(Qos::AtLeastOnce);
        let entry = Arc::clone(winner);
        subscriber.push_correction(Delivery { entry, grant }, &self.meter)
    }
}

const fn cost(name: &str) -> usize {
    VALUE_BYTES + name.len()
}
