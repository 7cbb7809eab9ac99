//! Errors of node administration and of opening a broker.

use catalog::Refusal;
use model::{NodeId, PartitionIndex, TopicName};
use thiserror::Error;

use super::{LoginError, Outage, PermissionError, RegistrationBlocker, TopicError};
use crate::environment::ProposeError;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NodeError {
    #[error("there is no node {0}; list them with `hark node list`")]
    Unknown(NodeId),
    /// [`Self::Unknown`], with the list of nodes.
    #[error("{0}")]
    UnknownId(Box<NodeNameError>),
    #[error("{0}")]
    Name(Box<NodeNameError>),
    #[error(
        "node {0} is running, or has ended a moment ago; stop it first, and try again in a few seconds. To remove a running node, drain it with `hark node drain {arg}`",
        arg = .0.argument()
    )]
    Running(NodeId),
    #[error(
        "node {0} has messages of gossip topics that no other node has yet; try again in a moment, or accept their loss with --lose-partitions"
    )]
    HandsOn(NodeId),
    #[error(
        "node {0} is down or cut off, and may have taken messages for gossip topics that no other node has; start it and drain it, or accept their loss with --lose-partitions"
    )]
    Silent(NodeId),
    #[error(
        "node {0} has the only replica of the gossip topic '{1}'; its records would be lost. Delete that topic, or accept the loss with --lose-partitions"
    )]
    OnlyReplica(NodeId, Box<TopicName>),
    /// The node holds the only replica of some data, or is the last node.
    #[error("{0}")]
    InUse(Refusal),
    #[error("{0}")]
    Invalid(Refusal),
    /// The change may still have been applied.
    #[error("{}", .0.with_advice())]
    Unavailable(Outage),
    #[error("{}", .0.with_advice())]
    NotRegistered(RegistrationBlocker),
    #[error("{0}")]
    NoLogin(LoginError),
    #[error("{0}")]
    Denied(PermissionError),
}
codes!(NodeError {
    Self::NoLogin(_) => NotAuthenticated;
    Self::Denied(_) => NotAuthorized;
    Self::Unknown(_) | Self::UnknownId(_) => UnknownNode;
    Self::Name(_) => InvalidNodeId;
    Self::Invalid(_) => InvalidRequest;
    Self::Running(_) => NodeInUse;
    Self::HandsOn(_) | Self::Silent(_) | Self::OnlyReplica(..) | Self::InUse(_) => NodeInUse;
    Self::Unavailable(_) => ClusterUnavailable;
    Self::NotRegistered(_) => NotRegistered;
});

/// A name or id that does not identify exactly one node.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NodeNameError {
    #[error("several nodes are named '{name}'; use one of their ids: {}", list(.ids.iter().map(ToString::to_string)))]
    Ambiguous { name: String, ids: Vec<NodeId> },
    #[error("no node has the name or id '{}'; the nodes are {}; list them with `hark node list`", .name.escape_debug(), list(.nodes.iter().map(|(id, name)| label(*id, name.as_deref()))))]
    Unknown {
        name: String,
        nodes: Vec<(NodeId, Option<String>)>,
    },
}

impl From<NodeNameError> for NodeError {
    fn from(error: NodeNameError) -> Self {
        Self::Name(Box::new(error))
    }
}

impl From<ProposeError> for NodeError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(Refusal::UnknownNode(id) | Refusal::Removed(id)) => {
                Self::Unknown(id)
            }
            ProposeError::Refused(Refusal::Running(id)) => Self::Running(id),
            ProposeError::Refused(refusal) => Self::InUse(refusal),
            error @ ProposeError::Unavailable(_) => Self::Unavailable(error.into()),
        }
    }
}

#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Store(#[from] seglog::StoreError),
    #[error("{what} in hark.db: {source}")]
    Control {
        /// The attempted step, such as "reading topics".
        what: &'static str,
        source: rusqlite::Error,
    },
    #[error("defaults for topics: {0}")]
    Defaults(TopicError),
    #[error("{0}")]
    Foreign(DatabaseMismatch),
    #[error("{0}")]
    Corrupt(Corruption),
}

/// The reason why `hark.db` does not match the node that is starting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum DatabaseMismatch {
    #[error(
        "hark.db is missing or empty, but this node has run before, so acknowledged records would be lost; {RESTORE}"
    )]
    Missing,
    #[error(
        "hark.db is older than the rest of this data directory, so acknowledged records would be lost; {RESTORE}"
    )]
    Stale,
    #[error("hark.db belongs to another data directory than control.db; {RESTORE}")]
    OtherDirectory,
    #[error("another process has been registered as this node since it started")]
    Replaced,
}

const RESTORE: &str = "restore the whole data directory, or run `hark node replace ID` on another node of its \
    cluster, empty this directory, and start the node with --id ID";

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Corruption {
    #[error("the start was interrupted")]
    Interrupted,
    #[error(
        "hark.db is missing or empty, but the store has records, which cannot be used without it; restore hark.db, or choose another data directory"
    )]
    RecordsWithoutMetadata,
    #[error(
        "hark.db has the topic '{topic}', but the store does not hold its partition {partition}; was the data written with another --store, or were files removed?"
    )]
    MissingPartition {
        topic: TopicName,
        partition: PartitionIndex,
    },
    #[error(
        "hark.db has the schema version {found}, this program knows {supported}; use the program that made it, or a newer one"
    )]
    NewerSchema { found: i64, supported: i64 },
    /// Opaque text from the operating system, SQLite or a decoder.
    #[error("{0}")]
    Unreadable(String),
}

fn list(mut items: impl Iterator<Item = String>) -> String {
    const LISTED_MAX: usize = 12;
    let shown: Vec<String> = items.by_ref().take(LISTED_MAX).collect();
    match items.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

fn label(id: NodeId, name: Option<&str>) -> String {
    match name {
        Some(name) => format!("{name} ({id})"),
        None => id.to_string(),
    }
}
