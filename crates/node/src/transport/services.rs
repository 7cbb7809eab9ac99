//! Routes incoming peer calls to their services.
//!
//! A `Control` request is `to u64, from u64` (both Raft ids), followed by the Raft request. The ids are needed because
//! a node with a replaced disk keeps its node id but gets a new Raft id. The response is the byte 0 followed by the
//! Raft response, or the single byte 1 if the ids do not match.

use std::sync::Arc;
use std::time::Duration;

use broker::{Monitor, Rpc};
use bytes::{Buf as _, Bytes};
use catalog::{RaftId, Registration};
use control::{Control, JoinFailure, JoinResult, JoiningNode, Network, NetworkError};
use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use model::{BootId, ClusterId, NodeId};
use peer::{CallError, Caller, DeliveryState, Release, Service, Services};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use super::{CatalogAdmission, Links};
use crate::error::Result;
use crate::join::id_offer::IdRequest;
use crate::join::messages::{
    Candidate, ProbeRequest, ProbeResponse, Stage, decode_join, encode_joined,
};
use crate::join::{Join, SharedFormation};

/// Dispatches calls by service. An empty response means that the call was not handled.
#[derive(Debug)]
struct Router {
    control: Control,
    links: Links,
    /// Responds to probes until this node is a member.
    formation: Option<Arc<SharedFormation>>,
    broker: Shared<oneshot::Receiver<(Rpc, Monitor)>>,
}

/// Starts accepting peer calls. Raft calls are served at once, so that Raft does not wait for store recovery. Broker
/// calls wait until the broker is sent through the returned channel. An edge node has no `listener`.
pub(crate) fn serve(
    listener: Option<TcpListener>,
    join: &Join,
) -> Result<oneshot::Sender<(Rpc, Monitor)>> {
    let (opened, broker) = oneshot::channel();
    let router = Router {
        control: join.control.clone(),
        links: join.links.clone(),
        formation: join.formation.clone(),
        broker: broker.shared(),
    };
    let (peers, router) = (join.links.peers(), Arc::new(router));
    match listener {
        Some(listener) => drop(peers.serve(listener, router)?),
        None => peers.serve_without_port(router),
    }
    Ok(opened)
}

impl Services for Router {
    fn handle(&self, from: Caller, service: Service, body: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            match (service, from.node()) {
                (Service::Discover, _) => match IdRequest::decode(&body) {
                    Ok(request) => self.offer_id(&request).await,
                    Err(_) => self.discover(&from, &body),
                },
                (Service::Join, _) => encode_joined(&self.join(&from, &body).await),
                (Service::Control, Some(node)) => self.consensus(node, from.claim.boot, body).await,
                (Service::Broker, Some(node)) => {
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
        let (Ok(to), Ok(sender)) = (body.try_get_u64(), body.try_get_u64()) else {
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

    fn discover(&self, from: &Caller, body: &[u8]) -> Bytes {
        let request = match ProbeRequest::decode(body) {
            Ok(request) => request,
            Err(error) => {
                tracing::debug!(%error, "cannot decode a probe from a peer");
                return Bytes::new();
            }
        };
        // An edge node cannot be reached at its address, and takes no part in founding.
        let is_edge = from.claim.is_edge();
        if let Some(id) = from.node().filter(|_| !is_edge) {
            let address = request.address.clone();
            self.links
                .book()
                .add_hint(id, address, &self.control.view());
        }
        let identity = self.control.identity();
        let response = match identity.member {
            Some(member) => Some(self.of_member(member.cluster)),
            None if is_edge => Some(ProbeResponse {
                who: Candidate {
                    wanted: None,
                    storage: identity.storage,
                },
                stage: Stage::Unjoined,
                known: Vec::new(),
            }),
            None => self.formation.as_ref().and_then(|it| it.respond(&request)),
        };
        let Some(mut response) = response else {
            return Bytes::new();
        };
        // Loopback addresses would lead a caller on another machine back to itself.
        if !request.address.is_loopback() && !is_edge {
            response.known.retain(|address| !address.is_loopback());
        }
        response.encode()
    }

    async fn offer_id(&self, request: &IdRequest) -> Bytes {
        let Ok((_, monitor)) = self.broker.clone().await else {
            // Startup has failed. An empty response would mean that this release makes no offers.
            return std::future::pending().await;
        };
        let names = monitor.node_names().unambiguous();
        request.offer(&self.control.view(), &names).encode()
    }

    fn of_member(&self, cluster: ClusterId) -> ProbeResponse {
        let identity = self.control.identity();
        let known = self.links.book().everywhere(&self.control.view());
        ProbeResponse {
            who: Candidate {
                wanted: identity.node(),
                storage: identity.storage,
            },
            stage: Stage::Member(cluster),
            known: known.into_iter().collect(),
        }
    }

    async fn join(&self, from: &Caller, body: &[u8]) -> JoinResult {
        let registration = match decode_join(body) {
            Ok(registration) => registration,
            Err(error) => return Err(JoinFailure::Never(error.to_string())),
        };
        self.check_release(from, &registration)?;
        let is_named = match registration.id {
            Some(id) => from.may_be(id),
            // The id is not assigned yet, so the certificate must allow every id. One that allows two ids is not bound
            // to any.
            None => from.may_be(NodeId(0)) && from.may_be(NodeId(1)),
        };
        let newcomer = JoiningNode {
            claim: &from.claim,
            is_named,
        };
        self.control.handle_join(&newcomer, registration).await
    }

    /// Denies a new node whose release is too old to decode the cluster's Raft log.
    fn check_release(&self, from: &Caller, registration: &Registration) -> Result<(), JoinFailure> {
        let catalog = self.control.view();
        let mut nodes = catalog.nodes();
        let is_known = nodes.any(|node| node.storage == registration.storage);
        let understood = from.release.as_ref().map_or(0, |release| release.commands);
        if is_known || understood >= catalog.version() {
            return Ok(());
        }
        let theirs = from
            .release
            .as_ref()
            .map_or("an older release", |it| &it.version);
        Err(JoinFailure::Never(format!(
            "the cluster uses what {theirs} of hark does not know; start the node with the release of the others, {}",
            Release::own().version
        )))
    }
}

impl Network for Links {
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
            let (receiver, sender) = (to.0.to_be_bytes(), me.raft_id.0.to_be_bytes());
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
