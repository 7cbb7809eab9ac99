//! Routes incoming peer calls to their services.
//!
//! A `Control` request is `to u64, from u64` (both Raft ids), followed by the Raft request. The ids are needed because
//! a node with a replaced disk keeps its node id but gets a new Raft id. The response is the byte 0 followed by the
//! Raft response, or the single byte 1 if the ids do not match.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker::{ClusterMonitor, RpcDispatcher};
use bytes::{Buf as _, Bytes};
use catalog::RaftId;
use control::{Control, Network, NetworkError};
use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use model::{BootId, NodeId};
use peer::{CallError, CallHandler, Caller, DeliveryState, Service};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use super::{CatalogAdmission, PeerLinks};

/// The broker's handles, which become available once the broker has opened. Fails if the node fails to start.
pub type PendingBroker = Shared<oneshot::Receiver<(RpcDispatcher, ClusterMonitor)>>;

/// Handles the calls from nodes that are looking for a cluster or registering with it.
pub trait JoinService: Send + Sync {
    fn on_discover(&self, from: Caller, body: Bytes, broker: PendingBroker)
    -> BoxFuture<'_, Bytes>;

    fn on_join(&self, from: Caller, body: Bytes) -> BoxFuture<'_, Bytes>;
}

/// Dispatches calls by service. An empty response means that the call was not handled.
struct Router {
    control: Control,
    links: PeerLinks,
    join: Box<dyn JoinService>,
    broker: PendingBroker,
}

/// Starts accepting peer calls. Raft calls are served at once, so that Raft does not wait for store recovery. Broker
/// calls wait until the broker is sent through the returned channel. An edge node has no `listener`.
pub fn serve(
    listener: Option<TcpListener>,
    control: &Control,
    links: &PeerLinks,
    join: Box<dyn JoinService>,
) -> Result<oneshot::Sender<(RpcDispatcher, ClusterMonitor)>, peer::StartError> {
    let (opened, broker) = oneshot::channel();
    let router = Router {
        control: control.clone(),
        links: links.clone(),
        join,
        broker: broker.shared(),
    };
    let peers = links.peers();
    let router = Arc::new(router);
    match listener {
        Some(listener) => drop(peers.serve(listener, router)?),
        None => peers.serve_without_port(router),
    }
    Ok(opened)
}

impl CallHandler for Router {
    fn handle(&self, from: Caller, service: Service, body: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            match (service, from.node()) {
                (Service::Discover, _) => {
                    self.join.on_discover(from, body, self.broker.clone()).await
                }
                (Service::Join, _) => self.join.on_join(from, body).await,
                (Service::Control, Some(node)) => self.consensus(node, from.claim.boot, body).await,
                (Service::Broker | Service::Bulk, Some(node)) => {
                    match self.broker.clone().await {
                        Ok((broker, _)) => broker.answer(node, body).await,
                        // Startup has failed, and the process is about to exit.
                        Err(_) => std::future::pending().await,
                    }
                }
                (Service::MemberSync, Some(_)) => {
                    let response = self.links.gossip().answer(body).await;
                    response.unwrap_or_default()
                }
                (Service::Relay, Some(_)) => {
                    let links = &self.links;
                    links.routes().pass_on(links, from.claim, body).await
                }
                (Service::Passed, Some(_)) => {
                    let gate = CatalogAdmission(self.links.0.state.clone());
                    peer::answer_passed(self, &gate, from, body).await
                }
                // The connection layer answers pings, and has already rejected non-members for the other services.
                _ => Bytes::new(),
            }
        })
    }
}

impl Router {
    async fn consensus(&self, from: NodeId, boot: BootId, mut body: Bytes) -> Bytes {
        let Ok(to) = body.try_get_u64() else {
            return Bytes::new();
        };
        let Ok(sender) = body.try_get_u64() else {
            return Bytes::new();
        };
        let sender = RaftId(sender);
        let me = self.control.identity().member.map(|member| member.raft_id);
        if me != Some(RaftId(to)) || sender.node() != from {
            return Bytes::from_static(&[1]);
        }
        let response = self.control.handle(sender, boot, body).await;
        [&[0], &*response].concat().into()
    }
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router").finish_non_exhaustive()
    }
}

impl Network for PeerLinks {
    fn call(
        &self,
        to: RaftId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetworkError>> {
        let links = self.clone();
        Box::pin(async move {
            let Some(me) = links.0.state.member() else {
                let why = "this node is not a member yet".to_owned();
                return Err(NetworkError::Unreachable(why));
            };
            let receiver = to.0.to_be_bytes();
            let sender = me.raft_id.0.to_be_bytes();
            let body = [&receiver, &sender, &*request].concat().into();
            let call = links.call(to.node(), Service::Control, body, deadline);
            decode_control_response(call.await)
        })
    }

    fn round_trip(&self, to: RaftId) -> Option<Duration> {
        self.round_trip(to.node())
    }

    fn request_bytes_max(&self, to: RaftId) -> usize {
        self.link_speed(to.node()).send_bytes
    }
}

fn decode_control_response(response: Result<Bytes, CallError>) -> Result<Bytes, NetworkError> {
    let mut response = response.map_err(|error| match error.delivery() {
        DeliveryState::NotSent => NetworkError::Unreachable(error.to_string()),
        DeliveryState::Unknown => NetworkError::TimedOut,
    })?;
    match response.try_get_u8() {
        Ok(0) => Ok(response),
        _ => Err(NetworkError::Unreachable(
            "the node that answers has another disk, or is no member yet".to_owned(),
        )),
    }
}
