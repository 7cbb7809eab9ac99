//! Answers the probes and registration requests of other nodes.

use std::sync::Arc;

use bytes::Bytes;
use catalog::Registration;
use control::{Control, JoinFailure, JoinResult, JoiningNode};
use futures_util::future::BoxFuture;
use model::{ClusterId, NodeId};
use node_net::transport::PeerLinks;
use node_net::transport::services::{JoinService, PendingBroker};
use peer::{Caller, Release};

use super::defaults::{self, TopicDefaults};
use super::id_offer::IdRequest;
use super::messages::{Candidate, ProbeRequest, ProbeResponse, Stage, decode_join, encode_joined};
use super::{ClusterJoin, SharedFormation};

pub(crate) struct JoinResponder {
    control: Control,
    links: PeerLinks,
    defaults: TopicDefaults,
    /// Responds to probes until this node is a member.
    formation: Option<Arc<SharedFormation>>,
}

impl JoinService for JoinResponder {
    fn on_discover(
        &self,
        from: Caller,
        body: Bytes,
        broker: PendingBroker,
    ) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            match IdRequest::decode(&body) {
                Ok(request) => self.offer_id(&request, broker).await,
                Err(_) if body == defaults::REQUEST => self.defaults.encode(),
                Err(_) => self.discover(&from, &body),
            }
        })
    }

    fn on_join(&self, from: Caller, body: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move { encode_joined(&self.join(&from, &body).await) })
    }
}

impl JoinResponder {
    pub(crate) fn new(join: &ClusterJoin) -> Self {
        Self {
            control: join.control.clone(),
            links: join.links.clone(),
            defaults: join.defaults,
            formation: join.formation.clone(),
        }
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

        // Omit loopback addresses for a caller on another machine, because they would lead the caller back to itself.
        if !request.address.is_loopback() && !is_edge {
            response.known.retain(|address| !address.is_loopback());
        }
        response.encode()
    }

    async fn offer_id(&self, request: &IdRequest, broker: PendingBroker) -> Bytes {
        let Ok((_, monitor)) = broker.await else {
            // Startup has failed. Never respond, because a caller that runs release 0.3.0 would interpret an empty
            // response as "no offer".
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
            // The id is not assigned yet, so the certificate must allow every id. Testing two ids is enough: a
            // certificate that allows two ids is not bound to any one id.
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
