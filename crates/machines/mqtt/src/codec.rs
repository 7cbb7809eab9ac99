//! The encoding of stored sessions, and of the requests to their coordinator.
//!
//! Each encoded value begins with the version byte 1. Its fields follow in the order of the tables below, as
//! [`wire::codec`] writes them with varints. A cursor is encoded as its topic id and a list of (partition, offset)
//! pairs. The subscriptions of a session are a list, sorted by filter.

use alloc::string::ToString as _;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;

use bytestring::ByteString;
use model::limits::PARTITIONS_PER_TOPIC_MAX;
use model::{Offset, PartitionIndex};
use sorted::SortedMap;
use wire::Cursor;
use wire::codec::{Coded, DecodeError, Format};
use wire::mqtt::check_stored_name;

use crate::coordinator::{
    ConnectRequest, Disconnection, Reply, Request, SessionSummary, StateRecord,
};
use crate::presence::{
    Annotation, ConnectionInfo, Disconnect, Endpoint, LegacyTombstone, Protocol, Reason,
};
use crate::{
    ClientId, ConnectionId, DeliveryOptions, Filter, InFlightPublish, Message, MessageId, NodeRun,
    PacketId, PacketIdState, Position, Properties, PublishIntent, PublishStage, Qos,
    RetainedReplay, SessionExpiry, SessionHeader, SessionProgress, SessionUpdate, StoredSession,
    Subscription, SubscriptionChange, SubscriptionOptions, Will,
};

const VERSION: u8 = 1;
const INHERITED_IDS: u16 = u16::MAX - 1;
const UNKNOWN_IDS: u16 = u16::MAX;

#[derive(Debug)]
struct SessionFormat;

impl Format for SessionFormat {
    const NAME: &str = "MQTT sessions";
    const VARINTS: bool = true;
}

type Reader<'a> = wire::codec::Reader<'a, SessionFormat>;
type Writer = wire::codec::Writer<SessionFormat>;

macro_rules! versioned {
    ($($name:ty),+) => { $(
        impl $name {
            pub fn encode(&self) -> Vec<u8> {
                Writer::default().u8(VERSION).put(self).finish()
            }

            pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
                Reader::new(bytes).version(VERSION)?.last()
            }
        }
    )+ };
}
versioned! { StateRecord, Request, Reply, Annotation, ConnectionInfo }

impl StoredSession {
    /// Returns the record that stores this session whole.
    pub fn encode(self, client: ClientId) -> Vec<u8> {
        StateRecord::Session(client, self.into()).encode()
    }

    pub fn decode(bytes: &[u8]) -> Option<(ClientId, Self)> {
        match StateRecord::decode(bytes) {
            Ok(StateRecord::Session(client, session)) => Some((client, *session)),
            _ => None,
        }
    }
}

wire::coded! { SessionFormat:
    enum StateRecord {
        1 => Session(client, session),
        2 => Header(client, header),
        3 => Updated(client, update),
        4 => Ended(client),
        5 => Parts(client, parts),
    }
    struct StoredSession { header, subscriptions, progress }
    struct SessionHeader {
        user, connection, connected_at, is_resumed, lineage, lacks_predecessor, revision, offline_since, expiry, will
    }
    struct ConnectionId { owner, number }
    struct NodeRun { node, boot }
    struct SessionExpiry { 0 }
    struct Will { message, delay_seconds }
    struct Message { name, payload, qos, retain, expiry_seconds, properties => |it| check_stored_name(&it.name).is_ok() }
    struct Properties { content_type, response_topic, correlation_data, is_utf8, user }
    enum Qos { 0 => AtMostOnce, 1 => AtLeastOnce, 2 => ExactlyOnce }
    struct Subscription { filter, options, starts }
    struct SubscriptionOptions { qos, no_local, retain_as_published, id }
    struct SessionUpdate { revision, edits, progress }
    enum SubscriptionChange { 0 => Subscribe(subscription), 1 => Unsubscribe(filter) }
    struct SessionProgress { cursors, outgoing, packet_ids, received, intents, replays }
    struct InFlightPublish { id, stage }
    enum PublishStage { 0 => Published(position, grant), 1 => Released }
    struct Position { link, partition, offset }
    struct DeliveryOptions { qos, retain, subscription_ids }
    struct PublishIntent { packet, message, from }
    struct RetainedReplay { filter, topic, after }

    struct Annotation { info, unpublished, is_will_copied, tombstone }
    struct LegacyTombstone { connection, connected_at, lineage }
    struct ConnectionInfo { endpoint, last_disconnect }
    struct Endpoint { address, protocol, keep_alive_seconds, is_local }
    enum Protocol { 3 => V31, 4 => V311, 5 => V5 }
    struct Disconnect { at, reason }
    enum Reason {
        0 => Normal, 1 => ConnectionLost, 2 => KeepAliveTimeout, 3 => TakenOver, 4 => Deleted, 5 => Shutdown, 6 => NodeLost,
        7 => ProtocolError, 8 => BadLogin, 9 => NotAuthorized, 10 => TooLarge, 11 => Quota, 12 => Rejected, 13 => Unavailable,
    }

    enum Request {
        1 => Connect(connect),
        2 => Save { client, connection, update },
        3 => Disconnect { client, connection, update, disconnection },
        4 => Heartbeat { owner, digest },
        5 => Reconcile { owner, below, open },
        6 => HasShare(filter),
        7 => Export(client),
        8 => Import { client, session, is_known },
        9 => Delete { client, connection },
        10 => List { prefix, after, max },
        11 => Backup { after },
        12 => Restore { client, session, topics },
    }
    struct ConnectRequest { client, user, connection, is_clean, expiry, will, evicted }
    struct Disconnection { discards_will, expiry }
    struct SessionSummary { client, user, node, connected_at, offline_since, expiry, subscriptions }
    enum Reply {
        1 => Done,
        2 => Session(session),
        3 => Occupied(connection),
        4 => WillPending,
        5 => OtherUser,
        6 => Full,
        7 => Fenced,
        8 => Verdict(is_true),
        9 => Unknown(numbers),
        10 => Missing,
        11 => Lost,
        12 => Sessions { sessions, has_more },
        13 => Merged(connection),
        14 => Backup { sessions, has_more },
        15 => Refused(filters),
    }
}

impl Coded<SessionFormat> for MessageId {
    fn write(&self, to: &mut Writer) {
        to.put(&self.0).put(&self.1);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self(from.get()?, from.get()?))
    }
}

impl Coded<SessionFormat> for PacketId {
    fn write(&self, to: &mut Writer) {
        to.put(&self.get());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::new(from.get()?).ok_or_else(|| from.invalid("packet id"))
    }
}

impl Coded<SessionFormat> for PacketIdState {
    fn write(&self, to: &mut Writer) {
        to.put(&match self {
            Self::Unsaved => 0,
            Self::Known(last) => last.get(),
            Self::Inherited => INHERITED_IDS,
            Self::Unknown => UNKNOWN_IDS,
        });
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match from.get::<u16>()? {
            INHERITED_IDS => Self::Inherited,
            UNKNOWN_IDS => Self::Unknown,
            last => PacketId::new(last).map_or(Self::Unsaved, Self::Known),
        })
    }
}

impl Coded<SessionFormat> for ByteString {
    fn write(&self, to: &mut Writer) {
        to.sized(self.as_bytes());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.text().map(Self::from)
    }
}

impl Coded<SessionFormat> for Filter {
    fn write(&self, to: &mut Writer) {
        to.sized(self.as_str().as_bytes());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.name()
    }
}

impl Coded<SessionFormat> for SocketAddr {
    fn write(&self, to: &mut Writer) {
        to.sized(self.to_string().as_bytes());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let text = from.text()?;
        let address = text.parse().ok().filter(|it: &Self| it.to_string() == text);
        address.ok_or_else(|| from.invalid("address"))
    }
}

impl Coded<SessionFormat> for Cursor {
    fn write(&self, to: &mut Writer) {
        to.put(&self.topic()).list(self.positions().iter());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (topic, positions): (_, Vec<(PartitionIndex, Offset)>) = from.get()?;
        let is_valid = positions.is_sorted_by(|a, b| a.0 < b.0)
            && positions
                .last()
                .is_none_or(|it| it.0.0 < PARTITIONS_PER_TOPIC_MAX);
        from.check(is_valid, "cursor")?;
        Ok(Self::new(topic, positions))
    }
}

impl Coded<SessionFormat> for SortedMap<Filter, Arc<Subscription>> {
    fn write(&self, to: &mut Writer) {
        to.list(self.values());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let all: Vec<Arc<Subscription>> = from.get()?;
        from.check(
            all.is_sorted_by(|a, b| a.filter < b.filter),
            "subscriptions",
        )?;
        Ok(all.into_iter().map(|it| (it.filter.clone(), it)).collect())
    }
}
