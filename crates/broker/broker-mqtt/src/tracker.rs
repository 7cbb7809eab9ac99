//! Observes the records that one coordinator writes, in order to keep the details of its connections and to queue their
//! events.
//!
//! These details are stored as an [`Annotation`] in a record header. Release 0.3.0 ignores that header, so it needs no
//! new cluster version. From the annotations, a new coordinator learns which events its predecessor may not have
//! published.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use broker_coordinator::LOCAL_PARTITION;
use broker_partitions::node::Node;
use model::{Header, PartitionIndex, Record, Timestamp};
use mqtt::coordinator::{SessionTable, StateRecord, WriteId};
use mqtt::presence::{
    Annotation, ConnectionInfo, Event, EventQueue, LegacyTombstone, PresenceTable, Reason,
    WriteCause,
};
use mqtt::{ClientId, Tombstone};
use sorted::SortedMap;

use crate::Mqtt;
use crate::activity::Activity;
use crate::events::{ClientEvents, are_wanted};

const ANNOTATION_HEADER: &[u8] = b"hark-connection";

#[derive(Debug)]
pub(crate) struct PresenceTracker {
    pub(crate) presence: PresenceTable,
    pub(crate) queue: EventQueue,
    /// The tombstones of release 0.4.0 in the replayed records.
    pub(crate) legacy_tombstones: SortedMap<ClientId, Tombstone>,
    is_local: bool,
    node: Arc<Node>,
    activity: Arc<Activity>,
    events: Arc<ClientEvents>,
}

impl PresenceTracker {
    pub(crate) fn new(service: &Mqtt, index: PartitionIndex) -> Self {
        Self {
            presence: PresenceTable::default(),
            queue: EventQueue::new(service.event_bytes_max()),
            legacy_tombstones: SortedMap::new(),
            is_local: index == LOCAL_PARTITION,
            node: Arc::clone(&service.node),
            activity: Arc::clone(&service.activity),
            events: Arc::clone(&service.events),
        }
    }

    /// Updates the tracker with a record that is replayed from the log. Call it before `table` applies the record.
    pub(crate) fn replay(&mut self, stored: &Record, record: &StateRecord, table: &SessionTable) {
        if !is_annotated(record) {
            return;
        }
        let header = (stored.headers.iter()).find(|it| it.name == ANNOTATION_HEADER);
        let annotation = header.and_then(|it| Annotation::decode(it.value.as_deref()?).ok());
        let annotation = annotation.unwrap_or_default();
        let cause = WriteCause::stored(annotation.info);
        let change = self.presence.apply(record, &cause, Timestamp::default());
        if annotation.is_will_copied {
            self.presence.set_will_copied(record.client());
        }
        self.replay_tombstone(record, annotation.tombstone, table);
        for mut event in change.ended.into_iter().chain(change.began) {
            event.is_repeated = true;
            if self.is_own(&event) {
                self.queue.push(WriteId(0), event);
            }
        }
        self.queue.keep_last(annotation.unpublished);
    }

    /// Updates the tracker with a new record, and queues the record's events. Returns the annotation header to store
    /// with the record.
    pub(crate) fn observe(
        &mut self,
        record: &StateRecord,
        cause: &WriteCause,
        write: WriteId,
    ) -> Option<Header> {
        if !is_annotated(record) {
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

    /// Returns the annotation header for a session's record when the log is rewritten as a snapshot.
    pub(crate) fn restate(&self, record: &StateRecord) -> Option<Header> {
        let StateRecord::Session(client, session) = record else {
            return None;
        };
        let info = self.presence.info_of(client, session.header.connection);
        Some(self.header(record, info, 0))
    }

    pub(crate) fn push(&mut self, write: WriteId, event: Event) {
        if are_wanted(&self.node) {
            let dropped = self.queue.push(write, event);
            self.events.dropped.fetch_add(dropped as u64, Relaxed);
        }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.presence.bytes() + self.queue.bytes()
    }

    /// Converts a tombstone written by release 0.4.0. Such a tombstone names no user, so the user is taken from the
    /// session that it replaced.
    fn replay_tombstone(
        &mut self,
        record: &StateRecord,
        legacy: Option<LegacyTombstone>,
        table: &SessionTable,
    ) {
        let client = record.client();
        let earlier = self.legacy_tombstones.remove(client);
        let Some(legacy) = legacy else {
            return;
        };

        let replaced = table.get(client).and_then(|it| it.header.user.clone());
        let user = earlier.and_then(|it| it.user).or(replaced);
        let tombstone = Tombstone {
            before: legacy.connected_at.after(Duration::from_millis(1)),
            connection: legacy.connection,
            user: user.or_else(|| record.user().map(Into::into)),
            is_confirmed: true,
        };
        self.legacy_tombstones.insert(client.clone(), tombstone);
    }

    /// Returns true if this coordinator is responsible for publishing the event. For a session in a node's local log,
    /// that node publishes the events itself, and the cluster reports only the loss of that node.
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
            tombstone: None,
        };
        Header {
            name: ANNOTATION_HEADER.into(),
            value: Some(annotation.encode().into()),
        }
    }
}

fn is_annotated(record: &StateRecord) -> bool {
    !matches!(record, StateRecord::Updated(..) | StateRecord::Parts(..))
        && record.tombstone().is_none()
}
