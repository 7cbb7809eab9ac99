//! Node-to-node networking: RPC connections, certificates, and gossip-based failure detection.
//!
//! A connection carries calls in one direction, from the node that dialled to the node that accepted. It begins with a
//! handshake, in which both sides present a certificate (unless TLS is off), claim an identity, prove that they hold
//! the cluster key, and check the peer with their [`AdmissionPolicy`]. Request bodies are opaque here; [`CallHandler`] handles
//! them. An edge node accepts no connections, so it also dials the connection that carries the calls to it: a
//! *callback* connection.
//!
//! A *hub* is any node that is not an edge node. A *link* is the network path between two nodes. A *boot* is one
//! process of a node, from its start to its exit. A [`Lane`] is a class of calls that has its own connection.
//!
//! By design, this crate does not interpret the requests of any service, and does not retry calls that may have
//! arrived.
//!
//! Start with [`Peers`], which owns a node's connections. [`pki`] creates the certificates and keys.

mod activity;
mod callbacks;
pub mod datagram;
mod error;
mod handshake;
mod incoming;
mod key;
mod link_meter;
pub mod membership;
pub mod names;
mod numbered;
mod outbox;
mod outgoing;
mod peers;
pub mod pki;
pub mod port_lookup;
pub mod protocol;
mod reader;
mod relay;
mod release;
mod security;
mod service;
mod sockets;
mod sources;
mod traits;
mod transport;

pub use callbacks::CallbackState;
pub use error::{
    CallError, DeliveryState, RejectingSide, Rejection, RejectionCode, SentFlag, StartError,
};
pub use key::{ClusterKey, ClusterKeys, KeyError};
pub use link_meter::{LinkSpeed, retransmission_time};
pub use peers::{PeerOptions, PeerTimings, Peers, Target};
pub use relay::{DirectLinks, ForwardedCall, RelayRequest, Routes, answer_passed};
pub use release::Release;
pub use security::{PeerSecurity, SecurityError};
pub use service::{Lane, Service, ServiceLane};
pub use sockets::bind;
pub use traits::{AdmissionPolicy, CallHandler, Caller};
