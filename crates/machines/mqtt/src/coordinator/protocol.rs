//! The inputs and outputs of the coordinator. Every request is safe to repeat.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{NodeId, Timestamp, TopicName};

use super::SessionSummary;
use crate::{
    ClientId, ConnectionId, Filter, NodeRun, SessionExpiry, SessionHeader, SessionUpdate,
    StoredSession, Tombstone, Will,
};

/// Precedes the client id in the record of a tombstone. Release 0.4.0 ignores a header for which it has no session.
const TOMBSTONE_PREFIX: char = '\0';

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteId(pub u64);

#[derive(Debug)]
pub enum Input {
    Request(CallId, Request),
    /// This write and all earlier ones are on disk.
    Persisted(WriteId),
    /// A will is stored, or was refused for good.
    WillPublished(ClientId, ConnectionId),
    /// Writes a session's header again, so that the host can store a new annotation with it.
    Restate(ClientId),
    /// Ends a connection that its node closes so that the client connects again. The will is published only if the client stays
    /// away for [`RETURN_TIMEOUT`](super::RETURN_TIMEOUT).
    Dismiss {
        client: ClientId,
        connection: ConnectionId,
        update: Option<SessionUpdate>,
    },
    /// Forgets the open QoS 2 publishes of a session's last connection, which its client may have completed at another node. A
    /// resend is then stored as a new message. If the connection is open it counts as lost, because it could save them again.
    ForgetIncoming(ClientId, ConnectionId),
    /// Ends the copies that a tombstone covers, as an import of it does.
    End(ClientId, Tombstone),
    /// Forgets a tombstone that the cluster has stored, unless a later one has replaced it.
    TombstoneUploaded(ClientId, Tombstone),
    /// Due every [`ROUND_INTERVAL`](super::ROUND_INTERVAL) while other nodes have connections. Names those that seem down.
    Round {
        down: Vec<NodeId>,
    },
    Tick,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Output {
    Persist(WriteId, Vec<StateRecord>),
    Reply(CallId, Reply),
    PublishWill(DueWill),
    /// The last of this coordinator's sessions has left a shared subscription.
    ShareVacated(Filter),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueWill {
    pub client: ClientId,
    pub user: Option<Arc<str>>,
    pub connection: ConnectionId,
    pub will: Arc<Will>,
    /// The time at which this coordinator last heard from the connection's node, if it has.
    pub last_heard: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Replied to with `Session`, `Occupied`, `WillPending`, `OtherUser`, `Full` or `Fenced`.
    Connect(Box<ConnectRequest>),
    /// Replied to with `Done`, `Refused` or `Fenced`.
    Save {
        client: ClientId,
        connection: ConnectionId,
        update: SessionUpdate,
    },
    /// Replied to with `Done` or `Fenced`.
    Disconnect {
        client: ClientId,
        connection: ConnectionId,
        update: Option<SessionUpdate>,
        disconnection: Disconnection,
    },
    /// Shows that a node is alive. The `Verdict` says whether the [`digest`](super::digest) of its connections is as stored.
    Heartbeat { owner: NodeRun, digest: u64 },
    /// Lists all open connections of a node whose numbers are below `below`. The others count as lost. Replied to with `Unknown`.
    Reconcile {
        owner: NodeRun,
        below: u64,
        open: Vec<u64>,
    },
    /// The `Verdict` says whether a session has this shared subscription.
    HasShare(Filter),
    /// Replied to with `Session` or `Missing`. A session that has ended is returned as its [tombstone](Tombstone::to_session).
    Export(ClientId),
    /// Offers the copy of a session from another coordinator, or a tombstone. `is_known` says that a copy from the same connection
    /// was accepted before. Replied to with:
    ///
    /// - `Done`, or `Occupied` if the copy has replaced a connection that must be closed;
    /// - `Fenced` if the session has ended, is from a later connection, or is another user's;
    /// - `Merged` if an open connection began without this session, and must be closed so that its client resumes it;
    /// - `Session` if the copy's open connection began without this session. The sender must close it, and import the session;
    /// - `Lost` or `Full`.
    Import {
        client: ClientId,
        session: Box<StoredSession>,
        is_known: bool,
    },
    /// Ends a session without its will. With `connection`, it does so only if the session belongs to that connection. A local log
    /// only drops its copy. Replied to with `Done`, `Occupied` or `Missing`.
    Delete {
        client: ClientId,
        connection: Option<ConnectionId>,
    },
    /// Lists the sessions whose client ids begin with `prefix` and follow `after`. Replied to with `Sessions`.
    List {
        prefix: String,
        after: Option<String>,
        max: usize,
    },
    /// Reads the persistent sessions whose client ids follow `after`. Replied to with `Backup`.
    Backup { after: Option<String> },
    /// Offers a session from a backup, and is replied to like `Import`. If the session still exists, it only continues from the
    /// backup in the restored `topics`.
    Restore {
        client: ClientId,
        session: Box<StoredSession>,
        topics: Vec<TopicName>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectRequest {
    pub client: ClientId,
    pub user: Option<Arc<str>>,
    pub connection: ConnectionId,
    pub is_clean: bool,
    pub expiry: SessionExpiry,
    pub will: Option<Arc<Will>>,
    /// A connection that was asked to close. If it still has the session, it counts as lost.
    pub evicted: Option<ConnectionId>,
}

/// The effect of a DISCONNECT packet. The default is that of a lost connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Disconnection {
    pub discards_will: bool,
    pub expiry: Option<SessionExpiry>,
}

impl Disconnection {
    pub const WITHOUT_WILL: Self = Self {
        discards_will: true,
        expiry: None,
    };
    /// Also makes a delayed will due.
    pub const ENDING_SESSION: Self = Self {
        discards_will: false,
        expiry: Some(SessionExpiry::AT_DISCONNECT),
    };
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Done,
    Session(Box<StoredSession>),
    /// The connection that has or had the session.
    Occupied(ConnectionId),
    /// The previous connection's will must be published first.
    WillPending,
    OtherUser,
    /// The memory for sessions is used up.
    Full,
    /// The session has ended, or belongs to another connection.
    Fenced,
    Verdict(bool),
    /// The numbers of the listed connections that have no session.
    Unknown(Vec<u64>),
    Missing,
    /// The connection counted as lost, and its will was published.
    Lost,
    Sessions {
        sessions: Vec<SessionSummary>,
        has_more: bool,
    },
    Merged(ConnectionId),
    Backup {
        sessions: Vec<(ClientId, StoredSession)>,
        has_more: bool,
    },
    /// The update is stored without these new subscriptions, because the memory for sessions is used up.
    Refused(Vec<Filter>),
}

/// The records of a coordinator's log. They are replayed in order, and have no keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateRecord {
    Session(ClientId, Box<StoredSession>),
    /// Also stores a [tombstone](Self::of_tombstone).
    Header(ClientId, SessionHeader),
    Updated(ClientId, SessionUpdate),
    Ended(ClientId),
    /// The copies of which a merged session consists. They stay valid until the session's next record, unless that is a header of
    /// the same connection. Release 0.4.0 cannot decode this kind, so it is stored beside a [placeholder](Self::placeholder).
    Parts(ClientId, Vec<StoredSession>),
}

impl StateRecord {
    pub fn of_tombstone(client: &str, tombstone: &Tombstone) -> Self {
        let key = format!("{TOMBSTONE_PREFIX}{client}");
        Self::Header(key.into(), tombstone.to_header())
    }

    /// Returns a record that has no effect in any release: the update of a session that cannot exist.
    pub fn placeholder() -> Self {
        let key = TOMBSTONE_PREFIX.to_string();
        Self::Updated(key.into(), SessionUpdate::default())
    }

    /// Returns the client id and the tombstone, if the record stores one.
    pub fn tombstone(&self) -> Option<(&str, Tombstone)> {
        let Self::Header(key, header) = self else {
            return None;
        };
        let client = key.strip_prefix(TOMBSTONE_PREFIX)?;
        Some((client, Tombstone::from_header(header)?))
    }

    pub const fn client(&self) -> &ClientId {
        let (Self::Session(client, _)
        | Self::Header(client, _)
        | Self::Updated(client, _)
        | Self::Ended(client)
        | Self::Parts(client, _)) = self;
        client
    }

    /// Returns the session's user, if the record has the session's header.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::Session(_, session) => session.header.user.as_deref(),
            Self::Header(_, header) => header.user.as_deref(),
            Self::Parts(_, parts) => parts.first()?.header.user.as_deref(),
            Self::Updated(..) | Self::Ended(_) => None,
        }
    }

    pub fn set_user(&mut self, user: &str) {
        match self {
            Self::Session(_, session) => session.header.user = Some(user.into()),
            Self::Header(_, header) => header.user = Some(user.into()),
            Self::Parts(_, parts) => {
                for part in parts {
                    part.header.user = Some(user.into());
                }
            }
            Self::Updated(..) | Self::Ended(_) => {}
        }
    }
}
