//! Replicates the catalog to every node with Raft (Ongaro and Ousterhout, 2014). This is the only crate that depends on
//! openraft.
//!
//! A standalone node is a cluster of one and runs the same code.
//!
//! A *boot* is one run of a node's process. Each boot has a new id and registers it in the catalog, which lets the
//! cluster detect a process that runs on a stale copy of a data directory.
//!
//! Start with [`Control`], the node's handle. [`traits`] defines its dependencies. The Raft leader is also the
//! cluster's *controller*: the module `controller` changes voters, fences nodes and moves leadership according to the
//! pure rules in [`decide`].
//!
//! **Invariant**: sockets, the wall clock and randomness are reached only through [`traits`]. With the in-memory store
//! of [`testing`] there are no threads either, so a simulator can replay a run from a seed.

mod applied;
mod codec;
mod control;
mod controller;
pub mod decide;
mod dedup;
mod duplicate;
mod edge;
mod error;
mod failover;
mod first_user;
mod heartbeat;
mod identity;
mod install_snapshot;
mod join;
mod leader_transfer;
mod log;
mod lost_history;
mod propose;
mod raft_types;
mod recover;
mod registration;
mod removal;
mod rpc;
mod rpc_client;
mod rpc_server;
mod runtime;
mod snapshot;
mod state_machine;
mod status;
mod store;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod time_scale;
mod timings;
pub mod traits;
mod writer;

pub use control::{CatalogObserver, Control, ControlOptions, LoadedControl};
pub use error::{ControlError, OpenError, ProposeError};
pub use identity::{ConfirmedBoot, Identity, Member};
pub use join::{JoinFailure, JoinResult, JoiningNode};
pub use model::{Clock, Entropy};
pub use recover::{LastEntryId, RecoverError, StoppedNode};
pub use registration::JoinSettings;
pub use status::{Role, Status};
pub use store::{Change, Key, SavedState, SqliteStore, Store, StoreError};
pub use timings::Timings;
pub use traits::{BoxFuture, ControlDeps, Liveness, MemberLiveness, Network, NetworkError};
