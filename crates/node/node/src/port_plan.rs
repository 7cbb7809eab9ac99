//! Resolves the addresses that a node listens on, and checks them against each other before any is bound.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpListener, UdpSocket};
use tokio::time::timeout;

use crate::error::{Result, StartError};
use crate::listen::{BoundPort, is_not_local, wildcard};
use crate::plan::{BindSource, ClusterPlan, NodePlan};
use crate::{ListenAddress, PeerAddress};

/// Time that startup waits to learn the address family of the advertised name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// The distance between the default ports, 7070 and 7946.
const PEER_PORT_OFFSET: u16 = 876;

/// Returns the preferred peer port for a node with this client port, or 0 to use any free port.
pub fn peer_port_for(client_port: u16) -> u16 {
    let port = client_port.checked_add(PEER_PORT_OFFSET);
    port.filter(|_| client_port != 0).unwrap_or(0)
}

#[derive(Debug)]
pub(crate) struct PortPlan<'a> {
    node: &'a NodePlan,
    http: Vec<SocketAddr>,
    /// The address of the peer port. There is only one, because gossip identifies a node by a single address.
    pub peer: SocketAddr,
    /// True if the peer port is not configured, so that a free port may be used instead.
    may_change_port: bool,
}

impl<'a> PortPlan<'a> {
    pub(crate) async fn resolve(node: &'a NodePlan) -> Result<Self> {
        let cluster = &node.cluster;
        let mut plan = Self {
            node,
            http: node.http.resolve("http").await?,
            peer: peer_address(cluster).await?,
            may_change_port: cluster.bind_source == BindSource::Default,
        };
        if plan.http.iter().any(|http| overlap(*http, plan.peer)) {
            plan.yield_to_clients()?;
        }
        if cluster.directory.is_none() && !plan.peer.ip().to_canonical().is_loopback() {
            return Err(StartError::UnprotectedPeerPort(describe_peer_port(cluster)));
        }
        plan.check_discovery()?;
        plan.check_other_entries()?;
        Ok(plan)
    }

    pub(crate) fn bind_http(&self) -> Result<BoundPort> {
        BoundPort::bind_resolved("http", &self.node.http, &self.http)
    }

    /// Binds the peer port for TCP and UDP.
    pub(crate) async fn bind_peer(&self) -> Result<(TcpListener, UdpSocket)> {
        let cluster = &self.node.cluster;
        let bound = match peer::bind(self.peer).await {
            Err(error) if self.may_change_port && error.kind() == ErrorKind::AddrInUse => {
                peer::bind(SocketAddr::new(self.peer.ip(), 0)).await
            }
            bound => bound,
        };
        bound.map_err(|error| peer_port_error(cluster, error))
    }

    /// Moves the peer port, which collides with the client port. Nodes whose peer list names the client port look up
    /// the new peer port through it.
    ///
    /// Fails instead if `--peer-address` has set the peer port, or if only loopback addresses could reach the client
    /// port for that lookup.
    fn yield_to_clients(&mut self) -> Result {
        let http = &self.node.http;
        let is_loopback = |it: &SocketAddr| it.ip().to_canonical().is_loopback();
        let is_hidden = self.http.iter().all(is_loopback) && !is_loopback(&self.peer);
        let advice = match self.node.cluster.bind_source {
            BindSource::PeerAddress => {
                let other = http.with_port(http.port().checked_add(1000).unwrap_or(0));
                format!(
                    "that one is for other nodes, so give clients their own, as in --http {other}"
                )
            }
            _ if is_hidden => {
                "to let the other nodes reach this port, add --host 0.0.0.0".to_owned()
            }
            _ => {
                self.peer.set_port(peer_port_for(self.peer.port()));
                self.may_change_port = true;
                return Ok(());
            }
        };
        Err(StartError::SamePort {
            one: describe_peer_port(&self.node.cluster),
            other: format!("the client address {http}"),
            advice,
        })
    }

    /// Fails if the peers file lists this node's client address as the address of another node. This node would then
    /// mistake itself for that node.
    fn check_other_entries(&self) -> Result {
        let Some(entry) = &self.node.cluster.entry else {
            return Ok(());
        };
        let is_http = |local| self.http.iter().any(|http| overlap(*http, local));
        let mut others = entry.others.iter();
        match others.find(|(_, it)| on_this_machine(it).is_some_and(is_http)) {
            None => Ok(()),
            Some((name, address)) => Err(StartError::SamePort {
                one: format!(
                    "the address {address} of '{name}' in {}",
                    entry.file.display()
                ),
                other: format!("the client address {}", self.node.http),
                advice: format!("give '{}' another --port", entry.name),
            }),
        }
    }

    /// Fails if the address of the discovery service is one of the node's own addresses, because the node could never
    /// reach the service there.
    fn check_discovery(&self) -> Result {
        let cluster = &self.node.cluster;
        let Some(service) = cluster.discovery.as_ref().and_then(|it| it.address()) else {
            return Ok(());
        };
        let other = match on_this_machine(&service) {
            Some(local) if self.http.iter().any(|http| overlap(*http, local)) => {
                format!("--http {}", self.node.http)
            }
            Some(local)
                if overlap(self.peer, local) && cluster.bind_source != BindSource::Default =>
            {
                describe_peer_port(cluster)
            }
            _ => return Ok(()),
        };
        Err(StartError::SamePort {
            one: format!("--discovery {service}"),
            other,
            advice: "`hark discovery` is another process, and needs a port of its own".to_owned(),
        })
    }
}

/// Returns the first local address of the peer port. Prefers IPv4, as peers do when they resolve a name.
async fn peer_address(plan: &ClusterPlan) -> Result<SocketAddr> {
    let found = plan.bind.resolve("peer-address").await?;
    let has_ipv4 = found.iter().any(SocketAddr::is_ipv4);
    let mut family = found.iter().copied().filter(|it| it.is_ipv4() == has_ipv4);
    let local = family.find(|it| is_local(*it));
    let is_derived = matches!(
        plan.bind_source,
        BindSource::PeersFile | BindSource::Advertise
    );
    match (local, &plan.bind) {
        (Some(any), _) if is_derived && any.ip().is_unspecified() && is_ipv6_name(plan).await => {
            Ok((Ipv6Addr::UNSPECIFIED, any.port()).into())
        }
        (Some(local), _) => Ok(local),
        // A cloud machine's public address is not on any local interface: the provider translates it to a private
        // address.
        (None, ListenAddress::Ip(public)) if is_derived => {
            tracing::info!(address = %public, "the peer address is on no interface of this machine; listening on all of them");
            Ok(wildcard(*public))
        }
        (None, _) => Err(peer_port_error(plan, ErrorKind::AddrNotAvailable.into())),
    }
}

/// Returns true if the advertised host has only IPv6 addresses.
async fn is_ipv6_name(plan: &ClusterPlan) -> bool {
    let host = plan.advertise.as_deref();
    let Some(name) = host.and_then(|host| PeerAddress::new(host, plan.bind.port())) else {
        return false;
    };
    let found = timeout(LOOKUP_TIMEOUT, peer::names::look_up(&name.to_string())).await;
    let found = found.ok().and_then(Result::ok).unwrap_or_default();
    !found.is_empty() && found.iter().all(SocketAddr::is_ipv6)
}

/// Returns the address if it is known to belong to this machine without a DNS lookup.
fn on_this_machine(address: &PeerAddress) -> Option<SocketAddr> {
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, address.port()));
    let local = address.literal().filter(|it| is_local(*it));
    local.or_else(|| address.is_loopback().then_some(loopback))
}

pub(crate) fn is_local(mut address: SocketAddr) -> bool {
    address.set_port(0);
    !std::net::UdpSocket::bind(address).is_err_and(|error| is_not_local(&error))
}

/// Returns true if two listeners would compete for connections. `[::]` also accepts IPv4.
fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let covers = |wide: SocketAddr, narrow: SocketAddr| {
        let wide = wide.ip().to_canonical();
        let narrow = narrow.ip().to_canonical();
        wide == narrow || wide.is_unspecified() && (wide.is_ipv6() || narrow.is_ipv4())
    };
    one.port() != 0 && one.port() == other.port() && (covers(one, other) || covers(other, one))
}

/// Describes the address of the peer port in the form in which the user configured it.
fn describe_peer_port(plan: &ClusterPlan) -> String {
    match (plan.bind_source, &plan.entry) {
        (BindSource::PeersFile, Some(entry)) => format!(
            "the address {} of '{}' in {}",
            entry.address,
            entry.name,
            entry.file.display()
        ),
        (BindSource::PeerAddress, _) => format!("--peer-address {}", plan.bind),
        _ => format!("the peer address {}", plan.bind),
    }
}

fn peer_port_error(plan: &ClusterPlan, error: io::Error) -> StartError {
    match plan.bind_source {
        BindSource::PeersFile => StartError::ListenAtEntry {
            entry: describe_peer_port(plan),
            address: plan.bind.clone(),
            cause: error.into(),
        },
        _ => plan.bind.bind_error("peer-address", error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_overlaps_the_addresses_that_it_accepts() {
        let cases = [
            ("127.0.0.1:1", "127.0.0.1:1", true),
            ("127.0.0.1:1", "127.0.0.1:2", false),
            ("127.0.0.1:1", "127.0.0.2:1", false),
            ("127.0.0.1:0", "127.0.0.1:0", false),
            ("0.0.0.0:1", "127.0.0.1:1", true),
            ("0.0.0.0:1", "[::1]:1", false),
            ("[::]:1", "127.0.0.1:1", true),
            ("[::ffff:127.0.0.1]:1", "127.0.0.1:1", true),
        ];
        for (one, other, expected) in cases {
            let one = one.parse().unwrap();
            let other = other.parse().unwrap();
            let both = [overlap(one, other), overlap(other, one)];
            assert_eq!(both, [expected; 2], "{one} {other}");
        }
    }
}
