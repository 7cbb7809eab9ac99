//! Counters of the gossip task.

use crate::datagram::DatagramCounters;
use crate::membership::SwimCounters;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GossipCounters {
    /// Bytes sent, excluding UDP and IP headers.
    pub bytes_sent: u64,
    /// Bytes received, excluding UDP and IP headers.
    pub bytes_received: u64,
    /// Datagrams that could not be sealed or written to the socket.
    pub unsent: u64,
    /// Datagrams dropped because the cluster has no key and the sender is not on loopback.
    pub not_from_here: u64,
    pub datagrams: DatagramCounters,
    pub swim: SwimCounters,
}
