//! Where each key stands last.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;

use model::{Offset, PartitionId};
use seglog::Store;

/// Most keys that are noted at a time: about 64 MB of memory. The rest comes in another round.
const KEYS_MAX: usize = 1_000_000;
/// How much is read at once.
const READ_BYTES: usize = 4 << 20;

/// The newest offset of each key in a part of a log. Of a key two independent hashes are kept, which is enough for no
/// two to be the same.
#[derive(Debug, Default)]
pub(super) struct Newest {
    offsets: HashMap<(u64, u64), Offset>,
    hashers: (RandomState, RandomState),
    /// How far it was read.
    pub(super) end: Offset,
}

impl Newest {
    /// Reads these offsets, or as many as there is room for.
    pub(super) fn find(
        store: &dyn Store,
        id: PartitionId,
        offsets: Range<Offset>,
    ) -> Result<Self, String> {
        let mut newest = Self {
            end: offsets.start,
            ..Self::default()
        };
        while newest.end < offsets.end && newest.offsets.len() < KEYS_MAX {
            let batches = store.read(id, newest.end, READ_BYTES);
            let batches = batches.map_err(|error| error.to_string())?;
            for batch in &batches {
                let header = batch.header();
                if header.last_offset >= offsets.end {
                    // Not committed yet.
                    newest.end = offsets.end;
                    return Ok(newest);
                }
                if !header.is_control {
                    let records = compress::records(batch).map_err(|error| error.to_string())?;
                    for item in records {
                        let (offset, record) = item.map_err(|error| error.to_string())?;
                        if let Some(key) = record.key {
                            newest.offsets.insert(newest.hash(&key), offset);
                        }
                    }
                }
                newest.end = header.last_offset.saturating_add(1);
            }
            if batches.is_empty() {
                break;
            }
        }
        Ok(newest)
    }

    /// Whether a newer record has this key.
    pub(super) fn replaces(&self, key: &[u8], offset: Offset) -> bool {
        let newest = self.offsets.get(&self.hash(key));
        newest.is_some_and(|newest| offset < *newest)
    }

    fn hash(&self, key: &[u8]) -> (u64, u64) {
        (self.hashers.0.hash_one(key), self.hashers.1.hash_one(key))
    }
}
