//! The words of Hark: ids, offsets, epochs, records, time and limits.
//!
//! Every other crate speaks in these types. They hold no behaviour beyond their own validity, know
//! no encoding but their text form, and never touch a clock, a file or a socket.
//!
//! Where to start: [`TopicName`] and [`PartitionId`] name things, [`Offset`] counts records,
//! [`Record`] is what a user publishes, [`limits`] bounds all of it.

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
pub use error_code::ErrorCode;
pub use identity::{BootId, ClusterId, IdentityError, StorageId, TopicId, TopicIdError};
pub use lineage::Lineage;
pub use node::{Argument, Binary, Incarnation, NodeId, NodeIdError, Site, SiteError, Slot};
pub use offset::{LeaderEpoch, Offset};
pub use producer::{ProducerEpoch, ProducerId, Sequence};
pub use random::{Entropy, Rng, mix};
pub use record::{Delivered, Header, Record};
pub use start::{STARTS, StartAt, parse_start};
pub use time::{Clock, Instant, Timestamp, Uptime};
pub use topic::{FORMER_PREFIX, Mode, PartitionId, PartitionIndex, TopicName, TopicNameError};
