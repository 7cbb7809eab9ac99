//! The login and the address that a request presents.

use std::net::SocketAddr;
use std::sync::Arc;

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue, USER_AGENT};
use listener::Connection;
use login::Proof;

use crate::Door;
use crate::forwarded::{forwarded_client, is_trusted};

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// A client whose login is not checked yet.
#[derive(Debug)]
pub struct Visitor {
    /// Its login. A header takes precedence over the certificate of the connection.
    pub proof: Proof,
    pub(crate) address: SocketAddr,
    pub(crate) agent: Option<Arc<str>>,
}

impl Door {
    /// Returns the client of a request with these headers.
    pub fn visitor(&self, headers: &HeaderMap, connection: &Connection) -> Visitor {
        let lines = headers.get_all(X_FORWARDED_FOR).iter();
        let (trusted, peer) = (&self.shared.trusted_proxies, connection.client);
        let forwarded = forwarded_client(trusted, peer.ip(), lines.map(HeaderValue::as_bytes));
        // The certificate of a proxy's connection must not log in every client that the proxy forwards.
        let is_proxy = headers.contains_key(X_FORWARDED_FOR) && is_trusted(trusted, peer.ip());
        let certificate = connection.certificate.as_ref().filter(|_| !is_proxy);
        let mut offered = headers.get_all(AUTHORIZATION).iter();
        let proof = match (offered.next(), offered.next(), certificate) {
            (Some(_), Some(_), _) => Proof::Malformed("a request has one 'authorization' header"),
            (Some(header), None, _) => Proof::of_header(header.as_bytes()),
            (None, _, Some(subject)) => Proof::Certificate {
                user: subject.name.clone().unwrap_or_default(),
                expires: subject.expires,
            },
            (None, _, None) => Proof::None,
        };
        let agent = headers.get(USER_AGENT).and_then(|it| it.to_str().ok());
        Visitor {
            proof,
            address: forwarded.unwrap_or(peer),
            agent: agent.map(Arc::from),
        }
    }
}
