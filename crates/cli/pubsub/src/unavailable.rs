//! Warnings about temporarily unavailable partitions.

use std::time::{Duration, Instant};

use http_api::UnavailableAnswer;
use sorted::{SortedMap, SortedSet};
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::text::{counted, joined};

/// The maximum number of partitions listed in a message. The rest are counted.
const NAMED_MAX: usize = 12;
/// The delay before a warning. A leader election usually takes less.
const WARNING_DELAY: Duration = Duration::from_secs(1);

/// Describes unavailable partitions, as in `partitions 1 and 4: node 2 is down`.
pub fn named(unavailable: &[UnavailableAnswer]) -> String {
    let mut by_reason: SortedMap<&str, Vec<u32>> = SortedMap::new();
    for it in unavailable {
        by_reason.entry(&it.reason).or_default().push(it.partition);
    }
    let texts = by_reason.into_iter();
    let texts = texts.map(|(reason, partitions)| format!("{}: {reason}", numbers(&partitions)));
    joined(texts, "; ")
}

/// Warns that `what` may lack the newest messages of these partitions, or fails if it must be current.
pub(crate) fn check_current(
    what: &str,
    outdated: &[UnavailableAnswer],
    is_required: bool,
) -> Outcome {
    if outdated.is_empty() {
        return Ok(());
    }
    warn_of_outdated(what, &named(outdated), is_required)
}

pub(crate) fn warn_of_outdated(what: &str, cause: &str, is_required: bool) -> Outcome {
    let text = format!("{what} may be outdated; {cause}");
    if is_required {
        return Err(Failure::new(Exit::Busy, text));
    }
    note(&format!("hark: warning: {text}"));
    Ok(())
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

/// The unavailable partitions of one topic, and which of them were reported.
#[derive(Debug, Default)]
pub struct UnavailablePartitions {
    /// The topic prefix of the warnings, if several topics are read.
    prefix: String,
    now: Vec<UnavailableAnswer>,
    /// The start of the period in which some partition has been unavailable without a warning.
    since: Option<Instant>,
    reported: SortedSet<u32>,
}

impl UnavailablePartitions {
    fn of(topic: &str) -> Self {
        Self {
            prefix: format!("topic '{topic}': "),
            ..Self::default()
        }
    }

    pub fn update(&mut self, unavailable: Vec<UnavailableAnswer>) {
        self.now = unavailable;
        self.warn_if_due();
    }

    /// Warns about partitions that have been unavailable for long enough, or reports their recovery.
    pub fn warn_if_due(&mut self) {
        let now = Instant::now();
        if self.now.is_empty() {
            if !self.reported.is_empty() {
                note(&format!(
                    "hark: {}all partitions can be read again",
                    self.prefix
                ));
            }
            self.reported.clear();
            self.since = None;
        } else if self.is_reported() {
            self.since = None;
        } else if now - *self.since.get_or_insert(now) >= WARNING_DELAY {
            self.warn();
        }
    }

    /// Describes the partitions that are still unavailable, for the report when the command exits.
    pub fn missing(&self) -> Option<String> {
        let is_missing = !self.now.is_empty();
        is_missing.then(|| format!("messages are missing from {}", named(&self.now)))
    }

    fn is_reported(&self) -> bool {
        self.now
            .iter()
            .all(|it| self.reported.contains(&it.partition))
    }

    fn warn(&mut self) {
        self.reported = self.now.iter().map(|it| it.partition).collect();
        self.since = None;
        note(&format!(
            "hark: {}cannot read {}\nhark: their messages come once they are back",
            self.prefix,
            named(&self.now)
        ));
    }
}

/// The unavailable partitions of a read, which may have several topics.
#[derive(Debug, Default)]
pub(crate) struct UnavailableTopics {
    /// The partitions of a read with one topic, whose responses do not name it.
    unnamed: UnavailablePartitions,
    named: SortedMap<String, UnavailablePartitions>,
}

impl UnavailableTopics {
    /// Creates the state for a read of one topic, whose warnings include the topic's name.
    pub(crate) fn of(topic: &str) -> Self {
        Self {
            unnamed: UnavailablePartitions::of(topic),
            named: SortedMap::new(),
        }
    }

    pub(crate) fn update(&mut self, unavailable: Vec<UnavailableAnswer>) {
        let mut unnamed = Vec::new();
        let mut by_topic = SortedMap::<String, Vec<_>>::new();
        for mut partition in unavailable {
            match partition.topic.take() {
                Some(topic) => by_topic.entry(topic).or_default().push(partition),
                None => unnamed.push(partition),
            }
        }
        self.unnamed.update(unnamed);
        for topic in by_topic.keys() {
            let known = self.named.entry(topic.clone());
            known.or_insert_with(|| UnavailablePartitions::of(topic));
        }
        self.named.retain(|topic, known| {
            known.update(by_topic.remove(topic).unwrap_or_default());
            !known.now.is_empty()
        });
    }

    pub(crate) fn warn_if_due(&mut self) {
        let all = self.named.values_mut().chain([&mut self.unnamed]);
        all.for_each(UnavailablePartitions::warn_if_due);
    }

    /// Describes the unavailable partitions of the first topic that has any, for the report when the command exits.
    pub(crate) fn missing(&self) -> Option<String> {
        let mut named = self.named.values();
        let first = named.find_map(|it| Some(format!("{}{}", it.prefix, it.missing()?)));
        first.or_else(|| self.unnamed.missing())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unavailable_partitions(partitions: &[u32], reason: &str) -> Vec<UnavailableAnswer> {
        let one = |partition: &u32| UnavailableAnswer {
            topic: None,
            partition: *partition,
            node: None,
            reason: reason.to_owned(),
        };
        partitions.iter().map(one).collect()
    }

    #[test]
    fn the_warning_lists_the_unavailable_partitions_and_the_reason() {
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
            assert_eq!(named(&unavailable_partitions(partitions, "why")), expected);
        }
        let two = [
            unavailable_partitions(&[1, 4], "node 2 is down"),
            unavailable_partitions(&[2], "it is busy"),
        ]
        .concat();
        assert_eq!(
            named(&two),
            "partition 2: it is busy; partitions 1 and 4: node 2 is down"
        );
    }

    #[test]
    fn a_brief_outage_is_reported_only_at_the_end() {
        let mut reader = UnavailablePartitions::default();
        reader.update(unavailable_partitions(&[1], "why"));
        assert!(reader.reported.is_empty());
        assert!(reader.missing().unwrap().contains("partition 1: why"));
        reader.since = reader.since.map(|since| since - WARNING_DELAY);
        reader.update(unavailable_partitions(&[1], "why"));
        assert!(reader.is_reported());
        // A newly unavailable partition needs a new warning.
        reader.update(unavailable_partitions(&[1, 2], "why"));
        assert!(!reader.is_reported() && reader.since.is_some());
        reader.update(Vec::new());
        assert_eq!(reader.missing(), None);
    }
}
