//! Replicates the catalog to every node with Raft (Ongaro and Ousterhout, 2014). This is the only crate that depends on
//! openraft.
//!
//! A standalone node is a cluster of one and runs the same code.
//!
//! Start with [`Control`], the node's handle. [`traits`] defines its dependencies. The Raft leader is also the
//! cluster's *controller*: `controller` manages voters, fences and leadership according to the pure rules in
//! [`decide`].
//!
//! **Invariant**: sockets, the wall clock and randomness are reached only through [`traits`]. With the in-memory store
//! of [`testing`] there are no threads either, so a simulator can replay a run from a seed.

mod codec;
mod control;
mod controller;
pub mod decide;
mod duplicate;
mod engine;
mod error;
mod first_user;
mod hand_over;
mod handle;
mod identity;
mod incoming;
mod join;
mod life;
mod log;
mod machine;
mod network;
mod pace;
mod propose;
mod quiet;
mod recent;
mod recover;
mod removal;
mod rpc;
mod runtime;
pub mod seams;
mod snapshot;
mod status;
mod store;
mod succeed;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod timings;
mod writer;

pub use control::{Control, ControlOptions, Loaded, Observer};
pub use error::{ControlError, OpenError, ProposeError};
pub use identity::{Confirmed, Identity, Member};
pub use join::{Joined, Newcomer, NotJoined};
pub use life::Introduction;
pub use model::{Clock, Entropy};
pub use recover::{LastEntry, RecoverError, Survivor};
pub use seams::{BoxFuture, Liveliness, Liveness, Network, NetworkError, Seams};
pub use status::{Role, Status};
pub use store::{Change, Key, Saved, SqliteStore, Store, StoreError};
pub use timings::Timings;
