//! The stored header: 32 bytes that precede each frame.
//!
//! A batch's own checksum does not cover its base offset, length and epoch, so a flipped bit there would go unnoticed.
//! The stored header covers these fields and the partition id. It also lets a reader skip frames without reading them.
//! The journal's entry table and the segments use the same bytes.
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..4 | checksum | u32, CRC-32C of topic id, partition (u32), then bytes 4..32 |
//! | 4..8 | length | u32, bytes of the frame |
//! | 8..16 | base offset | i64 |
//! | 16..20 | last offset delta | u32, last offset minus base offset |
//! | 20..24 | leader epoch | 4 bytes, copied from the frame |
//! | 24..32 | max timestamp | i64 |

use bytes::{Buf, BufMut, Bytes};
use model::limits::BATCH_BYTES_MAX;
use model::{Offset, PartitionId, Timestamp};
use wire::Batch;

use crate::{Frame, Sealer};

pub(super) const STORED_HEADER_BYTES: usize = 32;
/// The size limit of a frame: the largest batch plus room for the overhead of encryption.
pub(super) const FRAME_BYTES_MAX: usize = BATCH_BYTES_MAX + 1024;

const EPOCH_AT: usize = 12;

pub(super) type StoredHeaderBytes = [u8; STORED_HEADER_BYTES];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StoredHeader {
    pub(super) length: u32,
    pub(super) base: Offset,
    pub(super) last: Offset,
    pub(super) epoch: [u8; 4],
    pub(super) max_timestamp: Timestamp,
}

/// The CRC of a partition id, which seeds the checksums of that partition's headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ChecksumSeed(u32);

impl ChecksumSeed {
    pub(super) fn of(partition: PartitionId) -> Self {
        let topic = crc32c::crc32c(partition.topic.as_bytes());
        Self(crc32c::crc32c_append(
            topic,
            &partition.index.0.to_be_bytes(),
        ))
    }
}

impl StoredHeader {
    pub(super) fn stored_bytes(&self) -> u64 {
        STORED_HEADER_BYTES as u64 + u64::from(self.length)
    }

    pub(super) const fn next(&self) -> Offset {
        self.last.saturating_add(1)
    }

    /// Returns true if the batch may be appended to a partition that ends at `end`.
    pub(super) const fn follows(&self, end: Offset) -> bool {
        crate::store::follows(self.base, end)
    }

    pub(super) fn encode(&self, seed: ChecksumSeed) -> StoredHeaderBytes {
        let delta = u32::try_from(self.last.since(self.base)).unwrap_or(u32::MAX);
        let mut bytes = [0; STORED_HEADER_BYTES];
        let mut content = bytes.as_mut_slice();
        content.put_u32(0);
        content.put_u32(self.length);
        content.put_i64(self.base.to_wire());
        content.put_u32(delta);
        content.put_slice(&self.epoch);
        content.put_i64(self.max_timestamp.as_millis());
        let crc = crc32c::crc32c_append(seed.0, bytes.get(4..).unwrap_or_default());
        bytes.as_mut_slice().put_u32(crc);
        bytes
    }

    pub(super) fn decode(bytes: &StoredHeaderBytes, seed: ChecksumSeed) -> Option<Self> {
        let mut input = bytes.as_slice();
        let checksum = input.get_u32();
        let length = input.get_u32();
        // This cheap check rules out nearly all positions when searching for the next header.
        if length as usize > FRAME_BYTES_MAX {
            return None;
        }
        if crc32c::crc32c_append(seed.0, bytes.get(4..)?) != checksum {
            return None;
        }
        let base = Offset::from_wire(input.get_i64())?;
        let last = base.checked_add(u64::from(input.get_u32()))?;
        let mut epoch = [0; 4];
        input.copy_to_slice(&mut epoch);
        let max_timestamp = Timestamp::from_millis(input.get_i64())?;
        Some(Self {
            length,
            base,
            last,
            epoch,
            max_timestamp,
        })
    }

    fn of(frame: &Frame) -> Self {
        let head = frame.head();
        Self {
            length: u32::try_from(head.size).unwrap_or(u32::MAX),
            base: head.base_offset,
            last: head.last_offset,
            epoch: epoch_of(frame),
            max_timestamp: head.max_timestamp,
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct StoredBatch {
    pub(super) header: StoredHeader,
    payload: Payload,
}

#[derive(Debug, Clone)]
enum Payload {
    Sound(Frame),
    /// A frame that was corrupt in the journal. It is flushed unchanged, so that readers get an error for it.
    Damaged(Bytes),
}

impl StoredBatch {
    /// Returns the space that these batches take in a segment.
    pub(super) fn total_bytes(batches: &[Self]) -> u64 {
        batches.iter().map(|it| it.header.stored_bytes()).sum()
    }

    pub(super) fn sound(frame: Frame) -> Self {
        Self {
            header: StoredHeader::of(&frame),
            payload: Payload::Sound(frame),
        }
    }

    /// Wraps a frame read from the journal, which may be corrupt.
    pub(super) fn read_back(header: StoredHeader, bytes: Bytes) -> Self {
        let payload = match check(&header, &bytes) {
            Some(frame) => Payload::Sound(frame),
            None => Payload::Damaged(bytes),
        };
        Self { header, payload }
    }

    pub(super) const fn bytes(&self) -> &Bytes {
        match &self.payload {
            Payload::Sound(frame) => frame.bytes(),
            Payload::Damaged(bytes) => bytes,
        }
    }

    /// Returns the batch, or `None` if it is corrupt.
    pub(super) fn batch(self, partition: PartitionId, sealer: Option<&Sealer>) -> Option<Batch> {
        match self.payload {
            Payload::Sound(frame) => frame.batch(partition, sealer).ok(),
            Payload::Damaged(_) => None,
        }
    }
}

/// Parses a frame, and verifies its checksum and that it matches `header`.
pub(super) fn check(header: &StoredHeader, bytes: &Bytes) -> Option<Frame> {
    let frame = Frame::parse(bytes).ok()?;
    (StoredHeader::of(&frame) == *header).then_some(frame)
}

fn epoch_of(frame: &Frame) -> [u8; 4] {
    let rest = frame.bytes().get(EPOCH_AT..).unwrap_or_default();
    rest.first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use model::{PartitionIndex, TopicId};

    use super::*;

    fn seed(index: u32) -> ChecksumSeed {
        ChecksumSeed::of(PartitionId {
            topic: TopicId::from_bytes([7; 16]),
            index: PartitionIndex(index),
        })
    }

    fn header() -> StoredHeader {
        StoredHeader {
            length: 100,
            base: Offset::new(5).unwrap(),
            last: Offset::new(9).unwrap(),
            epoch: [0, 0, 0, 3],
            max_timestamp: Timestamp::from_millis(77).unwrap(),
        }
    }

    #[test]
    fn a_stored_header_round_trips() {
        let bytes = header().encode(seed(1));
        assert_eq!(StoredHeader::decode(&bytes, seed(1)), Some(header()));
    }

    #[test]
    fn a_flipped_bit_or_another_partition_is_noticed() {
        let bytes = header().encode(seed(1));
        assert_eq!(StoredHeader::decode(&bytes, seed(2)), None);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(StoredHeader::decode(&flipped, seed(1)), None, "bit {bit}");
        }
    }
}
