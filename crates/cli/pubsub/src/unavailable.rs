//! Partitions that cannot be read for now, in words.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use http_api::UnavailableAnswer;
use model::TopicName;
use terminal::output::note;
use terminal::text::counted;

/// Most partitions that are named; the others are counted.
const NAMED_MAX: usize = 12;
/// How long partitions are away before a reader is told: the next leader usually takes less time.
const PATIENCE: Duration = Duration::from_secs(1);

/// Which partitions, and why: `partitions 1 and 4: node 2 is down`.
pub fn named(unavailable: &[UnavailableAnswer]) -> String {
    let mut by_reason: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for it in unavailable {
        by_reason.entry(&it.reason).or_default().push(it.partition);
    }
    let texts = by_reason.into_iter();
    let texts = texts.map(|(reason, partitions)| format!("{}: {reason}", numbers(&partitions)));
    texts.collect::<Vec<_>>().join("; ")
}

fn numbers(partitions: &[u32]) -> String {
    let (named, others) = partitions.split_at(partitions.len().min(NAMED_MAX));
    let mut names: Vec<String> = named.iter().map(u32::to_string).collect();
    if !others.is_empty() {
        names.push(format!("{} more", others.len()));
    }
    match names.split_last() {
        Some((only, [])) => format!("partition {only}"),
        Some((last, first)) => format!("partitions {} and {last}", first.join(", ")),
        None => counted(0, "partition"),
    }
}

/// What a reader has been told of partitions that are away.
#[derive(Debug, Default)]
pub struct Unavailable {
    /// Stands before what is said, where several topics are read.
    prefix: String,
    now: Vec<UnavailableAnswer>,
    /// Since when some are away that the reader has not been told of.
    since: Option<Instant>,
    told: BTreeSet<u32>,
}

impl Unavailable {
    /// One that names its topic.
    pub fn of(topic: &TopicName) -> Self {
        Self {
            prefix: format!("topic '{topic}': "),
            ..Self::default()
        }
    }

    /// Takes what an answer says, and tells the person when that is news.
    pub fn hear(&mut self, unavailable: Vec<UnavailableAnswer>) {
        self.now = unavailable;
        self.look_again();
    }

    /// Tells the person of partitions that are still away.
    pub fn look_again(&mut self) {
        if self.now.is_empty() {
            if !self.told.is_empty() {
                note(&format!(
                    "hark: {}all partitions can be read again",
                    self.prefix
                ));
            }
            self.told.clear();
            self.since = None;
        } else if self.is_told() {
            self.since = None;
        } else if self.since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
            self.tell();
        }
    }

    /// What is missing at the end of a reading.
    pub fn missing(&self) -> Option<String> {
        let is_missing = !self.now.is_empty();
        is_missing.then(|| format!("messages are missing from {}", named(&self.now)))
    }

    fn is_told(&self) -> bool {
        self.now.iter().all(|it| self.told.contains(&it.partition))
    }

    fn tell(&mut self) {
        self.told = self.now.iter().map(|it| it.partition).collect();
        self.since = None;
        note(&format!(
            "hark: {}cannot read {}\nhark: their messages come once they are back",
            self.prefix,
            named(&self.now)
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn away(partitions: &[u32], reason: &str) -> Vec<UnavailableAnswer> {
        let one = |partition: &u32| UnavailableAnswer {
            partition: *partition,
            node: None,
            reason: reason.to_owned(),
        };
        partitions.iter().map(one).collect()
    }

    #[test]
    fn partitions_are_named_with_the_reason() {
        let many: Vec<u32> = (0..20).collect();
        let cases: [(&[u32], &str); 4] = [
            (&[3], "partition 3: why"),
            (&[3, 5], "partitions 3 and 5: why"),
            (&[1, 2, 9], "partitions 1, 2 and 9: why"),
            (
                &many,
                "partitions 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11 and 8 more: why",
            ),
        ];
        for (partitions, expected) in cases {
            assert_eq!(named(&away(partitions, "why")), expected);
        }
        let two = [away(&[1, 4], "node 2 is down"), away(&[2], "it is busy")].concat();
        assert_eq!(
            named(&two),
            "partition 2: it is busy; partitions 1 and 4: node 2 is down"
        );
    }

    #[test]
    fn a_moment_is_not_worth_a_word_and_the_end_tells_in_any_case() {
        let mut reader = Unavailable::default();
        reader.hear(away(&[1], "why"));
        assert!(reader.told.is_empty());
        assert!(reader.missing().unwrap().contains("partition 1: why"));
        reader.since = reader.since.and_then(|since| since.checked_sub(PATIENCE));
        reader.hear(away(&[1], "why"));
        assert!(reader.is_told());
        // Another one is news again.
        reader.hear(away(&[1, 2], "why"));
        assert!(!reader.is_told() && reader.since.is_some());
        reader.hear(Vec::new());
        assert_eq!(reader.missing(), None);
    }
}
