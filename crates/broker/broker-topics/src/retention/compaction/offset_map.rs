//! The offset map of a compaction pass: the last offset of each key.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;

use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::replica::Replica;
use model::{Offset, ProducerId};
use seglog::Store;
use wire::transaction::{Marker, Outcome};

/// Maximum number of keys per pass, about 64 MB of memory. Further keys take another pass.
const KEYS_MAX: usize = 1_000_000;

/// The newest offset of each key in an offset range. Keys are stored as two independent 64-bit hashes, which makes
/// collisions negligible.
#[derive(Debug, Default)]
pub(super) struct OffsetMap {
    offsets: HashMap<(u64, u64), Offset>,
    /// The last marker of each transactional producer.
    markers: HashMap<ProducerId, Offset>,
    hashers: (RandomState, RandomState),
    /// The offset up to which the log was scanned.
    pub(super) end: Offset,
}

impl OffsetMap {
    /// Scans `offsets`, stopping early once the map has [`KEYS_MAX`] keys.
    pub(super) fn find(
        store: &dyn Store,
        log: &Replica,
        offsets: Range<Offset>,
    ) -> Result<Self, String> {
        let mut newest = Self::default();
        let end = offsets.end;
        let _pin = log.pin_outcomes();
        let mut batches = LogReader::new(store, log.id, offsets, BatchVisibility::Stored);

        while !newest.is_full()
            && let Some(batch) = batches.next()
        {
            let batch = batch.map_err(|error| error.to_string())?;
            if batch.header().last_offset >= end {
                // This batch is not committed yet.
                break;
            }

            if let Some(marker) = Marker::read(&batch) {
                newest
                    .markers
                    .insert(marker.producer, batch.header().base_offset);
            }

            if !log.delivers(&batch.header()) {
                continue;
            }
            for item in compress::records(&batch).map_err(|error| error.to_string())? {
                let (offset, record) = item.map_err(|error| error.to_string())?;
                if let Some(key) = record.key {
                    newest.insert(&key, offset);
                }
            }
        }

        newest.end = batches.position().min(end);
        Ok(newest)
    }

    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) {
        self.offsets.insert(self.hash(key), offset);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.offsets.len() + self.markers.len() >= KEYS_MAX
    }

    /// Returns whether a record after `offset` has the same key.
    pub(super) fn replaces(&self, key: &[u8], offset: Offset) -> bool {
        let newest = self.offsets.get(&self.hash(key));
        newest.is_some_and(|newest| offset < *newest)
    }

    /// Returns whether `marker` is a commit marker that a later marker of the same producer makes redundant. A replica
    /// that has the transaction's batches but lacks this marker commits them when it reaches the later one.
    pub(super) fn replaces_marker(&self, marker: Marker, offset: Offset) -> bool {
        let last = self.markers.get(&marker.producer);
        marker.outcome == Outcome::Commit && last.is_some_and(|last| offset < *last)
    }

    fn hash(&self, key: &[u8]) -> (u64, u64) {
        (self.hashers.0.hash_one(key), self.hashers.1.hash_one(key))
    }
}
