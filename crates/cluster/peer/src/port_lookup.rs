//! Finds a node's peer port from its client port, so that a user needs to know only one of them.
//!
//! The request is the line `HARKPORT ?`, without TLS. A client port responds with `HARKPORT 7946`, or with
//! `HARKPORT 7946 loopback` if the peer port is bound to 127.0.0.1. A peer port responds with `HARKPORT`. Lines end
//! with CRLF. The response names no host, so it can neither reveal a host name nor redirect the caller to another host.
//!
//! Calls between nodes never use the client port, because a proxy in front of that port would make remote connections
//! look local.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The lookup request. It is longer than a handshake header, so that an earlier release refuses it at once instead of
/// waiting for more bytes.
pub const REQUEST: &[u8] = b"HARKPORT ?\r\n";
const PEER_RESPONSE: &[u8] = b"HARKPORT\r\n";
/// The prefixes with which the peer port of an earlier release refuses a lookup: the handshake's magic bytes, or a TLS
/// alert.
const EARLIER_RESPONSES: [&[u8]; 2] = [b"HARKPEER", b"\x15\x03"];
const RESPONSE_BYTES_MAX: u64 = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortKind {
    Peer,
    Client { peer_port: u16, is_loopback: bool },
}

impl PortKind {
    /// Decodes a lookup response. Returns `None` unless the bytes are a complete response from a node.
    pub fn decode(response: &[u8]) -> Option<Self> {
        if response == PEER_RESPONSE || EARLIER_RESPONSES.iter().any(|it| response.starts_with(it))
        {
            return Some(Self::Peer);
        }
        let line = std::str::from_utf8(response).ok()?.strip_suffix("\r\n")?;
        let port = line.strip_prefix("HARKPORT ")?;
        let loopback_port = port.strip_suffix(" loopback");
        Some(Self::Client {
            peer_port: loopback_port
                .unwrap_or(port)
                .parse()
                .ok()
                .filter(|it| *it != 0)?,
            is_loopback: loopback_port.is_some(),
        })
    }
}

/// Returns the response that a node's client ports send, given the address to which its peer port is bound.
pub fn client_response(peer_bind: SocketAddr) -> String {
    let is_loopback = peer_bind.ip().to_canonical() == Ipv4Addr::LOCALHOST;
    let scope = if is_loopback { " loopback" } else { "" };
    format!("HARKPORT {}{scope}\r\n", peer_bind.port())
}

/// Asks which kind of port listens at an address, without a timeout. Returns `None` if the port is closed or does not
/// belong to a node.
pub async fn ask(address: SocketAddr) -> Option<PortKind> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    stream.write_all(REQUEST).await.ok()?;
    let mut response = Vec::new();
    // An earlier release may reset the connection after its refusal.
    let _ = stream
        .take(RESPONSE_BYTES_MAX)
        .read_to_end(&mut response)
        .await;
    PortKind::decode(&response)
}

/// If a connection to the peer port begins with the lookup request, responds to it. Otherwise consumes no input and
/// returns false.
pub(crate) async fn respond(stream: &mut TcpStream) -> std::io::Result<bool> {
    let mut first = [0; REQUEST.len()];
    stream.peek(&mut first).await?;
    let is_lookup = first == REQUEST;
    if is_lookup {
        stream.read_exact(&mut first).await?;
        stream.write_all(PEER_RESPONSE).await?;
    }
    Ok(is_lookup)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_responses_of_nodes_are_decoded() {
        for (bind, peer_port, is_loopback) in
            [("127.0.0.1:7", 7, true), ("[::]:65535", 65535, false)]
        {
            let response = client_response(bind.parse().unwrap());
            let expected = PortKind::Client {
                peer_port,
                is_loopback,
            };
            assert_eq!(PortKind::decode(response.as_bytes()), Some(expected));
        }
        for response in [PEER_RESPONSE, b"HARKPEER\x04", b"\x15\x03\x03"] {
            assert_eq!(PortKind::decode(response), Some(PortKind::Peer));
        }
        for response in [
            "",
            "HARKPORT 79",
            "HARKPORT 0\r\n",
            "HARKPORT a:1\r\n",
            "HTTP/1.1 400",
        ] {
            assert_eq!(PortKind::decode(response.as_bytes()), None, "{response}");
        }
    }
}
