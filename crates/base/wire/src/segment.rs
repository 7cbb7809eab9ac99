//! The header of a segment file; batches follow it back to back.
//!
//! All integers big-endian:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..8 | magic | `HARKSEG1` |
//! | 8..10 | version | u16, 1 |
//! | 10..12 | flags | u16; bit 0: sealed, the batches are encrypted; all others 0 |
//! | 12..28 | topic | 16 bytes, the topic id |
//! | 28..32 | partition | u32 |
//! | 32..40 | base offset | i64, of the first record that the segment may hold |
//! | 40..44 | key id | u32, of the newest key when the segment was begun; 0 unless sealed |
//! | 44..60 | | 0 |
//! | 60..64 | checksum | u32, CRC-32C of bytes 0..60 |

use bytes::{Buf, BufMut};
use model::{Offset, PartitionId, PartitionIndex, TopicId};
use thiserror::Error;

pub const SEGMENT_HEADER_BYTES: usize = 64;

const MAGIC: &[u8; 8] = b"HARKSEG1";
const VERSION: u16 = 1;
const SEALED_BIT: u16 = 1;
const RESERVED_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentHeader {
    pub partition: PartitionId,
    pub base_offset: Offset,
    pub seal: SegmentEncryption,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SegmentEncryption {
    Plain,
    /// The batches are encrypted. `key_id` names the key that was newest when the segment was created. Each batch names
    /// the key that it is encrypted with, which may differ.
    Sealed {
        key_id: u32,
    },
}

impl SegmentHeader {
    pub fn encode(&self) -> [u8; SEGMENT_HEADER_BYTES] {
        let (flags, key_id) = match self.seal {
            SegmentEncryption::Plain => (0, 0),
            SegmentEncryption::Sealed { key_id } => (SEALED_BIT, key_id),
        };
        let mut bytes = [0; SEGMENT_HEADER_BYTES];
        let mut out = bytes.as_mut_slice();
        out.put_slice(MAGIC);
        out.put_u16(VERSION);
        out.put_u16(flags);
        out.put_slice(self.partition.topic.as_bytes());
        out.put_u32(self.partition.index.0);
        out.put_i64(self.base_offset.to_wire());
        out.put_u32(key_id);
        let (content, checksum) = bytes.split_at_mut(SEGMENT_HEADER_BYTES - CHECKSUM_BYTES);
        checksum.copy_from_slice(&crc32c::crc32c(content).to_be_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, SegmentHeaderError> {
        let found = bytes.len();
        let head = bytes
            .first_chunk::<SEGMENT_HEADER_BYTES>()
            .ok_or(SegmentHeaderError::Truncated(found))?;
        if !head.starts_with(MAGIC) {
            return Err(SegmentHeaderError::NotASegment);
        }
        let checksum = head
            .last_chunk::<CHECKSUM_BYTES>()
            .map(|stored| u32::from_be_bytes(*stored));
        let content = head
            .get(..SEGMENT_HEADER_BYTES - CHECKSUM_BYTES)
            .unwrap_or_default();
        if checksum != Some(crc32c::crc32c(content)) {
            return Err(SegmentHeaderError::Damaged);
        }
        decode_content(head)
    }
}

/// Decodes the fields. The array holds all of them, so no read can fail.
fn decode_content(head: &[u8; SEGMENT_HEADER_BYTES]) -> Result<SegmentHeader, SegmentHeaderError> {
    let mut input = head.as_slice();
    input.advance(MAGIC.len());
    let version = input.get_u16();
    if version != VERSION {
        return Err(SegmentHeaderError::Version(version));
    }
    let flags = input.get_u16();
    let mut topic = [0; 16];
    input.copy_to_slice(&mut topic);
    let index = PartitionIndex(input.get_u32());
    let base_offset = Offset::from_wire(input.get_i64()).ok_or(SegmentHeaderError::Content)?;
    let key_id = input.get_u32();
    let seal = match (flags, key_id) {
        (0, 0) => SegmentEncryption::Plain,
        (SEALED_BIT, key_id) => SegmentEncryption::Sealed { key_id },
        _ => return Err(SegmentHeaderError::Content),
    };
    if input.iter().take(RESERVED_BYTES).any(|byte| *byte != 0) {
        return Err(SegmentHeaderError::Content);
    }
    let partition = PartitionId {
        topic: TopicId::from_bytes(topic),
        index,
    };
    Ok(SegmentHeader {
        partition,
        base_offset,
        seal,
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum SegmentHeaderError {
    /// The file's creation may have been interrupted.
    #[error("a segment header has {SEGMENT_HEADER_BYTES} bytes, there are {0}")]
    Truncated(usize),
    #[error("this is not a segment file")]
    NotASegment,
    #[error("the segment header is damaged")]
    Damaged,
    #[error("the segment has format version {0}, only {VERSION} is supported")]
    Version(u16),
    /// The checksum is valid but a field is not, so a newer release probably wrote the header.
    #[error("the segment header has a value that this version does not know")]
    Content,
}
