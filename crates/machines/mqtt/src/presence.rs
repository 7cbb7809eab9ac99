//! The latest connection of each session, as operators see it: where it came from, and why it ended.
//!
//! [`PresenceTable`] follows the records of one coordinator, so it sees all connections of a client id in a single order,
//! whichever nodes they connect to. Its data is stored alongside those records, as an [`Annotation`].

mod event;
mod queue;
mod reason;

use alloc::sync::Arc;
use core::net::SocketAddr;

use model::Timestamp;
use sorted::SortedMap;

pub use self::event::{Event, RefusalEvent, RefusedPacket};
pub use self::queue::EventQueue;
pub use self::reason::Reason;
use crate::coordinator::{Request, StateRecord};
use crate::{ClientId, ConnectionId, SessionHeader};

/// The memory of one session's entry. Its strings are shared with the session.
const ENTRY_BYTES: usize = 224;

#[derive(Debug, Default)]
pub struct PresenceTable {
    entries: SortedMap<ClientId, Entry>,
    online: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    V31,
    V311,
    V5,
}

/// The client's end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Endpoint {
    pub address: Option<SocketAddr>,
    pub protocol: Protocol,
    pub keep_alive_seconds: u16,
    /// True if the connection's node coordinates the session in its local log.
    pub is_local: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Disconnect {
    pub at: Timestamp,
    pub reason: Reason,
}

/// The details of a session's latest connection that [`SessionHeader`] lacks. Nodes of release 0.3.0 do not report
/// them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConnectionInfo {
    pub endpoint: Option<Endpoint>,
    /// The disconnect of this connection, or the most recent earlier disconnect if there is none yet.
    pub last_disconnect: Option<Disconnect>,
}

/// The presence data that the host stores with a [`StateRecord`], in a record header.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Annotation {
    pub info: ConnectionInfo,
    /// The number of events that were still unpublished when this record was written, including the record's own
    /// events.
    pub unpublished: usize,
    /// In a local log: true once the cluster has accepted this connection's will.
    pub is_will_copied: bool,
    /// A tombstone in the format of release 0.4.0. Later releases read it, but never write it.
    pub tombstone: Option<LegacyTombstone>,
}

/// The tombstone that release 0.4.0 writes to a local log. It names the last connection of a deleted session of which
/// the cluster may still have a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LegacyTombstone {
    pub connection: ConnectionId,
    pub connected_at: Timestamp,
    pub lineage: u64,
}

/// The reason why a coordinator wrote a record. It supplies the client's endpoint and the disconnect reason for the
/// record's events.
#[derive(Debug, Clone, Copy, Default)]
pub struct WriteCause {
    /// The connection that `info` describes. `None` matches any connection.
    connection: Option<ConnectionId>,
    info: ConnectionInfo,
    /// The disconnect reason to use if `info` does not provide one.
    reason: Option<Reason>,
}

/// The effect of one record: the session's new connection details, and the disconnect and connect events that it
/// causes.
#[derive(Debug, Default)]
pub struct Change {
    pub info: ConnectionInfo,
    pub ended: Option<Event>,
    pub began: Option<Event>,
}

#[derive(Debug)]
struct Entry {
    user: Option<Arc<str>>,
    connection: ConnectionId,
    connected_at: Timestamp,
    is_online: bool,
    is_will_copied: bool,
    info: ConnectionInfo,
}

impl PresenceTable {
    pub fn apply(&mut self, record: &StateRecord, cause: &WriteCause, time: Timestamp) -> Change {
        let (client, header) = match record {
            _ if record.tombstone().is_some() => return Change::default(),
            StateRecord::Session(client, session) => (client, Some(&session.header)),
            StateRecord::Header(client, header) => (client, Some(header)),
            StateRecord::Ended(client) => (client, None),
            StateRecord::Updated(..) | StateRecord::Parts(..) => return Change::default(),
        };

        let (key, old) = self.entries.remove_entry(client).unzip();
        let same = old
            .as_ref()
            .filter(|old| header.is_some_and(|it| it.connection == old.connection));
        let is_online = header.is_some_and(SessionHeader::is_online);
        let stays_online = is_online && same.is_some_and(|it| it.is_online);
        let is_will_copied = same.is_some_and(|it| it.is_will_copied);

        let mut change = Change::default();
        change.info.endpoint = same.and_then(|it| it.info.endpoint);
        change.info.last_disconnect = old.as_ref().and_then(|it| it.info.last_disconnect);
        if let Some(old) = old.filter(|it| it.is_online && !stays_online) {
            self.online -= 1;
            let end = cause.end_of(&old, time);
            change.info.last_disconnect = end;
            change.ended = end.map(|_| old.event(client, end));
        }

        let Some(header) = header else { return change };
        change.info = change.info.merged(cause.info_of(header.connection));
        let entry = Entry {
            user: header.user.clone(),
            connection: header.connection,
            connected_at: header.connected_at,
            is_online,
            is_will_copied,
            info: change.info,
        };
        if is_online && !stays_online {
            self.online += 1;
            change.began = Some(entry.event(client, None));
        }

        // For a header record, keep the existing key, as the session table does, so that the two keys share one
        // allocation.
        let key = key.filter(|_| matches!(record, StateRecord::Header(..)));
        self.entries
            .insert(key.unwrap_or_else(|| client.clone()), entry);
        change
    }

    /// Returns the details of a session. Leaves out the endpoint unless `connection` is the session's latest.
    pub fn info_of(&self, client: &str, connection: ConnectionId) -> ConnectionInfo {
        let info = |entry: &Entry| ConnectionInfo {
            endpoint: (entry.info.endpoint).filter(|_| entry.connection == connection),
            ..entry.info
        };
        self.entries.get(client).map(info).unwrap_or_default()
    }

    /// Returns true if the cluster has accepted the will of a client's latest connection.
    pub fn is_will_copied(&self, client: &str) -> bool {
        self.entries.get(client).is_some_and(|it| it.is_will_copied)
    }

    pub fn set_will_copied(&mut self, client: &str) {
        if let Some(entry) = self.entries.get_mut(client) {
            entry.is_will_copied = true;
        }
    }

    /// Returns the connect event of a client's open connection.
    pub fn connect_event(&self, client: &ClientId) -> Option<Event> {
        let entry = self.entries.get(client).filter(|it| it.is_online)?;
        Some(entry.event(client, None))
    }

    /// Returns the number of sessions without a connection.
    pub const fn offline(&self) -> usize {
        self.entries.len() - self.online
    }

    pub const fn bytes(&self) -> usize {
        self.entries.len() * ENTRY_BYTES
    }
}

impl Protocol {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::V31 => "3.1",
            Self::V311 => "3.1.1",
            Self::V5 => "5",
        }
    }
}

impl ConnectionInfo {
    /// Merges two values. Keeps the endpoint of `other` if it has one, and the later of the two disconnects.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        let disconnects = self.last_disconnect.into_iter();
        Self {
            endpoint: other.endpoint.or(self.endpoint),
            last_disconnect: (disconnects.chain(other.last_disconnect)).max_by_key(|it| it.at),
        }
    }
}

impl WriteCause {
    /// Returns the cause for a change that no request triggered. Such a change only ends the connections of a node that
    /// is silent or has restarted.
    pub fn timer() -> Self {
        Self {
            reason: Some(Reason::NodeLost),
            ..Self::default()
        }
    }

    /// Describes the end of a connection that its own node has closed.
    pub const fn closing(connection: ConnectionId, info: ConnectionInfo, reason: Reason) -> Self {
        Self {
            connection: Some(connection),
            info,
            reason: Some(reason),
        }
    }

    /// Returns the cause for a record that is replayed from the log, given the `info` that was stored with it.
    pub fn stored(info: ConnectionInfo) -> Self {
        Self {
            info,
            ..Self::default()
        }
    }

    /// Returns the cause for a request. `info` holds the details that the sender knows about the request's own
    /// connection.
    pub fn request(request: &Request, info: ConnectionInfo) -> Self {
        let (connection, reason) = match request {
            Request::Connect(connect) => (Some(connect.connection), Reason::TakenOver),
            Request::Import { session, .. } => (Some(session.header.connection), Reason::TakenOver),
            Request::Disconnect {
                connection,
                disconnection,
                ..
            } if disconnection.discards_will => (Some(*connection), Reason::Normal),
            Request::Delete { .. } => (None, Reason::Deleted),
            _ => (None, Reason::ConnectionLost),
        };
        Self {
            connection,
            info,
            reason: Some(reason),
        }
    }

    fn info_of(&self, connection: ConnectionId) -> ConnectionInfo {
        if self.connection.is_none_or(|it| it == connection) {
            self.info
        } else {
            ConnectionInfo::default()
        }
    }

    fn end_of(&self, entry: &Entry, at: Timestamp) -> Option<Disconnect> {
        let reported = self.info_of(entry.connection).last_disconnect;
        let end = reported.or_else(|| self.reason.map(|reason| Disconnect { at, reason }))?;
        // A disconnect must not precede its connect, although the two times may come from the clocks of different
        // nodes.
        let at = end.at.max(entry.connected_at);
        Some(Disconnect { at, ..end })
    }
}

impl Entry {
    fn event(&self, client: &ClientId, end: Option<Disconnect>) -> Event {
        Event {
            client: client.clone(),
            user: self.user.clone(),
            node: self.connection.owner.node,
            connected_at: self.connected_at,
            endpoint: self.info.endpoint,
            time: end.map_or(self.connected_at, |it| it.at),
            reason: end.map(|it| it.reason),
            is_repeated: false,
        }
    }
}
