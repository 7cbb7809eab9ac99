//! The common host of coordinators: services that keep their state in an internal topic, as in Kafka.
//!
//! ```text
//! key ─► partition of the state topic ─► its leader ─► coordinator: state in memory, changes in the log
//! ```
//!
//! A [`StateTopic`] routes a key to a partition and its leader. When a node becomes the leader, its [`CoordinatorHost`]
//! calls the service to replay the partition's [`StateLog`]. When the node loses leadership, the host stops the
//! coordinator.

mod growth;
mod host;
mod log;
mod ordered;
mod route;
mod topic;

pub use self::growth::LogGrowth;
pub use self::host::{
    CoordinatedService, Coordinator, CoordinatorHost, CoordinatorTask, LOCAL_PARTITION, LoadFuture,
    NoCoordinatorReason,
};
pub use self::log::{LogChunk, PendingAppend, ReplayedState, StateLog, batches};
pub use self::ordered::{LogOwner, LogValue, OrderedLog, PendingWrites};
pub use self::route::{CoordinatorLocation, FailoverDeadline};
pub use self::topic::StateTopic;
