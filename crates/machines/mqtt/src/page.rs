//! Merges sorted pages from several sources into one.

use alloc::borrow::ToOwned as _;
use alloc::string::String;
use alloc::vec::Vec;

use sorted::SortedMap;

use crate::limits::{LIST_BYTES_MAX, LIST_MAX};

#[derive(Debug)]
pub struct MergedPage<T> {
    entries: SortedMap<String, T>,
    max: usize,
    bytes: usize,
    /// The key after which a source has more entries that it has not supplied. The page must not extend beyond this
    /// key.
    horizon: Option<String>,
}

impl<T> MergedPage<T> {
    /// Returns an empty page for `max` entries, or `None` if `max` is 0 or above [`LIST_MAX`].
    pub fn new(max: usize) -> Option<Self> {
        (1..=LIST_MAX).contains(&max).then(|| Self {
            entries: SortedMap::new(),
            max,
            bytes: 0,
            horizon: None,
        })
    }

    pub fn get(&self, key: &str) -> Option<&T> {
        self.entries.get(key)
    }

    /// Returns true if entries are known to follow the page.
    pub const fn has_overflowed(&self) -> bool {
        self.horizon.is_some()
    }

    /// Adds or replaces an entry, and drops the last ones if the page overflows.
    pub fn insert(&mut self, key: &str, entry: T) {
        if self.horizon.as_deref().is_some_and(|it| key > it) {
            return;
        }
        if self.entries.insert(key.to_owned(), entry).is_none() {
            self.bytes += key.len();
        }
        // This never empties the page, because a single key is always within the limits.
        while self.entries.len() > self.max || self.bytes > LIST_BYTES_MAX {
            self.drop_last();
            self.horizon = self.entries.keys().next_back().cloned();
        }
    }

    /// Notes that a source has more entries after `key`.
    pub fn end_at(&mut self, key: &str) {
        while self
            .entries
            .keys()
            .next_back()
            .is_some_and(|it| it.as_str() > key)
        {
            self.drop_last();
        }
        if self.horizon.as_deref().is_none_or(|it| key < it) {
            self.horizon = Some(key.to_owned());
        }
    }

    /// Returns the entries, and the key after which the next page begins.
    pub fn finish(self) -> (Vec<T>, Option<String>) {
        (self.entries.into_values().collect(), self.horizon)
    }

    fn drop_last(&mut self) {
        self.bytes -= self.entries.pop_last().map_or(0, |(key, _)| key.len());
    }
}
