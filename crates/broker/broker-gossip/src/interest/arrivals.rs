//! Logs the arrival of messages in the topics that this node is explicitly subscribed to.
//!
//! The log compares the end offsets of the local replicas at intervals, so the data path does nothing for it.

use std::time::Duration;

use broker_topics::log_extent::LogExtent;
use model::{Instant, Offset, PartitionId, TopicName};
use sorted::SortedMap;
use tasks::Backoff;

use crate::Gossip;

/// The pauses between lines. They grow while messages keep arriving, so that a busy topic does not fill the log.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));
/// The most topics that one line names.
const TOPICS_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct ArrivalLog {
    topics: SortedMap<TopicName, SubscribedTopic>,
    pauses: Backoff,
    next_line: Instant,
}

#[derive(Debug, Default)]
struct SubscribedTopic {
    ends: SortedMap<PartitionId, Offset>,
    /// The records that have arrived since the last line.
    arrived: u64,
}

impl Gossip {
    pub(super) fn log_arrivals(&self, log: &mut ArrivalLog) {
        let own = self.directory.own();
        log.topics
            .retain(|it, _| own.subscriptions.contains_key(it));

        for name in own.subscriptions.keys() {
            let topic = self.topics.by_name(name);
            let replicas = topic.iter().flat_map(|it| it.replicas());
            let extents = replicas.map(|it| (it.id, LogExtent::of(&it)));
            log.observe(name, &Vec::from_iter(extents));
        }

        if let Some(topics) = log.take_line(self.node.now()) {
            tracing::info!("messages have arrived in subscribed topics: {topics}");
        }
    }
}

impl ArrivalLog {
    pub(super) fn new() -> Self {
        Self {
            topics: SortedMap::new(),
            pauses: PAUSES,
            next_line: Instant::ZERO,
        }
    }

    /// Counts the new records of a topic. The records that it has at the first call are not new.
    fn observe(&mut self, name: &TopicName, replicas: &[(PartitionId, LogExtent)]) {
        let is_known = self.topics.contains_key(name);
        let topic = self.topics.entry(name.clone()).or_default();

        for (id, log) in replicas.iter().filter(|_| is_known) {
            let before = topic.ends.get(id).copied().unwrap_or_default();
            topic.arrived += log.records(before..log.extent.end);
        }
        topic.ends = replicas
            .iter()
            .map(|(id, log)| (*id, log.extent.end))
            .collect();
    }

    /// Lists the topics with new records, if a line is due.
    fn take_line(&mut self, now: Instant) -> Option<String> {
        if now < self.next_line {
            return None;
        }

        let mut entries = Vec::new();
        for (name, topic) in self.topics.iter_mut().filter(|(_, it)| it.arrived > 0) {
            entries.push(format!("{name} (+{})", topic.arrived));
            topic.arrived = 0;
        }
        if entries.is_empty() {
            self.pauses.reset();
            return None;
        }

        if entries.len() > TOPICS_MAX {
            let more = entries.drain(TOPICS_MAX..).count();
            entries.push(format!("and {more} more"));
        }
        self.next_line = now.after(self.pauses.next_delay());
        Some(entries.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use broker_api::PartitionExtent;
    use model::{PartitionIndex, TopicId};

    use super::*;

    fn replica(start: u64, end: u64) -> (PartitionId, LogExtent) {
        let id = PartitionId {
            topic: TopicId::from_bytes([1; 16]),
            index: PartitionIndex(0),
        };
        let extent = PartitionExtent {
            start: Offset::new(start).unwrap(),
            end: Offset::new(end).unwrap(),
            bytes: 0,
        };
        let log = LogExtent {
            index: id.index,
            extent,
            skipped: Vec::new(),
        };
        (id, log)
    }

    fn observe(log: &mut ArrivalLog, name: &str, start: u64, end: u64) {
        log.observe(&name.parse().unwrap(), &[replica(start, end)]);
    }

    fn at(seconds: u64) -> Instant {
        Instant::ZERO.after(Duration::from_secs(seconds))
    }

    #[test]
    fn only_records_that_are_stored_after_the_subscription_are_counted() {
        let mut log = ArrivalLog::new();
        observe(&mut log, "old", 0, 5);
        log.observe(&"new".parse().unwrap(), &[]);
        assert_eq!(log.take_line(at(1)), None);

        observe(&mut log, "old", 0, 7);
        observe(&mut log, "new", 100, 103);
        assert_eq!(log.take_line(at(2)).unwrap(), "new (+3), old (+2)");
        assert_eq!(log.take_line(at(3)), None);
    }

    #[test]
    fn the_offsets_that_a_log_jumps_over_are_not_counted() {
        let mut log = ArrivalLog::new();
        observe(&mut log, "t", 0, 5);

        let (id, mut jumped) = replica(0, 1002);
        jumped.skipped = vec![(Offset::new(5).unwrap(), Offset::new(1000).unwrap())];
        log.observe(&"t".parse().unwrap(), &[(id, jumped)]);
        assert_eq!(log.take_line(at(1)).unwrap(), "t (+2)");
    }

    #[test]
    fn a_busy_topic_gets_one_line_a_minute() {
        let mut log = ArrivalLog::new();
        let lines = (0..400).filter_map(|second| {
            observe(&mut log, "busy", 0, second);
            log.take_line(at(second))
        });

        let lines = Vec::from_iter(lines);
        assert!(lines.len() < 15, "{lines:?}");
        assert_eq!(lines.last().unwrap(), "busy (+60)");
    }
}
