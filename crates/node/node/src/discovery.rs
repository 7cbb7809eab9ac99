//! The client of the discovery service.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catalog::Addresses;
use control::Control;
use http_api::{BrokerEntry, BrokerMap};
use model::limits::BROKER_MAP_BYTES_MAX;
use model::{Entropy as _, NodeId, Rng};
use redact::escape::escaped;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{ClientBuilder, RequestBuilder, Url};
use system::OsEntropy;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Resolves host names with `peer::names`, so that a slow DNS server blocks no other work.
#[derive(Debug)]
pub(crate) struct NodeResolver;

impl Resolve for NodeResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let name = format!("{}:0", name.as_str());
        Box::pin(async move {
            let found = peer::names::look_up(&name).await?;
            let found: Addrs = Box::new(found.into_iter());
            Ok(found)
        })
    }
}

#[derive(Clone)]
pub struct DiscoveryClient {
    http: reqwest::Client,
    /// May contain a password, which `Debug` masks.
    url: Url,
}

impl DiscoveryClient {
    /// Builds the client from `http`, adding a timeout and the node's DNS resolver.
    pub fn new(url: Url, http: ClientBuilder) -> reqwest::Result<Self> {
        let http = http.timeout(TIMEOUT).dns_resolver(Arc::new(NodeResolver));
        let http = http.redirect(reqwest::redirect::Policy::none()).build()?;
        Ok(Self { http, url })
    }

    /// Returns the current map. Errors are display text.
    pub async fn brokers(&self) -> Result<BrokerMap, String> {
        read_map(self.http.get(self.route("brokers"))).await
    }

    fn route(&self, name: &str) -> Url {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push(name);
        }
        url
    }

    /// Returns the host and port of the service.
    pub fn address(&self) -> Option<crate::PeerAddress> {
        let host = self.url.host_str()?;
        let port = self.url.port_or_known_default()?;
        format!("{host}:{port}").parse().ok()
    }
}

impl fmt::Debug for DiscoveryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&redact::masked_urls(self.url.as_str()))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Client {
    service: DiscoveryClient,
    me: BrokerEntry,
}

impl Client {
    pub(crate) fn new(service: DiscoveryClient, own: &Addresses) -> Self {
        let me = BrokerEntry {
            id: None,
            peer: own.peer.clone(),
            http: format!("http://{}", own.http),
        };
        Self { service, me }
    }

    /// Registers this member with the discovery service periodically, in case the service has lost its map of the
    /// nodes.
    ///
    /// Passes each returned map to `on_map`, because the service cannot push its map to a node that requires a login or
    /// TLS.
    pub(crate) async fn keep_registered(
        self,
        control: Control,
        id: NodeId,
        on_map: impl Fn(BrokerMap),
    ) {
        let mut has_failed = false;
        let mut jitter = Rng::new(OsEntropy.u64());
        loop {
            let registered = self.register(Some(id)).await;
            if let (Err(why), false) = (&registered, has_failed) {
                tracing::warn!(target: "node::discovery::client", discovery = %self, why, "not registered; the node runs on without");
            }
            has_failed = registered.map(&on_map).is_err();
            // Jitter, so that nodes that started together do not register together.
            let mean = registration_interval(control.view().nodes().count());
            tokio::time::sleep(mean.mul_f64(2.0 * jitter.fraction())).await;
        }
    }

    /// Registers the node, with its id if it has one, and returns the current map. Errors are display text.
    pub(crate) async fn register(&self, id: Option<NodeId>) -> Result<BrokerMap, String> {
        let me = BrokerEntry {
            id: id.map(|id| id.0),
            ..self.me.clone()
        };
        let url = self.service.route("register");
        read_map(self.service.http.post(url).json(&me)).await
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the discovery service {:?}", self.service)
    }
}

/// Returns a member's mean interval between registrations. It is chosen so that the discovery service receives two
/// registrations per second from a cluster of any size, and one per second from a single node.
fn registration_interval(members: usize) -> Duration {
    let members = u32::try_from(members).unwrap_or(u32::MAX);
    Duration::from_millis(500).saturating_mul(members.max(2))
}

async fn read_map(request: RequestBuilder) -> Result<BrokerMap, String> {
    let response = request.send().await.map_err(|error| root_cause(&error))?;
    let status = response.status();
    let body = body(response).await?;
    if !status.is_success() {
        let why = String::from_utf8_lossy(&body);
        return Err(format!("it answers {status}: {}", escaped(why.trim())));
    }
    serde_json::from_slice(&body)
        .map_err(|error| format!("its response is not a map of brokers: {error}"))
}

async fn body(mut response: reqwest::Response) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| root_cause(&error))? {
        if body.len() + chunk.len() > BROKER_MAP_BYTES_MAX {
            return Err("its answer is too large".to_owned());
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Returns the innermost error's text, because the outer errors only repeat the URL.
fn root_cause(error: &reqwest::Error) -> String {
    let mut reason: &dyn std::error::Error = error;
    while let Some(source) = reason.source() {
        reason = source;
    }
    reason.to_string()
}
