//! What clients are told while a node waits for others before it has a cluster.

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use door_http::Origin;
use terminal::exit::Outcome;
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::timeout;

use super::ports;

/// A node that has its cluster sooner opens its door once: until then clients are turned away by the system, and try
/// another node.
const QUIET: Duration = Duration::from_secs(3);

/// Where clients will be answered.
#[derive(Debug)]
pub(super) enum Door {
    Closed(TcpSocket),
    Open(TcpListener),
}

impl Door {
    /// Waits for something. When that takes long, clients are told for what.
    ///
    /// # Errors
    /// When another process that waits too listens at the same address.
    pub(super) async fn until<T>(
        self,
        address: SocketAddr,
        origins: Vec<Origin>,
        waits_for: impl Fn() -> String + Clone + Send + Sync + 'static,
        ready: impl Future<Output = T>,
    ) -> Outcome<(T, Self)> {
        let mut ready = std::pin::pin!(ready);
        if let Ok(done) = timeout(QUIET, &mut ready).await {
            return Ok((done, self));
        }
        let listener = self.listen(address)?;
        let done = tokio::select! {
            done = &mut ready => done,
            () = door_http::serve_waiting(&listener, origins, waits_for) => ready.await,
        };
        Ok((done, Self::Open(listener)))
    }

    /// Listens, if it does not yet.
    ///
    /// # Errors
    /// See [`ports::listen`].
    pub(super) fn listen(self, address: SocketAddr) -> Outcome<TcpListener> {
        match self {
            Self::Closed(socket) => ports::listen(socket, address),
            Self::Open(listener) => Ok(listener),
        }
    }
}
