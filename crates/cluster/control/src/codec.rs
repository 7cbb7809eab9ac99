//! The encoding of everything that this crate stores in `control.db` or sends to other nodes.
//!
//! Integers, `bytes` and optional values are encoded as in [`wire::codec`].
//!
//! | value | encoding |
//! |---|---|
//! | leader | term `u64`, node `u64` |
//! | vote | leader, committed `u8` |
//! | position (log id) | leader, index `u64` |
//! | entry | position, kind `u8`; kind 0 blank; 1 command: proposal id 16 bytes, command `bytes`; 2 membership |
//! | membership | count of voter sets `u8`, each: count `u16`, nodes `u64`; count of all nodes `u32`, nodes `u64` |
//! | stored membership | position (optional), membership |
//!
//! On disk, every value is followed by its CRC-32C; see [`seal`].

mod raft;

use bytes::Bytes;
use wire::codec::{Coded, DecodeError, DecodeFault, Format};

#[derive(Debug)]
pub(crate) struct RaftFormat;

impl Format for RaftFormat {
    const NAME: &str = "the format of the consensus";
}

pub(crate) type Reader<'a> = wire::codec::Reader<'a, RaftFormat>;
pub(crate) type Writer = wire::codec::Writer<RaftFormat>;

pub(crate) fn sealed(value: &impl Coded<RaftFormat>) -> Vec<u8> {
    seal(Writer::encode(value))
}

pub(crate) fn unsealed<T: Coded<RaftFormat>>(bytes: Vec<u8>) -> Result<T, DecodeError> {
    Reader::shared(&unseal(bytes)?).last()
}

/// Appends the CRC-32C of `bytes`.
pub(crate) fn seal(mut bytes: Vec<u8>) -> Vec<u8> {
    let sum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&sum.to_be_bytes());
    bytes
}

/// Verifies and strips the trailing checksum.
pub(crate) fn unseal(sealed: Vec<u8>) -> Result<Bytes, DecodeError> {
    let damaged = DecodeError {
        at: sealed.len(),
        fault: DecodeFault::Invalid("checksum"),
    };
    let (bytes, sum) = sealed.split_last_chunk::<4>().ok_or(damaged)?;
    if crc32c::crc32c(bytes) != u32::from_be_bytes(*sum) {
        return Err(damaged);
    }
    let length = bytes.len();
    Ok(Bytes::from(sealed).slice(..length))
}
