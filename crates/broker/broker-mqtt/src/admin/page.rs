//! Merges sorted pages from several sources into one.

use broker_api::error::MqttError;
use mqtt::limits::{LIST_BYTES_MAX, LIST_MAX};
use sorted::SortedMap;

#[derive(Debug)]
pub(super) struct MergedPage<T> {
    entries: SortedMap<String, T>,
    max: usize,
    bytes: usize,
    /// The key after which some source has entries that are not here. The page must not extend beyond it.
    horizon: Option<String>,
}

impl<T> MergedPage<T> {
    pub(super) fn new(max: usize) -> Result<Self, MqttError> {
        if !(1..=LIST_MAX).contains(&max) {
            return Err(MqttError::PageSize(LIST_MAX));
        }
        Ok(Self {
            entries: SortedMap::new(),
            max,
            bytes: 0,
            horizon: None,
        })
    }

    pub(super) fn get(&self, key: &str) -> Option<&T> {
        self.entries.get(key)
    }

    /// Adds or replaces an entry, and drops the last ones if the page overflows.
    pub(super) fn insert(&mut self, key: &str, entry: T) {
        if self.horizon.as_deref().is_some_and(|it| key > it) {
            return;
        }
        if self.entries.insert(key.to_owned(), entry).is_none() {
            self.bytes += key.len();
        }
        // One key alone is always within the limits.
        while self.entries.len() > self.max || self.bytes > LIST_BYTES_MAX {
            self.drop_last();
            self.horizon = self.entries.keys().next_back().cloned();
        }
    }

    /// Notes that a source has more entries after `key`.
    pub(super) fn end_at(&mut self, key: &str) {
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
    pub(super) fn finish(self) -> (Vec<T>, Option<String>) {
        (self.entries.into_values().collect(), self.horizon)
    }

    fn drop_last(&mut self) {
        self.bytes -= self.entries.pop_last().map_or(0, |(key, _)| key.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_skips_no_entry_of_any_source() {
        // Each letter is a key, and a final `+` means that the source has more.
        let cases = [
            (9, ["ac", "bc"], "abc", None),
            (3, ["ac", "b"], "abc", None),
            (2, ["ac", "bd"], "ab", Some("b")),
            (9, ["ab+", "cd"], "ab", Some("b")),
            (9, ["ad", "bc+"], "abc", Some("c")),
            (2, ["cd+", "ab"], "ab", Some("b")),
        ];
        for (max, sources, expected, next) in cases {
            let mut page = MergedPage::new(max).unwrap();
            for source in sources {
                let keys = source.trim_end_matches('+');
                for key in keys.chars() {
                    page.insert(&key.to_string(), key);
                }
                if keys != source {
                    page.end_at(&keys[keys.len() - 1..]);
                }
            }
            let (entries, after) = page.finish();
            assert_eq!(String::from_iter(entries), expected, "{sources:?}");
            assert_eq!(after.as_deref(), next, "{sources:?}");
        }
    }
}
