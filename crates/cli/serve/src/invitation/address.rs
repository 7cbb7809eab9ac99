//! Detects the address at which other machines reach an invited node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _, UdpSocket};

use http_api::PeerAddress;
use terminal::exit::{Failure, Outcome};
use terminal::list::elements;

use crate::ServeOptions;
use crate::plan::discovery;

/// Addresses that are reserved for documentation (RFC 5737 and 3849). A node without peers uses them to find its own
/// address on the default route.
const ELSEWHERE: [&str; 2] = ["192.0.2.1", "2001:db8::1"];

const NO_ROUTE: &str = "no route shows the address at which other machines reach this one; name it with --advertise HOST";

/// A configured address of another node or of the discovery service, and how this machine reaches it.
#[derive(Debug)]
struct Route {
    to: PeerAddress,
    /// The address that the host resolves to.
    destination: IpAddr,
    source: IpAddr,
    is_own: bool,
}

impl ServeOptions {
    /// Returns the host that a node with a shared invitation advertises by default. `former` is that of its last start.
    ///
    /// Returns `None` if another option gives the address, or if all peers are on loopback.
    pub(super) fn detected_host(&self, former: Option<String>) -> Outcome<Option<String>> {
        let has_peer_address = (self.peer_address.as_ref()).is_some_and(|it| !it.is_unspecified());
        if self.peers_file.is_some() || has_peer_address || self.edge {
            return Ok(None);
        }
        if let Some(named) = self.named_host() {
            return Ok(Some(named));
        }

        let targets = self.targets();
        let routes = Vec::from_iter(targets.iter().filter_map(Route::to));
        let on_loopback = routes.iter().filter(|it| it.is_loopback()).count();
        if !targets.is_empty() && on_loopback == targets.len() {
            return Ok(None);
        }

        // There may be no route yet, as during a boot, or no peers on the command line.
        let host = host_among(&routes).or(former);
        match host.or_else(|| Some(on_default_route()?.to_string())) {
            None if !targets.is_empty() => Err(Failure::config(NO_ROUTE)),
            host => Ok(host),
        }
    }

    /// Returns the configured addresses that show which network the cluster uses.
    fn targets(&self) -> Vec<PeerAddress> {
        let service = self
            .discovery
            .as_ref()
            .and_then(|it| discovery(it).ok()?.address());
        let for_clients = self.advertise_http.as_ref().and_then(|it| it.parse().ok());
        // Even if these are on loopback, the other nodes need not be.
        let others = service
            .into_iter()
            .chain(for_clients)
            .filter(|it| !it.is_loopback());
        elements(&self.peers).into_iter().chain(others).collect()
    }
}

impl Route {
    fn to(peer: &PeerAddress) -> Option<Self> {
        let mut found = Vec::from_iter(peer.to_string().to_socket_addrs().ok()?);
        // Sorting puts IPv4 addresses first, which nodes prefer.
        found.sort();

        found.into_iter().find_map(|to| {
            let any: IpAddr = if to.is_ipv4() {
                Ipv4Addr::UNSPECIFIED.into()
            } else {
                Ipv6Addr::UNSPECIFIED.into()
            };
            let socket = UdpSocket::bind((any, 0)).ok()?;
            socket.connect(to).ok()?;

            // Binding alone proves nothing, because `ip_nonlocal_bind` allows it for any address.
            let from_itself = UdpSocket::bind((to.ip(), 0)).and_then(|it| it.connect(to));
            Some(Self {
                to: peer.clone(),
                destination: to.ip(),
                source: socket.local_addr().ok()?.ip(),
                is_own: from_itself.is_ok(),
            })
        })
    }

    fn is_loopback(&self) -> bool {
        self.destination.is_loopback()
    }
}

/// Chooses the host under which the list of peers names this machine, or else the address from which it reaches them.
fn host_among(routes: &[Route]) -> Option<String> {
    let mut usable = routes.iter().filter(|it| !it.to.is_loopback());
    match usable.clone().find(|it| it.is_own) {
        // On Debian, a machine's name resolves to loopback on that machine only.
        Some(own) if own.is_loopback() => Some(own.to.host().to_owned()),
        Some(own) => Some(own.destination.to_string()),
        None => usable.next().map(|it| it.source.to_string()),
    }
}

pub(super) fn own_address(peers: &[PeerAddress]) -> Result<IpAddr, &'static str> {
    let found = match peers {
        [] => on_default_route(),
        peers => peers.iter().find_map(address_towards),
    };
    found.ok_or(NO_ROUTE)
}

fn on_default_route() -> Option<IpAddr> {
    let mut elsewhere = ELSEWHERE.into_iter().filter_map(|it| it.parse().ok());
    elsewhere.find_map(|it| address_towards(&it))
}

/// Returns the address from which this machine would connect to `peer`. Sends nothing to it.
pub fn address_towards(peer: &PeerAddress) -> Option<IpAddr> {
    Route::to(peer).map(|it| it.source)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a route of a machine with the addresses 10.0.0.1 and 10.0.0.101.
    fn route(host: &str, destination: &str) -> Route {
        let destination: IpAddr = destination.parse().unwrap();
        Route {
            to: host.parse().unwrap(),
            destination,
            source: "10.0.0.1".parse().unwrap(),
            is_own: destination.is_loopback() || destination.to_string() == "10.0.0.101",
        }
    }

    #[test]
    fn a_listed_address_of_this_machine_comes_before_the_source_of_a_route() {
        for (host, destination, expected) in [
            ("10.0.0.3", "10.0.0.3", "10.0.0.1"),
            ("10.0.0.101", "10.0.0.101", "10.0.0.101"),
            ("all.example", "10.0.0.101", "10.0.0.101"),
            ("m1", "127.0.1.1", "m1"),
            ("localhost", "127.0.0.1", "10.0.0.1"),
        ] {
            let routes = [route("m2", "10.0.0.2"), route(host, destination)];
            assert_eq!(host_among(&routes).as_deref(), Some(expected), "{host}");
        }
    }

    #[test]
    fn a_start_without_peers_keeps_the_former_address() {
        let former = Some("10.0.0.1".to_owned());
        let mut options = ServeOptions::default();
        assert_eq!(options.detected_host(former.clone()).unwrap(), former);

        options.peers = vec!["127.0.0.1:8000".parse().unwrap()];
        assert_eq!(options.detected_host(former).unwrap(), None);
    }
}
