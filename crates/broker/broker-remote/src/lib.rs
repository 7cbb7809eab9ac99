//! Calls between brokers: the envelope, routing to leaders, retries and failover.
//!
//! Each service defines its own messages in a module named `rpc`. It implements [`RpcRequest`] for its requests and
//! [`RpcHandler`] for itself, and calls other nodes with [`RpcClient::request`]. The generic functions in this crate
//! only encode and decode. The rest of the code works on bytes, so that it is compiled only once.
//!
//! A node that is not the leader, or does not know yet that it is, rejects a request without side effects. The caller
//! then refreshes its catalog and retries once ([`leaders`]). A request lost on a broken connection is resent if it is
//! repeatable. A node that is known to be down is not called, and calls to a node that fails end early ([`failover`]).
//!
//! If two nodes cannot reach each other directly, a third node relays the call (`peer/relay.rs`). On the other node,
//! `broker/rpc.rs` picks the service by the request's tag, so a new service needs a line in its `ROUTES`. Tests check
//! that no two services share a request tag, and that each variant has a golden sample.

pub mod codec;
mod failover;
pub mod handler;
mod leaders;
pub mod message;
mod monitoring;
pub mod version;

use std::sync::Arc;
use std::time::Duration;

use broker_api::environment::{CallError, Cluster};
use broker_api::error::{FetchError, Outage, PermissionError};
use broker_partitions::node::counts::NodeCounters;
use bytes::Bytes;
pub use catalog::{EdgeRefusal, EdgeRights};
use futures_util::future::BoxFuture;
use model::NodeId;
use tasks::LogRateLimiter;
use tokio::time::{Instant, timeout};
use wire::codec::{Coded, DecodeError};

use self::codec::RpcFormat;
use self::failover::UnreachableNodes;
pub use self::handler::{Reply, RpcCall, RpcHandler};
pub use self::leaders::{LeaderResult, PartitionsByLeader};
pub use self::message::{Destination, PartitionEpoch, Rejection, RpcRequest};
use self::message::{encode_request, response_body};

/// The timeout of a short call for replication or failover, in addition to its long-poll wait.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a request that is not a long poll.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a request that is not a long poll, if it is sent to a fenced node.
const FENCED_TIMEOUT: Duration = Duration::from_secs(1);
const REROUTED_RETRIES_MAX: usize = 2;

#[derive(Debug, Clone)]
pub struct RpcClient {
    pub cluster: Arc<dyn Cluster>,
    suspects: Arc<UnreachableNodes>,
    counts: Arc<NodeCounters>,
    refusal_log: Arc<LogRateLimiter>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RpcError {
    /// Not executed: the node is not the leader, or does not know yet that it is.
    Moved(Outage),
    /// Not executed: the node was unreachable, or rejected the request.
    Unavailable(Outage),
    /// The request may or may not have been executed.
    Unknown(Outage),
}

/// A type-erased view of an [`RpcRequest`], for the non-generic code.
trait ErasedRequest: Send + Sync {
    fn encode(&self, revision: u64) -> Bytes;
    fn is_repeatable(&self) -> bool;
    fn destination(&self) -> Destination;
    fn is_bulk(&self) -> bool;
    fn wait_mut(&mut self) -> Option<&mut Duration>;
}

impl<R: RpcRequest> ErasedRequest for R {
    fn encode(&self, revision: u64) -> Bytes {
        encode_request(revision, self)
    }

    fn is_repeatable(&self) -> bool {
        RpcRequest::is_repeatable(self)
    }

    fn destination(&self) -> Destination {
        RpcRequest::destination(self)
    }

    fn is_bulk(&self) -> bool {
        RpcRequest::is_bulk(self)
    }

    fn wait_mut(&mut self) -> Option<&mut Duration> {
        RpcRequest::wait_mut(self)
    }
}

impl RpcError {
    /// Returns true if the node answered with a refusal, as it does for a request that its release does not know.
    pub const fn is_refusal(&self) -> bool {
        matches!(self, Self::Unavailable(Outage::Rejected(..)))
    }

    pub fn into_text(self) -> String {
        self.into_cause().to_string()
    }

    pub fn into_cause(self) -> Outage {
        match self {
            Self::Moved(why) | Self::Unavailable(why) | Self::Unknown(why) => why,
        }
    }
}

impl From<RpcError> for FetchError {
    fn from(error: RpcError) -> Self {
        Self::LeaderUnavailable(error.into_cause())
    }
}

impl RpcClient {
    pub fn new(cluster: Arc<dyn Cluster>, counts: Arc<NodeCounters>) -> Self {
        Self {
            cluster,
            suspects: Arc::default(),
            counts,
            refusal_log: Arc::default(),
        }
    }

    /// Logs the refusal of an edge node's request, at most once a minute. Returns the error to send back if the refusal
    /// is permanent, and `None` if a retry may succeed.
    pub fn refuse_edge(&self, edge: NodeId, why: &EdgeRefusal) -> Option<PermissionError> {
        // Do not log a node that is not a known edge node. It is most often a hub that has just joined.
        if !self.cluster.catalog().is_edge(edge) {
            return None;
        }
        if let Some(suppressed) = self.refusal_log.permit() {
            tracing::warn!(%why, suppressed, "refused a request of edge node {edge}");
        }
        (*why != EdgeRefusal::UnknownTopic).then(|| PermissionError::Edge(why.clone()))
    }

    pub fn request_timeout(&self, node: NodeId) -> Duration {
        match self.cluster.catalog().node(node) {
            Some(node) if !node.fenced => RESPONSE_TIMEOUT + self.cluster.failure_grace(),
            _ => FENCED_TIMEOUT,
        }
    }

    /// Sends a request, and converts a [`Rejection`] into an error. Fails immediately if the node is known to be down.
    pub async fn request<R: RpcRequest>(
        &self,
        to: NodeId,
        revision: u64,
        mut request: R,
        request_timeout: Duration,
    ) -> Result<R::Response, RpcError> {
        let response = self.send(to, revision, &mut request, request_timeout);
        decode(to, &response.await?)
    }

    /// Returns the bytes of a response that is not a rejection.
    fn send<'a>(
        &'a self,
        to: NodeId,
        revision: u64,
        request: &'a mut dyn ErasedRequest,
        request_timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, RpcError>> {
        Box::pin(async move {
            let response = self.call(to, revision, request, request_timeout).await?;
            let rejection = Rejection::decode(&response).map_err(|it| invalid_response(to, it))?;
            Err(match rejection {
                None => return Ok(response),
                Some(Rejection::NotLeader { leader, .. }) => {
                    RpcError::Moved(Outage::NotLeader { node: to, leader })
                }
                Some(Rejection::Behind { revision }) => {
                    RpcError::Moved(Outage::Behind { node: to, revision })
                }
                Some(Rejection::Refused(why)) => {
                    let why = Box::new(codec::parse_outage(&why));
                    RpcError::Unavailable(Outage::Rejected(to, why))
                }
            })
        })
    }

    async fn call(
        &self,
        to: NodeId,
        revision: u64,
        request: &mut dyn ErasedRequest,
        mut timeout: Duration,
    ) -> Result<Bytes, RpcError> {
        if self.cluster.is_down(to) {
            return Err(RpcError::Unavailable(Outage::Down(to)));
        }

        let mut retries = 0..REROUTED_RETRIES_MAX;
        let called = loop {
            let sent = Instant::now();
            self.counts.calls.sent.add(1);
            let body = request.encode(revision);
            let call = if request.is_bulk() && self.has_bulk_lane(to) {
                self.cluster.call_in_bulk(to, body, timeout)
            } else {
                self.cluster.call(to, body, timeout)
            };

            let called = tokio::select! {
                biased;
                called = call => Ok(called),
                error = self.until_failed_over(to, request) => Err(error),
            };
            if !matches!(called, Ok(Ok(_))) {
                self.counts.calls.failed.add(1);
            }

            match called? {
                Err(CallError::Rerouted) if request.is_repeatable() && retries.next().is_some() => {
                    if let Some(wait) = request.wait_mut() {
                        let waited = sent.elapsed().min(*wait);
                        *wait -= waited;
                        timeout = timeout.saturating_sub(waited);
                    }
                }
                called => break called,
            }
        };

        called.map_err(|error| {
            let may_have_arrived = error.may_have_arrived();
            let why = Outage::Call(to, Box::new(error));
            if may_have_arrived {
                RpcError::Unknown(why)
            } else {
                RpcError::Unavailable(why)
            }
        })
    }

    /// Brings the local catalog up to date, on a best-effort basis.
    pub fn refresh(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let _ = timeout(REFRESH_TIMEOUT, self.cluster.fresh()).await;
        })
    }
}

pub const fn no_leader() -> RpcError {
    RpcError::Unavailable(Outage::NoLeader)
}

pub const fn unexpected_response(to: NodeId) -> RpcError {
    RpcError::Unknown(Outage::UnexpectedResponse(to))
}

/// Returns the cause of a call that failed, or whose response is of the wrong kind.
pub fn unexpected<T>(from: NodeId, response: Result<T, RpcError>) -> Outage {
    response.map_or_else(RpcError::into_cause, |_| Outage::UnexpectedResponse(from))
}

fn decode<T: Coded<RpcFormat>>(from: NodeId, response: &Bytes) -> Result<T, RpcError> {
    let decoded = response_body(response).and_then(codec::Reader::last);
    decoded.map_err(|error| invalid_response(from, error))
}

fn invalid_response(from: NodeId, error: DecodeError) -> RpcError {
    RpcError::Unknown(Outage::InvalidResponse(from, Box::new(error)))
}
