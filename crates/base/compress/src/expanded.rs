//! Memory accounting for decompressed records. Concurrent readers of a large batch share one decompressed buffer.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use memory::{Reservation, expanded, hold_expanded};
use model::limits::BATCH_DECOMPRESSED_BYTES_MAX;
use parking_lot::Mutex;
use wire::Compression;

use crate::{DecompressError, decompress};

/// A compression ratio that few batches exceed.
const USUAL_RATIO: usize = 16;
/// Bounds for the output limit of a first attempt, which is the compressed size times [`USUAL_RATIO`]. A batch that
/// exceeds this limit counts as *large*. Large batches are decompressed one at a time.
const USUAL_BYTES_MIN: usize = 256 * 1024;
const USUAL_BYTES_MAX: usize = 16 << 20;

static DECOMPRESS_LOCK: Mutex<()> = Mutex::new(());
/// The decompressed large batches that readers still reference.
static LARGE: Mutex<Vec<Weak<LargeBatch>>> = Mutex::new(Vec::new());

/// The decompressed records of a large batch, with the compressed payload as lookup key.
struct LargeBatch {
    codec: Compression,
    compressed: Bytes,
    records: Bytes,
    _memory: Reservation,
}

struct SharedRecords(Arc<LargeBatch>);

impl AsRef<[u8]> for SharedRecords {
    fn as_ref(&self) -> &[u8] {
        &self.0.records
    }
}

/// Returns the records of a large batch if another reader has already decompressed it.
pub(crate) fn find(codec: Compression, compressed: &[u8]) -> Option<Bytes> {
    let large = LARGE.lock();
    let mut known = large.iter().filter_map(Weak::upgrade);
    let same = known.find(|known| known.codec == codec && known.compressed == compressed)?;
    Some(Bytes::from_owner(SharedRecords(same)))
}

/// Decompresses a batch without blocking. Returns `None` if the batch is large.
pub(crate) fn expand_small(
    codec: Compression,
    compressed: &[u8],
) -> Option<Result<Bytes, DecompressError>> {
    let bytes = compressed.len().saturating_mul(USUAL_RATIO);
    let max = bytes.clamp(USUAL_BYTES_MIN, USUAL_BYTES_MAX);
    match decompress(codec, compressed, max) {
        Err(DecompressError::TooLarge { .. }) => None,
        Err(error) => Some(Err(error)),
        Ok(records) => {
            let memory = expanded().take_anyway(records.len());
            Some(Ok(Bytes::from_owner(CountedRecords(records, memory))))
        }
    }
}

/// Decompresses to at most [`BATCH_DECOMPRESSED_BYTES_MAX`], one batch at a time.
pub(crate) fn expand(codec: Compression, compressed: Bytes) -> Result<Bytes, DecompressError> {
    // Look the batch up again after taking the lock: threads that wait here usually want the same batch, so the
    // previous holder may have decompressed it.
    let _turn = DECOMPRESS_LOCK.lock();
    if let Some(same) = find(codec, &compressed) {
        return Ok(same);
    }
    let mut memory = hold_expanded(BATCH_DECOMPRESSED_BYTES_MAX);
    let records = decompress(codec, &compressed, BATCH_DECOMPRESSED_BYTES_MAX)?;
    memory.shrink_to(records.len());
    let expanded = Arc::new(LargeBatch {
        codec,
        compressed,
        records,
        _memory: memory,
    });
    let mut large = LARGE.lock();
    large.retain(|known| known.strong_count() > 0);
    large.push(Arc::downgrade(&expanded));
    Ok(Bytes::from_owner(SharedRecords(expanded)))
}

/// Unshared decompressed records with their memory reservation.
struct CountedRecords(
    Bytes,
    #[expect(dead_code, reason = "counts until it is dropped")] Reservation,
);

impl AsRef<[u8]> for CountedRecords {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
