//! Snappy, in both forms that Kafka's clients write: one raw block, or the xerial framing.
//!
//! Xerial framing, integers big-endian:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..8 | magic | 0x82 `SNAPPY` 0 |
//! | 8..12 | version | i32, 1 |
//! | 12..16 | oldest version that can read it | i32, 1 |
//! | then, each | length | i32 |
//! | | block | a raw block of that length, from 32 KiB of input |
//!
//! The two forms cannot be confused. A raw block that began with the xerial magic would be invalid, because its first
//! element would copy from before the start of the output.

use bytes::Bytes;
use snap::raw::{Decoder, Encoder, decompress_len};

use crate::capped::ReadError;
use crate::codec::failed;
use crate::output::Output;

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const VERSIONS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];
const BLOCK_BYTES: usize = 32 * 1024;
/// The highest possible compression ratio: the densest snappy element encodes 64 bytes in 3.
const EXPANSION_MAX: usize = 22;

#[expect(
    clippy::expect_used,
    reason = "a block of 32 KiB is within snappy's limits"
)]
pub(crate) fn compress(input: &[u8]) -> Vec<u8> {
    let mut encoder = Encoder::new();
    let mut out = [MAGIC, VERSIONS].concat();
    for block in input.chunks(BLOCK_BYTES) {
        let compressed = encoder
            .compress_vec(block)
            .expect("a block is not too large");
        // A block compresses to less than twice its size, so the length fits.
        out.extend_from_slice(&(compressed.len() as u32).to_be_bytes());
        out.extend_from_slice(&compressed);
    }
    out
}

pub(crate) fn decompress(input: &[u8], max: usize) -> Result<Bytes, ReadError> {
    let mut out = Output::new(max);
    let Some(framed) = input.strip_prefix(&MAGIC) else {
        append_block(&mut out, input)?;
        return Ok(out.into_bytes());
    };
    let (_, mut rest) = framed
        .split_at_checked(VERSIONS.len())
        .ok_or_else(cut_off)?;
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let length = u32::from_be_bytes(*length) as usize;
        let (block, after) = after.split_at_checked(length).ok_or_else(cut_off)?;
        append_block(&mut out, block)?;
        rest = after;
    }
    if rest.is_empty() {
        Ok(out.into_bytes())
    } else {
        Err(cut_off())
    }
}

/// Decompresses one block. Its stated length is checked against the output limit and the highest possible ratio before
/// memory is allocated.
fn append_block(out: &mut Output, block: &[u8]) -> Result<(), ReadError> {
    let stated = decompress_len(block).map_err(snap_failed)?;
    if stated / EXPANSION_MAX > block.len() {
        return Err(failed("a block states an impossible length"));
    }
    if stated > out.left() {
        return Err(ReadError::TooLarge);
    }
    Decoder::new()
        .decompress(block, out.room(stated))
        .map_err(snap_failed)?;
    out.advance(stated);
    Ok(())
}

fn cut_off() -> ReadError {
    failed("a block is cut off")
}

fn snap_failed(error: snap::Error) -> ReadError {
    ReadError::Failed(error.into())
}
