//! The traits that the rest of the node implements for this crate.

use std::net::SocketAddr;

use bytes::Bytes;
use catalog::{PeerIdentity, Refusal};
use futures_util::future::BoxFuture;
use model::NodeId;
use rustls_pki_types::CertificateDer;

use crate::{Release, Service, security};

pub trait CallHandler: Send + Sync + 'static {
    /// Handles one call. The future is dropped if the caller cancels or disconnects, so spawn any work that is not
    /// cancel-safe.
    ///
    /// The response is dropped as soon as it has been written or the connection has failed, so a permit attached with
    /// [`Bytes::from_owner`] can bound the bytes in flight. If more than [`model::limits::PEER_ANSWER_BYTES_KEPT_MAX`]
    /// bytes are already queued, a response above 4 KiB is discarded, and the call fails.
    fn handle(&self, from: Caller, service: Service, body: Bytes) -> BoxFuture<'_, Bytes>;
}

/// This node's identity, and its policy for accepting peers.
pub trait AdmissionPolicy: Send + Sync + 'static {
    /// Returns this node's identity. It may change, for example when the node joins and gets an id. Outgoing
    /// connections with an outdated identity are replaced at the next call.
    fn claim(&self) -> PeerIdentity;

    /// Checks whether a peer is allowed. Runs in the handshake and again for each call, so that a removed or replaced
    /// node is cut off.
    fn admit(&self, claim: &PeerIdentity) -> Result<(), Refusal>;
}

#[derive(Debug, Clone)]
pub struct Caller {
    /// The caller's identity. It is authenticated only if a certificate or a cluster key is in use.
    pub claim: PeerIdentity,
    /// The caller's software release, or `None` for a relayed call.
    pub release: Option<Release>,
    pub address: SocketAddr,
    pub(crate) certificate: Option<CertificateDer<'static>>,
}

impl Caller {
    /// Returns the caller's node id, or `None` if it has not joined yet.
    pub const fn node(&self) -> Option<NodeId> {
        self.claim.id
    }

    /// Returns whether the caller's certificate is valid for node `id`. Always true without TLS.
    #[must_use]
    pub fn may_be(&self, id: NodeId) -> bool {
        self.certificate
            .as_ref()
            .is_none_or(|certificate| security::names(certificate, Some(id)))
    }
}
