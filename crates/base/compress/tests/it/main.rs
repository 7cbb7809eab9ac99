//! Codec tests: round trips, the formats of Kafka clients, decompression bombs and corrupt input.

#![expect(
    clippy::unwrap_used,
    reason = "a test that panics has failed, as it should"
)]

mod bombs;
mod codecs;
mod hostile;

use compress::{DecompressError, decompress};
use wire::Compression;

const REAL: [Compression; 4] = [
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

/// An output limit that only bombs reach.
const CAP: usize = 1 << 20;

#[track_caller]
fn assert_corrupt(codec: Compression, input: &[u8]) {
    let result = decompress(codec, input, CAP);
    let is_corrupt = matches!(result, Err(DecompressError::Corrupt { .. }));
    assert!(is_corrupt, "{codec:?} {result:?}");
}
