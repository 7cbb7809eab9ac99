//! What a request says of its client.

use std::net::SocketAddr;
use std::sync::Arc;

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, USER_AGENT};
use listener::Connection;
use login::Proof;

/// A client whose login is not checked yet.
#[derive(Debug)]
pub struct Visitor {
    /// What it offers. A header counts before the certificate of its connection.
    pub proof: Proof,
    pub(crate) address: SocketAddr,
    pub(crate) agent: Option<Arc<str>>,
}

impl Visitor {
    /// The client of a request with these headers.
    pub fn of(headers: &HeaderMap, connection: &Connection) -> Self {
        let mut offered = headers.get_all(AUTHORIZATION).iter();
        let proof = match (offered.next(), offered.next(), &connection.certificate) {
            (Some(_), Some(_), _) => Proof::Malformed("a request has one 'authorization' header"),
            (Some(header), None, _) => Proof::of_header(header.as_bytes()),
            (None, _, Some(subject)) => Proof::Certificate {
                user: subject.name.clone().unwrap_or_default(),
                expires: subject.expires,
            },
            (None, _, None) => Proof::None,
        };
        let agent = headers.get(USER_AGENT).and_then(|it| it.to_str().ok());
        Self {
            proof,
            address: connection.client,
            agent: agent.map(Arc::from),
        }
    }
}
