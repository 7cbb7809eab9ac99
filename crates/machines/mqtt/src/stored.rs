//! The state of a session that outlives its connection (section 4.1).

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytestring::ByteString;
use model::{NodeId, Slot, Timestamp, TopicName};
use sorted::SortedMap;
use wire::Cursor;

use crate::session::{common_ids, issuer_of};
use crate::{DeliveryOptions, Filter, Message, MessageId, PacketId, Position, Qos, Subscription};

/// Identifies one run of a node's process, which owns the connections that it accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeRun {
    pub node: NodeId,
    /// A random number that the process chooses once, so it differs after a restart.
    pub boot: u64,
}

/// Identifies a connection in the cluster. Only a session's latest connection may change the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId {
    pub owner: NodeRun,
    pub number: u64,
}

/// The Session Expiry Interval, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionExpiry(pub u32);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Will {
    pub message: Message,
    pub delay_seconds: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSession {
    pub header: SessionHeader,
    pub subscriptions: SortedMap<Filter, Arc<Subscription>>,
    pub progress: SessionProgress,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionHeader {
    /// The user who owns the session. It is `None` without a login, and the empty string for a login with the token of
    /// the node's owner.
    pub user: Option<Arc<str>>,
    /// The current connection, or the last one.
    pub connection: ConnectionId,
    pub connected_at: Timestamp,
    /// True if `connection` resumed an existing session instead of starting a new one.
    pub is_resumed: bool,
    /// Identifies the session across connections. It stays the same when the session is resumed or copied.
    pub lineage: u64,
    /// True if the client asked to resume a session, but none was found, so this one was created. The earlier session
    /// may still turn up, for example on an isolated node, and is then merged into this one.
    pub lacks_predecessor: bool,
    /// The number of the connection's latest update.
    pub revision: u64,
    /// The time at which the session went offline. It lies in the future while the client of a
    /// [dismissed](crate::coordinator::Input::Dismiss) connection still has time to reconnect.
    pub offline_since: Option<Timestamp>,
    pub expiry: SessionExpiry,
    /// The will of `connection`. It is kept after the disconnect, until it is published or cancelled.
    pub will: Option<Arc<Will>>,
}

/// A consistent snapshot: each message before the cursors is acknowledged, or is in `outgoing`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionProgress {
    pub cursors: Vec<(TopicName, Cursor)>,
    /// The in-flight publishes to the client, in the order of sending.
    pub outgoing: Vec<InFlightPublish>,
    pub packet_ids: PacketIdState,
    /// The packet ids of the client's QoS 2 messages that are stored and are waiting for PUBREL.
    pub received: Vec<PacketId>,
    pub intents: Vec<PublishIntent>,
    pub replays: Vec<RetainedReplay>,
}

/// The extent to which a session's in-flight publishes can be trusted to match the QoS 2 packet ids that its client
/// holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PacketIdState {
    /// No connection has saved the session yet. It may have replaced a session whose packet ids the client still holds.
    #[default]
    Unsaved,
    /// The client holds no ids from this coordinator's range other than those of the in-flight publishes. The value is
    /// the id after which the QoS 1 ids continue, and is below 65,534.
    Known(PacketId),
    /// The session was handed over in an orderly way, so the in-flight ids from nodes' own QoS 2 ranges are valid. The
    /// client may still hold other ids from an earlier failure.
    Inherited,
    /// The client may hold any id. It may even hold the ids of the in-flight publishes for different messages.
    Unknown,
}

/// A publish to the client that is not fully acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InFlightPublish {
    pub id: PacketId,
    pub stage: PublishStage,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishStage {
    /// Waits for PUBACK or PUBREC.
    Published(Position, DeliveryOptions),
    /// Waits for PUBCOMP.
    Released,
}

/// A client's in-flight QoS 2 publish. If the message was stored, it has this message id and is after the cursor
/// `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishIntent {
    pub packet: PacketId,
    pub message: MessageId,
    pub from: Arc<Cursor>,
}

/// The retained messages of one topic that a new subscription has yet to receive: those whose names sort after `after`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetainedReplay {
    pub filter: Filter,
    pub topic: TopicName,
    pub after: Option<ByteString>,
}

/// The changes since a connection's previous update.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionUpdate {
    pub revision: u64,
    pub edits: Vec<SubscriptionChange>,
    pub progress: SessionProgress,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscriptionChange {
    Subscribe(Arc<Subscription>),
    Unsubscribe(Filter),
}

impl ConnectionId {
    /// Returns the id under which this connection's will is published. It differs from those of its QoS 2 messages.
    ///
    /// A retained will in a gossip topic has a `date`: its timestamp, just after that of the value that it replaces.
    /// The date is part of the id. So if the device has published another value since, a repeated will is not dropped
    /// as a duplicate, which would leave that value as the last one that subscribers receive.
    pub fn will_id(self, date: Option<Timestamp>) -> MessageId {
        let millis = date.map_or(0, |it| it.as_millis().unsigned_abs());
        MessageId(self.seed(), millis << 32)
    }

    /// Returns a number that identifies the connection with high probability. Message ids and lineages are derived from
    /// it.
    pub const fn seed(self) -> u64 {
        self.owner.boot.wrapping_add(self.number)
    }
}

impl SessionExpiry {
    /// The session ends with its connection.
    pub const AT_DISCONNECT: Self = Self(0);
    pub const NEVER: Self = Self(u32::MAX);

    pub const fn is_persistent(self) -> bool {
        self.0 > 0
    }
}

impl SessionHeader {
    pub const fn is_online(&self) -> bool {
        self.offline_since.is_none()
    }

    /// Returns true if `connection` holds the session and is still open.
    pub fn is_held_by(&self, connection: ConnectionId) -> bool {
        self.connection == connection && self.is_online()
    }

    /// Returns the time at which the session expires. Returns `None` while the client is connected, and for a session
    /// that never expires.
    pub fn ends_at(&self) -> Option<Timestamp> {
        self.offline_for(self.expiry.0)
            .filter(|_| self.expiry != SessionExpiry::NEVER)
    }

    pub fn will_due_at(&self) -> Option<Timestamp> {
        self.offline_for(self.will.as_ref()?.delay_seconds.min(self.expiry.0))
    }

    pub fn is_will_due(&self, time: Timestamp) -> bool {
        self.will_due_at().is_some_and(|at| at <= time)
    }

    pub fn has_ended(&self, time: Timestamp) -> bool {
        // A clock that steps back must not revive a session that ended with its connection.
        self.ends_at()
            .is_some_and(|at| at <= time || !self.expiry.is_persistent())
    }

    /// Returns true if the session belongs to another user. Any user may take a session that has no user, so that
    /// logins can be introduced for an existing fleet.
    pub fn is_closed_to(&self, user: Option<&str>, time: Timestamp) -> bool {
        self.user.is_some() && self.user.as_deref() != user && !self.has_ended(time)
    }

    fn offline_for(&self, seconds: u32) -> Option<Timestamp> {
        Some(
            self.offline_since?
                .after(Duration::from_secs(seconds.into())),
        )
    }
}

impl StoredSession {
    pub(crate) fn empty(header: SessionHeader) -> Self {
        Self {
            header,
            subscriptions: SortedMap::new(),
            progress: SessionProgress::default(),
        }
    }

    /// Returns the approximate size of the subscriptions and the progress in memory.
    pub fn size(&self) -> usize {
        let subscriptions = self.subscriptions.values().map(|it| it.size());
        self.progress.size() + subscriptions.sum::<usize>()
    }

    /// Returns the session marked as offline and without its will, so that another coordinator can store it without
    /// publishing the will.
    #[must_use]
    pub fn detached(mut self, time: Timestamp) -> Self {
        self.header.offline_since.get_or_insert(time);
        self.header.will = None;
        self
    }
}

impl SessionProgress {
    /// Returns the slot of the node that issued the packet id, for each QoS 2 message that is still waiting for PUBREC.
    pub fn issuers(&self) -> impl Iterator<Item = Slot> {
        self.outgoing.iter().filter_map(|it| match &it.stage {
            PublishStage::Published(_, grant) if grant.qos == Qos::ExactlyOnce => issuer_of(it.id),
            _ => None,
        })
    }

    /// Returns true if the record of an in-flight publish is at or after `end`.
    pub fn has_open_beyond(&self, end: &Cursor) -> bool {
        let mut stages = self.outgoing.iter().map(|it| &it.stage);
        stages.any(|it| matches!(it, PublishStage::Published(at, _) if is_beyond(at, end)))
    }

    pub(crate) fn has_cursor(&self, topic: &TopicName, cursor: &Cursor) -> bool {
        (self.cursors.iter()).any(|it| it.0 == *topic && it.1 == *cursor)
    }

    pub(crate) fn set_cursor(&mut self, topic: &TopicName, cursor: Cursor) {
        match self.cursors.iter_mut().find(|it| it.0 == *topic) {
            Some((_, current)) => *current = cursor,
            None => self.cursors.push((topic.clone(), cursor)),
        }
    }

    /// Returns the cursor moved back to the first in-flight publish in each partition, so that a read from it delivers
    /// those messages again.
    pub(crate) fn before_open(&self, cursor: &Cursor) -> Cursor {
        let open = self.outgoing.iter().filter_map(|it| match it.stage {
            PublishStage::Published(at, _) if at.link == cursor.topic() => {
                Some((at.partition, at.offset))
            }
            _ => None,
        });
        cursor.clone().before(open)
    }

    /// Copies those in-flight publishes of `earlier` that are in a link where it has no cursor, such as a topic's
    /// predecessor. Rewinding a cursor with [`Self::before_open`] cannot redeliver them.
    pub(crate) fn adopt_stranded(&mut self, earlier: &Self) {
        let is_stranded = |stage: &&PublishStage| match stage {
            PublishStage::Published(at, _) => {
                earlier.cursors.iter().all(|it| it.1.topic() != at.link)
            }
            PublishStage::Released => false,
        };
        let stages = earlier.outgoing.iter().map(|it| &it.stage);
        let stages = stages.filter(|stage| self.outgoing.iter().all(|it| it.stage != **stage));
        let ids = common_ids().filter(|id| self.outgoing.iter().all(|it| it.id != *id));
        let adopted = stages.filter(is_stranded).cloned().zip(ids);
        let mut adopted = Vec::from_iter(adopted.map(|(stage, id)| InFlightPublish { id, stage }));
        if !adopted.is_empty() && self.packet_ids != PacketIdState::Unknown {
            self.packet_ids = PacketIdState::Inherited;
        }
        adopted.append(&mut self.outgoing);
        self.outgoing = adopted;
    }

    /// Returns true if the client has open QoS 2 publishes.
    pub const fn has_incoming(&self) -> bool {
        !self.received.is_empty() || !self.intents.is_empty()
    }

    /// Abandons the in-flight publishes that lie beyond `end`, and rewinds the cursor so that they are read again. This
    /// is needed in a gossip topic, where this node may not have those records yet.
    pub fn rewind_to(&mut self, end: &Cursor) {
        let mut cursors = self.cursors.iter_mut();
        let Some((_, cursor)) = cursors.find(|it| it.1.topic() == end.topic()) else {
            return;
        };
        self.outgoing.retain_mut(|it| match &it.stage {
            PublishStage::Published(at, grant) if is_beyond(at, end) => {
                *cursor = cursor
                    .clone()
                    .before([(at.partition, at.offset)].into_iter());
                // The client may hold the id of a QoS 2 message, and only a PUBREL frees it.
                let is_kept = grant.qos == Qos::ExactlyOnce;
                it.stage = PublishStage::Released;
                is_kept
            }
            _ => true,
        });
    }

    /// Returns the approximate size in memory.
    pub fn size(&self) -> usize {
        let cursor = |it: &Cursor| size_of::<Cursor>() + size_of_val(it.positions());
        let cursors = self
            .cursors
            .iter()
            .map(|it| size_of_val(it) + cursor(&it.1));
        let outgoing = self.outgoing.iter().map(|it| match &it.stage {
            PublishStage::Published(_, grant) => {
                size_of_val(it) + size_of_val(&*grant.subscription_ids)
            }
            PublishStage::Released => size_of_val(it),
        });
        let intents = self
            .intents
            .iter()
            .map(|it| size_of_val(it) + cursor(&it.from));
        let replays = self.replays.iter().map(|it| {
            size_of_val(it) + it.filter.as_str().len() + it.after.as_ref().map_or(0, |it| it.len())
        });
        size_of_val(&*self.received)
            + cursors
                .chain(outgoing)
                .chain(intents)
                .chain(replays)
                .sum::<usize>()
    }
}

fn is_beyond(at: &Position, end: &Cursor) -> bool {
    at.link == end.topic() && at.offset >= end.position(at.partition).unwrap_or_default()
}
