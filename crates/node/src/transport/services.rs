//! Answers the calls of other nodes, service by service.
//!
//! The body of the service Control is `to u64, from u64`, both as the consensus names nodes, and control's request. A
//! node whose disk was replaced is another node to the consensus, but not to a connection. The answer is a byte 0 and
//! control's answer, or a byte 1 alone: this is not the node that was meant.

use std::sync::Arc;
use std::time::Duration;

use broker::Rpc;
use bytes::{Buf as _, Bytes};
use catalog::{RaftId, Registration};
use control::{Control, Joined, Network, NetworkError, Newcomer, NotJoined};
use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use model::{BootId, ClusterId, NodeId};
use peer::{CallError, Caller, Delivery, Release, Service, Services};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use super::{Gate, Links};
use crate::error::Result;
use crate::join::messages::{Answer, Candidate, Question, Stage, decode_join, encode_joined};
use crate::join::{Join, Seeker};

/// Passes each call to the part that answers it. An empty answer means that there is none.
#[derive(Debug)]
struct Router {
    control: Control,
    links: Links,
    /// Answers for a node that is not a member yet.
    seeker: Option<Arc<Seeker>>,
    broker: Shared<oneshot::Receiver<Rpc>>,
}

/// Lets other nodes call. Consensus must not wait for the recovery of the store, so calls for the broker wait
/// until it is sent through the returned channel.
pub(crate) fn serve(listener: TcpListener, join: &Join) -> Result<oneshot::Sender<Rpc>> {
    let (opened, broker) = oneshot::channel();
    let router = Router {
        control: join.control.clone(),
        links: join.links.clone(),
        seeker: join.seeker.clone(),
        broker: broker.shared(),
    };
    join.links.peers().serve(listener, Arc::new(router))?;
    Ok(opened)
}

impl Services for Router {
    fn handle(&self, from: Caller, service: Service, body: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            match (service, from.node()) {
                (Service::Discover, node) => self.discover(node, &body),
                (Service::Join, _) => encode_joined(&self.join(&from, &body).await),
                (Service::Control, Some(node)) => self.consensus(node, from.claim.boot, body).await,
                (Service::Broker, Some(node)) => {
                    match self.broker.clone().await {
                        Ok(broker) => broker.answer(node, body).await,
                        // The start has failed.
                        Err(_) => std::future::pending().await,
                    }
                }
                (Service::MemberSync, Some(_)) => {
                    let answer = self.links.gossip().answer(body).await;
                    answer.unwrap_or_default()
                }
                (Service::Relay, Some(_)) => {
                    let links = &self.links;
                    links.routes().pass_on(links, from.claim, body).await
                }
                (Service::Passed, Some(_)) => {
                    let gate = Gate(self.links.0.state.clone());
                    peer::answer_passed(self, &gate, from, body).await
                }
                // A ping is answered by the connection; the rest is for members only, which the
                // connection has checked.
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
        let answer = self.control.handle(sender, boot, body).await;
        [&[0], &*answer].concat().into()
    }

    fn discover(&self, from: Option<NodeId>, body: &[u8]) -> Bytes {
        let question = match Question::decode(body) {
            Ok(question) => question,
            Err(error) => {
                tracing::debug!(%error, "a question that cannot be read");
                return Bytes::new();
            }
        };
        if let Some(id) = from {
            let address = question.address.clone();
            self.links.book().hear(id, address, &self.control.view());
        }
        let identity = self.control.identity();
        let answer = match identity.member {
            Some(member) => Some(self.of_member(member.cluster)),
            None => self.seeker.as_ref().and_then(|it| it.answer(&question)),
        };
        let Some(mut answer) = answer else {
            return Bytes::new();
        };
        // On another machine they would lead it to itself.
        if !question.address.is_loopback() {
            answer.known.retain(|address| !address.is_loopback());
        }
        answer.encode()
    }

    fn of_member(&self, cluster: ClusterId) -> Answer {
        let identity = self.control.identity();
        let known = self.links.book().everywhere(&self.control.view());
        Answer {
            who: Candidate {
                wanted: identity.node(),
                storage: identity.storage,
            },
            stage: Stage::Member(cluster),
            known: known.into_iter().collect(),
        }
    }

    async fn join(&self, from: &Caller, body: &[u8]) -> Joined {
        let registration = match decode_join(body) {
            Ok(registration) => registration,
            Err(error) => return Err(NotJoined::Never(error.to_string())),
        };
        self.check_release(from, &registration)?;
        let is_named = match registration.id {
            Some(id) => from.may_be(id),
            // Which id it will get is not known yet: only a certificate for any id will do.
            None => from.may_be(NodeId(0)) && from.may_be(NodeId(1)),
        };
        let newcomer = Newcomer {
            claim: &from.claim,
            is_named,
        };
        self.control.handle_join(&newcomer, registration).await
    }

    /// A new node must understand what the cluster has agreed on: it could neither read that nor say so.
    fn check_release(&self, from: &Caller, registration: &Registration) -> Result<(), NotJoined> {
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
        Err(NotJoined::Never(format!(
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
            opened(call.await)
        })
    }

    fn round_trip(&self, to: RaftId) -> Option<Duration> {
        self.round_trip(to.node())
    }
}

fn opened(answer: Result<Bytes, CallError>) -> Result<Bytes, NetworkError> {
    let mut answer = answer.map_err(|error| match error.delivery() {
        Delivery::NotSent => NetworkError::Unreachable(error.to_string()),
        Delivery::Unknown => NetworkError::TimedOut,
    })?;
    match answer.try_get_u8() {
        Ok(0) => Ok(answer),
        _ => Err(NetworkError::Unreachable(
            "the node that answers has another disk, or is no member yet".to_owned(),
        )),
    }
}
