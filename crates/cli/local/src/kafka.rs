//! The Kafka port of a local cluster. Only the first node opens it: clients reach the others at their HTTP ports.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use crate::LocalNode;

pub(crate) const VARIABLE: &str = "HARK_KAFKA";
const PORT: u16 = 9092;

/// Returns the options that open the usual Kafka port, unless the user has chosen one or it is in use.
pub(crate) fn default_options(
    nodes: &[LocalNode],
    options: &[String],
    variables: &[String],
) -> Vec<String> {
    let is_chosen = variables.iter().any(|name| name == VARIABLE)
        || (options.iter()).any(|it| it == "--kafka" || it.starts_with("--kafka="));
    // The other nodes may not have bound their ports yet.
    let is_reserved = (nodes.iter()).any(|it| [it.http.port(), it.peer.port()].contains(&PORT));
    if is_chosen || is_reserved || is_in_use() {
        return Vec::new();
    }
    vec![format!("--kafka=localhost:{PORT}")]
}

fn is_in_use() -> bool {
    let addresses = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let bind = |ip| TcpListener::bind(SocketAddr::new(ip, PORT));
    (addresses.into_iter()).any(|ip| bind(ip).is_err_and(|it| it.kind() == ErrorKind::AddrInUse))
}
