//! The nodes of the cluster, with the addresses that a connection should be given.

use broker::{Denied, NodeRoute};
use kafka_protocol::protocol::StrBytes;
use model::NodeId;

use crate::Port;
use crate::session::Context;

#[derive(Debug, Clone)]
pub(crate) struct Broker {
    pub(crate) id: NodeId,
    pub(crate) host: StrBytes,
    pub(crate) port: i32,
    pub(crate) rack: Option<StrBytes>,
    pub(crate) is_fenced: bool,
}

/// Returns the nodes that have the Kafka door, ordered by id. Always includes this node.
pub(crate) fn brokers(cx: &Context) -> Result<Vec<Broker>, Denied> {
    let nodes = cx.client().node_routes()?.nodes;
    let is_alone = nodes.len() == 1;
    let broker = |node: NodeRoute| {
        let local = cx.session.local;
        let advertised =
            split(&node.address).filter(|_| !is_alone || cx.session.port == Port::Main);
        let (host, port) = match advertised {
            Some((host, port)) => (host.to_owned(), port),
            None => (local.ip().to_canonical().to_string(), local.port()),
        };
        Broker {
            id: node.id,
            host: host.into(),
            port: port.into(),
            rack: node.rack.map(StrBytes::from),
            is_fenced: node.is_fenced,
        }
    };
    Ok(nodes.into_iter().map(broker).collect())
}

/// Splits `host:port`. Kafka writes an IPv6 address without brackets.
fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}
