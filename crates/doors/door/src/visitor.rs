//! The credentials and the address that a request presents.

use std::net::SocketAddr;
use std::sync::Arc;

use listener::{Activity, Connection, is_trusted};
use login::LoginProof;

use crate::Door;
use crate::forwarded::forwarded_client;

#[derive(Debug)]
pub struct IncomingClient {
    /// The client's credentials. Those in the request take precedence over the connection's client certificate.
    pub proof: LoginProof,
    pub address: SocketAddr,
    pub(crate) agent: Option<Arc<str>>,
    pub(crate) activity: Arc<Activity>,
}

impl Door {
    /// Collects the credentials and the address of a request's client, without verifying the credentials.
    ///
    /// `proof` and `agent` come from the request, and `forwarded_for` holds the address lists that proxies added to it.
    pub fn visitor<'a>(
        &self,
        connection: &Connection,
        proof: Option<LoginProof>,
        agent: Option<&str>,
        forwarded_for: impl DoubleEndedIterator<Item = &'a [u8]>,
    ) -> IncomingClient {
        let trusted = &self.shared.trusted_proxies;
        let peer = connection.client;
        let mut forwarded_for = forwarded_for.peekable();
        // If the connection comes from a proxy, its client certificate is the proxy's. It must not log in every client
        // that the proxy forwards.
        let is_proxy = forwarded_for.peek().is_some() && is_trusted(trusted, peer.ip());
        let certificate = connection.certificate.as_ref().filter(|_| !is_proxy);
        let proof = match (proof, certificate) {
            (Some(proof), _) => proof,
            (None, _) if connection.activity.is_foreign_page() => LoginProof::Malformed(
                "a page of another site needs a password or token, unless --allow-origin and --allow-host admit it",
            ),
            (None, Some(subject)) => LoginProof::Certificate {
                user: subject.name.clone().unwrap_or_default(),
                expires: subject.expires,
            },
            (None, None) => LoginProof::None,
        };
        IncomingClient {
            proof,
            address: forwarded_client(trusted, peer.ip(), forwarded_for).unwrap_or(peer),
            agent: agent.map(|it| listed_name(it).into()),
            activity: Arc::clone(&connection.activity),
        }
    }
}

/// Returns a client's self-chosen name for display in lists. A name that contains a credential is masked.
pub fn listed_name(name: &str) -> &str {
    if redact::group_name_contains_credential(name) {
        redact::MASK
    } else {
        name
    }
}
