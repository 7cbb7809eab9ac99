//! Detects the address at which other machines reach an invited node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _, UdpSocket};

use http_api::PeerAddress;
use terminal::list::elements;

use crate::ServeOptions;

/// Addresses that are reserved for documentation (RFC 5737 and 3849). A node without peers uses them to find its own
/// address on the default route.
const ELSEWHERE: [&str; 2] = ["192.0.2.1", "2001:db8::1"];

impl ServeOptions {
    /// Returns the host that a node with a shared invitation advertises by default. Returns `None` if another option
    /// gives its address, or if all its peers are on loopback.
    pub(super) fn detected_host(&self) -> Option<String> {
        let has_peer_address = (self.peer_address.as_ref()).is_some_and(|it| !it.is_unspecified());
        if self.peers_file.is_some() || has_peer_address || self.edge {
            return None;
        }
        if let Some(named) = self.named_host() {
            return Some(named);
        }

        let routes = Vec::from_iter(elements(&self.peers).iter().filter_map(address_towards));
        let address = if routes.is_empty() {
            on_default_route()
        } else {
            routes.into_iter().find(|it| !it.is_loopback())
        };
        address.map(|it| it.to_string())
    }
}

pub(super) fn own_address(peers: &[PeerAddress]) -> Result<IpAddr, &'static str> {
    let found = match peers {
        [] => on_default_route(),
        peers => peers.iter().find_map(address_towards),
    };
    found.ok_or("no route shows the address at which other machines reach this one; name it with --advertise HOST")
}

fn on_default_route() -> Option<IpAddr> {
    let mut elsewhere = ELSEWHERE.into_iter().filter_map(|it| it.parse().ok());
    elsewhere.find_map(|it| address_towards(&it))
}

/// Returns the address from which this machine would connect to `peer`. Sends nothing to it.
pub fn address_towards(peer: &PeerAddress) -> Option<IpAddr> {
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
        Some(socket.local_addr().ok()?.ip())
    })
}
