//! What was found wrong: each record once, however many readers came upon it.

use std::collections::BTreeMap;

use serde::Serialize;

/// Records of one kind that are told apart; more are not counted.
const COUNTED_MAX: usize = 100_000;
/// Records of one kind that are shown.
const EXAMPLES_MAX: usize = 10;

/// What can be wrong with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Problem {
    /// It was acknowledged, or read before, and is not there.
    Lost,
    /// It was acknowledged, and no member of the group was given it.
    Skipped,
    /// It is there twice, or was delivered twice.
    Duplicated,
    /// It came after a later one of the same writer in the same partition.
    Reordered,
    /// It is not in the partition of its key.
    Misplaced,
    /// Some message of this writer and partition is not at the offset that its acknowledgement named.
    Moved,
    /// It is not what was written.
    Corrupted,
}

/// Which record, as far as that is known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Location {
    pub partition: u32,
    /// Missing for one that is not there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writer: Option<u32>,
    /// Which of the writer's messages in this partition, from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
}

/// When a reader came upon it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    /// While the writers wrote.
    Along,
    /// The same as members of a group, which may be given a record more than once.
    Group,
    /// From the beginning, after they had finished.
    AtEnd,
}

/// All that was found.
#[derive(Debug, Default)]
pub(super) struct Findings(BTreeMap<Problem, BTreeMap<Location, bool>>);

/// A record to show.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Example {
    #[serde(flatten)]
    pub place: Location,
    /// Whether it was found so at the end, too; otherwise only readers that followed met it.
    pub at_end: bool,
}

/// How many records have a problem, and some of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Found {
    /// Up to 100,000.
    pub count: usize,
    pub examples: Vec<Example>,
}

impl Problem {
    pub(super) const ALL: [Self; 7] = [
        Self::Lost,
        Self::Skipped,
        Self::Duplicated,
        Self::Reordered,
        Self::Misplaced,
        Self::Moved,
        Self::Corrupted,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Skipped => "skipped",
            Self::Duplicated => "duplicated",
            Self::Reordered => "reordered",
            Self::Misplaced => "misplaced",
            Self::Moved => "moved",
            Self::Corrupted => "corrupted",
        }
    }
}

impl Findings {
    /// Counts a problem; false once the count for its kind is at its limit.
    pub(super) fn note(&mut self, problem: Problem, place: Location, reading: Reading) -> bool {
        let found = self.0.entry(problem).or_default();
        if found.len() >= COUNTED_MAX && !found.contains_key(&place) {
            return false;
        }
        *found.entry(place).or_default() |= reading == Reading::AtEnd;
        true
    }

    /// How many there are of all kinds.
    pub(super) fn count(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    /// Those of one kind.
    pub(super) fn of(&self, problem: Problem) -> Found {
        let found = self.0.get(&problem);
        let example = |(&place, &at_end): (&Location, &bool)| Example { place, at_end };
        let examples = found.into_iter().flatten().take(EXAMPLES_MAX).map(example);
        Found {
            count: found.map_or(0, BTreeMap::len),
            examples: examples.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_counts_once_and_the_count_has_an_end() {
        let mut findings = Findings::default();
        let at = |offset| Location {
            offset: Some(offset),
            ..Location::default()
        };
        for reading in [Reading::AtEnd, Reading::Along] {
            for offset in 0..20 {
                assert!(findings.note(Problem::Lost, at(offset), reading));
            }
        }
        findings.note(Problem::Corrupted, at(7), Reading::Along);
        assert_eq!(findings.count(), 21);
        let lost = findings.of(Problem::Lost);
        assert_eq!((lost.count, lost.examples.len()), (20, EXAMPLES_MAX));
        assert!(lost.examples.iter().all(|example| example.at_end));
        assert!(!findings.of(Problem::Corrupted).examples[0].at_end);
        assert_eq!(findings.of(Problem::Misplaced).count, 0);

        let offsets = 0..COUNTED_MAX as u64 + 5;
        let taken =
            offsets.filter(|&offset| findings.note(Problem::Lost, at(offset), Reading::Along));
        assert_eq!(taken.count(), COUNTED_MAX);
    }
}
