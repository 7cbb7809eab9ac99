//! A set of integers stored as ranges, so that memory grows only with the number of gaps.

use std::ops::Range;

use sorted::SortedMap;

/// Disjoint, non-adjacent ranges, as a map from start to exclusive end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranges(SortedMap<u64, u64>);

impl Ranges {
    /// Inserts a range and returns how many of its numbers were new.
    pub fn insert(&mut self, added: Range<u64>) -> u64 {
        if added.is_empty() {
            return 0;
        }
        let mut start = added.start;
        let mut end = added.end;
        let mut known = 0;
        while let Some((&first, &past)) = self.0.range(..=added.end).next_back()
            && past >= added.start
        {
            self.0.remove(&first);
            known += past.min(added.end).saturating_sub(first.max(added.start));
            start = start.min(first);
            end = end.max(past);
        }
        self.0.insert(start, end);
        added.end - added.start - known
    }

    pub fn count(&self) -> u64 {
        self.runs().map(|run| run.end - run.start).sum()
    }

    pub fn runs(&self) -> impl DoubleEndedIterator<Item = Range<u64>> {
        self.0.iter().map(|(first, past)| *first..*past)
    }

    pub(crate) fn below(&self, end: u64) -> Self {
        let runs = self.0.range(..end);
        Self(runs.map(|(first, past)| (*first, end.min(*past))).collect())
    }

    /// Returns the smallest range that covers the set.
    pub(crate) fn span(&self) -> Option<Range<u64>> {
        Some(self.runs().next()?.start..self.runs().next_back()?.end)
    }

    /// Returns the lowest number at or above `start` that is not in the set.
    pub(crate) fn first_missing(&self, start: u64) -> u64 {
        let before = self.0.range(..=start).next_back();
        before.map_or(start, |(_, past)| start.max(*past))
    }
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;
    use sorted::SortedSet;

    use super::*;

    proptest! {
        #[test]
        fn ranges_hold_the_same_numbers_as_a_set(added in proptest::collection::vec((0_u64..60, 0_u64..9), 0..30)) {
            let mut ranges = Ranges::default();
            let mut set = SortedSet::new();
            for (first, count) in added {
                let new = (first..first + count).filter(|number| set.insert(*number)).count();
                prop_assert_eq!(ranges.insert(first..first + count), new as u64);
                prop_assert_eq!(ranges.count(), set.len() as u64);
                prop_assert_eq!(ranges.below(first).count(), set.range(..first).count() as u64);
                prop_assert_eq!(Some(ranges.first_missing(first)), (first..).find(|it| !set.contains(it)));
            }
            prop_assert!(ranges.runs().flatten().eq(set.iter().copied()));
            prop_assert!(ranges.runs().all(|run| !set.contains(&run.end)));
        }
    }
}
