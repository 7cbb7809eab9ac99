//! The entries of a log of scheduled messages. Each entry is the value of one record, and consists of the version (1)
//! and an [`Entry`] in the [common encoding](wire::codec).
//!
//! Replaying a suffix of the log gives the same state as replaying the whole log, provided that the suffix holds the
//! last `Add` of every waiting message and the last `Release` of every topic. Compaction relies on that.

use broker_api::ScheduledMessage;
use bytes::Bytes;
use model::{Header, Offset, PartitionIndex, Record, TopicId};
use wire::codec::{DecodeError, Format, Reader, Writer};

use crate::rpc::{SchedulePosition, TargetTopic};

const VERSION: u8 = 1;
/// An upper bound on the bytes that a record and its batch add to an entry.
const FRAMING_BYTES: u64 = 80;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Entry {
    /// Adds a waiting message. Compaction copies the entry unchanged.
    Add {
        target: TargetTopic,
        sequence: u64,
        message: ScheduledMessage,
    },
    /// Removes messages that were delivered, cancelled, postponed, or moved to another log.
    Remove {
        topic: TopicId,
        messages: Vec<StoredMessageRef>,
    },
    /// Records that these messages are about to be published. Replaces the topic's previous `Release`.
    Release {
        target: TargetTopic,
        release: Release,
    },
    /// A topic was deleted, and its messages with it.
    Discard { topic: TopicId },
}

/// The fields that are needed to remove a message from the index without reading it again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredMessageRef {
    pub(super) position: SchedulePosition,
    pub(super) id: String,
    /// The [`stored_size`] of its `Add`.
    pub(super) size: u64,
}

/// A set of due messages whose publishing has begun, so that some may already be in their topic. The release ends when
/// all of them are removed from the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// The positions of the messages, in ascending order.
    pub(super) positions: Vec<SchedulePosition>,
    pub(super) ends: TopicEndOffsets,
}

/// The end offsets of some partitions at one moment. Messages that were published later lie at or after these offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicEndOffsets {
    pub(super) topic: TopicId,
    pub(super) offsets: Vec<(PartitionIndex, Offset)>,
}

#[derive(Debug)]
struct EntryFormat;

impl Format for EntryFormat {
    const NAME: &str = "the log of scheduled messages";
}

impl Entry {
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::<EntryFormat>::with_capacity(128);
        out.u8(VERSION).put(self).finish().into()
    }

    /// Decodes an entry. Copies the bytes, so that the entry does not keep a whole read buffer alive.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Reader::<EntryFormat>::new(bytes).version(VERSION)?.last()
    }
}

impl Release {
    /// Returns an upper bound on the stored size, apart from the topic's name.
    pub(super) const fn size(&self) -> u64 {
        16 * (self.positions.len() + self.ends.offsets.len()) as u64 + 2 * FRAMING_BYTES
    }
}

/// Returns an upper bound on the space that an encoded entry takes in the log.
pub(super) const fn stored_size(encoded: &[u8]) -> u64 {
    encoded.len() as u64 + FRAMING_BYTES
}

/// Decodes an entry and encodes it again. For fuzzing.
#[doc(hidden)]
pub fn reread_scheduled(bytes: &[u8]) -> Option<Bytes> {
    Entry::decode(bytes).ok().map(|entry| entry.encode())
}

wire::coded! { EntryFormat:
    enum Entry {
        1 => Add { target, sequence, message },
        2 => Remove { topic, messages },
        3 => Release { target, release },
        4 => Discard { topic },
    }
    struct TargetTopic { id, name }
    struct ScheduledMessage { id, deliver_at, partition, record }
    struct Record { key, value, headers, timestamp }
    struct Header { name, value }
    struct StoredMessageRef { position, id, size }
    struct SchedulePosition { deliver_at, sequence }
    struct Release { positions, ends => |it| it.positions.is_sorted() }
    struct TopicEndOffsets { topic, offsets }
}
