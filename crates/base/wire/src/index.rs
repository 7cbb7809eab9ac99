//! Entries of a segment's sparse index, which maps offsets and timestamps to file positions.
//!
//! An index file is a plain sequence of ascending entries. Each entry has its own checksum. A corrupt index is
//! discarded and rebuilt from the segment.
//!
//! An entry has 24 bytes, with big-endian integers:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..8 | timestamp | i64, the largest record timestamp in the segment up to and including this batch |
//! | 8..16 | offset | i64, the base offset of the batch |
//! | 16..20 | position | u32, the position of the batch in the segment file |
//! | 20..24 | checksum | u32, CRC-32C of bytes 0..20 |

use alloc::vec::Vec;

use bytes::{Buf, BufMut};
use model::{Offset, Timestamp};
use thiserror::Error;

use crate::segment::SEGMENT_HEADER_BYTES;

pub const INDEX_ENTRY_BYTES: usize = 24;

const CHECKSUM_BYTES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexEntry {
    /// The largest record timestamp in the segment up to and including this batch. A search by time can therefore start
    /// at the last entry below that time.
    pub timestamp: Timestamp,
    pub offset: Offset,
    pub position: u32,
}

impl IndexEntry {
    pub fn encode(&self) -> [u8; INDEX_ENTRY_BYTES] {
        let mut bytes = [0; INDEX_ENTRY_BYTES];
        let mut out = bytes.as_mut_slice();
        out.put_i64(self.timestamp.as_millis());
        out.put_i64(self.offset.to_wire());
        out.put_u32(self.position);
        put_checksum(&mut bytes);
        bytes
    }

    pub fn decode(bytes: &[u8; INDEX_ENTRY_BYTES]) -> Result<Self, IndexError> {
        let mut input = checked(bytes)?;
        Ok(Self {
            timestamp: Timestamp::from_millis(input.get_i64()).ok_or(IndexError::Damaged)?,
            offset: offset(input.get_i64())?,
            position: position(input.get_u32())?,
        })
    }

    /// Decodes a whole index. Offsets and positions must increase, and timestamps must not decrease.
    pub fn decode_all(bytes: &[u8]) -> Result<Vec<Self>, IndexError> {
        let (entries, rest) = bytes.as_chunks();
        if !rest.is_empty() {
            return Err(IndexError::Truncated);
        }
        let entries = entries
            .iter()
            .map(Self::decode)
            .collect::<Result<Vec<_>, _>>()?;
        if entries.is_sorted_by(Self::may_precede) {
            Ok(entries)
        } else {
            Err(IndexError::OutOfOrder)
        }
    }

    fn may_precede(&self, next: &Self) -> bool {
        self.offset < next.offset
            && self.position < next.position
            && self.timestamp <= next.timestamp
    }
}

/// An invalid index. Rebuilding the index always fixes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum IndexError {
    /// The last write was torn.
    #[error("the index ends inside an entry")]
    Truncated,
    #[error("the index is damaged")]
    Damaged,
    #[error("the entries of the index are out of order")]
    OutOfOrder,
}

fn put_checksum(entry: &mut [u8]) {
    if let Some((content, checksum)) = entry.split_last_chunk_mut::<CHECKSUM_BYTES>() {
        *checksum = crc32c::crc32c(content).to_be_bytes();
    }
}

/// Verifies the checksum, and returns the entry without it.
fn checked(entry: &[u8]) -> Result<&[u8], IndexError> {
    match entry.split_last_chunk::<CHECKSUM_BYTES>() {
        Some((content, stored)) if crc32c::crc32c(content) == u32::from_be_bytes(*stored) => {
            Ok(content)
        }
        _ => Err(IndexError::Damaged),
    }
}

fn offset(wire: i64) -> Result<Offset, IndexError> {
    Offset::from_wire(wire).ok_or(IndexError::Damaged)
}

/// Rejects positions inside the segment header.
const fn position(position: u32) -> Result<u32, IndexError> {
    if (position as usize) < SEGMENT_HEADER_BYTES {
        return Err(IndexError::Damaged);
    }
    Ok(position)
}
