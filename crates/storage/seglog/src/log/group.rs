//! The format of a journal group: a header, a table of entries, then the frames back to back.
//!
//! A group starts at a multiple of 4,096 bytes and is zero-padded to a multiple of that size, so no write touches a
//! page that holds acknowledged data. The header has 64 bytes, with big-endian integers:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..8 | magic | `HARKGRP1` |
//! | 8..16 | journal id | u64, unique to this store |
//! | 16..24 | sequence | u64, the previous group's plus one |
//! | 24..28 | file | u32, number of the journal file that holds the group |
//! | 28..32 | position | u32, in that file |
//! | 32..36 | length | u32, of the whole group, padding included |
//! | 36..40 | entries | u32 |
//! | 40..60 | | 0 |
//! | 60..64 | checksum | u32, CRC-32C of bytes 0..60 and the entry table |
//!
//! The journal id and position keep recovery from accepting a stale group, a misdirected write, or a message that
//! contains the bytes of a group.
//!
//! An entry has 56 bytes:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0 | kind | 1 append, 2 create, 3 drop, 4 start offset, 5 extent |
//! | 1..4 | | 0 |
//! | 4..20 | topic | 16 bytes, the topic id |
//! | 20..24 | partition | u32 |
//! | 24..56 | body | by kind; unused bytes are 0 |
//!
//! - Append: the stored header (see `stored.rs`) of a frame that follows the table.
//! - Create: segment bytes u64, retention in milliseconds i64 or −1, retention bytes i64 or −1.
//! - Start offset: the new start offset, i64.
//! - Extent: the active segment with its new durable end, encoded as in the checkpoint.

use bytes::{Buf, BufMut};
use model::{Offset, PartitionId, PartitionIndex, TopicId};

use crate::PartitionSettings;

use super::checkpoint::SegmentRow;
use super::queue::Change;
use super::stored::{ChecksumSeed, STORED_HEADER_BYTES, StoredHeader, StoredHeaderBytes};

pub(super) const GROUP_ALIGN: u64 = 4096;
/// The size of a single-entry group without its frame and padding.
pub(super) const GROUP_OVERHEAD_MAX: u64 = (GROUP_HEADER_BYTES + GROUP_ENTRY_BYTES) as u64;
pub(super) const GROUP_HEADER_BYTES: usize = 64;
pub(super) const GROUP_ENTRY_BYTES: usize = 56;

const MAGIC: &[u8; 8] = b"HARKGRP1";
const CHECKSUM_AT: usize = 60;
const RESERVED_BYTES: usize = 20;

const APPEND: u8 = 1;
const CREATE: u8 = 2;
const DROP: u8 = 3;
const START: u8 = 4;
const EXTENT: u8 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct JournalPosition {
    pub(super) file: u32,
    pub(super) position: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct GroupHead {
    pub(super) sequence: u64,
    pub(super) place: JournalPosition,
    pub(super) length: u32,
    pub(super) entries: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct GroupEntry {
    pub(super) partition: PartitionId,
    pub(super) change: EntryChange,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryChange {
    Append(StoredHeader),
    Create(PartitionSettings),
    Drop,
    Start(Offset),
    Extent(SegmentRow),
}

pub(super) const fn group_bytes(entries: usize, frames: usize) -> u64 {
    let bytes = GROUP_HEADER_BYTES + entries * GROUP_ENTRY_BYTES + frames;
    (bytes as u64).next_multiple_of(GROUP_ALIGN)
}

impl GroupHead {
    /// Replaces the contents of `out` with the encoded header and table.
    pub(super) fn encode(&self, journal: u64, entries: &[GroupEntry], out: &mut Vec<u8>) {
        out.clear();
        out.put_slice(MAGIC);
        out.put_u64(journal);
        out.put_u64(self.sequence);
        out.put_u32(self.place.file);
        out.put_u32(self.place.position);
        out.put_u32(self.length);
        out.put_u32(self.entries);
        out.put_bytes(0, RESERVED_BYTES + 4);
        for entry in entries {
            entry.encode(out);
        }
        let checksum = checksum(out).to_be_bytes();
        if let Some(at) = out.get_mut(CHECKSUM_AT..GROUP_HEADER_BYTES) {
            at.copy_from_slice(&checksum);
        }
    }

    /// Parses the header at `place`, or returns `None` if no group can be there. The checksum also covers the table, so
    /// [`Self::decode_table`] verifies it.
    pub(super) fn peek(
        bytes: &[u8],
        journal: u64,
        place: JournalPosition,
        file_bytes: u64,
    ) -> Option<Self> {
        let mut input = bytes.get(..GROUP_HEADER_BYTES)?.strip_prefix(MAGIC)?;
        let own = input.get_u64() == journal;
        let sequence = input.get_u64();
        let file = input.get_u32();
        let position = input.get_u32();
        let length = input.get_u32();
        let entries = input.get_u32();
        let head = Self {
            sequence,
            place: JournalPosition { file, position },
            length,
            entries,
        };
        let end = u64::from(position) + u64::from(length);
        let fits = end <= file_bytes && head.table_end() <= u64::from(length);
        (own && head.place == place && fits).then_some(head)
    }

    /// Decodes the table from the group's first [`GroupHead::table_end`] bytes. Returns `None` if the header or table
    /// is corrupt.
    pub(super) fn decode_table(&self, bytes: &[u8]) -> Option<Vec<GroupEntry>> {
        let table_end = usize::try_from(self.table_end()).ok()?;
        let bytes = bytes.get(..table_end)?;
        let stored = bytes.get(CHECKSUM_AT..)?.first_chunk().copied()?;
        if checksum(bytes) != u32::from_be_bytes(stored) {
            return None;
        }
        let (entries, _) = bytes
            .get(GROUP_HEADER_BYTES..)?
            .as_chunks::<GROUP_ENTRY_BYTES>();
        entries.iter().map(GroupEntry::decode).collect()
    }

    /// Returns the position of the first frame, relative to the group.
    pub(super) const fn table_end(&self) -> u64 {
        GROUP_HEADER_BYTES as u64 + self.entries as u64 * GROUP_ENTRY_BYTES as u64
    }

    pub(super) const fn end(&self) -> JournalPosition {
        JournalPosition {
            file: self.place.file,
            position: self.place.position + self.length,
        }
    }
}

impl GroupEntry {
    pub(super) fn of(partition: PartitionId, change: &Change) -> Self {
        let change = match change {
            Change::Append(stored) => EntryChange::Append(stored.header),
            Change::Create(settings) => EntryChange::Create(*settings),
            Change::Drop => EntryChange::Drop,
            Change::Start(offset) => EntryChange::Start(*offset),
            Change::Extend(it) => EntryChange::Extent(SegmentRow::new(&it.segment, it.extent)),
        };
        Self { partition, change }
    }

    pub(super) const fn frame_bytes(&self) -> u32 {
        match self.change {
            EntryChange::Append(header) => header.length,
            _ => 0,
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let kind = match self.change {
            EntryChange::Append(_) => APPEND,
            EntryChange::Create(_) => CREATE,
            EntryChange::Drop => DROP,
            EntryChange::Start(_) => START,
            EntryChange::Extent(_) => EXTENT,
        };
        out.put_slice(&[kind, 0, 0, 0]);
        out.put_slice(self.partition.topic.as_bytes());
        out.put_u32(self.partition.index.0);
        out.put_slice(&self.body());
    }

    fn body(&self) -> StoredHeaderBytes {
        let mut body = [0; STORED_HEADER_BYTES];
        match self.change {
            EntryChange::Append(header) => body = header.encode(ChecksumSeed::of(self.partition)),
            EntryChange::Create(settings) => put_settings(settings, &mut body.as_mut_slice()),
            EntryChange::Drop => {}
            EntryChange::Start(offset) => body.as_mut_slice().put_i64(offset.to_wire()),
            EntryChange::Extent(row) => row.encode(&mut body.as_mut_slice()),
        }
        body
    }

    fn decode(bytes: &[u8; GROUP_ENTRY_BYTES]) -> Option<Self> {
        let mut input = bytes.as_slice();
        let kind = input.get_u32().to_be_bytes()[0];
        let partition = get_partition(&mut input);
        let body: &StoredHeaderBytes = input.first_chunk()?;
        let mut rest = body.as_slice();
        let change = match kind {
            APPEND => EntryChange::Append(StoredHeader::decode(body, ChecksumSeed::of(partition))?),
            CREATE => EntryChange::Create(get_settings(&mut rest)),
            DROP => EntryChange::Drop,
            START => EntryChange::Start(Offset::from_wire(rest.get_i64())?),
            EXTENT => EntryChange::Extent(SegmentRow::decode(&mut rest)?),
            _ => return None,
        };
        Some(Self { partition, change })
    }
}

/// The encoded size of partition settings, here and in the checkpoint.
pub(super) const SETTINGS_BYTES: usize = 24;

pub(super) fn put_settings(settings: PartitionSettings, out: &mut impl BufMut) {
    let millis = |time: std::time::Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    out.put_u64(settings.segment_bytes);
    out.put_i64(settings.retention.map_or(-1, millis));
    out.put_i64(settings.retention_bytes.map_or(-1, bytes));
}

/// Decodes partition settings. `input` must hold at least [`SETTINGS_BYTES`].
pub(super) fn get_settings(input: &mut impl Buf) -> PartitionSettings {
    PartitionSettings {
        segment_bytes: input.get_u64(),
        retention: u64::try_from(input.get_i64())
            .ok()
            .map(std::time::Duration::from_millis),
        retention_bytes: u64::try_from(input.get_i64()).ok(),
    }
}

/// Decodes a partition id. `input` must hold at least 20 bytes.
pub(super) fn get_partition(input: &mut impl Buf) -> PartitionId {
    let mut topic = [0; 16];
    input.copy_to_slice(&mut topic);
    let index = PartitionIndex(input.get_u32());
    PartitionId {
        topic: TopicId::from_bytes(topic),
        index,
    }
}

/// Computes the checksum of the header and table, skipping the checksum field.
fn checksum(head_and_table: &[u8]) -> u32 {
    let head = crc32c::crc32c(head_and_table.get(..CHECKSUM_AT).unwrap_or_default());
    crc32c::crc32c_append(
        head,
        head_and_table.get(GROUP_HEADER_BYTES..).unwrap_or_default(),
    )
}

#[cfg(test)]
mod tests;
