//! The one in-process API that every door calls.
//!
//! Written for an ideal client, not for a protocol: doors convert their requests into these calls
//! and the answers back, and decide nothing. Domain types carry no serialization.
//!
//! ```text
//! topic   ─► Cluster agrees ─► reconciler ─► Store, hark.db ─► Topic and its seats
//! publish ─► cut into batches ─► line, budget ─► Partition ─► Store ─► durable ─► receipts, bell
//! read    ─► positions ─► wait, scan: memory, Store or leader ─► batches or records, cursor
//! group   ─► member ─► coordinator (pure) ─► `__groups` log ─► Persisted ─► answer
//! ```
//!
//! What blocks runs off the async workers: the store's reads and changes, and `hark.db`. Futures may
//! be dropped at any point: what was accepted is finished, and what was taken is given back.
//!
//! Where to start: [`Broker`] runs it, and [`Client`] has its operations.

mod admin;
mod ages;
mod alone;
pub mod api;
mod away;
mod batches;
mod blocking;
mod bond;
mod broker;
mod budget;
mod client;
mod clocks;
mod compaction;
mod confirm;
mod copying;
mod counts;
mod describe;
mod distance;
mod ends;
pub mod error;
mod expected;
mod fresh;
mod gossip;
mod group;
mod handing_over;
mod health;
mod in_sync;
mod inner;
mod interest;
mod lookup;
mod mending;
mod metadata;
mod nodes;
mod open;
mod partition;
mod placing;
mod producer_ids;
mod producers;
mod publish;
mod publishers;
mod read;
mod reconcile;
mod remote;
mod replay;
mod revision;
pub mod seams;
mod seat;
mod seats;
mod settings;
mod signing;
mod standing;
mod stored;
mod switching;
mod tasks;
#[cfg(feature = "testing")]
pub mod testing;
mod topic;
mod topics;
mod unfinished;
mod waiters;

pub use alone::Alone;
pub use api::*;
pub use bond::bind;
pub use broker::Broker;
pub use catalog::NodeState;
pub use client::*;
pub use error::*;
pub use group::reread_progress;
pub use health::{Condition, NodeHealth};
pub use interest::quietly;
pub use nodes::NodeChange;
pub use publish::check_records;
#[doc(hidden)]
pub use remote::reread;
pub use seglog::{DiskSpace, Health, Wait, Waits};
pub use settings::check_settings;
pub use stored::{StoredTopic, Unreadable, stored_topics};
