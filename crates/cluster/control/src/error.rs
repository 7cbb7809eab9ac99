//! The errors of [`Control`](crate::Control).

use catalog::Refusal;
use model::NodeId;
use thiserror::Error;

use crate::StoreError;

#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the log of the cluster cannot be used: {0}")]
    Engine(String),
}

/// A failure to found a cluster, to join one, or to register with it after a restart.
#[derive(Debug, Error)]
pub enum ControlError {
    #[error("this data directory already belongs to a node of a cluster")]
    AlreadyMember,
    #[error("this node has not joined a cluster yet")]
    NotMember,
    /// The cluster has replaced this data directory, or the directory belongs to another cluster.
    #[error(
        "the cluster has given up on this data directory of node {0}; empty it and start again with --id {arg}",
        arg = .0.argument()
    )]
    Abandoned(NodeId),
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The cluster did not respond before the deadline.
    #[error("{0}")]
    Unavailable(String),
    /// The database failed. The node must stop.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the log of the cluster cannot be used: {0}")]
    Engine(String),
}

/// The failure of a proposal or of a linearizable read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// The command was rejected and had no effect.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// No result arrived before the deadline. A proposed command may still take effect.
    #[error("{0}")]
    Unavailable(String),
}

impl From<OpenError> for ControlError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Store(error) => Self::Store(error),
            OpenError::Engine(why) => Self::Engine(why),
        }
    }
}

impl From<ProposeError> for ControlError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(refusal) => Self::Refused(refusal),
            ProposeError::Unavailable(why) => Self::Unavailable(why),
        }
    }
}
