//! The one in-process API that every door calls.
//!
//! Doors convert their requests into calls of a [`Client`] and the answers back, and decide nothing. Domain types
//! carry no serialization. `services.rs` lists the services behind it; no modules import each other in a circle.
//!
//! What blocks runs off the async workers: the store's reads and changes, and `hark.db`. Futures may
//! be dropped at any point: what was accepted is finished, and what was taken is given back.
//!
//! Where to start: [`Broker`] runs it, and [`Client`] has its operations.

mod access;
mod address;
mod admin;
mod adoption;
mod ages;
mod alone;
pub mod api;
mod blocking;
mod bond;
mod broker;
mod change_log;
mod client;
mod directory;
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
pub mod seams;
mod services;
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
pub use alone::Alone;
pub use api::*;
pub use bond::bind;
pub use broker::Broker;
pub use catalog::NodeState;
pub use client::*;
pub use directory::{NodeNames, NodeSyntax};
pub use error::*;

pub use admin::nodes::NodeChange;
pub use gossip::interest::quietly;
pub use login::{Operation, Resource};
pub use publish::check::check_records;
#[doc(hidden)]
pub use remote::reread;
pub use rpc::Rpc;
pub use seglog::{DiskSpace, Health, Wait, Waits};

pub use stored::{StoredTopic, Unreadable, stored_topics};
