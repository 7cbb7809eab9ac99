//! [`Peers`], the entry point for calling other nodes and serving their calls.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::PeerIdentity;
use model::{NodeId, limits};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::callbacks::{self, CallbackConnections, CallbackState};
use crate::error::{CallError, SentFlag, StartError};
use crate::handshake::Session;
use crate::incoming::{self, Server};
use crate::link_meter::{LinkMeter, LinkSpeed};
use crate::outgoing::OutgoingLinks;
use crate::sources::{KnownSources, SourceAddress};
use crate::{AdmissionPolicy, CallHandler, PeerSecurity, Release, Service, ServiceLane};

#[derive(Debug, Clone)]
pub struct PeerOptions {
    pub security: PeerSecurity,
    /// Seeds the reconnect jitter. Should differ between nodes.
    pub seed: u64,
    pub timings: PeerTimings,
}

impl PeerOptions {
    pub fn new(security: PeerSecurity, seed: u64) -> Self {
        Self {
            security,
            seed,
            timings: PeerTimings::default(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTimings {
    pub connect: Duration,
    /// The handshake timeout, including TLS. This setting is capped at [`limits::PEER_HANDSHAKE_TIMEOUT`], but known
    /// nodes and high-latency links get extra time.
    pub handshake: Duration,
    pub ping: Duration,
    /// A connection is considered dead after this long without activity from the peer.
    pub silence: Duration,
    /// The idle time after which a hub pings an edge node. Together with `silence`, it bounds the time to detect a
    /// broken link.
    pub callback_keep_alive: Duration,
    /// The idle time after which an edge node pings on its connections other than the callback connection, so that a
    /// NAT router keeps them open.
    pub edge_keep_alive: Duration,
    /// A connection is closed after this long without calls.
    pub idle: Duration,
    /// The delay after the first failed connection attempt. Doubles with each further failure.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
}

impl Default for PeerTimings {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(3),
            handshake: limits::PEER_HANDSHAKE_TIMEOUT,
            ping: Duration::from_secs(2),
            silence: Duration::from_secs(10),
            callback_keep_alive: Duration::from_secs(14),
            edge_keep_alive: Duration::from_secs(60),
            idle: Duration::from_secs(300),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Target {
    /// `host:port`.
    pub address: String,
    /// The node that must be at the address. `None` accepts any admitted process.
    pub expect: Option<NodeId>,
}

impl Target {
    pub fn node(id: NodeId, address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            expect: Some(id),
        }
    }

    pub fn anybody(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            expect: None,
        }
    }
}

/// A node's connections. Clones share them, and dropping the last clone closes them.
#[derive(Clone)]
pub struct Peers(Arc<Inner>);

struct Inner {
    outgoing: OutgoingLinks,
    shared: Arc<PeerContext>,
    server: Mutex<Option<RunningServer>>,
}

struct RunningServer {
    closing: watch::Sender<bool>,
    server: Arc<Server>,
    /// Accepts connections, except on an edge node.
    task: Option<JoinHandle<()>>,
}

pub(crate) struct PeerContext {
    pub(crate) security: PeerSecurity,
    pub(crate) timings: PeerTimings,
    pub(crate) admission: Arc<dyn AdmissionPolicy>,
    pub(crate) known_sources: KnownSources,
    pub(crate) callbacks: CallbackConnections,
    releases: Mutex<SortedMap<NodeId, Release>>,
    link_meters: Mutex<SortedMap<NodeId, Arc<LinkMeter>>>,
    own_ip: Mutex<Option<IpAddr>>,
}

impl PeerContext {
    pub(crate) fn record_local_ip(&self, address: IpAddr) {
        if !address.is_loopback() {
            *self.own_ip.lock() = Some(address.to_canonical());
        }
    }

    /// Returns the speed and round-trip measurements for a node. A peer without a node id gets new ones, which are not
    /// stored.
    pub(crate) fn link_meter(&self, node: Option<NodeId>) -> Arc<LinkMeter> {
        let shared = |id| Arc::clone(self.link_meters.lock().entry(id).or_default());
        node.map(shared).unwrap_or_default()
    }

    pub(crate) fn record_handshake(&self, session: &Session, address: IpAddr) {
        let Some(id) = session.they.id else { return };
        self.known_sources.add(SourceAddress::of(address));
        self.link_meter(Some(id)).on_handshake(session);
        self.releases.lock().insert(id, session.release.clone());
    }
}

impl Peers {
    /// Creates the client side. Call [`Self::serve`] to accept calls too.
    pub fn new(options: PeerOptions, admission: Arc<dyn AdmissionPolicy>) -> Self {
        let handshake = options.timings.handshake;
        let timings = PeerTimings {
            handshake: handshake.min(limits::PEER_HANDSHAKE_TIMEOUT),
            ..options.timings
        };
        let shared = Arc::new(PeerContext {
            security: options.security,
            timings,
            admission,
            known_sources: KnownSources::default(),
            callbacks: CallbackConnections::default(),
            releases: Mutex::default(),
            link_meters: Mutex::default(),
            own_ip: Mutex::default(),
        });
        Self(Arc::new(Inner {
            outgoing: OutgoingLinks::new(Arc::clone(&shared), options.seed),
            shared,
            server: Mutex::new(None),
        }))
    }

    /// Starts accepting calls. Calling it again replaces the listener and closes its connections.
    ///
    /// # Errors
    /// Fails for a non-loopback address without TLS, unless the [`PeerSecurity`] allows plaintext.
    pub fn serve(
        &self,
        listener: TcpListener,
        services: Arc<dyn CallHandler>,
    ) -> Result<SocketAddr, StartError> {
        let address = listener.local_addr()?;
        if !self.0.shared.security.allows(address.ip()) {
            return Err(StartError::PlainBeyondLoopback(address));
        }
        self.start_server(Some(listener), services);
        Ok(address)
    }

    /// Lets an edge node serve calls without a listener. The calls arrive over the connections that
    /// [`Self::serve_callbacks`] opens.
    pub fn serve_without_port(&self, services: Arc<dyn CallHandler>) {
        self.start_server(None, services);
    }

    fn start_server(&self, listener: Option<TcpListener>, services: Arc<dyn CallHandler>) {
        let (closing, is_closing) = watch::channel(false);
        let server = Server::new(Arc::clone(&self.0.shared), services, is_closing);
        let task = listener.map(|it| tasks::spawn(incoming::listen(it, Arc::clone(&server))));
        *self.0.server.lock() = Some(RunningServer {
            closing,
            server,
            task,
        });
    }

    /// Connects this edge node to a hub, calls `on_open`, and serves the hub's calls. Returns why the connection ended.
    ///
    /// # Errors
    /// Fails if the connection cannot be opened, or this node serves no calls.
    pub async fn serve_callbacks(
        &self,
        hub: NodeId,
        address: &str,
        on_open: impl FnOnce(),
    ) -> Result<String, CallError> {
        let server = self
            .0
            .server
            .lock()
            .as_ref()
            .map(|it| Arc::clone(&it.server));
        let server = server.ok_or(CallError::Closed)?;
        callbacks::serve(&self.0.shared, &server, hub, address, on_open).await
    }

    /// Ends this edge node's callback connection to a hub.
    pub fn close_callback(&self, hub: NodeId) {
        self.0.shared.callbacks.close(hub);
    }

    /// Returns the state of the callback connection to or from a node, or `None` if none has been tried.
    pub fn callback(&self, node: NodeId) -> Option<CallbackState> {
        self.0.shared.callbacks.state(node)
    }

    /// Returns the time since the last activity on an edge node's callback connection, if it is open.
    pub fn callback_silence(&self, edge: NodeId) -> Option<Duration> {
        Some(self.0.shared.callbacks.connection(edge)?.silence())
    }

    /// Calls an edge node like [`Self::call`], over the callback connection that the edge node has opened. Fails at
    /// once if there is no such connection.
    pub async fn call_back(
        &self,
        edge: NodeId,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        callbacks::call(&self.0.shared, edge, service, body, deadline).await
    }

    /// Returns the minimum round-trip time to a node since it last connected.
    pub fn least_round_trip(&self, node: NodeId) -> Option<Duration> {
        self.0.shared.link_meter(Some(node)).round_trip()
    }

    /// Calls a service on another node and waits for the response.
    ///
    /// Connects if necessary; concurrent callers share one attempt. A request that may have arrived is never resent.
    /// Dropping the future cancels the call on the peer too.
    ///
    /// Time that the request or the response spends on a slow link does not count towards `deadline`, unless the
    /// service is [`Service::Ping`].
    ///
    /// # Errors
    /// [`CallError::delivery`] says whether the request may have had an effect.
    pub async fn call(
        &self,
        to: &Target,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let on = ServiceLane::from(service);
        self.call_on(to, on, body, deadline, &SentFlag::default())
            .await
    }

    /// Works like [`Self::call`], but uses the [`crate::Lane`] that `on` names, and records in `dispatch` whether the
    /// request may have been sent.
    pub async fn call_on(
        &self,
        to: &Target,
        on: ServiceLane,
        body: Bytes,
        deadline: Duration,
        dispatch: &SentFlag,
    ) -> Result<Bytes, CallError> {
        let deadline = Instant::now() + deadline;
        self.0
            .outgoing
            .call(to, on.lane, on.service, body, deadline, dispatch)
            .await
    }

    /// Connects if necessary, and returns the identity that the peer presented in the handshake.
    pub async fn who(&self, to: &Target, deadline: Duration) -> Result<PeerIdentity, CallError> {
        let deadline = Instant::now() + deadline;
        self.0.outgoing.who(to, deadline).await
    }

    /// Returns the smoothed round-trip time of each open control connection.
    pub fn round_trips(&self) -> Vec<(Target, Duration)> {
        self.0.outgoing.round_trips()
    }

    /// Returns the minimum recent round-trip time to `address`, if a connection is open.
    pub fn distance(&self, address: &str) -> Option<Duration> {
        self.0.outgoing.distance(address)
    }

    pub fn link_speed(&self, node: NodeId) -> LinkSpeed {
        self.0.shared.link_meter(Some(node)).speed()
    }

    /// Returns the time since the last activity on any open connection to this address.
    pub fn silence(&self, address: &str) -> Option<Duration> {
        self.0.outgoing.silence(address)
    }

    /// Discards the connections to this address. Each closes when its last call ends.
    pub fn disconnect(&self, address: &str) {
        self.0.outgoing.disconnect(address);
    }

    /// Returns the local IP address of the latest non-loopback outgoing connection.
    pub fn own_ip(&self) -> Option<IpAddr> {
        *self.0.shared.own_ip.lock()
    }

    /// Returns the release that `node` reported in its last handshake.
    pub fn release(&self, node: NodeId) -> Option<Release> {
        self.0.shared.releases.lock().get(&node).cloned()
    }

    /// Shuts down: rejects new calls in both directions, waits up to `grace` for running handlers, then closes all
    /// connections.
    pub async fn close(&self, grace: Duration) {
        self.0.outgoing.close();
        let server = self.0.server.lock().take();
        let Some(mut server) = server else { return };
        let _no_receivers = server.closing.send(true);
        if let Some(task) = &mut server.task
            && timeout(grace, task).await.is_err()
        {
            let millis = grace.as_millis();
            tracing::warn!(
                "aborted calls from other nodes that were still running after {millis} ms"
            );
        }
    }
}

impl Drop for RunningServer {
    fn drop(&mut self) {
        self.task.iter().for_each(JoinHandle::abort);
    }
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peers")
            .field("security", &self.0.shared.security)
            .finish_non_exhaustive()
    }
}
