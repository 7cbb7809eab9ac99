//! Decompressed records, counted for as long as anybody has one of them, and shared by those who read the same batch.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use memory::{Hold, expanded, hold_expanded};
use model::limits::BATCH_DECOMPRESSED_BYTES_MAX;
use parking_lot::Mutex;
use wire::Compression;

use crate::{DecompressError, decompress};

/// What most batches expand to at most, in multiples of their size.
const USUAL_RATIO: usize = 16;
/// The bounds of that. Batches that expand to more are decompressed one at a time.
const USUAL_BYTES_MIN: usize = 256 * 1024;
const USUAL_BYTES_MAX: usize = 16 << 20;

/// Held while a large batch is decompressed.
static TURN: Mutex<()> = Mutex::new(());
/// Large ones that are in use.
static LARGE: Mutex<Vec<Weak<Expanded>>> = Mutex::new(Vec::new());

/// A batch's records, and what they were made of.
struct Expanded {
    codec: Compression,
    packed: Bytes,
    records: Bytes,
    _memory: Hold,
}

/// One reader's part in it.
struct Shared(Arc<Expanded>);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0.records
    }
}

/// The records of a large batch that somebody has decompressed already.
pub(crate) fn find(codec: Compression, packed: &[u8]) -> Option<Bytes> {
    let large = LARGE.lock();
    let mut known = large.iter().filter_map(Weak::upgrade);
    let same = known.find(|known| known.codec == codec && known.packed == packed)?;
    Some(Bytes::from_owner(Shared(same)))
}

/// Decompresses what takes little memory, as most batches do; `None` for others.
pub(crate) fn expand_little(
    codec: Compression,
    packed: &[u8],
) -> Option<Result<Bytes, DecompressError>> {
    let bytes = packed.len().saturating_mul(USUAL_RATIO);
    let max = bytes.clamp(USUAL_BYTES_MIN, USUAL_BYTES_MAX);
    match decompress(codec, packed, max) {
        Err(DecompressError::TooLarge { .. }) => None,
        Err(error) => Some(Err(error)),
        Ok(records) => {
            let memory = expanded().take_anyway(records.len());
            Some(Ok(Bytes::from_owner(Counted(records, memory))))
        }
    }
}

/// Decompresses to at most [`BATCH_DECOMPRESSED_BYTES_MAX`], one batch at a time.
pub(crate) fn expand(codec: Compression, packed: Bytes) -> Result<Bytes, DecompressError> {
    // Those who come meanwhile want the same, mostly.
    let _turn = TURN.lock();
    if let Some(same) = find(codec, &packed) {
        return Ok(same);
    }
    let mut memory = hold_expanded(BATCH_DECOMPRESSED_BYTES_MAX);
    let records = decompress(codec, &packed, BATCH_DECOMPRESSED_BYTES_MAX)?;
    memory.shrink_to(records.len());
    let expanded = Arc::new(Expanded {
        codec,
        packed,
        records,
        _memory: memory,
    });
    let mut large = LARGE.lock();
    large.retain(|known| known.strong_count() > 0);
    large.push(Arc::downgrade(&expanded));
    Ok(Bytes::from_owner(Shared(expanded)))
}

/// Records that nobody else looks for.
struct Counted(
    Bytes,
    #[expect(dead_code, reason = "counts until it is dropped")] Hold,
);

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
