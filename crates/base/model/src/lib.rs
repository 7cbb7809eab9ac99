//! The domain types of Hark: ids, offsets, epochs, records, time and limits.
//!
//! All other crates use these types. The types have no logic beyond validation, have no encoding except their text
//! form, and never touch a clock, a file or a socket.
//!
//! Start with [`TopicName`], [`PartitionId`], [`Offset`], [`Record`] and [`limits`].

#![no_std]

#[cfg(not(unix))]
compile_error!("Hark needs Linux or macOS; on Windows, use WSL 2");

extern crate alloc;

mod epoch;
mod error_code;
mod identity;
pub mod limits;
mod lineage;
mod node;
mod offset;
mod producer;
mod random;
mod record;
mod start;
mod time;
mod topic;

pub use epoch::{OFFSETS_PER_EPOCH, OriginEpoch};
pub use error_code::{ErrorClass, ErrorCode};
pub use identity::{BootId, ClusterId, IdentityError, StorageId, TopicId, TopicIdError};
pub use lineage::ClusterLineage;
pub use node::{
    BinaryNodeId, Incarnation, NodeId, NodeIdArgument, NodeIdError, Site, SiteError, Slot,
};
pub use offset::{LeaderEpoch, Offset};
pub use producer::{ProducerEpoch, ProducerId, Sequence};
pub use random::{Entropy, Rng, mix};
pub use record::{Delivered, Header, Record};
pub use start::{STARTS, StartAt, parse_start};
pub use time::{Clock, Instant, Timestamp, Uptime};
pub use topic::{Mode, PREDECESSOR_PREFIX, PartitionId, PartitionIndex, TopicName, TopicNameError};
