//! The five codecs of a record batch, with a limit on the output size.
//!
//! A client's batch may be a decompression bomb: a few bytes that expand to gigabytes. So lengths stated in the input
//! are never trusted. Output is counted as it is produced, and decompression stops at the first byte past the limit.
//! Memory use stays below the limit plus the codec's window.
//!
//! Start with [`records`], which reads any batch, and [`build`], which creates a compressed one.

mod capped;
mod codec;
mod expanded;
mod output;
mod snappy;

use thiserror::Error;
use wire::batch::Records;
use wire::{Batch, BatchBuilder, Compression};

pub use codec::{compress, decompress};

/// Returns the records of a batch, decompressed to at most [`BATCH_DECOMPRESSED_BYTES_MAX`]. An uncompressed batch is
/// not copied. A batch with a large decompressed size may block the thread until memory is available.
///
/// [`BATCH_DECOMPRESSED_BYTES_MAX`]: model::limits::BATCH_DECOMPRESSED_BYTES_MAX
pub fn records(batch: &Batch) -> Result<Records, DecompressError> {
    let codec = batch.header().compression;
    if let Some(payload) = expanded::find(codec, &batch.payload()) {
        return Ok(batch.records_in(payload));
    }
    match records_nonblocking(batch) {
        Some(records) => records,
        None => Ok(batch.records_in(expanded::expand(codec, batch.payload())?)),
    }
}

/// Like [`records`], but never blocks. Returns `None` for a batch with a large decompressed size.
pub fn records_nonblocking(batch: &Batch) -> Option<Result<Records, DecompressError>> {
    let payload = match batch.header().compression {
        Compression::None => Ok(batch.payload()),
        codec => expanded::expand_small(codec, &batch.payload())?,
    };
    Some(payload.map(|payload| batch.records_in(payload)))
}

/// Rejects a new batch that uses LZ4 with linked blocks. Hark can decompress such a batch, but Kafka's Java consumer
/// cannot.
pub fn check_portable(batch: &Batch) -> Result<(), DecompressError> {
    /// The position of an LZ4 frame's flags, and the flag for independent blocks.
    const INDEPENDENT_BLOCKS: (usize, u8) = (4, 1 << 5);
    let codec = batch.header().compression;
    let (position, flag) = INDEPENDENT_BLOCKS;
    if codec == Compression::Lz4
        && batch
            .payload()
            .get(position)
            .is_some_and(|it| it & flag == 0)
    {
        let reason = "Kafka's consumers need a frame of independent blocks".to_owned();
        return Err(DecompressError::Corrupt { codec, reason });
    }
    Ok(())
}

/// Builds a compressed batch, or returns `None` if there are no records. The batch stays uncompressed if compression
/// does not shrink it.
pub fn build(builder: BatchBuilder, compression: Compression) -> Option<Batch> {
    builder.build_with(compression, |payload| compress(compression, payload))
}

/// A decompression failure, which is always the producer's fault.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecompressError {
    #[error("the records expand to more than {max} bytes")]
    TooLarge { max: usize },
    #[error("the records are not valid {codec}: {reason}", codec = codec.as_str())]
    Corrupt { codec: Compression, reason: String },
}
