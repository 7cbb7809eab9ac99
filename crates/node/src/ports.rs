//! Where a node listens, and where it says that it is.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use catalog::Addresses;
use terminal::exit::{Exit, Failure, Outcome};
use tokio::net::{TcpListener, TcpSocket, UdpSocket};
use tokio::time::timeout;

use crate::join::PeerAddress;
use crate::plan::{ClusterPlan, NodePlan};

/// Connections that may wait to be accepted.
const BACKLOG: u32 = 1024;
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
    Bound(TcpSocket, SocketAddr),
    Listening(TcpListener),
}

/// Where others find this node.
#[derive(Debug, Clone)]
pub(crate) struct Own {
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
    /// When an address is in use, or is none of this machine's.
    pub(crate) async fn bind(plan: &NodePlan) -> Outcome<Self> {
        let http = take(plan.http).map_err(|error| taken("http", plan.http, &error))?;
        let (peer, gossip) = bind_peer(&plan.cluster).await?;
        let own = Own::of(plan, http.local_addr()?, peer.local_addr()?)?;
        Ok(Self {
            http: HttpPort::Bound(http, own.http),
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
    ) -> Outcome<(T, Self)> {
        let mut ready = std::pin::pin!(ready);
        if let Ok(done) = timeout(QUIET, &mut ready).await {
            return Ok((done, self));
        }
        let listener = self.listen()?;
        let (tls, origins) = (plan.access.tls.clone(), plan.origins.clone());
        let done = tokio::select! {
            done = &mut ready => done,
            () = door_http::serve_waiting(&listener, tls, origins, waits_for) => ready.await,
        };
        Ok((done, Self::Listening(listener)))
    }

    /// Listens, if it does not yet. Fails when another process has bound the same address and listened first.
    pub(crate) fn listen(self) -> Outcome<TcpListener> {
        match self {
            Self::Bound(socket, address) => socket
                .listen(BACKLOG)
                .map_err(|error| taken("http", address, &error)),
            Self::Listening(listener) => Ok(listener),
        }
    }
}

/// An address of this machine that nobody listens on.
fn take(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Or a node could not come back while connections of its last run are closing.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

async fn bind_peer(plan: &ClusterPlan) -> Outcome<(TcpListener, UdpSocket)> {
    match peer::bind(plan.bind).await {
        Err(error) if plan.takes_any_port && error.kind() == ErrorKind::AddrInUse => {
            let any = SocketAddr::new(plan.bind.ip(), 0);
            let bound = peer::bind(any).await;
            bound.map_err(|error| taken("peer-address", any, &error))
        }
        bound => bound.map_err(|error| taken("peer-address", plan.bind, &error)),
    }
}

fn taken(option: &str, address: SocketAddr, error: &io::Error) -> Failure {
    let (ip, port) = (address.ip(), address.port());
    match error.kind() {
        ErrorKind::AddrInUse => Failure::new(
            Exit::Refused,
            format!(
                "{address} is in use: stop what listens there, or choose another port, as in --{option} {}",
                SocketAddr::new(ip, port.checked_add(10).unwrap_or(0))
            ),
        ),
        ErrorKind::AddrNotAvailable => Failure::config(format!(
            "--{option} {address}: {ip} is no address of this machine; {} means all that it has",
            SocketAddr::new(every(ip), port)
        )),
        ErrorKind::PermissionDenied => Failure::config(format!(
            "--{option} {address}: this user may not listen on port {port}; choose one from 1024 on"
        )),
        _ => Failure::config(format!("--{option} {address}: {error}")),
    }
}

/// The address that stands for all of its kind.
const fn every(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    }
}

impl Own {
    fn of(plan: &NodePlan, http: SocketAddr, listens: SocketAddr) -> Outcome<Self> {
        let host = plan.cluster.advertise.clone();
        let host = host.unwrap_or_else(|| listens.ip().to_string());
        let own = PeerAddress::new(&host, listens.port());
        let own =
            own.ok_or_else(|| Failure::config(format!("advertise '{host}': it is no host")))?;
        let addresses = Addresses {
            peer: own.to_string(),
            http: match &plan.advertised_http {
                Some(advertised) => advertised.to_string(),
                None => http_for_others(http, &host),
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

/// A door that listens on one address is there and nowhere else; one that listens on all is where the
/// node is.
fn http_for_others(http: SocketAddr, host: &str) -> String {
    let is_here_only = !http.ip().is_unspecified();
    let is_named = host.parse::<IpAddr>().is_err() && !http.ip().is_loopback();
    match PeerAddress::new(host, http.port()) {
        Some(named) if !is_here_only || is_named => named.to_string(),
        _ => http.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_that_is_taken_is_not_listened_on_yet() {
        let socket = take("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        let early = tokio::net::TcpStream::connect(address).await;
        assert_eq!(early.unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let waits_too = take(address).unwrap();
        let listener = HttpPort::Bound(socket, address).listen().unwrap();
        tokio::net::TcpStream::connect(address).await.unwrap();
        let late = HttpPort::Bound(waits_too, address).listen().unwrap_err();
        assert_eq!(late.exit, Exit::Refused);
        assert_eq!(take(address).unwrap_err().kind(), ErrorKind::AddrInUse);
        drop(listener);
    }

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
            let told = http_for_others(http.parse().unwrap(), host);
            assert_eq!(told, expected, "{http} {host}");
        }
    }
}
