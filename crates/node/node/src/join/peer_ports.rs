//! Translates a configured client address to the peer address of its node.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use peer::port_lookup::{self, PortKind};
use sorted::SortedMap;
use tokio::time::timeout;

use crate::PeerAddress;
use crate::port_plan::is_local;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A cache of port lookups: whether each configured address is a peer port or a client port.
#[derive(Debug, Clone, Default)]
pub(crate) struct PeerPortCache(Arc<Mutex<SortedMap<SocketAddr, PortKind>>>);

impl PeerPortCache {
    /// Translates a client address to its node's peer address. Returns the address unchanged if it is not identified as
    /// a client address within `wait`.
    pub(super) async fn translate(
        &self,
        address: PeerAddress,
        wait: Duration,
    ) -> Result<PeerAddress, String> {
        let Some(asked) = address.literal() else {
            return Ok(address);
        };

        // A client port is asked again each time, because its node may have restarted with another peer port.
        if self.kind_of(asked) != Some(PortKind::Peer) {
            let _ = timeout(wait, tokio::spawn(self.clone().ask(asked))).await;
        }
        let Some(PortKind::Client {
            peer_port,
            is_loopback,
        }) = self.kind_of(asked)
        else {
            return Ok(address);
        };

        let ip = if !is_loopback {
            asked.ip()
        } else if is_local(asked) {
            IpAddr::V4(Ipv4Addr::LOCALHOST)
        } else {
            let why = "it accepts only nodes on its own machine; start both with --join and the file from `hark init`";
            return Err(why.to_owned());
        };

        let mut translated = asked;
        translated.set_ip(ip);
        translated.set_port(peer_port);
        Ok(translated.into())
    }

    async fn ask(self, address: SocketAddr) {
        if let Ok(Some(kind)) = timeout(RESPONSE_TIMEOUT, port_lookup::ask(address)).await {
            self.0.lock().insert(address, kind);
        }
    }

    fn kind_of(&self, address: SocketAddr) -> Option<PortKind> {
        self.0.lock().get(&address).copied()
    }
}
