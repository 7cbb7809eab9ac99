//! Sets of record numbers, stored as ranges.

use std::fmt;

use sorted::SortedMap;

/// A set of numbers, stored as *runs* of consecutive numbers. Its memory use depends only on the number of runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranges {
    /// The first and last number of each run. Adjacent runs are always merged.
    runs: SortedMap<u64, u64>,
    count: u64,
}

impl Ranges {
    /// Adds a number that is not in the set yet.
    pub fn insert(&mut self, number: u64) {
        self.insert_run(number, number);
    }

    /// Adds all numbers of a disjoint set.
    pub fn extend(&mut self, other: &Self) {
        for (&first, &last) in &other.runs {
            self.insert_run(first, last);
        }
    }

    /// Returns the size of the set.
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the lowest number, or 0 if the set is empty.
    pub fn first(&self) -> u64 {
        self.runs.keys().next().copied().unwrap_or(0)
    }

    /// Describes the numbers as input lines, for an error message.
    pub fn described(&self) -> String {
        let first = self.first();
        let last = self.runs.values().next_back().unwrap_or(&0);
        match (self.count, self.runs.len()) {
            (1, _) => format!("line {first} of the input"),
            (_, 1) => format!("lines {first} to {last} of the input"),
            (count, _) => format!("{count} lines of the input from {first} to {last}"),
        }
    }

    /// Removes the run that starts at `first`, and returns its last number.
    pub fn take_run_at(&mut self, first: u64) -> Option<u64> {
        let last = self.runs.remove(&first)?;
        self.count -= last - first + 1;
        Some(last)
    }

    /// Returns the first and last number of each run, in order.
    pub fn runs(&self) -> impl Iterator<Item = (u64, u64)> {
        self.runs.iter().map(|(&first, &last)| (first, last))
    }

    /// Returns the numbers in `first..=last` that are not in the set.
    pub fn missing_between(&self, first: u64, last: u64) -> Self {
        let mut missing = Self::default();
        let mut next = first;
        for (start, end) in self.runs().take_while(|(start, _)| *start <= last) {
            if start > next {
                missing.insert_run(next, start - 1);
            }
            next = next.max(end + 1);
        }
        if next <= last {
            missing.insert_run(next, last);
        }
        missing
    }

    /// Adds the numbers `first..=last`, none of which is in the set yet.
    pub fn insert_run(&mut self, first: u64, last: u64) {
        self.count += last - first + 1;
        let before = self.runs.range(..first).next_back();
        let joined = before.filter(|(_, end)| **end + 1 == first);
        let first = joined.map_or(first, |(&start, _)| start);
        let last = self.runs.remove(&(last + 1)).unwrap_or(last);
        self.runs.insert(first, last);
    }
}

/// Formats the set like `3, 5-9`.
impl fmt::Display for Ranges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (first, last)) in self.runs().enumerate() {
            let comma = if place == 0 { "" } else { ", " };
            if first == last {
                write!(f, "{comma}{first}")?;
            } else {
                write!(f, "{comma}{first}-{last}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_numbers_merge_into_runs_in_any_order() {
        let mut ranges = Ranges::default();
        for number in [5, 6, 1, 3, 2, 9, 8] {
            ranges.insert(number);
        }
        assert_eq!(ranges.runs().collect::<Vec<_>>(), [(1, 3), (5, 6), (8, 9)]);
        assert_eq!(ranges.count(), 7);
        assert_eq!(ranges.described(), "7 lines of the input from 1 to 9");

        let mut other = Ranges::default();
        other.insert(4);
        other.insert(7);
        ranges.extend(&other);
        assert_eq!(ranges.runs().collect::<Vec<_>>(), [(1, 9)]);
        assert_eq!(ranges.described(), "lines 1 to 9 of the input");
        assert_eq!(ranges.take_run_at(2), None);
        assert_eq!(ranges.take_run_at(1), Some(9));
        assert_eq!(ranges, Ranges::default());
        ranges.insert(7);
        assert_eq!(ranges.described(), "line 7 of the input");
    }

    #[test]
    fn missing_numbers_are_returned_as_runs() {
        let mut ranges = Ranges::default();
        [3, 4, 8]
            .into_iter()
            .for_each(|number| ranges.insert(number));
        let cases = [
            (1, 10, "1-2, 5-7, 9-10"),
            (3, 8, "5-7"),
            (4, 5, "5"),
            (1, 3, "1-2"),
            (9, 8, ""),
        ];
        for (first, last, expected) in cases {
            let missing = ranges.missing_between(first, last);
            assert_eq!(missing.to_string(), expected, "{first} to {last}");
        }
    }
}
