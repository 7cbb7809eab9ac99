//! The dependencies that are injected into this crate, so that tests and the simulator can replace them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::RaftId;
use model::{Clock, Entropy, Instant, NodeId};
use thiserror::Error;

pub use futures_util::future::BoxFuture;

#[derive(Debug, Clone)]
pub struct ControlDeps {
    pub network: Arc<dyn Network>,
    pub liveness: Arc<dyn Liveness>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
}

pub trait Network: fmt::Debug + Send + Sync + 'static {
    /// Delivers `request` to `Control::handle` on node `to`, and returns the response. An implementation must verify
    /// the receiver's full Raft id, which changes when a node's disk is replaced. It must enforce `deadline`, but need
    /// not count the time that a message spends on a slow link.
    fn call(
        &self,
        to: RaftId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetworkError>>;

    /// Returns the minimum recent round-trip time to a node, if it has been measured.
    fn round_trip(&self, to: RaftId) -> Option<Duration> {
        let _ = to;
        None
    }

    /// Returns the largest request size that the link to a node can carry without delaying heartbeats for long.
    fn request_bytes_max(&self, to: RaftId) -> usize {
        let _ = to;
        usize::MAX
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NetworkError {
    /// The request did not arrive.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    /// The request may have arrived.
    #[error("no answer in time")]
    TimedOut,
}

/// The failure detector. It is advisory: it influences elections and the controller's decisions, but only a committed
/// command changes the catalog.
pub trait Liveness: fmt::Debug + Send + Sync + 'static {
    /// Returns the liveness of every known node. This node may be omitted.
    fn members(&self) -> Vec<(NodeId, MemberLiveness)>;
}

/// The failure detector's opinion of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberLiveness {
    /// True if the node is alive, or is suspected but not yet declared down.
    pub alive: bool,
    /// The time at which `alive` last changed.
    pub since: Instant,
}
