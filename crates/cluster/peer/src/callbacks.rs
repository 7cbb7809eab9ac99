//! Callback connections, over which a hub calls an edge node.
//!
//! An edge node accepts no connections, so it keeps one callback connection open to each hub. A hub is any node that is
//! not an edge node. Both ends treat an open connection as proof that the other node is reachable.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::NodeId;
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::{CallError, SentFlag};
use crate::handshake::Session;
use crate::incoming::{self, Server};
use crate::outgoing::{self, Connection};
use crate::peers::PeerContext;
use crate::transport::Transport;
use crate::{Lane, Service, Target};

/// The state of the callback connection to or from one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallbackState {
    pub is_open: bool,
    /// The time at which `is_open` last changed, or at which the first attempt failed.
    pub since: Instant,
    /// The number of connections so far.
    pub count: u64,
    /// On an edge node, the address at which the open connection has reached the hub.
    pub address: Option<String>,
}

#[derive(Default)]
pub(crate) struct CallbackConnections(Mutex<SortedMap<NodeId, Entry>>);

struct Entry {
    state: CallbackState,
    /// The open connection, on a hub.
    connection: Option<Arc<Connection>>,
    /// On an edge node, the signal that closes the most recent callback connection.
    close: Arc<Notify>,
}

/// A guard that marks its callback connection as closed when it is dropped, unless a later connection has replaced that
/// one.
struct CallbackGuard<'a> {
    callbacks: &'a CallbackConnections,
    node: NodeId,
    count: u64,
    close: Arc<Notify>,
}

impl CallbackConnections {
    pub(crate) fn state(&self, node: NodeId) -> Option<CallbackState> {
        Some(self.0.lock().get(&node)?.state.clone())
    }

    pub(crate) fn close(&self, node: NodeId) {
        if let Some(entry) = self.0.lock().get(&node) {
            entry.close.notify_one();
        }
    }

    pub(crate) fn connection(&self, node: NodeId) -> Option<Arc<Connection>> {
        self.0.lock().get(&node)?.connection.clone()
    }

    fn open(
        &self,
        node: NodeId,
        address: Option<String>,
        connection: Option<Arc<Connection>>,
    ) -> CallbackGuard<'_> {
        let mut entries = self.0.lock();
        let count = entries.get(&node).map_or(0, |it| it.state.count) + 1;
        let close = Arc::new(Notify::new());
        let entry = Entry {
            state: CallbackState {
                is_open: true,
                since: Instant::now(),
                count,
                address,
            },
            connection,
            close: Arc::clone(&close),
        };
        entries.insert(node, entry);
        CallbackGuard {
            callbacks: self,
            node,
            count,
            close,
        }
    }
}

impl Entry {
    fn closed(count: u64) -> Self {
        Self {
            state: CallbackState {
                is_open: false,
                since: Instant::now(),
                count,
                address: None,
            },
            connection: None,
            close: Arc::default(),
        }
    }
}

impl Drop for CallbackGuard<'_> {
    fn drop(&mut self) {
        let mut entries = self.callbacks.0.lock();
        if let Some(entry) = entries
            .get_mut(&self.node)
            .filter(|it| it.state.count == self.count)
        {
            *entry = Entry::closed(self.count);
        }
    }
}

/// Calls an edge node. Fails at once if it is not connected.
pub(crate) async fn call(
    shared: &PeerContext,
    node: NodeId,
    service: Service,
    body: Bytes,
    timeout: Duration,
) -> Result<Bytes, CallError> {
    outgoing::check_size(&body)?;
    let connection = shared.callbacks.connection(node);
    let connection = connection.filter(|it| shared.admission.admit(it.they()).is_ok());
    let connection = connection.ok_or_else(|| CallError::Unreachable {
        address: format!("edge node {node}"),
        reason: "it is not connected to this node".to_owned(),
    })?;
    let deadline = Instant::now() + timeout;
    let dispatch = SentFlag::default();
    connection.call(service, body, deadline, &dispatch).await
}

/// Makes a connection from an edge node available for calls, until it closes.
pub(crate) async fn accept(shared: &PeerContext, session: Session, transport: Transport) {
    let Some(node) = session.they.id.filter(|_| session.they.is_edge()) else {
        return;
    };
    // A different boot id means a restart, or a second process on a copy of the data directory. Keep the old connection
    // if it still answers a ping. Otherwise the copy could displace the original, and register in its place.
    let other_boot = shared.callbacks.connection(node);
    if other_boot.is_some_and(|it| it.they().boot != session.they.boot) {
        let ping = call(
            shared,
            node,
            Service::Ping,
            Bytes::new(),
            shared.timings.silence,
        );
        if ping.await.is_ok() {
            tracing::debug!(%node, "closed a callback connection: another process of the node is connected");
            return;
        }
    }
    let connection = Connection::start(shared, session, transport);
    let closed = connection.closed();
    let _open = shared.callbacks.open(node, None, Some(connection));
    closed.await;
}

/// Connects to a hub, and serves the hub's calls until the connection closes. Returns the reason why it closed.
pub(crate) async fn serve(
    shared: &PeerContext,
    server: &Server,
    hub: NodeId,
    address: &str,
    on_open: impl FnOnce(),
) -> Result<String, CallError> {
    let dialled = outgoing::dial(shared, &Target::node(hub, address), Lane::Callback).await;
    let (session, transport) = dialled.inspect_err(|_| {
        let mut entries = shared.callbacks.0.lock();
        entries.entry(hub).or_insert_with(|| Entry::closed(0));
    })?;
    let open = shared.callbacks.open(hub, Some(address.to_owned()), None);
    on_open();
    tokio::select! {
        end = incoming::Connection::serve(server, session, transport) => Ok(end),
        () = open.close.notified() => Ok("a call to it got no answer".to_owned()),
    }
}
