//! Probe and join requests to peers that are known only by address.

use std::time::Duration;

use bytes::Bytes;
use catalog::{Node, Refusal, Registration};
use control::{JoinFailure, JoinResult};
use futures_util::future::BoxFuture;
use model::NodeId;
use peer::{CallError, Peers, Rejection, RejectionCode, Service, Target};
use redact::escape::escaped;

use super::defaults;
use super::id_offer::{IdOffer, IdRequest};
use super::messages::{MessageError, ProbeRequest, ProbeResponse, decode_joined, encode_join};
use super::peer_ports::PeerPortCache;
use super::search::{JoinTransport, ProbeFailure};
use crate::{PeerAddress, StartError};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of a join request. It is long enough for the cluster to elect a controller.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone)]
pub(crate) struct JoinClient {
    pub peers: Peers,
    /// Translates the address of a client port to that of the peer port. This is done for each call, because the
    /// addresses that new nodes report to each other are not translated.
    pub ports: PeerPortCache,
    pub probe_request: ProbeRequest,
    pub registration: Registration,
    /// Set if the id in `registration` comes only from the order of the peers file, so that the members must be asked
    /// for the real id.
    pub id_request: Option<IdRequest>,
    /// The node id in this node's certificate, if the certificate is valid for exactly one id.
    pub certified_id: Option<NodeId>,
}

#[derive(Debug)]
pub(crate) struct ProbeError {
    /// The cause. It omits the peer's address, which callers print before it.
    pub why: String,
    pub rejection: Option<Rejection>,
}

impl From<MessageError> for ProbeError {
    fn from(error: MessageError) -> Self {
        Self {
            why: error.to_string(),
            rejection: None,
        }
    }
}

impl From<CallError> for ProbeError {
    fn from(error: CallError) -> Self {
        let (why, rejection) = match error {
            CallError::Refused(mut rejection) => {
                rejection.reason = escaped(&rejection.reason).into_owned();
                (rejection.to_string(), Some(rejection))
            }
            CallError::Unreachable { reason, .. } => (reason, None),
            error => (escaped(&error.to_string()).into_owned(), None),
        };
        Self { why, rejection }
    }
}

impl From<ProbeError> for ProbeFailure {
    fn from(ProbeError { why, rejection }: ProbeError) -> Self {
        match rejection.map(|rejection| rejection.code) {
            // The peer is not a Hark node, or is shutting down.
            None | Some(RejectionCode::Protocol | RejectionCode::Closing) => Self::Silence(why),
            Some(_) => Self::Refusal(why),
        }
    }
}

pub(crate) fn probe(
    peers: &Peers,
    peer: &PeerAddress,
    request: &ProbeRequest,
) -> BoxFuture<'static, Result<ProbeResponse, ProbeError>> {
    let request = request.encode();
    let response = call(peers, peer, Service::Discover, request, PROBE_TIMEOUT);
    Box::pin(async move { Ok(ProbeResponse::decode(&response.await?)?) })
}

pub(crate) async fn ask_for_id(
    peers: &Peers,
    peer: &PeerAddress,
    request: &IdRequest,
) -> Result<IdOffer, ProbeError> {
    let response = call(
        peers,
        peer,
        Service::Discover,
        request.encode(),
        PROBE_TIMEOUT,
    )
    .await?;
    Ok(IdOffer::decode(&response)?)
}

pub(super) async fn ask_for_defaults(peers: &Peers, hub: &Node) -> Option<Bytes> {
    let address = hub.addresses.peer.parse().ok()?;
    let request = defaults::REQUEST.into();
    let response = call(peers, &address, Service::Discover, request, PROBE_TIMEOUT);
    response.await.ok()
}

impl JoinTransport for JoinClient {
    fn probe(
        &self,
        peer: PeerAddress,
        request: ProbeRequest,
    ) -> BoxFuture<'static, Result<ProbeResponse, ProbeFailure>> {
        let peers = self.peers.clone();
        let ports = self.ports.clone();
        Box::pin(async move {
            let translated = ports.translate(peer.clone(), PROBE_TIMEOUT).await;
            let translated = translated.map_err(ProbeFailure::Refusal)?;

            let response = probe(&peers, &translated, &request).await;
            response.map_err(|error| match ProbeFailure::from(error) {
                ProbeFailure::Silence(why) if translated != peer => ProbeFailure::ClosedPeerPort(
                    format!("it runs, but its peer port {translated} fails: {why}"),
                ),
                failure => failure,
            })
        })
    }

    fn join(&self, peer: PeerAddress) -> BoxFuture<'static, Result<JoinResult, StartError>> {
        Box::pin(self.clone().join_through(peer))
    }
}

impl JoinClient {
    async fn join_through(self, peer: PeerAddress) -> Result<JoinResult, StartError> {
        let peer = match self.ports.translate(peer, PROBE_TIMEOUT).await {
            Ok(peer) => peer,
            Err(why) => return Ok(Err(JoinFailure::NotNow(why))),
        };
        let Some(request) = &self.id_request else {
            return Ok(self.register(&peer).await);
        };
        match self.find_id(&peer, request).await {
            Ok(offer) => self.accept(offer, &peer).await,
            Err(error) => Ok(Err(JoinFailure::NotNow(error.why))),
        }
    }

    /// Asks `peer` for this node's id. If `peer` does not know this node, asks the other members too before it accepts
    /// a free id: `peer` may have just joined, and not have the nodes' names yet.
    async fn find_id(
        &self,
        peer: &PeerAddress,
        request: &IdRequest,
    ) -> Result<IdOffer, ProbeError> {
        let is_member = |offer: &IdOffer| matches!(offer, IdOffer::Member(_));
        let offer = ask_for_id(&self.peers, peer, request).await?;
        if is_member(&offer) {
            return Ok(offer);
        }
        let known = probe(&self.peers, peer, &self.probe_request).await?.known;
        let others = known.iter().filter(|it| *it != peer);
        let offers = tasks::join_all(others.map(|it| ask_for_id(&self.peers, it, request))).await;
        Ok(offers
            .into_iter()
            .flatten()
            .find(is_member)
            .unwrap_or(offer))
    }

    /// Registers with the offered id.
    async fn accept(
        mut self,
        offer: IdOffer,
        peer: &PeerAddress,
    ) -> Result<JoinResult, StartError> {
        self.registration.id = offer.id();
        if let (Some(id), Some(request)) = (offer.id(), self.id_request.take())
            && self.certified_id.is_some_and(|certified| certified != id)
        {
            let name = request.name;
            return Err(StartError::NeedsCertificate { name, id });
        }
        Ok(match (offer, self.register(peer).await) {
            (IdOffer::Free(id), joined) if is_id_unavailable(&joined) => Err(JoinFailure::NotNow(
                format!("another node has just got id {id}"),
            )),
            (_, joined) => joined,
        })
    }

    async fn register(&self, peer: &PeerAddress) -> JoinResult {
        let request = encode_join(self.registration.clone());
        let response = call(&self.peers, peer, Service::Join, request, JOIN_TIMEOUT).await;
        let response = response.map_err(|no| JoinFailure::NotNow(no.why))?;
        decode_joined(&response).map_err(|error| JoinFailure::NotNow(error.to_string()))?
    }
}

const fn is_id_unavailable(joined: &JoinResult) -> bool {
    matches!(
        joined,
        Ok(Err(Refusal::IdTaken(..)
            | Refusal::OtherDisk { .. }
            | Refusal::Removed(_)))
    )
}

fn call(
    peers: &Peers,
    peer: &PeerAddress,
    service: Service,
    body: Bytes,
    timeout: Duration,
) -> BoxFuture<'static, Result<Bytes, ProbeError>> {
    let peers = peers.clone();
    let target = Target::anybody(peer.to_string());
    Box::pin(async move {
        let response = peers.call(&target, service, body, timeout).await;
        response.map_err(ProbeError::from)
    })
}
