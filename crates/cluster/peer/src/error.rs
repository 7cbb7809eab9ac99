//! Errors of calls and handshakes between nodes.

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use catalog::Refusal;
use model::ClusterId;
use model::{ClusterLineage, limits};
use thiserror::Error;

use crate::SecurityError;
use crate::numbered::numbered;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CallError {
    #[error("cannot reach {address}: {reason}")]
    Unreachable { address: String, reason: String },
    #[error(transparent)]
    Refused(#[from] Rejection),
    #[error("no answer in time")]
    TimedOut { delivery: DeliveryState },
    #[error("the connection was lost: {reason}")]
    Lost {
        reason: String,
        delivery: DeliveryState,
    },
    /// The route to the peer failed after the request may have been sent. Another route works (direct or through a
    /// relay), and a retry uses it.
    #[error("the link was cut before the answer came")]
    Rerouted,
    #[error(
        "a request of {0} bytes is too large; a frame has {max} at most",
        max = limits::PEER_FRAME_BYTES_MAX
    )]
    TooLarge(usize),
    /// The peer did not process the request, for example because it is overloaded or shutting down.
    #[error("the other node did not take the request: {0}")]
    NotTaken(String),
    /// The peer does not offer the service, usually because it runs an earlier release.
    #[error("the other node did not take the request: this version has no such service")]
    UnknownService,
    /// The peer processed the request but could not send a response.
    #[error("the other node failed to answer: {0}")]
    Failed(String),
    #[error("this node is stopping")]
    Closed,
}

impl CallError {
    pub const fn delivery(&self) -> DeliveryState {
        match self {
            Self::TimedOut { delivery } | Self::Lost { delivery, .. } => *delivery,
            Self::Failed(_) | Self::Rerouted => DeliveryState::Unknown,
            Self::Unreachable { .. }
            | Self::Refused(_)
            | Self::TooLarge(_)
            | Self::NotTaken(_)
            | Self::UnknownService
            | Self::Closed => DeliveryState::NotSent,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryState {
    /// The request was never sent, or was rejected unprocessed. It is safe to retry on any node.
    NotSent,
    /// The request may have been processed.
    Unknown,
}

/// A flag that records whether a call in progress may have sent its request. A caller that drops the call can still
/// read it.
#[derive(Debug, Default)]
pub struct SentFlag(AtomicBool);

impl SentFlag {
    pub fn delivery(&self) -> DeliveryState {
        if self.0.load(Ordering::Acquire) {
            DeliveryState::Unknown
        } else {
            DeliveryState::NotSent
        }
    }

    pub(crate) fn set(&self, delivery: DeliveryState) {
        self.0
            .store(delivery == DeliveryState::Unknown, Ordering::Release);
    }
}

/// One node's refusal to accept the other, in the handshake or on an open connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    pub code: RejectionCode,
    pub reason: String,
    pub by: RejectingSide,
    /// The other node's cluster id, if this node has rejected that node for belonging to another cluster.
    pub other_cluster: Option<ClusterId>,
}

impl Rejection {
    pub(crate) fn ours(code: RejectionCode, reason: impl Into<String>) -> Self {
        Self {
            code,
            reason: reason.into(),
            by: RejectingSide::Us,
            other_cluster: None,
        }
    }

    pub(crate) const fn theirs(code: RejectionCode, reason: String) -> Self {
        Self {
            code,
            reason,
            by: RejectingSide::Them,
            other_cluster: None,
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.by {
            RejectingSide::Us => f.write_str(&self.reason),
            RejectingSide::Them => write!(f, "the other node says: {}", self.reason),
        }
    }
}

impl std::error::Error for Rejection {}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        let code = match refusal {
            Refusal::OtherCluster { theirs, ours } => match ours.lineage(theirs) {
                ClusterLineage::Same | ClusterLineage::Unrelated => RejectionCode::OtherCluster,
                ClusterLineage::Later | ClusterLineage::Split => RejectionCode::Recovered,
                ClusterLineage::Earlier => RejectionCode::NotAdmitted,
            },
            Refusal::OldCopy(_) | Refusal::AlreadyRunning(..) => RejectionCode::OldCopy,
            Refusal::Removed(_) => RejectionCode::Removed,
            Refusal::OtherDisk { .. } | Refusal::DiskForgotten(_) => RejectionCode::OtherDisk,
            _ => RejectionCode::NotAdmitted,
        };
        let other_cluster = match refusal {
            Refusal::OtherCluster { theirs, .. } => Some(theirs),
            _ => None,
        };
        Self {
            other_cluster,
            ..Self::ours(code, refusal.to_string())
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectingSide {
    Us,
    Them,
}

numbered! {
    /// The cause of a rejection. The numbers are part of the wire format.
    pub enum RejectionCode {
        Protocol = 1,
        Version = 2,
        /// The cluster key is missing or different.
        Key = 3,
        /// The certificate is missing, untrusted, or issued for another node.
        Certificate = 4,
        OtherCluster = 5,
        /// The process runs on a stale copy of a data directory, or conflicts with another process of the same node id.
        OldCopy = 6,
        Removed = 7,
        /// The node id is registered with a different data directory.
        OtherDisk = 8,
        /// A different node than the expected one is listening at the address.
        OtherNode = 9,
        /// Any other cause; see [`Rejection::reason`].
        NotAdmitted = 10,
        Closing = 11,
        /// Only one side uses TLS, or plaintext is not allowed for the address.
        Transport = 12,
        /// The cluster ids differ because of a recovery (`hark node recover`). Either the rejected node's cluster was
        /// recovered from the rejecting node's cluster, or both were recovered from the same cluster.
        Recovered = 13,
    }
}

impl RejectionCode {
    /// Decodes a received code. Unknown codes from later releases become [`Self::NotAdmitted`].
    pub(crate) fn received(number: u8) -> Self {
        Self::from_number(number).unwrap_or(Self::NotAdmitted)
    }
}

#[derive(Debug, Error)]
pub enum StartError {
    #[error(
        "{0} can be reached from other machines, and connections between nodes would not be protected; give the node its certificate (see `hark init`), or listen on 127.0.0.1"
    )]
    PlainBeyondLoopback(SocketAddr),
    #[error(transparent)]
    PeerSecurity(#[from] SecurityError),
    #[error("cannot listen for other nodes: {0}")]
    Listen(#[from] std::io::Error),
}
