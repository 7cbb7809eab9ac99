//! Notices appends to the keys whose conditions are being checked on this node.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use bytes::Bytes;
use parking_lot::Mutex;
use sorted::SortedMap;
use wire::Batch;

#[derive(Debug, Default)]
pub struct KeyWatches {
    /// The number of entries in `keys`, so that an append takes no lock while there are none.
    count: AtomicUsize,
    keys: Mutex<SortedMap<Bytes, WatchedKey>>,
}

#[derive(Debug, Default)]
struct WatchedKey {
    watchers: usize,
    appends: u64,
}

/// A watch on one key, which ends when it is dropped.
#[derive(Debug)]
pub struct KeyWatch<'a> {
    watches: &'a KeyWatches,
    key: &'a Bytes,
    appends_before: u64,
}

impl KeyWatches {
    pub fn watch<'a>(&'a self, key: &'a Bytes) -> KeyWatch<'a> {
        let mut keys = self.keys.lock();
        let watched = keys.entry(key.clone()).or_default();
        watched.watchers += 1;
        let appends_before = watched.appends;
        self.count.store(keys.len(), SeqCst);

        KeyWatch {
            watches: self,
            key,
            appends_before,
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count.load(SeqCst) == 0
    }

    /// Notes the keys of a batch that is about to be appended. The caller holds the partition's append lock. Costs as
    /// much as decompressing the batch.
    pub fn note(&self, batch: &Batch) {
        // Records that cannot be decoded are never delivered, so they change no key.
        let records = compress::records(batch).into_iter().flatten();
        for key in records.map_while(Result::ok).filter_map(|(_, it)| it.key) {
            if let Some(watched) = self.keys.lock().get_mut(&key) {
                watched.appends += 1;
            }
        }
    }
}

impl KeyWatch<'_> {
    /// Returns true if a record of the key may have been appended since the watch began.
    pub fn has_changed(&self) -> bool {
        let keys = self.watches.keys.lock();
        keys.get(self.key)
            .is_none_or(|it| it.appends != self.appends_before)
    }
}

impl Drop for KeyWatch<'_> {
    fn drop(&mut self) {
        let mut keys = self.watches.keys.lock();
        if let Some(watched) = keys.get_mut(self.key) {
            watched.watchers -= 1;
            if watched.watchers == 0 {
                keys.remove(self.key);
            }
        }
        self.watches.count.store(keys.len(), SeqCst);
    }
}
