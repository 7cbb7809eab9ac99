//! Compression and decompression, dispatched by codec.

use std::io::{self, Read, Write};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use wire::Compression;

use crate::capped::{self, ReadError};
use crate::{DecompressError, snappy};

/// The default level of the `zstd` tool.
const ZSTD_LEVEL: i32 = 3;
/// The largest window that any zstd level uses, 128 MiB. The decoder touches only as much of the window as it outputs,
/// so the output limit also bounds its memory.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;
const LZ4_FRAME_MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];

/// Compresses `input` as Kafka clients do: gzip and zstd at their default levels, snappy in xerial framing, LZ4 as one
/// frame of independent 64 KiB blocks.
#[expect(
    clippy::expect_used,
    reason = "writing to memory fails only when there is none left"
)]
pub fn compress(codec: Compression, input: &[u8]) -> Vec<u8> {
    match codec {
        Compression::None => Ok(input.to_vec()),
        Compression::Gzip => gzip(input),
        Compression::Snappy => Ok(snappy::compress(input)),
        Compression::Lz4 => lz4(input),
        Compression::Zstd => zstd::bulk::compress(input, ZSTD_LEVEL),
    }
    .expect("compression to memory cannot fail")
}

/// Decompresses `input` to at most `max` bytes. Trailing input is an error.
pub fn decompress(codec: Compression, input: &[u8], max: usize) -> Result<Bytes, DecompressError> {
    let result = match codec {
        _ if input.is_empty() => Err(failed("the input is empty")),
        Compression::None if input.len() > max => Err(ReadError::TooLarge),
        Compression::None => Ok(Bytes::copy_from_slice(input)),
        Compression::Gzip => capped::read_to_end(MultiGzDecoder::new(input), max),
        Compression::Snappy => snappy::decompress(input, max),
        Compression::Lz4 => unlz4(input, max),
        Compression::Zstd => unzstd(input, max),
    };
    result.map_err(|error| match error {
        ReadError::TooLarge => DecompressError::TooLarge { max },
        ReadError::Failed(error) => DecompressError::Corrupt {
            codec,
            reason: error.to_string(),
        },
    })
}

pub(crate) fn failed(reason: &'static str) -> ReadError {
    ReadError::Failed(io::Error::new(io::ErrorKind::InvalidData, reason))
}

fn gzip(input: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(input)?;
    encoder.finish()
}

fn lz4(input: &[u8]) -> io::Result<Vec<u8>> {
    let info = FrameInfo::new()
        .block_mode(BlockMode::Independent)
        .block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(input)?;
    encoder.finish().map_err(io::Error::from)
}

/// Adds two checks to the LZ4 decoder, which accepts truncated frames and a legacy format that no Kafka client writes.
fn unlz4(input: &[u8], max: usize) -> Result<Bytes, ReadError> {
    if !input.starts_with(&LZ4_FRAME_MAGIC) {
        return Err(failed("not an LZ4 frame"));
    }
    let mut decoder = FrameDecoder::new(EofDetector {
        rest: input,
        read_past_end: false,
    });
    let out = capped::read_to_end(&mut decoder, max)?;
    match decoder.get_ref() {
        EofDetector {
            read_past_end: true,
            ..
        } => Err(failed("the frame is cut off")),
        EofDetector { rest: [], .. } => Ok(out),
        EofDetector { .. } => Err(failed("bytes follow the frame")),
    }
}

/// A reader that records attempts to read past the end of its input.
struct EofDetector<'a> {
    rest: &'a [u8],
    read_past_end: bool,
}

impl Read for EofDetector<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.read_past_end |= self.rest.is_empty() && !buf.is_empty();
        self.rest.read(buf)
    }
}

fn unzstd(input: &[u8], max: usize) -> Result<Bytes, ReadError> {
    let decoder = zstd::Decoder::with_buffer(input).and_then(|mut decoder| {
        decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
        Ok(decoder)
    });
    capped::read_to_end(decoder.map_err(ReadError::Failed)?, max)
}
