//! A simulated cluster for real brokers, on one thread and on tokio's paused time.
//!
//! It replaces `control` and `peer`: Raft is one shared catalog, and a call crosses simulated [`Links`]. Each broker
//! gets its view of the cluster from [`SimCluster::member`]. The cluster comes in two forms:
//!
//! - [`ClusterState::seeded`], for the simulator. Links have delays and fail silently, and the nodes elect a controller.
//! - [`ClusterState::scripted`], for the broker's tests. Nothing takes time, and only the test causes faults.
//!
//! A [`Host`] owns the state, and can watch or disturb commands and calls.

#![expect(
    clippy::indexing_slicing,
    reason = "a test rig over its own data: an index out of range is a mistake in the rig"
)]

mod call;
mod controller;
mod edge;
mod host;
mod life;
mod links;
mod member;
mod raft;
mod slow_link;
mod state;
mod view;

pub use host::{Host, SimCluster};
pub use life::{ProcessHandle, REQUEST_TIMEOUT};
pub use links::{LinkQuality, Links, Machine, NetworkFault};
pub use state::{ClusterState, Node, Process, machine_of, node_id};
pub use view::View;
