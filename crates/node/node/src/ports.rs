//! Binds a node's ports, and derives the addresses that it advertises.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use catalog::Addresses;
use door_kafka::NotReadyService;
use tasks::join_all;
use tokio::net::{TcpListener, UdpSocket};
use tokio::time::timeout;

use crate::PeerAddress;
use crate::error::{Result, StartError};
use crate::extra_ports::{ExtraPorts, RequestedPort};
use crate::join::ClusterJoin;
use crate::listen::BoundPort;
use crate::plan::NodePlan;
use crate::port_plan::PortPlan;

/// Time for which a restarting member refuses client connections. After that, it accepts them and reports why it is not
/// ready.
const LISTEN_DELAY: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct NodePorts {
    pub http: HttpPort,
    /// The peer port for calls and for gossip. An edge node has none.
    pub peer: Option<(TcpListener, UdpSocket)>,
    pub own: NodeAddresses,
}

#[derive(Debug)]
pub(crate) enum HttpPort {
    /// Not listening yet. The kernel refuses connections, so clients try another node instead of waiting.
    Bound {
        http: BoundPort,
        peer_port: u16,
    },
    Listening(Vec<TcpListener>, ExtraPorts),
}

#[derive(Debug, Clone)]
pub struct NodeAddresses {
    pub http: SocketAddr,
    pub peer: PeerAddress,
    pub peer_bind: SocketAddr,
    /// Both advertised addresses, as they are registered in the catalog.
    pub addresses: Addresses,
}

impl NodePorts {
    /// Binds all ports. Fails if an address is in use, is not local, or cannot be resolved.
    pub(crate) async fn bind(plan: &NodePlan) -> Result<Self> {
        let ports = PortPlan::resolve(plan).await?;
        let http = ports.bind_http()?;
        let (peer, gossip) = ports.bind_peer().await?;
        let peer_bind = peer
            .local_addr()
            .map_err(StartError::during("read the address of the peer port"))?;
        let own = NodeAddresses::of(plan, http.local, peer_bind)?;
        Ok(Self {
            http: HttpPort::Bound {
                http,
                peer_port: peer_bind.port(),
            },
            peer: (!plan.cluster.is_edge).then_some((peer, gossip)),
            own,
        })
    }
}

impl HttpPort {
    /// Waits for `ready`. If the wait is long, or depends on peers that may never have started, starts listening and
    /// reports to clients what `join` is waiting for.
    pub(crate) async fn until(
        self,
        plan: &NodePlan,
        join: &ClusterJoin,
        own: &NodeAddresses,
        ready: impl Future<Output = Result>,
    ) -> Result<Self> {
        let mut ready = std::pin::pin!(ready);
        if !join.seeks_first_peers()
            && let Ok(done) = timeout(LISTEN_DELAY, &mut ready).await
        {
            return done.map(|()| self);
        }

        let (main, extra) = self.listen(plan).await?;
        let origins = plan.origins.clone();
        let waits_for = join.waits_for();
        let http = door_http::waiting_handler(origins, plan.serves_console, waits_for.clone());
        let handler = door_grpc::waiting_handler(waits_for, http);

        // An HTTP or MQTT connection is closed after one request. Only Kafka connections could outlive the wait, so
        // they are closed when the node starts to serve clients.
        let waiting = Arc::new(NotReadyService::new(door_kafka_admin::APIS));
        let answer_on = |port| {
            let transport = plan.transport_options(own.peer_bind);
            let handler = Arc::clone(&handler);
            let mqtt = Arc::new(door_mqtt::NotReadyService);
            door_http::serve_short_requests(port, transport, handler, Arc::clone(&waiting), mqtt)
        };

        let sockets = main.iter().chain(extra.sockets());
        let done = tokio::select! {
            done = &mut ready => done,
            _ = join_all(sockets.map(answer_on)) => ready.await,
        };
        waiting.close();
        done.map(|()| Self::Listening(main, extra))
    }

    /// Starts listening on the client port and the extra ports, unless already listening. Fails if another process
    /// bound the same address and listened first.
    pub(crate) async fn listen(self, plan: &NodePlan) -> Result<(Vec<TcpListener>, ExtraPorts)> {
        match self {
            Self::Bound { http, peer_port } => {
                let own = [http.local.port(), peer_port];
                let main = http.listen()?;
                let extra = ExtraPorts::open(RequestedPort::all(plan), own).await;
                for warning in extra.summary().warnings {
                    tracing::warn!("{warning}");
                }
                Ok((main, extra))
            }
            Self::Listening(main, extra) => Ok((main, extra)),
        }
    }
}

impl NodeAddresses {
    fn of(plan: &NodePlan, http: SocketAddr, peer_bind: SocketAddr) -> Result<Self> {
        let advertise = plan.cluster.advertise.as_deref();
        let host = advertise.or_else(|| plan.cluster.bind.name());
        let host = host.map_or_else(|| peer_bind.ip().to_string(), str::to_owned);
        let own = PeerAddress::new(&host, peer_bind.port());
        let own = own.ok_or_else(|| StartError::InvalidAdvertisedHost(host.clone()))?;
        let addresses = Addresses {
            peer: own.to_string(),
            http: match &plan.advertised_http {
                Some(advertised) => advertised.to_string(),
                None if http.ip().is_unspecified() => http_for_others(http, None, &host),
                // Do not use the peer port's host name: it may belong to another interface.
                None => http_for_others(http, plan.http.name(), advertise.unwrap_or_default()),
            },
        };
        Ok(Self {
            http,
            peer: own,
            peer_bind,
            addresses,
        })
    }
}

/// Returns the client address to advertise. `name` is the host name in `--http`, and `advertised` is the node's
/// advertised host, or empty. If the port is bound to a single IP address, `advertised` is used only if it is a host
/// name rather than an IP address.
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
    fn the_advertised_client_address_is_reachable() {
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
            let advertised = http_for_others(http.parse().unwrap(), None, host);
            assert_eq!(advertised, expected, "{http} {host}");
        }
        for (host, expected) in [("", "own:1"), ("10.0.0.3", "own:1"), ("public", "public:1")] {
            let advertised = http_for_others("10.0.0.3:1".parse().unwrap(), Some("own"), host);
            assert_eq!(advertised, expected, "{host}");
        }
    }
}
