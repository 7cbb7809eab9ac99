use std::net::SocketAddr;

/// Formats a client's address. Omits port 0, which means that a proxy did not report the port.
pub fn describe(address: SocketAddr) -> String {
    match address.port() {
        0 => address.ip().to_string(),
        _ => address.to_string(),
    }
}
