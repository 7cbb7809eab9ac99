//! The ordered map.

use core::borrow::Borrow;
use core::cmp::Ordering;
use core::hash::{Hash, Hasher};
use core::ops::{Bound, Index, RangeBounds};
use core::{fmt, iter, mem};

use crate::chunks::{Chunks, Position};
use crate::iter::{
    IntoIter, IntoKeys, IntoValues, Iter, IterMut, Keys, Range, RangeMut, Values, ValuesMut,
};
use crate::{Entry, OccupiedEntry, VacantEntry};

/// A map sorted by key, with the methods of `BTreeMap`.
///
/// A lookup is a binary search. An insertion or a removal also moves a part of one chunk: up to 64 entries in a map of
/// 100,000, and a few hundred in one of 10 million.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    pub(crate) entries: Chunks<(K, V)>,
}

impl<K, V> SortedMap<K, V> {
    pub const fn new() -> Self {
        Self {
            entries: Chunks::new(),
        }
    }

    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter {
            left: self.len(),
            items: self.entries.items(),
        }
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut {
            left: self.len(),
            items: self.entries.items_mut(),
        }
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys {
            left: self.len(),
            items: self.entries.items(),
        }
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values {
            left: self.len(),
            items: self.entries.items(),
        }
    }

    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        ValuesMut {
            left: self.len(),
            items: self.entries.items_mut(),
        }
    }

    pub fn into_keys(self) -> IntoKeys<K, V> {
        IntoKeys {
            left: self.len(),
            items: self.entries.into_items(),
        }
    }

    pub fn into_values(self) -> IntoValues<K, V> {
        IntoValues {
            left: self.len(),
            items: self.entries.into_items(),
        }
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        let (key, value) = self.entries.get(self.entries.first()?);
        Some((key, value))
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        let (key, value) = self.entries.get(self.entries.last()?);
        Some((key, value))
    }

    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        let at = self.entries.first()?;
        Some(OccupiedEntry { map: self, at })
    }

    pub fn last_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        let at = self.entries.last()?;
        Some(OccupiedEntry { map: self, at })
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        Some(self.entries.remove(self.entries.first()?).0)
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        Some(self.entries.remove(self.entries.last()?).0)
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let mut at = Position::START;
        while at != self.entries.end() {
            let (key, value) = self.entries.get_mut(at);
            at = if keep(key, value) {
                self.entries.after(at)
            } else {
                self.entries.remove(at).1
            };
        }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.entries.search(key).is_ok()
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        Some(&self.entries.get(self.entries.search(key).ok()?).1)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (key, value) = self.entries.get(self.entries.search(key).ok()?);
        Some((key, value))
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        Some(&mut self.entries.get_mut(self.entries.search(key).ok()?).1)
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.entries.search(&key) {
            Ok(at) => Entry::Occupied(OccupiedEntry { map: self, at }),
            Err(at) => Entry::Vacant(VacantEntry { map: self, at, key }),
        }
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.entries.search(&key) {
            Ok(at) => Some(mem::replace(&mut self.entries.get_mut(at).1, value)),
            Err(at) => {
                self.entries.insert(at, (key, value));
                None
            }
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let ((_, value), _) = self.entries.remove(self.entries.search(key).ok()?);
        Some(value)
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        Some(self.entries.remove(self.entries.search(key).ok()?).0)
    }

    pub fn append(&mut self, other: &mut Self) {
        self.extend(mem::take(other));
    }

    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let (Ok(at) | Err(at)) = self.entries.search(key);
        Self {
            entries: self.entries.split_off(at),
        }
    }

    /// Returns the entries in a range. A range that ends before its start is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (start, end) = self.span(range.start_bound(), range.end_bound());
        Range {
            items: self.entries.between(start, end),
        }
    }

    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(&mut self, range: R) -> RangeMut<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (start, end) = self.span(range.start_bound(), range.end_bound());
        RangeMut {
            items: self.entries.between_mut(start, end),
        }
    }

    /// Removes the entries in a range that match a predicate. Each entry is removed when the iterator yields it.
    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut choose: impl FnMut(&K, &mut V) -> bool,
    ) -> impl Iterator<Item = (K, V)> {
        let (mut at, _) = self.span(range.start_bound(), Bound::Unbounded);
        iter::from_fn(move || {
            while at != self.entries.end() {
                let (key, value) = self.entries.get_mut(at);
                if !range.contains(key) {
                    break;
                }
                if choose(key, value) {
                    let (entry, next) = self.entries.remove(at);
                    at = next;
                    return Some(entry);
                }
                at = self.entries.after(at);
            }
            None
        })
    }

    /// Returns the position of the first entry in a range, and the position after the range's last entry.
    fn span<Q: Ord + ?Sized>(&self, start: Bound<&Q>, end: Bound<&Q>) -> (Position, Position)
    where
        K: Borrow<Q>,
    {
        let locate = |key: &Q, is_after: bool| match self.entries.search(key) {
            Ok(at) if is_after => self.entries.after(at),
            Ok(at) | Err(at) => at,
        };
        let start = match start {
            Bound::Included(key) => locate(key, false),
            Bound::Excluded(key) => locate(key, true),
            Bound::Unbounded => Position::START,
        };
        let end = match end {
            Bound::Included(key) => locate(key, true),
            Bound::Excluded(key) => locate(key, false),
            Bound::Unbounded => self.entries.end(),
        };
        (start, end.max(start))
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for SortedMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for SortedMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: Hash, V: Hash> Hash for SortedMap<K, V> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.len().hash(hasher);
        for entry in self {
            entry.hash(hasher);
        }
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    #[expect(clippy::expect_used, reason = "indexing panics by contract")]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has no such key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<'a, K: Ord + Copy, V: Copy> Extend<(&'a K, &'a V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (&'a K, &'a V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(*key, *value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> Self::IntoIter {
        IntoIter {
            left: self.len(),
            items: self.entries.into_items(),
        }
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}
