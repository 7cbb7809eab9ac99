//! The broker's interface to its cluster.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, Command, CommandOutcome, Refusal};
use futures_util::future::BoxFuture;
use model::{ClusterId, NodeId, Timestamp};
use thiserror::Error;
use tokio::sync::watch;

/// The replicated catalog, membership and calls to other nodes. A standalone node is a cluster of one.
pub trait Cluster: fmt::Debug + Send + Sync + 'static {
    fn me(&self) -> NodeId;
    fn catalog(&self) -> Arc<Catalog>;
    fn changes(&self) -> watch::Receiver<Arc<Catalog>>;
    /// Performs a linearizable read: returns a catalog with every change acknowledged before this call.
    fn fresh(&self) -> BoxFuture<'_, Result<Arc<Catalog>, ClusterError>>;
    /// Commits a command through Raft. On success, [`catalog`](Self::catalog) on this node includes it.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandOutcome, ProposeError>>;
    /// Returns true if a node is known to be down, so that calling it is pointless. By default, true for fenced nodes.
    fn is_down(&self, node: NodeId) -> bool {
        let catalog = self.catalog();
        catalog.node(node).is_some_and(|node| node.fenced)
    }
    /// Returns true if this node is an edge node.
    fn is_edge(&self) -> bool {
        self.catalog().is_edge(self.me())
    }

    /// Returns the number of times that this edge node has connected to `hub`. Either side may have lost state between
    /// two connections.
    fn connection_count(&self, hub: NodeId) -> u64 {
        let _ = hub;
        0
    }

    /// Returns the last measured round-trip time to a node, or zero.
    fn round_trip(&self, node: NodeId) -> Duration {
        let _ = node;
        Duration::ZERO
    }

    /// Returns the extra time for which a node may be silent, to allow for retransmitting lost packets over a
    /// high-latency link.
    fn retransmission_time(&self, node: NodeId) -> Duration {
        let _ = node;
        Duration::ZERO
    }

    /// Returns the time since the last message from a connected edge node.
    fn edge_silence(&self, edge: NodeId) -> Duration {
        let _ = edge;
        Duration::ZERO
    }

    /// Returns the time by which the configured failure timeout exceeds its default. Other timeouts that give up on a
    /// silent node are extended by this time.
    fn failure_grace(&self) -> Duration {
        Duration::ZERO
    }
    /// Returns true if a node's process has certainly exited: its machine responds, but nothing listens on its port.
    fn has_ended(&self, node: NodeId) -> BoxFuture<'_, bool> {
        let _ = node;
        Box::pin(async { false })
    }
    /// Pings a node, bypassing its data traffic. Returns false only if the node certainly missed the timeout.
    fn answers(&self, node: NodeId, timeout: Duration) -> BoxFuture<'_, bool> {
        let _ = (node, timeout);
        Box::pin(async { true })
    }
    /// Reports that a node's process has exited. If it was the controller, this may speed up the election.
    fn heed_end(&self, node: NodeId) -> BoxFuture<'_, ()> {
        let _ = node;
        Box::pin(async {})
    }
    /// If this node is the controller, transfers that role to another voter. Needs no write to this node's disk.
    fn hand_over_control(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
    /// Calls a node. Time that the request or the response spends on a slow link does not count towards `deadline`.
    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>>;
    /// Calls a hub like [`Self::call`], on a connection for large transfers.
    fn call_in_bulk(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        self.call(to, request, deadline)
    }
    /// Returns true if calls to a node go through a third node, because the direct link is cut.
    fn is_relayed(&self, node: NodeId) -> bool {
        let _ = node;
        false
    }
    fn link_speed(&self, node: NodeId) -> LinkSpeed {
        let _ = node;
        LinkSpeed::UNLIMITED
    }
    /// Returns true if a slow transfer on the direct connection to a node has just made progress.
    fn is_transferring(&self, node: NodeId) -> bool {
        let _ = node;
        false
    }
    fn overview(&self) -> ClusterOverview;
    /// Returns true if a majority of the voters is believed to be reachable.
    fn has_majority(&self) -> bool {
        self.overview().has_majority
    }
    /// If this edge node cannot use its hubs because they were restored from a backup, returns the reason and the
    /// remedy.
    fn stranded(&self) -> Option<String> {
        None
    }
    /// Returns the step that this node's registration with the cluster after its start is waiting for, as text that
    /// completes "waiting for …". Nothing may be acknowledged until this returns `None`.
    fn waits_for(&self) -> Option<String> {
        None
    }
}

/// The transfer sizes that suit the speed of the link to a node, so that other messages do not wait long behind a
/// transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkSpeed {
    pub send_bytes: usize,
    pub receive_bytes: usize,
    /// True if a transfer on this link was recently slow, although it was making progress.
    pub is_slow: bool,
}

impl LinkSpeed {
    pub const UNLIMITED: Self = Self {
        send_bytes: usize::MAX,
        receive_bytes: usize::MAX,
        is_slow: false,
    };
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ClusterError {
    /// No majority responded. Carries the implementation's opaque reason.
    #[error("the cluster does not answer: {0}")]
    Unavailable(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// The catalog rejected the command, and nothing changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// No response in time, so the command may still be committed. Carries the implementation's opaque reason.
    #[error("the cluster does not answer: {0}")]
    Unavailable(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CallError {
    /// The request never left this node.
    #[error("it cannot be reached: {0}")]
    Unreachable(String),
    #[error("it did not answer in time")]
    TimedOut,
    #[error("the connection broke: {0}")]
    Broken(String),
    /// The link broke while the response was pending. A retry will use another, working route.
    #[error("the link was cut before the answer came")]
    Rerouted,
}

impl CallError {
    pub const fn may_have_arrived(&self) -> bool {
        !matches!(self, Self::Unreachable(_))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterOverview {
    pub cluster: Option<ClusterId>,
    pub me: NodeId,
    /// The Raft leader, if known.
    pub controller: Option<NodeId>,
    pub term: u64,
    /// The catalog revision that this node has applied.
    pub revision: u64,
    /// True during a change of voters (joint consensus), when majorities of both the old and the new voters may be
    /// needed.
    pub voters_changing: bool,
    /// True if a majority of the voters is believed to be reachable. Without one, the catalog cannot change.
    pub has_majority: bool,
    /// Unresponsive voters, sorted by id.
    pub silent_voters: Vec<NodeId>,
    pub nodes: Vec<NodeOverview>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeOverview {
    pub id: NodeId,
    pub registered: Arc<catalog::Node>,
    pub liveness: Liveness,
    /// The time of the last change of `liveness`.
    pub since: Timestamp,
    /// `None` until measured.
    pub round_trip: Option<Duration>,
    /// The node's release, such as `0.2.0`, if it has announced one.
    pub release: Option<String>,
    /// The hypercube neighbours: registered nodes whose id differs in one bit.
    pub neighbours: Vec<NodeId>,
    pub role: RaftRole,
    pub is_controller: bool,
}

/// A node's state in the gossip membership protocol (SWIM), or that of an edge node's connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    Alive,
    /// Missed a probe, and may still refute the suspicion.
    Suspect,
    Down,
    /// An edge node that is not connected. This is normal for an edge node, and not a failure.
    Away,
}

impl Liveness {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Down => "down",
            Self::Away => "away",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftRole {
    Voter,
    Learner,
    /// Not yet, or no longer, a member of the Raft group.
    None,
}

impl RaftRole {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::None => "none",
        }
    }
}
