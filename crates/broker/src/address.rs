//! Client addresses in logs and descriptions.

use std::net::SocketAddr;

/// Formats a client's address. Port 0, which stands for a port that a proxy has not reported, is left out.
pub(crate) fn describe(address: SocketAddr) -> String {
    match address.port() {
        0 => address.ip().to_string(),
        _ => address.to_string(),
    }
}
