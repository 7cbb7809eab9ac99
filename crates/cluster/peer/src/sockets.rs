//! Binds the peer port: TCP for calls, UDP for gossip.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, UdpSocket};

/// The number of ephemeral ports to try for port 0.
const ATTEMPTS: usize = 32;

/// Binds TCP and UDP to the same address. Port 0 picks a port that is free for both.
pub async fn bind(address: SocketAddr) -> io::Result<(TcpListener, UdpSocket)> {
    let mut attempts_left = if address.port() == 0 { ATTEMPTS } else { 1 };
    loop {
        attempts_left -= 1;
        let listener = TcpListener::bind(address).await?;
        match UdpSocket::bind(listener.local_addr()?).await {
            Ok(socket) => return Ok((listener, socket)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && attempts_left > 0 => {}
            Err(error) => return Err(error),
        }
    }
}
