//! The inputs and outputs of the coordinator. Every request is safe to retry.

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

/// The prefix of the client id in a tombstone's `Header` record. No session has such an id, so release 0.4.0 ignores
/// the record.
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
    /// A will message was stored, or was permanently refused.
    WillPublished(ClientId, ConnectionId),
    /// Writes a session's header again unchanged, so that the host can attach a new
    /// [`Annotation`](crate::presence::Annotation) to the record.
    Restate(ClientId),
    /// Ends a connection that its node is closing to force the client to reconnect. The will is published only if the
    /// client does not reconnect within [`RETURN_TIMEOUT`](super::RETURN_TIMEOUT).
    Dismiss {
        client: ClientId,
        connection: ConnectionId,
        update: Option<SessionUpdate>,
    },
    /// Forgets the open QoS 2 publishes of a session's last connection, because its client may have completed them at
    /// another node. A resend is then stored as a new message. If the connection is still open, it is marked as lost,
    /// because it could otherwise save those publishes again.
    ForgetIncoming(ClientId, ConnectionId),
    /// Ends the session copies that a tombstone covers. This has the same effect as importing the tombstone.
    End(ClientId, Tombstone),
    /// Reports that the cluster has stored a tombstone from this local log. The local log then forgets it, unless a
    /// later tombstone has replaced it.
    TombstoneUploaded(ClientId, Tombstone),
    /// A liveness round, due every [`ROUND_INTERVAL`](super::ROUND_INTERVAL) while other nodes have connections. It
    /// lists the nodes that seem to be down.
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
    /// The reply is `Session`, `Occupied`, `WillPending`, `OtherUser`, `Full` or `Fenced`.
    Connect(Box<ConnectRequest>),
    /// The reply is `Done`, `Refused`, `Full` or `Fenced`.
    Save {
        client: ClientId,
        connection: ConnectionId,
        update: SessionUpdate,
    },
    /// The reply is `Done` or `Fenced`.
    Disconnect {
        client: ClientId,
        connection: ConnectionId,
        update: Option<SessionUpdate>,
        disconnection: Disconnection,
    },
    /// Signals that a node is alive. The reply is a `Verdict`: whether the [`digest`](super::digest) of the node's
    /// connections matches the stored connections.
    Heartbeat { owner: NodeRun, digest: u64 },
    /// Lists the numbers of a node's `open` connections. Any other connection of that node with a number less than
    /// `below` counts as lost. The reply is `Unknown`.
    Reconcile {
        owner: NodeRun,
        below: u64,
        open: Vec<u64>,
    },
    /// The reply is a `Verdict`: whether any session has this shared subscription.
    HasShare(Filter),
    /// The reply is `Session` or `Missing`. A session that has ended is returned as its
    /// [tombstone](Tombstone::to_session).
    Export(ClientId),
    /// Offers a tombstone, or a copy of a session from another coordinator. `is_known` is true if a copy from the same
    /// connection was accepted before. The possible replies are:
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
    /// Ends a session without publishing its will. If `connection` is given, the session ends only if it belongs to
    /// that connection. A local log only drops its own copy. The reply is `Done`, `Occupied` or `Missing`.
    Delete {
        client: ClientId,
        connection: Option<ConnectionId>,
    },
    /// Lists the sessions whose client ids begin with `prefix` and sort after `after`. The reply is `Sessions`.
    List {
        prefix: String,
        after: Option<String>,
        max: usize,
    },
    /// Reads the persistent sessions whose client ids sort after `after`. The reply is `Backup`.
    Backup { after: Option<String> },
    /// Offers a session from a backup. The replies are the same as for `Import`. If the session still exists, only its
    /// cursors in the restored `topics` are taken from the backup.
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
    /// The session's previous connection, if the sender has already asked it to close. If it still has the session, it
    /// counts as lost.
    pub evicted: Option<ConnectionId>,
}

/// The effect of a DISCONNECT packet. The default value describes a lost connection.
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
    /// Ends the session together with its connection, which also makes a delayed will due at once.
    pub const ENDING_SESSION: Self = Self {
        discards_will: false,
        expiry: Some(SessionExpiry::AT_DISCONNECT),
    };
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Done,
    Session(Box<StoredSession>),
    /// The connection that has the session, or had it until this request. The caller must close that connection.
    Occupied(ConnectionId),
    /// The previous connection's will must be published first.
    WillPending,
    OtherUser,
    /// The memory for sessions is used up.
    Full,
    /// The session has ended, or belongs to another connection.
    Fenced,
    Verdict(bool),
    /// The connection numbers from a `Reconcile` request that the coordinator does not know as open.
    Unknown(Vec<u64>),
    Missing,
    /// The connection was considered lost, and its will has been published.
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
    /// A new header for an existing session. A [tombstone](Self::of_tombstone) is stored in this form too.
    Header(ClientId, SessionHeader),
    Updated(ClientId, SessionUpdate),
    Ended(ClientId),
    /// The copies from which a session was merged. The session's next record invalidates them, unless that record is a
    /// header for the same connection.
    ///
    /// Release 0.4.0 cannot decode this variant, so the host stores it in a record header of a
    /// [placeholder](Self::placeholder).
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
