//! What goes wrong with a node as a whole.

use catalog::Refusal;
use model::NodeId;
use thiserror::Error;

use super::{Fault, TopicError, again, not_registered};
use crate::seams::ProposeError;

/// Why nothing was changed about a node.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NodeError {
    /// No such node.
    #[error("there is no node {0}; list them with `hark node list`")]
    Unknown(NodeId),
    /// The text identifies no node, or several.
    #[error("{0}")]
    Name(String),
    /// It runs, or ended so short a time ago that the cluster has not noticed.
    #[error(
        "node {0} is running, or has ended a moment ago; stop it first, and try again in a few seconds"
    )]
    Running(NodeId),
    /// It is drained, and others do not have all yet that it took.
    #[error(
        "node {0} has messages of gossiped topics that no other node has yet; try again in a moment, or accept their loss with --lose-partitions"
    )]
    HandsOn(NodeId),
    /// It runs a release that takes messages until it ends.
    #[error(
        "node {0} runs an older release, which takes messages for gossiped topics until it ends, and they would be lost; stop it first"
    )]
    Older(NodeId),
    /// Nobody knows what it took last.
    #[error(
        "node {0} is down or cut off, and may have taken messages for gossiped topics that no other node has; start it and drain it, or accept their loss with --lose-partitions"
    )]
    Silent(NodeId),
    /// It holds what nobody else has, or it is the last one.
    #[error("{0}")]
    InUse(Refusal),
    /// The cluster did not answer. The change may have been made nonetheless.
    #[error("{}", again(.0))]
    Unavailable(String),
    /// The cluster has not registered this start of the node yet. Nothing was taken.
    #[error("{}", not_registered(.0))]
    NotRegistered(String),
    /// See [`Denied::Login`](super::Denied::Login).
    #[error("{0}")]
    NoLogin(String),
    /// See [`Denied::Right`](super::Denied::Right).
    #[error("{0}")]
    Denied(String),
}
codes!(NodeError {
    Self::NoLogin(_) => NotAuthenticated, Login;
    Self::Denied(_) => NotAuthorized, Denied;
    Self::Unknown(_) => UnknownNode, Missing;
    Self::Name(_) => InvalidNodeId, Caller;
    Self::Running(_) => NodeInUse, Conflict;
    Self::HandsOn(_) | Self::Older(_) | Self::Silent(_) | Self::InUse(_) => NodeInUse, Conflict;
    Self::Unavailable(_) => ClusterUnavailable, Busy;
    Self::NotRegistered(_) => NotRegistered, Busy;
});

impl From<ProposeError> for NodeError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(Refusal::UnknownNode(id) | Refusal::Removed(id)) => {
                Self::Unknown(id)
            }
            ProposeError::Refused(Refusal::Running(id)) => Self::Running(id),
            ProposeError::Refused(refusal) => Self::InUse(refusal),
            error @ ProposeError::Unavailable(_) => Self::Unavailable(error.to_string()),
        }
    }
}

/// Why a broker could not be started.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The records.
    #[error(transparent)]
    Store(#[from] seglog::StoreError),
    /// The control database.
    #[error("{what} in hark.db: {source}")]
    Control {
        /// A verb phrase: what was tried.
        what: &'static str,
        /// What SQLite said.
        source: rusqlite::Error,
    },
    /// The defaults for topics are outside their bounds.
    #[error("defaults for topics: {0}")]
    Defaults(TopicError),
    /// `hark.db` is not that of this start of this node; with what to do.
    #[error("{0}")]
    Foreign(String),
    /// Something stored cannot be understood.
    #[error("{0}")]
    Corrupt(String),
}
