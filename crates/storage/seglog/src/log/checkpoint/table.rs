//! The bytes of a checkpoint.
//!
//! All integers big-endian. Header, 64 bytes:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..8 | magic | `HARKCKPT` |
//! | 8..10 | version | u16, 1; 2 once segments were rewritten; 3 if the journal may have extent entries |
//! | 10..12 | flags | u16; bit 0: clean, nothing was written after it |
//! | 12..16 | partitions | u32 |
//! | 16..24 | generation | u64, one more than the checkpoint before |
//! | 24..32 | journal id | u64 |
//! | 32..40 | next sequence | u64, of the first group that it does not cover |
//! | 40..44 | file | u32, the journal file that holds that group, unless the group starts another file |
//! | 44..48 | position | u32, in that file |
//! | 48..64 | | 0 |
//!
//! Each partition follows with 64 bytes: topic (16 bytes), partition u32, segments u32, settings (24 bytes, as in the
//! journal), start i64, flushed i64 (one past the last record in segments). After the partition come 32 bytes for each of
//! its segments: base i64, end i64, generation u16 (the number of rewrites; 0 in version 1), bytes (48 bits), largest
//! timestamp i64.
//!
//! The file ends with a u32 checksum: the CRC-32C of all preceding bytes.

use bytes::{Buf, BufMut};
use model::{Offset, PartitionId, Timestamp};

use crate::{PartitionSettings, StoreError};

use super::super::group::{
    JournalPosition, SETTINGS_BYTES, get_partition, get_settings, put_settings,
};
use super::super::index::FIRST_BATCH;
use super::super::segment::{Extent, Segment, SegmentName};

const MAGIC: &[u8; 8] = b"HARKCKPT";
const VERSION: u16 = 1;
/// The version for a store with compacted segments.
const VERSION_OF_GENERATIONS: u16 = 2;
/// The version for a store whose journal may have extent entries, which record writes in place (see `in_place.rs`).
///
/// Earlier releases must refuse such a store, because they would mistake a group with an extent entry for a torn write,
/// and drop its records.
const VERSION_OF_EXTENTS: u16 = 3;
/// A segment's size takes the lower 48 bits of a field, and its generation the upper 16.
const SIZE_BITS: u32 = 48;
const CLEAN_BIT: u16 = 1;
const HEADER_BYTES: usize = 64;
const RESERVED_BYTES: usize = 16;
const PARTITION_BYTES: usize = 16 + 4 + 4 + SETTINGS_BYTES + 8 + 8;
const SEGMENT_BYTES: usize = 32;
const CHECKSUM_BYTES: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct CheckpointTable {
    pub(in super::super) generation: u64,
    pub(in super::super) journal: u64,
    pub(in super::super) next_sequence: u64,
    pub(in super::super) end: JournalPosition,
    pub(in super::super) clean: bool,
    /// True if the groups after the checkpoint may have extent entries.
    pub(in super::super) allows_extents: bool,
    pub(in super::super) partitions: Vec<PartitionRow>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct PartitionRow {
    pub(in super::super) id: PartitionId,
    pub(in super::super) settings: PartitionSettings,
    pub(in super::super) start: Offset,
    pub(in super::super) flushed: Offset,
    pub(in super::super) segments: Vec<SegmentRow>,
}

/// A segment's entry in a checkpoint: its name, and how much of its file is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) struct SegmentRow {
    pub(in super::super) base: Offset,
    pub(in super::super) generation: u16,
    pub(in super::super) extent: Extent,
}

impl CheckpointTable {
    pub(in super::super) const fn fresh(journal: u64) -> Self {
        Self {
            generation: 0,
            journal,
            next_sequence: 1,
            end: JournalPosition {
                file: 0,
                position: 0,
            },
            clean: false,
            allows_extents: false,
            partitions: Vec::new(),
        }
    }

    pub(in super::super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER_BYTES + self.partitions.len() * 128);
        out.put_slice(MAGIC);
        out.put_u16(self.version());
        out.put_u16(if self.clean { CLEAN_BIT } else { 0 });
        out.put_u32(count(self.partitions.len()));
        out.put_u64(self.generation);
        out.put_u64(self.journal);
        out.put_u64(self.next_sequence);
        out.put_u32(self.end.file);
        out.put_u32(self.end.position);
        out.put_bytes(0, RESERVED_BYTES);
        for partition in &self.partitions {
            partition.encode(&mut out);
        }
        let checksum = crc32c::crc32c(&out);
        out.put_u32(checksum);
        out
    }

    /// Decodes and verifies a checkpoint. `name` is its file name, for errors.
    pub(in super::super) fn decode(bytes: &[u8], name: &str) -> Result<Self, StoreError> {
        let damaged = || StoreError::Damaged(format!("{name} is corrupt"));
        let (content, checksum) = bytes
            .split_last_chunk::<CHECKSUM_BYTES>()
            .ok_or_else(damaged)?;
        if crc32c::crc32c(content) != u32::from_be_bytes(*checksum) {
            return Err(damaged());
        }
        let mut input = content.strip_prefix(MAGIC).ok_or_else(damaged)?;
        if input.len() < HEADER_BYTES - MAGIC.len() {
            return Err(damaged());
        }
        let version = input.get_u16();
        if !(VERSION..=VERSION_OF_EXTENTS).contains(&version) {
            let message = format!(
                "{name} has version {version}; this program reads versions {VERSION} to {VERSION_OF_EXTENTS}"
            );
            return Err(StoreError::Format(message));
        }
        let clean = input.get_u16() & CLEAN_BIT != 0;
        let partitions = input.get_u32();
        let mut table = Self {
            generation: input.get_u64(),
            journal: input.get_u64(),
            next_sequence: input.get_u64(),
            end: JournalPosition {
                file: input.get_u32(),
                position: input.get_u32(),
            },
            clean,
            allows_extents: version == VERSION_OF_EXTENTS,
            partitions: Vec::new(),
        };
        input.advance(RESERVED_BYTES);
        for _ in 0..partitions {
            table
                .partitions
                .push(PartitionRow::decode(&mut input).ok_or_else(damaged)?);
        }
        if input.is_empty() && table.version() == version {
            Ok(table)
        } else {
            Err(damaged())
        }
    }
}

impl CheckpointTable {
    /// Returns the oldest format version that can represent this checkpoint.
    fn version(&self) -> u16 {
        let segments = self.partitions.iter().flat_map(|row| &row.segments);
        match segments.map(|segment| segment.generation).max() {
            _ if self.allows_extents => VERSION_OF_EXTENTS,
            None | Some(0) => VERSION,
            Some(_) => VERSION_OF_GENERATIONS,
        }
    }
}

impl PartitionRow {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_slice(self.id.topic.as_bytes());
        out.put_u32(self.id.index.0);
        out.put_u32(count(self.segments.len()));
        put_settings(self.settings, out);
        out.put_i64(self.start.to_wire());
        out.put_i64(self.flushed.to_wire());
        for segment in &self.segments {
            segment.encode(out);
        }
    }

    fn decode(input: &mut &[u8]) -> Option<Self> {
        if input.len() < PARTITION_BYTES {
            return None;
        }
        let id = get_partition(input);
        let segments = input.get_u32();
        let settings = get_settings(input);
        let start = Offset::from_wire(input.get_i64())?;
        let flushed = Offset::from_wire(input.get_i64())?;
        let segments = (0..segments)
            .map(|_| SegmentRow::decode(input))
            .collect::<Option<_>>()?;
        Some(Self {
            id,
            settings,
            start,
            flushed,
            segments,
        })
    }
}

impl SegmentRow {
    pub(in super::super) const fn new(segment: &Segment, extent: Extent) -> Self {
        Self {
            base: segment.base,
            generation: segment.generation,
            extent,
        }
    }

    pub(in super::super) const fn name(&self) -> SegmentName {
        SegmentName {
            base: self.base,
            generation: self.generation,
        }
    }

    pub(in super::super) fn encode(&self, out: &mut impl BufMut) {
        out.put_i64(self.base.to_wire());
        out.put_i64(self.extent.end.to_wire());
        out.put_u64(u64::from(self.generation) << SIZE_BITS | self.extent.bytes);
        out.put_i64(self.extent.max_timestamp.as_millis());
    }

    pub(in super::super) fn decode(input: &mut &[u8]) -> Option<Self> {
        if input.len() < SEGMENT_BYTES {
            return None;
        }
        let base = Offset::from_wire(input.get_i64())?;
        let end = Offset::from_wire(input.get_i64())?;
        let size = input.get_u64();
        let bytes = size & ((1 << SIZE_BITS) - 1);
        let generation = u16::try_from(size >> SIZE_BITS).ok()?;
        let max_timestamp = Timestamp::from_millis(input.get_i64())?;
        let plausible = base <= end && bytes >= FIRST_BATCH;
        plausible.then_some(Self {
            base,
            generation,
            extent: Extent {
                bytes,
                end,
                max_timestamp,
            },
        })
    }
}

fn count(items: usize) -> u32 {
    u32::try_from(items).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use model::{PartitionIndex, TopicId};

    use super::*;

    fn table() -> CheckpointTable {
        let extent = Extent {
            bytes: 900,
            end: Offset::new(12).unwrap(),
            max_timestamp: Timestamp::from_millis(5).unwrap(),
        };
        let row = |index, segments| PartitionRow {
            id: PartitionId {
                topic: TopicId::from_bytes([3; 16]),
                index: PartitionIndex(index),
            },
            settings: PartitionSettings::default(),
            start: Offset::new(2).unwrap(),
            flushed: Offset::new(12).unwrap(),
            segments,
        };
        CheckpointTable {
            generation: 7,
            journal: 99,
            next_sequence: 1000,
            end: JournalPosition {
                file: 2,
                position: 8192,
            },
            clean: true,
            allows_extents: false,
            partitions: vec![
                row(
                    0,
                    vec![SegmentRow {
                        base: Offset::ZERO,
                        generation: 0,
                        extent,
                    }],
                ),
                row(1, vec![]),
            ],
        }
    }

    #[test]
    fn a_checkpoint_round_trips() {
        let bytes = table().encode();
        assert_eq!(CheckpointTable::decode(&bytes, "c").unwrap(), table());
    }

    const VERSION_2: &str = "\
        4841524b434b505400020001000000020000000000000007000000000000006300000000000003e80000000200002000\
        000000000000000000000000000000000303030303030303030303030303030300000000000000010000000010000000\
        ffffffffffffffffffffffffffffffff0000000000000002000000000000000c0000000000000000000000000000000c\
        ffff00000000038400000000000000050303030303030303030303030303030300000001000000000000000010000000\
        ffffffffffffffffffffffffffffffff0000000000000002000000000000000cb03cca53";

    #[test]
    fn rewritten_segments_raise_the_checkpoint_version() {
        assert_eq!(table().encode()[8..10], [0, 1]);
        let mut table = table();
        table.partitions[0].segments[0].generation = u16::MAX;
        let bytes = table.encode();
        assert_eq!(bytes[8..10], [0, 2]);
        assert_eq!(CheckpointTable::decode(&bytes, "c").unwrap(), table);
        // The encoding must match that of the first release with compaction.
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, VERSION_2);
    }

    #[test]
    fn any_flipped_bit_or_truncation_is_noticed() {
        let bytes = table().encode();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x10;
            assert!(CheckpointTable::decode(&flipped, "c").is_err(), "{at}");
            assert!(CheckpointTable::decode(&bytes[..at], "c").is_err(), "{at}");
        }
    }

    #[test]
    fn a_count_past_the_end_is_damage_and_allocates_nothing() {
        let mut bytes = table().encode();
        bytes.truncate(bytes.len() - CHECKSUM_BYTES);
        bytes[12..16].copy_from_slice(&u32::MAX.to_be_bytes());
        let checksum = crc32c::crc32c(&bytes);
        bytes.put_u32(checksum);
        assert!(matches!(
            CheckpointTable::decode(&bytes, "c"),
            Err(StoreError::Damaged(_))
        ));
    }
}
