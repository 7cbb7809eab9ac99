//! The in-process API that every door calls.
//!
//! A door translates its protocol into calls of a [`Client`], and makes no decisions of its own. The API's types have no
//! serialization. `services.rs` lists the services behind the API. The top-level modules have no import cycles.
//!
//! Blocking work on the store and on `hark.db` runs off the async workers. Futures may be dropped at any point: accepted
//! writes still complete, and reserved resources are released.
//!
//! Start with [`Broker`] for the life cycle, and [`Client`] for the operations.

mod access;
mod address;
mod admin;
mod adoption;
mod ages;
pub mod api;
mod blocking;
mod broker;
mod change_log;
mod client;
mod directory;
pub mod environment;
pub mod error;
mod gossip;
mod groups;
mod metadata;
mod node;
mod open;
mod partition;
mod publish;
mod read;
mod reconcile;
mod remote;
mod replica;
mod replicate;
mod retention;
mod revision;
mod rpc;
mod schedule;
mod services;
mod standalone;
mod storage_identity;
mod stored;
mod switching;
mod tasks;
#[cfg(feature = "testing")]
pub mod testing;
mod topic;
mod topics;
mod waiters;
mod watchdog;

pub use self::groups::reread_progress;
pub use access::Principal;
pub use api::*;
pub use broker::Broker;
pub use catalog::{Encryption, NodeState};
pub use client::*;
pub use directory::{NodeNames, NodeSyntax, with_node_names};
pub use error::*;
pub use standalone::StandaloneCluster;
pub use storage_identity::bind;

pub use admin::nodes::NodeChange;
pub use login::{Operation, Resource};
pub use publish::check::check_records;
#[doc(hidden)]
pub use remote::reread;
pub use rpc::Rpc;
pub use schedule::entry::reread_scheduled;
pub use seglog::{DiskSpace, Health, Wait, Waits};

pub use stored::{StoredTopic, Unreadable, stored_topics};
