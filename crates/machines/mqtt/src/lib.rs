//! MQTT as state machines. A message is an ordinary record, and a session is a cursor with a list of open packets.
//!
//! ```text
//! client ◄─► session ◄── fanout ◄── one reader for each topic
//!               ├──► topics
//!               └──► coordinator: stored sessions, takeover, wills, expiry
//! ```
//!
//! Terms used throughout the crate:
//!
//! - A *name* is an MQTT topic name, such as `plant/7/temp`. A *topic* is a Hark topic, which stores many names.
//! - A topic may *claim* the names that match a filter. The *default topic* stores all other names; see [`Routes`].
//! - A topic's *companion* is a second topic with a copy of each retained message. A name's *value* is its current
//!   retained message, and a *replay* sends the values to a new subscription.
//! - A change of mode or partition count, or a restore, gives a topic a successor with a new id. The topic and its
//!   predecessors are its *links*.
//! - In gossip mode, a node stores the sessions of its clients in its own *local log*, and uploads *copies* of them to
//!   the cluster's coordinators. Copies can diverge, and [`SessionCopies`] merges them.
//! - The *host* is the code that drives these state machines and does their I/O.
//!
//! Section numbers refer to MQTT Version 5.0. See `docs/decisions/2026-12-31-mqtt.md`.

#![no_std]

extern crate alloc;

mod codec;
pub mod coordinator;
mod entry;
pub mod fanout;
mod guard;
pub mod limits;
mod merge;
mod message;
mod meter;
mod page;
pub mod presence;
mod refusal;
mod relocation;
mod retained;
mod routes;
pub mod session;
mod stored;
mod subscription;
mod tombstone;

pub use bytestring::ByteString;
pub use wire::mqtt::{DEFAULT_TOPIC, Filter, NameError, SHARE_PREFIX, check_name};

pub use self::entry::{Delivery, DeliveryOptions, Position, SharedMessage};
pub use self::guard::WillGuard;
pub use self::merge::{LinkOrder, SessionCopies};
pub use self::message::{
    Message, MessageId, Properties, Qos, RetainedVersion, is_will, mark_as_will, publisher_of,
};
pub use self::meter::MemoryMeter;
pub use self::page::MergedPage;
pub use self::refusal::{Refusal, RefusalReason};
pub use self::relocation::RestoredTopicIds;
pub use self::retained::{
    LatestRecord, RetainedIndex, RetainedPage, RetainedSource, RetainedSummary, RetainedView,
};
pub use self::routes::Routes;
pub use self::stored::{
    ConnectionId, InFlightPublish, NodeRun, PacketIdState, PublishIntent, PublishStage,
    RetainedReplay, SessionExpiry, SessionHeader, SessionProgress, SessionUpdate, StoredSession,
    SubscriptionChange, Will,
};
pub use self::subscription::{
    SharedSubscription, SharedSubscriptionError, StartCursors, Subscription, SubscriptionOptions,
};
pub use self::tombstone::Tombstone;

pub type ClientId = alloc::sync::Arc<str>;
pub type PacketId = core::num::NonZeroU16;
