//! The Kafka and MQTT ports of a local cluster. Only the first node opens them: clients reach the others at their HTTP ports.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use crate::LocalNode;

/// The option, the variable and the usual port of each protocol.
const PORTS: [(&str, &str, u16); 2] = [
    ("--kafka", "HARK_KAFKA", 9092),
    ("--mqtt", "HARK_MQTT", 1883),
];

pub(crate) fn is_variable(name: &str) -> bool {
    PORTS.iter().any(|(_, variable, _)| *variable == name)
}

/// Returns the options that open the standard port of each protocol. Skips a protocol if the user has chosen another
/// port for it, or if its standard port is in use.
pub(crate) fn default_options(
    nodes: &[LocalNode],
    options: &[String],
    variables: &[String],
) -> Vec<String> {
    let default = |(option, variable, port): (&str, &str, u16)| {
        let is_chosen = variables.iter().any(|name| name == variable)
            || (options.iter()).any(|it| it.split('=').next() == Some(option));
        // Check the ports of the local nodes too, because those nodes may not have bound them yet.
        let is_reserved = (nodes.iter()).any(|it| [it.http.port(), it.peer.port()].contains(&port));
        (!is_chosen && !is_reserved && !is_in_use(port))
            .then(|| format!("{option}=localhost:{port}"))
    };
    PORTS.into_iter().filter_map(default).collect()
}

fn is_in_use(port: u16) -> bool {
    let addresses = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let bind = |ip| TcpListener::bind(SocketAddr::new(ip, port));
    (addresses.into_iter()).any(|ip| bind(ip).is_err_and(|it| it.kind() == ErrorKind::AddrInUse))
}
