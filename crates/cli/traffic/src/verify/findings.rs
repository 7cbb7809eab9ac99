//! The problems found. Each record counts once, even if several readers report it.

use serde::Serialize;
use sorted::SortedMap;

const COUNTED_MAX: usize = 100_000;
const EXAMPLES_MAX: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Problem {
    /// The record was acknowledged or read earlier, but is missing. With `--queue`: the job was neither acknowledged
    /// nor failed.
    Lost,
    /// The record was acknowledged, but no group member received it.
    Skipped,
    Duplicated,
    /// The job was delivered again, in response to a `/take` request that was sent after its ack had been confirmed.
    Redelivered,
    /// The job was leased while a live lease already existed for it, or for another job with the same key.
    Overlapping,
    /// The record arrived after a later one from the same writer and partition.
    Reordered,
    /// The record is not in its key's partition.
    Misplaced,
    /// Some record of this writer and partition is not at its acknowledged offset.
    Moved,
    Corrupted,
}

/// The partition, offset, writer and sequence number of a record, as far as they are known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Location {
    pub partition: u32,
    /// `None` if the problem is not tied to one offset, as for a missing record or for a queue's job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writer: Option<u32>,
    /// The sequence number within the writer and partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReaderKind {
    /// Follows the topic while the writers run.
    Live,
    /// Follows the topic as a group member, and so may see duplicates.
    Group,
    /// Rereads the topic after the writers have finished.
    AtEnd,
}

/// The locations of each problem kind, each with a flag for whether the final read found it.
#[derive(Debug, Default)]
pub struct Findings(SortedMap<Problem, SortedMap<Location, bool>>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Example {
    #[serde(flatten)]
    pub place: Location,
    /// True if the final read found the problem, and always with `--queue`. False if only the readers that ran
    /// alongside the writers saw it.
    pub at_end: bool,
}

/// The number of records with one kind of problem, and some examples.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ProblemSummary {
    /// Capped at 100,000.
    pub count: usize,
    pub examples: Vec<Example>,
}

impl Problem {
    pub const OF_READERS: [Self; 7] = [
        Self::Lost,
        Self::Skipped,
        Self::Duplicated,
        Self::Reordered,
        Self::Misplaced,
        Self::Moved,
        Self::Corrupted,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Skipped => "skipped",
            Self::Duplicated => "duplicated",
            Self::Redelivered => "redelivered",
            Self::Overlapping => "overlapping",
            Self::Reordered => "reordered",
            Self::Misplaced => "misplaced",
            Self::Moved => "moved",
            Self::Corrupted => "corrupted",
        }
    }
}

impl Findings {
    /// Records a problem. Returns false if the limit on findings of this kind has been reached.
    pub fn note(&mut self, problem: Problem, place: Location, reading: ReaderKind) -> bool {
        let found = self.0.entry(problem).or_default();
        if found.len() >= COUNTED_MAX && !found.contains_key(&place) {
            return false;
        }
        *found.entry(place).or_default() |= reading == ReaderKind::AtEnd;
        true
    }

    pub fn count(&self) -> usize {
        self.0.values().map(SortedMap::len).sum()
    }

    pub fn of(&self, problem: Problem) -> ProblemSummary {
        let found = self.0.get(&problem);
        let example = |(&place, &at_end): (&Location, &bool)| Example { place, at_end };
        let examples = found.into_iter().flatten().take(EXAMPLES_MAX).map(example);
        ProblemSummary {
            count: found.map_or(0, SortedMap::len),
            examples: examples.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_deduplicated_and_capped() {
        let mut findings = Findings::default();
        let at = |offset| Location {
            offset: Some(offset),
            ..Location::default()
        };
        for reading in [ReaderKind::AtEnd, ReaderKind::Live] {
            for offset in 0..20 {
                assert!(findings.note(Problem::Lost, at(offset), reading));
            }
        }
        findings.note(Problem::Corrupted, at(7), ReaderKind::Live);
        assert_eq!(findings.count(), 21);
        let lost = findings.of(Problem::Lost);
        assert_eq!((lost.count, lost.examples.len()), (20, EXAMPLES_MAX));
        assert!(lost.examples.iter().all(|example| example.at_end));
        assert!(!findings.of(Problem::Corrupted).examples[0].at_end);
        assert_eq!(findings.of(Problem::Misplaced).count, 0);

        let offsets = 0..COUNTED_MAX as u64 + 5;
        let taken =
            offsets.filter(|&offset| findings.note(Problem::Lost, at(offset), ReaderKind::Live));
        assert_eq!(taken.count(), COUNTED_MAX);
    }
}
