//! Bytes of everything that control writes to its database and sends to other nodes.
//!
//! Integers, `bytes` and optional values are those of [`wire::codec`].
//!
//! | value | encoding |
//! |---|---|
//! | leader | term `u64`, node `u64` |
//! | vote | leader, committed `u8` |
//! | position | leader, index `u64` |
//! | entry | position, kind `u8`; kind 0 blank; 1 command: proposal id 16 bytes, command `bytes`; 2 membership |
//! | membership | count of voter sets `u8`, each: count `u16`, nodes `u64`; count of all nodes `u32`, nodes `u64` |
//! | stored membership | position (optional), membership |
//!
//! On disk every value is followed by the CRC-32C of its bytes: see [`seal`].

mod raft;

use bytes::Bytes;
use wire::codec::{Coded, DecodeError, Fault, Format};

/// The format above.
#[derive(Debug)]
pub(crate) struct Consensus;

impl Format for Consensus {
    const NAME: &str = "the format of the consensus";
}

pub(crate) type Reader<'a> = wire::codec::Reader<'a, Consensus>;
pub(crate) type Writer = wire::codec::Writer<Consensus>;

/// A value as it is stored.
pub(crate) fn sealed(value: &impl Coded<Consensus>) -> Vec<u8> {
    seal(Writer::encode(value))
}

/// Reads what [`sealed`] wrote.
pub(crate) fn unsealed<T: Coded<Consensus>>(bytes: Vec<u8>) -> Result<T, DecodeError> {
    Reader::shared(&unseal(bytes)?).last()
}

/// The bytes with their checksum behind, as stored.
pub(crate) fn seal(mut bytes: Vec<u8>) -> Vec<u8> {
    let sum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&sum.to_be_bytes());
    bytes
}

/// The bytes without their checksum, when it is right.
pub(crate) fn unseal(sealed: Vec<u8>) -> Result<Bytes, DecodeError> {
    let damaged = DecodeError {
        at: sealed.len(),
        fault: Fault::Invalid("checksum"),
    };
    let (bytes, sum) = sealed.split_last_chunk::<4>().ok_or(damaged)?;
    if crc32c::crc32c(bytes) != u32::from_be_bytes(*sum) {
        return Err(damaged);
    }
    let length = bytes.len();
    Ok(Bytes::from(sealed).slice(..length))
}
