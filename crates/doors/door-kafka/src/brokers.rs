//! The nodes of the cluster, with the addresses to advertise to a given connection.
//!
//! | port | a cluster of one | a larger cluster |
//! |---|---|---|
//! | extra, and the node advertises an address for it | that address | that address |
//! | the client port, with `--advertise-http` | that address | that address |
//! | any other | the address that the client used | the address of the node's client port |
//!
//! A request does not say which address the client connected to. That address is inferred from the socket, the TLS
//! handshake and the node's settings. So a port that is forwarded to another port number needs a configured advertised
//! address.
//!
//! Nodes that share an address, behind a tunnel or a load balancer, are presented as one broker. Otherwise librdkafka
//! 2.0, which identifies a broker by its address, would read the partitions of only one of them.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use broker::{AccessDenied, NodeRoute};
use kafka_protocol::protocol::StrBytes;
use model::NodeId;

use crate::Port;
use crate::session::Context;

#[derive(Debug, Clone)]
pub struct Broker {
    pub id: NodeId,
    /// The broker id under which clients see this node. Nodes that share an address are all listed under the id of one
    /// of them.
    pub listed_as: NodeId,
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
    pub is_fenced: bool,
}

/// The host names in a node's settings.
#[derive(Debug, Clone, Default)]
pub struct ConfiguredHosts {
    /// True if the address of the client port is configured, not derived.
    pub is_main_address_fixed: bool,
    /// The host at which other machines reach the node.
    pub advertised: Option<String>,
    /// The host name to whose addresses the client port is bound.
    pub of_main_port: Option<String>,
    pub of_extra_ports: Vec<Option<String>>,
}

/// The address at which a client has reached this node.
#[derive(Debug)]
pub(crate) struct DialedAddress {
    host: String,
    port: u16,
    /// True if the configured address of the client port takes precedence.
    is_overridden: bool,
}

impl ConfiguredHosts {
    /// Infers the address at which the client has reached this node. Prefers names to IP addresses, because a
    /// certificate may cover only the name, and NAT hides the IP address.
    pub(crate) fn used_address(
        &self,
        port: Port,
        local: SocketAddr,
        tls_server_name: Option<&str>,
    ) -> DialedAddress {
        let ip = local.ip().to_canonical();
        let bound = match port {
            Port::Main => self.of_main_port.as_deref(),
            Port::Extra(index) => self.of_extra_ports.get(index).and_then(Option::as_deref),
        };
        let advertised = self.advertised.as_deref();
        // A client on loopback may be connected through a tunnel, and may be unable to reach the advertised host.
        let advertised = advertised.filter(|host| !ip.is_loopback() && !is_loopback(host));
        let name = tls_server_name.or(advertised).or(bound);
        DialedAddress {
            host: name.map_or_else(|| ip.to_string(), str::to_owned),
            port: local.port(),
            is_overridden: port == Port::Main && self.is_main_address_fixed,
        }
    }
}

/// Returns the nodes that have the Kafka door, ordered by id. Always includes this node.
pub fn brokers(cx: &Context) -> Result<Vec<Broker>, AccessDenied> {
    let client = cx.client();
    let used = &cx.session.used_address;
    let nodes = client.node_routes()?.nodes;
    let listeners = match cx.session.port {
        Port::Main => None,
        Port::Extra(index) => Some(client.listener_addresses(index)),
    };
    let has_main_addresses = nodes.len() > 1 || used.is_overridden;

    let broker = |node: NodeRoute| {
        // If a node has not reported its address yet, advertise this node's address for it. This node then receives its
        // requests and forwards them.
        let advertised = listeners.as_ref().and_then(|all| {
            let reported = all.get(&node.id).or_else(|| all.get(&client.node()));
            reported?.as_deref()
        });
        let main = has_main_addresses.then_some(node.address.as_str());
        let address = advertised.or(main);
        let (host, port) = address.and_then(split).unwrap_or((&used.host, used.port));
        Broker {
            id: node.id,
            listed_as: node.id,
            host: host.to_owned().into(),
            port: port.into(),
            rack: node.rack.map(StrBytes::from),
            is_fenced: node.is_fenced,
        }
    };
    let mut brokers = Vec::from_iter(nodes.into_iter().map(broker));

    let is_guessed = |id| listeners.as_ref().is_some_and(|all| !all.contains_key(&id));
    merge_shared_addresses(&mut brokers, is_guessed);
    Ok(brokers)
}

/// Presents all nodes that share an address as one broker. That broker takes the lowest id among them, so that every
/// node gives the same answer. Live nodes are preferred, and then those that have reported their address.
fn merge_shared_addresses(brokers: &mut [Broker], is_guessed: impl Fn(NodeId) -> bool) {
    let rank = |it: &Broker| (it.is_fenced, is_guessed(it.id), it.id);
    let mut best = HashMap::new();
    for broker in &*brokers {
        let address = (broker.host.clone(), broker.port);
        let own = rank(broker);
        let best = best.entry(address).or_insert(own);
        *best = own.min(*best);
    }
    for broker in brokers {
        let best = best.get(&(broker.host.clone(), broker.port));
        broker.listed_as = best.map_or(broker.id, |(.., id)| *id);
    }
}

/// Finds node `id` in the result of [`brokers`]. Returns `None` if the node is missing or fenced.
pub(crate) fn live(brokers: &[Broker], id: NodeId) -> Option<&Broker> {
    let at = brokers.binary_search_by_key(&id, |it| it.id).ok()?;
    brokers.get(at).filter(|it| !it.is_fenced)
}

/// Returns the id under which clients know this node.
pub fn own_id(cx: &Context, brokers: &[Broker]) -> NodeId {
    let me = cx.client().node();
    let own = brokers.iter().find(|it| it.id == me);
    own.map_or(me, |it| it.listed_as)
}

/// Splits `host:port`. Kafka writes an IPv6 address without brackets.
fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_given_to_a_client_is_one_that_it_can_reach() {
        // The local address, the name in the TLS handshake, the advertised host, the bound name, and the result.
        let cases = [
            ("10.0.0.3:1", None, None, None, "10.0.0.3"),
            ("[::ffff:10.0.0.3]:1", None, None, None, "10.0.0.3"),
            ("[::1]:1", None, None, None, "::1"),
            ("[::1]:1", None, None, Some("localhost"), "localhost"),
            ("10.0.0.3:1", None, Some("public"), Some("own"), "public"),
            ("10.0.0.3:1", None, Some("localhost"), None, "10.0.0.3"),
            ("127.0.0.1:1", None, Some("public"), None, "127.0.0.1"),
            ("10.0.0.3:1", Some("hark"), Some("public"), None, "hark"),
        ];
        for (local, tls, advertised, bound, expected) in cases {
            let own = ConfiguredHosts {
                advertised: advertised.map(str::to_owned),
                of_extra_ports: vec![None, bound.map(str::to_owned)],
                ..ConfiguredHosts::default()
            };
            let used = own.used_address(Port::Extra(1), local.parse().unwrap(), tls);
            assert_eq!((used.host.as_str(), used.port), (expected, 1), "{local}");
        }
    }
}
