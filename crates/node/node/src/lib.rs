//! Starts and runs a node from a [`NodePlan`]. The crate prints nothing: it logs, and returns a [`StartError`].
//!
//! [`Node::start`] starts the parts in this order: `ports`, `storage`, `transport`, Raft, `join`, `membership`, the
//! broker with its view of the `cluster`, and the doors.
//!
//! This crate is built without optimisation. Code that runs for each connection or message belongs in [`node_net`].
//!
//! The entry points are not generic and return boxed futures, so that callers do not compile the node's code again.
//!
//! While a new node waits for its peers, the gRPC and Kafka doors respond from their `waiting.rs`, and HTTP with
//! `not_registered`. A restarted member that finds no Raft majority serves only reads and gossip topics.
//!
//! `identity.rs` determines the node's id from the settings, the data directory and the certificate. A node with a new
//! name in the peers file asks a member for its id (`join/id_offer.rs`). In an encrypted cluster,
//! `catalog/encryption.rs` refuses a joining node without a key, and `encryption.rs` refuses a founder without a key.
//! `hark serve --check` runs the same checks as a real start through `preflight.rs`, and `serve/sources.rs` adds the
//! origin of each setting to an error.

mod access;
pub mod discovery;
mod doors;
mod edge;
mod encryption;
mod error;
mod extra_ports;
mod fatal;
#[cfg(test)]
mod fixtures;
pub mod former;
mod identity;
mod issuers;
mod join;
mod kafka;
pub mod listen;
mod membership;
mod node;
mod notices;
mod open_files;
mod plan;
mod port_plan;
mod ports;
pub mod preflight;
pub mod storage;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(test)]
mod tests;

pub use error::StartError;
pub use extra_ports::PortProtocol;
use http_api::PeerAddress;
pub use join::JoinOutcome;
pub use kafka::KafkaListener;
pub use listen::{ListenAddress, local_url};
pub use node::{Event, Node};
pub use node_net::majority;
pub use plan::{
    AccessPlan, BindSource, ClusterPlan, FAILURE_TIMEOUT_DEFAULT, NodePlan, PeersEntry,
};
pub use port_plan::peer_port_for;
pub use ports::NodeAddresses;
