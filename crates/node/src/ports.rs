//! Where a node listens, and where it says that it is.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use catalog::Addresses;
use futures_util::future::join_all;
use tokio::net::{TcpListener, UdpSocket};
use tokio::time::timeout;

use crate::PeerAddress;
use crate::error::{Result, StartError};
use crate::listen::{BoundPort, is_not_local};
use crate::plan::{ClusterPlan, NodePlan};

/// A node that finds its cluster within this time does not listen for clients before its broker is open.
const QUIET: Duration = Duration::from_secs(3);

/// Open sockets, and the addresses to tell others.
#[derive(Debug)]
pub(crate) struct Ports {
    /// For clients.
    pub http: HttpPort,
    /// For calls of other nodes.
    pub peer: TcpListener,
    /// For gossip.
    pub gossip: UdpSocket,
    pub own: Own,
}

/// The port for clients.
#[derive(Debug)]
pub(crate) enum HttpPort {
    /// The system refuses connections, so that clients try another node instead of waiting.
    Bound(BoundPort),
    Listening(Vec<TcpListener>),
}

/// Where others find this node.
#[derive(Debug, Clone)]
pub struct Own {
    /// Where the HTTP door listens.
    pub http: SocketAddr,
    /// For other nodes.
    pub peer: PeerAddress,
    /// Where it listens for other nodes.
    pub listens: SocketAddr,
    /// As the catalog has it.
    pub addresses: Addresses,
}

impl Ports {
    /// Opens them all.
    ///
    /// # Errors
    /// When an address is in use or is none of this machine's, or a name cannot be resolved.
    pub(crate) async fn bind(plan: &NodePlan) -> Result<Self> {
        let http = BoundPort::bind("http", &plan.http).await?;
        let (peer, gossip) = bind_peer(&plan.cluster).await?;
        let listens = peer
            .local_addr()
            .map_err(StartError::during("read the address of the peer port"))?;
        let own = Own::of(plan, http.local, listens)?;
        Ok(Self {
            http: HttpPort::Bound(http),
            peer,
            gossip,
            own,
        })
    }
}

impl HttpPort {
    /// Waits for `ready`. When that takes long, clients are told what the node waits for.
    pub(crate) async fn until<T>(
        self,
        plan: &NodePlan,
        waits_for: impl Fn() -> String + Clone + Send + Sync + 'static,
        ready: impl Future<Output = T>,
    ) -> Result<(T, Self)> {
        let mut ready = std::pin::pin!(ready);
        if let Ok(done) = timeout(QUIET, &mut ready).await {
            return Ok((done, self));
        }
        let listeners = self.listen()?;
        let answer_on = |listener| {
            let (tls, origins) = (plan.access.tls.clone(), plan.origins.clone());
            door_http::serve_waiting(listener, tls, origins, waits_for.clone())
        };
        let done = tokio::select! {
            done = &mut ready => done,
            _ = join_all(listeners.iter().map(answer_on)) => ready.await,
        };
        Ok((done, Self::Listening(listeners)))
    }

    /// Listens, if it does not yet. Fails when another process has bound the same address and listened first.
    pub(crate) fn listen(self) -> Result<Vec<TcpListener>> {
        match self {
            Self::Bound(port) => port.listen(),
            Self::Listening(listeners) => Ok(listeners),
        }
    }
}

async fn bind_peer(plan: &ClusterPlan) -> Result<(TcpListener, UdpSocket)> {
    let mut addresses = plan.bind.resolve("peer-address").await?;
    let bound = match bind_peer_port(&addresses).await {
        Err(error) if plan.takes_any_port && error.kind() == ErrorKind::AddrInUse => {
            addresses.iter_mut().for_each(|address| address.set_port(0));
            bind_peer_port(&addresses).await
        }
        bound => bound,
    };
    bound.map_err(|error| plan.bind.bind_error("peer-address", error))
}

/// Binds the first local address: gossip identifies a node by one. Other nodes prefer IPv4 for a name, so this does too.
pub async fn bind_peer_port(addresses: &[SocketAddr]) -> io::Result<(TcpListener, UdpSocket)> {
    let has_ipv4 = addresses.iter().any(SocketAddr::is_ipv4);
    for address in addresses.iter().filter(|it| it.is_ipv4() == has_ipv4) {
        match peer::bind(*address).await {
            Err(error) if is_not_local(&error) => {}
            bound => return bound,
        }
    }
    Err(ErrorKind::AddrNotAvailable.into())
}

impl Own {
    fn of(plan: &NodePlan, http: SocketAddr, listens: SocketAddr) -> Result<Self> {
        let advertise = plan.cluster.advertise.as_deref();
        let host = advertise.or_else(|| plan.cluster.bind.name());
        let host = host.map_or_else(|| listens.ip().to_string(), str::to_owned);
        let own = PeerAddress::new(&host, listens.port());
        let own = own.ok_or_else(|| StartError::InvalidAdvertisedHost(host.clone()))?;
        let addresses = Addresses {
            peer: own.to_string(),
            http: match &plan.advertised_http {
                Some(advertised) => advertised.to_string(),
                None if http.ip().is_unspecified() => http_for_others(http, None, &host),
                // The name of the peer port may stand for another interface.
                None => http_for_others(http, plan.http.name(), advertise.unwrap_or_default()),
            },
        };
        Ok(Self {
            http,
            peer: own,
            listens,
            addresses,
        })
    }
}

/// Returns the address for clients. `name` is the host name in `--http`, and `advertised` the node's host, or empty.
/// A port that is bound to one address is announced under the node's host only if that is a name.
fn http_for_others(http: SocketAddr, name: Option<&str>, advertised: &str) -> String {
    let is_named = advertised.parse::<IpAddr>().is_err() && !http.ip().is_loopback();
    match (PeerAddress::new(advertised, http.port()), name) {
        (Some(address), _) if http.ip().is_unspecified() || is_named => address.to_string(),
        (_, Some(name)) => format!("{name}:{}", http.port()),
        (_, None) => http.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_told_where_the_door_is() {
        let cases = [
            ("127.0.0.1:7070", "127.0.0.1", "127.0.0.1:7070"),
            ("127.0.0.1:7070", "10.0.0.3", "127.0.0.1:7070"),
            ("0.0.0.0:7070", "10.0.0.3", "10.0.0.3:7070"),
            ("0.0.0.0:7070", "node-3.example", "node-3.example:7070"),
            ("10.0.0.3:7070", "node-3.example", "node-3.example:7070"),
            ("192.0.2.1:7070", "10.0.0.3", "192.0.2.1:7070"),
            ("[::]:7070", "2001:db8::1", "[2001:db8::1]:7070"),
        ];
        for (http, host, expected) in cases {
            let told = http_for_others(http.parse().unwrap(), None, host);
            assert_eq!(told, expected, "{http} {host}");
        }
        for (host, expected) in [("", "own:1"), ("10.0.0.3", "own:1"), ("public", "public:1")] {
            let told = http_for_others("10.0.0.3:1".parse().unwrap(), Some("own"), host);
            assert_eq!(told, expected, "{host}");
        }
    }
}
