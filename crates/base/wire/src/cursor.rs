//! Cursors: a reader's position in a topic, as an opaque string that clients receive and send back.
//!
//! The string is unpadded URL-safe base64 of these bytes:
//!
//! | field | |
//! |---|---|
//! | version | one byte, 1 |
//! | topic | 16 bytes, the topic id |
//! | count | varint |
//! | each position | varint, the number of partition indexes skipped before this one; varint, the next offset to read |
//! | checksum | u32 big-endian, CRC-32C of all preceding bytes; last in every version |
//!
//! A cursor for a topic that does not exist yet has an all-zero topic id and no positions.
//!
//! Varints are unsigned LEB128. Eight partitions with offsets below two million take at most 74 characters.
//!
//! A cursor that would exceed [`CURSOR_IN_HEAD_BYTES_MAX`] uses version 2, in which [`dense`] positions replace the
//! count and positions. Shorter cursors stay in version 1, so that earlier releases can read them.
//!
//! A cursor with a [`SnapshotProgress`] uses version 3. Its dense positions are followed by one byte for the snapshot's
//! variant. If the variant holds an end cursor, that cursor's topic id and dense positions come next.

mod browse;
mod dense;
mod multi;
pub mod placeholder;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::limits::{CURSOR_IN_HEAD_BYTES_MAX, CURSOR_TEXT_BYTES_MAX, PARTITIONS_PER_TOPIC_MAX};
use model::{Offset, PartitionIndex, TopicId};
use sorted::Order as _;
use thiserror::Error;

pub use self::browse::{BrowseCursor, BrowseKind, BrowsePosition, BrowsedTopic};
pub use self::multi::{
    FOLLOWED_PARTITIONS_MAX, FOLLOWED_TOPICS_MAX, IdPrefix, MultiCursor, MultiCursorError, Origin,
};
use crate::reader::{ReadFault, Reader};
use crate::varint;

const VERSION: u8 = 1;
const VERSION_DENSE: u8 = 2;
const VERSION_SNAPSHOT: u8 = 3;
const CHECKSUM_BYTES: usize = 4;
/// The size of the version, topic id and count.
const BYTES_MIN: usize = 1 + 16 + 1;
const POSITION_BYTES_MIN: usize = 2;

/// The topic id of a cursor whose topic does not exist yet. No topic has this id.
const NO_TOPIC: TopicId = TopicId::from_bytes([0; 16]);

/// A reader's position in a topic: the next offset to read in each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cursor {
    topic: TopicId,
    /// Sorted by partition, without duplicates.
    positions: Vec<(PartitionIndex, Offset)>,
    snapshot: Option<Box<SnapshotProgress>>,
}

/// The progress of a reader that began with a snapshot, which is the newest record of each key. The cursor in a variant
/// marks the end of the snapshot, and has no snapshot of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotProgress {
    /// The reader is reading the snapshot. Before this end, it skips each record whose key has a newer record.
    Skipping(Cursor),
    /// The reader no longer skips records that way, but may still lack some keys. Once it has reached this end, it has
    /// received a record for every key.
    Completing(Cursor),
    /// The reader has received a record for every key, but an older record of a key may still arrive from another log.
    Complete,
}

impl Cursor {
    /// Creates a cursor from positions in any order. The last position for a partition wins. Partition indexes must be
    /// below [`PARTITIONS_PER_TOPIC_MAX`], or the encoded cursor will not parse.
    pub fn new(
        topic: TopicId,
        positions: impl IntoIterator<Item = (PartitionIndex, Offset)>,
    ) -> Self {
        let mut positions: Vec<_> = positions.into_iter().collect();
        positions.reverse();
        positions.order_by_key(|(partition, _)| *partition);
        positions.dedup_by_key(|(partition, _)| *partition);
        Self {
            topic,
            positions,
            snapshot: None,
        }
    }

    /// Returns the cursor for the start of a topic that does not exist yet.
    pub const fn awaiting() -> Self {
        Self {
            topic: NO_TOPIC,
            positions: Vec::new(),
            snapshot: None,
        }
    }

    /// Returns true if the topic did not exist when the cursor was created.
    pub fn awaits_topic(&self) -> bool {
        self.topic == NO_TOPIC
    }

    pub const fn topic(&self) -> TopicId {
        self.topic
    }

    pub fn positions(&self) -> &[(PartitionIndex, Offset)] {
        &self.positions
    }

    /// Returns the position in one partition. Partitions that were added after the cursor was created have none.
    pub fn position(&self, partition: PartitionIndex) -> Option<Offset> {
        let found = self
            .positions
            .binary_search_by_key(&partition, |(index, _)| *index);
        found
            .ok()
            .and_then(|at| self.positions.get(at))
            .map(|(_, offset)| *offset)
    }

    /// Returns true if this cursor is in the same topic as `other`, and is at or past `other` in every partition.
    pub fn has_reached(&self, other: &Self) -> bool {
        let mut positions = other.positions.iter();
        self.topic == other.topic
            && positions.all(|(index, at)| self.position(*index).unwrap_or_default() >= *at)
    }

    pub fn snapshot(&self) -> Option<&SnapshotProgress> {
        self.snapshot.as_deref()
    }

    /// Returns true if the reader began with a snapshot, and has not received all keys yet.
    pub fn is_in_snapshot(&self) -> bool {
        self.snapshot()
            .is_some_and(|it| *it != SnapshotProgress::Complete)
    }

    pub fn with_snapshot(mut self, snapshot: Option<SnapshotProgress>) -> Self {
        self.snapshot = snapshot.map(Box::new);
        self
    }

    /// Rewinds the cursor, in each partition, to the lowest of `offsets` for that partition. Never moves a position
    /// forwards.
    pub fn before(mut self, offsets: impl Iterator<Item = (PartitionIndex, Offset)>) -> Self {
        for (partition, offset) in offsets {
            self.set(
                partition,
                self.position(partition).map_or(offset, |it| it.min(offset)),
            );
        }
        self
    }

    /// Advances this cursor to `other` in each partition where it is behind or has no position. Does not compare the
    /// topics.
    pub fn advance_to(&mut self, other: &Self) {
        for &(partition, next) in other.positions() {
            if self.position(partition) < Some(next) {
                self.set(partition, next);
            }
        }
    }

    pub fn set(&mut self, partition: PartitionIndex, offset: Offset) {
        let found = self
            .positions
            .binary_search_by_key(&partition, |(index, _)| *index);
        match found {
            Err(at) => self.positions.insert(at, (partition, offset)),
            Ok(at) => {
                if let Some((_, position)) = self.positions.get_mut(at) {
                    *position = offset;
                }
            }
        }
    }

    pub fn encode(&self) -> String {
        if self.snapshot.is_some() {
            return self.encode_as(VERSION_SNAPSHOT);
        }
        let text = self.encode_as(VERSION);
        if text.len() <= CURSOR_IN_HEAD_BYTES_MAX {
            return text;
        }
        self.encode_as(VERSION_DENSE)
    }

    fn encode_as(&self, version: u8) -> String {
        let mut bytes = Vec::with_capacity(BYTES_MIN + CHECKSUM_BYTES + self.positions.len() * 4);
        bytes.push(version);
        bytes.extend_from_slice(self.topic.as_bytes());
        match version {
            VERSION => put_positions(&mut bytes, &self.positions),
            _ => dense::put(&mut bytes, &self.positions),
        }
        bytes.extend(self.snapshot().map(|it| match it {
            SnapshotProgress::Completing(_) => 0,
            SnapshotProgress::Skipping(_) => 1,
            SnapshotProgress::Complete => 2,
        }));
        if let Some(SnapshotProgress::Skipping(end) | SnapshotProgress::Completing(end)) =
            self.snapshot()
        {
            bytes.extend_from_slice(end.topic.as_bytes());
            dense::put(&mut bytes, &end.positions);
        }
        checksummed_text(bytes)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.encode())
    }
}

impl FromStr for Cursor {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Self, CursorError> {
        if text.len() > CURSOR_TEXT_BYTES_MAX {
            return Err(CursorError::TooLong);
        }
        let content = checked_content(text)?;
        match content.first() {
            Some(&VERSION | &VERSION_DENSE | &VERSION_SNAPSHOT) => {
                read_content(&content).map_err(|_| CursorError::Damaged)
            }
            Some(&version) => Err(CursorError::Version(version)),
            None => Err(CursorError::NotACursor),
        }
    }
}

fn checksummed_text(mut bytes: Vec<u8>) -> String {
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&checksum.to_be_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes the text, verifies its checksum, and returns the bytes before it.
fn checked_content(text: &str) -> Result<Vec<u8>, CursorError> {
    let mut bytes = URL_SAFE_NO_PAD
        .decode(text)
        .map_err(|_| CursorError::NotACursor)?;
    let (content, checksum) = bytes
        .split_last_chunk::<CHECKSUM_BYTES>()
        .ok_or(CursorError::NotACursor)?;
    if content.len() < BYTES_MIN {
        return Err(CursorError::NotACursor);
    }
    if crc32c::crc32c(content) != u32::from_be_bytes(*checksum) {
        return Err(CursorError::Damaged);
    }
    bytes.truncate(bytes.len() - CHECKSUM_BYTES);
    Ok(bytes)
}

fn put_positions(bytes: &mut Vec<u8>, positions: &[(PartitionIndex, Offset)]) {
    varint::put(bytes, positions.len() as u64);
    let mut expected = 0;
    for (partition, offset) in positions {
        varint::put(bytes, u64::from(partition.0) - expected);
        varint::put(bytes, offset.get());
        expected = u64::from(partition.0) + 1;
    }
}

fn read_content(content: &[u8]) -> Result<Cursor, ReadFault> {
    let mut reader = Reader::new(content, 0);
    let version = reader.u8()?;
    let mut cursor = read_place(&mut reader, version)?;
    if version == VERSION_SNAPSHOT {
        let snapshot = match reader.u8()? {
            0 => SnapshotProgress::Completing(read_place(&mut reader, version)?),
            1 => SnapshotProgress::Skipping(read_place(&mut reader, version)?),
            2 => SnapshotProgress::Complete,
            _ => return Err(ReadFault::Varint),
        };
        cursor = cursor.with_snapshot(Some(snapshot));
    }
    if reader.remaining() > 0 {
        return Err(ReadFault::Length);
    }
    Ok(cursor)
}

/// Reads a topic id and its positions.
fn read_place(reader: &mut Reader<'_>, version: u8) -> Result<Cursor, ReadFault> {
    let topic = TopicId::from_bytes(reader.array()?);
    let positions = match version {
        VERSION => read_positions(reader)?,
        _ => dense::read(reader)?,
    };
    Ok(Cursor {
        topic,
        positions,
        snapshot: None,
    })
}

fn read_positions(reader: &mut Reader<'_>) -> Result<Vec<(PartitionIndex, Offset)>, ReadFault> {
    let count = usize::try_from(reader.unsigned()?).map_err(|_| ReadFault::Length)?;
    if count > reader.remaining() / POSITION_BYTES_MIN {
        return Err(ReadFault::Length);
    }
    let mut positions = Vec::with_capacity(count);
    let mut expected = 0_u64;
    for _ in 0..count {
        let partition = expected
            .checked_add(reader.unsigned()?)
            .ok_or(ReadFault::Varint)?;
        let index = u32::try_from(partition).map_err(|_| ReadFault::Varint)?;
        if index >= PARTITIONS_PER_TOPIC_MAX {
            return Err(ReadFault::Varint);
        }
        let offset = Offset::new(reader.unsigned()?).ok_or(ReadFault::Varint)?;
        positions.push((PartitionIndex(index), offset));
        expected = partition + 1;
    }
    Ok(positions)
}

/// An invalid cursor. This is always the client's fault, so retrying does not help.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum CursorError {
    #[error("this is not a cursor")]
    NotACursor,
    #[error("the cursor is damaged: it must be given back exactly as it was received")]
    Damaged,
    #[error("a cursor has at most {CURSOR_TEXT_BYTES_MAX} characters")]
    TooLong,
    #[error("the cursor has version {0}, only those up to {VERSION_SNAPSHOT} are supported")]
    Version(u8),
}
