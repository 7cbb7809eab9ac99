//! Hark's binary formats: record batches, segment headers, index entries, cursors, and the [`codec`] of messages.
//!
//! This crate converts between bytes and validated types. It does no I/O, sets no policy, and leaves decompression to
//! `compress`. Every length in the input is checked against the remaining bytes before anything is allocated, and no
//! input can cause a panic.
//!
//! Start with [`batch`], the unit of append, storage, replication and fetch.

#![no_std]

extern crate alloc;

pub mod batch;
pub mod codec;
mod condition;
pub mod cursor;
mod epoch;
mod gap;
pub mod index;
pub mod mqtt;
pub mod murmur2;
mod reader;
pub mod segment;
mod selector;
mod spread;
pub mod transaction;
mod varint;
mod version;

pub use batch::{Batch, BatchBuilder, BatchError, BatchHeader, Compression};
pub use condition::{Condition, InvalidCondition, KeyVersion, ValueDigest};
pub use cursor::{Cursor, CursorError};
pub use epoch::EpochStart;
pub use gap::CompactedRange;
pub use murmur2::{murmur2, partition_for_key};
pub use selector::{DURABLE_SUBSCRIPTIONS, TopicSelector};
pub use spread::RoundRobinPartitioner;
pub use version::{REPEAT_HEADER, RecordVersion};

/// The record header that names the authenticated publisher. It is added in topics that stamp their records with the
/// publisher.
pub const PUBLISHER_HEADER: &[u8] = b"hark-publisher";
