//! Follows the records of one coordinator: keeps the facts of its connections and its tombstones, and queues their events.
//!
//! All are stored in a header of the records, which release 0.3.0 ignores. So they raise no version, and a new coordinator
//! knows which events its predecessor may not have published.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_coordinator::LOCAL_PARTITION;
use broker_partitions::node::Node;
use model::{Header, PartitionIndex, Record, Timestamp};
use mqtt::coordinator::{StateRecord, WriteId};
use mqtt::presence::{Annotation, Cause, ConnectionInfo, Event, EventQueue, Presence, Reason};
use mqtt::{ClientId, Tombstone, Tombstones};

use crate::Mqtt;
use crate::activity::Activity;
use crate::events::{Events, are_wanted};

const ANNOTATION_HEADER: &[u8] = b"hark-connection";
/// Clients' tombstones take at most this fraction of the memory for sessions, because no quota counts them.
const TOMBSTONE_MEMORY_DIVISOR: usize = 16;

#[derive(Debug)]
pub(crate) struct Tracker {
    pub(crate) presence: Presence,
    pub(crate) queue: EventQueue,
    pub(crate) tombstones: Tombstones,
    pub(crate) is_local: bool,
    node: Arc<Node>,
    activity: Arc<Activity>,
    events: Arc<Events>,
}

impl Tracker {
    pub(crate) fn new(service: &Mqtt, index: PartitionIndex) -> Self {
        Self {
            presence: Presence::default(),
            queue: EventQueue::new(service.event_bytes_max()),
            tombstones: Tombstones::default(),
            is_local: index == LOCAL_PARTITION,
            node: Arc::clone(&service.node),
            activity: Arc::clone(&service.activity),
            events: Arc::clone(&service.events),
        }
    }

    pub(crate) fn replay(&mut self, stored: &Record, record: &StateRecord) {
        if matches!(record, StateRecord::Updated(..)) {
            return;
        }
        let header = (stored.headers.iter()).find(|it| it.name == ANNOTATION_HEADER);
        let annotation = header.and_then(|it| Annotation::decode(it.value.as_deref()?).ok());
        let annotation = annotation.unwrap_or_default();
        let cause = Cause::stored(annotation.info);
        let change = self.presence.apply(record, &cause, Timestamp::default());
        if annotation.is_will_copied {
            self.presence.set_will_copied(record.client());
        }
        self.tombstones.set(record.client(), annotation.tombstone);
        for mut event in change.ended.into_iter().chain(change.began) {
            event.is_repeated = true;
            if self.is_own(&event) {
                self.queue.push(WriteId(0), event);
            }
        }
        self.queue.keep_last(annotation.unpublished);
    }

    /// Follows a new record, and returns its header.
    pub(crate) fn observe(
        &mut self,
        record: &StateRecord,
        cause: &Cause,
        write: WriteId,
    ) -> Option<Header> {
        if matches!(record, StateRecord::Updated(..)) {
            return None;
        }
        let change = self.presence.apply(record, cause, self.node.time());
        for event in change.ended.into_iter().chain(change.began) {
            if !self.is_own(&event) {
                continue;
            }
            if event.reason == Some(Reason::NodeLost) {
                self.activity.report_lost(&event, self.node.now());
            }
            self.push(write, event);
        }
        Some(self.header(record, change.info, self.queue.unpublished()))
    }

    /// Returns the header of a record that replaces the session's earlier ones.
    pub(crate) fn restate(&self, record: &StateRecord) -> Header {
        let info = match record {
            StateRecord::Session(client, it) => self.presence.info_of(client, it.header.connection),
            _ => ConnectionInfo::default(),
        };
        self.header(record, info, 0)
    }

    pub(crate) fn push(&mut self, write: WriteId, event: Event) {
        if are_wanted(&self.node) {
            let dropped = self.queue.push(write, event);
            self.events.dropped.fetch_add(dropped as u64, Relaxed);
        }
    }

    /// Keeps the tombstone of a session that its client has ended, if there is room.
    pub(crate) fn add_tombstone(&mut self, client: &ClientId, tombstone: Tombstone) {
        if self.tombstones.bytes() < self.node.options.memory.sessions / TOMBSTONE_MEMORY_DIVISOR {
            self.tombstones.set(client, Some(tombstone));
        }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.presence.bytes() + self.queue.bytes() + self.tombstones.bytes()
    }

    /// Returns false for the cluster's copy of a local session, whose node reports all but its own death.
    fn is_own(&self, event: &Event) -> bool {
        self.is_local
            || event.endpoint.is_none_or(|it| !it.is_local)
            || event.reason == Some(Reason::NodeLost)
    }

    fn header(&self, record: &StateRecord, info: ConnectionInfo, unpublished: usize) -> Header {
        let annotation = Annotation {
            info,
            unpublished,
            is_will_copied: self.presence.is_will_copied(record.client()),
            tombstone: self.tombstones.get(record.client()),
        };
        Header {
            name: ANNOTATION_HEADER.into(),
            value: Some(annotation.encode().into()),
        }
    }
}
