//! Compares received messages with published ones. Memory does not grow with the number of messages: for each writer
//! and partition, only the next number and the gaps are tracked.

use std::fmt;
use std::rc::Rc;

use http_api::RecordAnswer;
use sorted::{SortedMap, SortedSet};

use super::findings::{Findings, Location, Problem, ReaderKind};
use crate::message::{Message, MessageTemplate, Series, texts};

/// The maximum number of gaps tracked per series (one writer and partition). Beyond that, the messages of the oldest
/// gap count as lost immediately.
const GAPS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub struct ExpectedMessages(SortedMap<Series, ExpectedSeries>);

#[derive(Debug, Default)]
struct ExpectedSeries {
    /// One past the last sequence number that must exist.
    end: u64,
    /// A digest of the acknowledged messages and their offsets.
    acknowledged: OffsetDigest,
}

/// An order-independent digest of (sequence number, offset) pairs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct OffsetDigest {
    count: u64,
    sum: u64,
}

#[derive(Debug)]
pub struct ReadChecker {
    shape: Rc<MessageTemplate>,
    pub reading: ReaderKind,
    /// The reader's id in the event log.
    pub receiver: u32,
    logs: Option<OriginLogOrder>,
    tracks: SortedMap<Series, SeriesProgress>,
    contents: SortedMap<u32, PartitionDigest>,
}

/// The highest sequence number seen per writer and origin log, for gossip topics.
///
/// An origin log holds the messages that one node has accepted. If a writer fails over to another node, its messages
/// are ordered within each log but not across logs.
#[derive(Debug, Default)]
struct OriginLogOrder(SortedMap<Series, u64>);

/// A digest of one partition as a reader saw it. Two readers have equal digests if they saw the same records at the
/// same offsets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct PartitionDigest {
    records: u64,
    end: u64,
    /// A running CRC of offsets, keys and values.
    checksum: u32,
}

/// A reader's progress in one series.
#[derive(Debug, Default)]
struct SeriesProgress {
    /// One past the highest sequence number seen.
    next: u64,
    /// Missing ranges below `next`, as start and exclusive end.
    gaps: SortedMap<u64, u64>,
    places: OffsetDigest,
    /// Set after a duplicate arrives. The offsets in `places` then cannot be compared with the acknowledged ones.
    has_duplicates: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum ArrivalOrder {
    /// In order, possibly after a gap.
    Forward,
    /// After a message with a higher number.
    Late,
    Again,
}

impl ExpectedMessages {
    /// Records that all messages of the series below `end` must exist.
    pub fn reach(&mut self, series: Series, end: u64) {
        let known = self.0.entry(series).or_default();
        known.end = end.max(known.end);
    }

    /// Returns the number of messages that must exist in each series.
    pub fn ends(&self) -> impl Iterator<Item = (Series, u64)> {
        self.0.iter().map(|(series, known)| (*series, known.end))
    }

    pub(super) fn acknowledge(&mut self, series: Series, first: u64, count: u64, offset: u64) {
        let places = &mut self.0.entry(series).or_default().acknowledged;
        for step in 0..count {
            places.add(first + step, offset + step);
        }
        self.reach(series, first + count);
    }
}

impl ReadChecker {
    pub fn new(shape: &Rc<MessageTemplate>, reading: ReaderKind) -> Self {
        Self {
            shape: Rc::clone(shape),
            reading,
            receiver: 0,
            logs: None,
            tracks: SortedMap::new(),
            contents: SortedMap::new(),
        }
    }

    /// Switches to the rules of a gossip topic, where messages are ordered only within the log of the node that
    /// accepted them.
    pub fn of_logs(self) -> Self {
        Self {
            logs: Some(OriginLogOrder::default()),
            ..self
        }
    }

    /// Checks the next record. Returns the parsed message, or `None` if the record is corrupted or belongs to another
    /// run.
    pub fn take(&mut self, record: &RecordAnswer<'_>, findings: &mut Findings) -> Option<Message> {
        let (key, value) = texts(record);
        if self.logs.is_some() {
            self.contents.entry(0).or_default().add_anywhere(key, value);
        } else {
            let contents = self.contents.entry(record.partition).or_default();
            contents.add(record.offset, key, value);
        }

        let mut place = Location {
            partition: record.partition,
            offset: Some(record.offset),
            ..Location::default()
        };
        let Some(message) = self.shape.read(key, value) else {
            findings.note(Problem::Corrupted, place, self.reading);
            return None;
        };
        place.writer = Some(message.series.writer);
        place.number = Some(message.number);

        let is_misplaced = self.shape.partition_of(key.as_bytes()).0 != record.partition;
        if self.logs.is_none() && is_misplaced {
            findings.note(Problem::Misplaced, place, self.reading);
        }

        let track = self.tracks.entry(message.series).or_default();
        let order = track.meet(message.number);
        if order == ArrivalOrder::Again {
            track.has_duplicates = true;
        } else {
            track.places.add(message.number, record.offset);
        }
        let order = match &mut self.logs {
            Some(logs) => logs.judge(&message, record.partition, order),
            None => order,
        };

        let problem = match order {
            ArrivalOrder::Forward => None,
            // Duplicates and reordering are allowed in a group: after a rebalance, members reread uncommitted records.
            _ if self.reading == ReaderKind::Group => None,
            ArrivalOrder::Late => Some(Problem::Reordered),
            ArrivalOrder::Again => Some(Problem::Duplicated),
        };
        if let Some(problem) = problem {
            findings.note(problem, place, self.reading);
        }

        if track.gaps.len() > GAPS_MAX
            && let Some((first, end)) = track.gaps.pop_first()
        {
            self.note_lost(message.series, first, end, findings);
        }
        Some(message)
    }

    /// Returns whether the last message of every series has arrived.
    pub(super) fn has_reached(&self, written: &ExpectedMessages) -> bool {
        let mut series = written.0.iter();
        series.all(|(series, known)| self.next(*series) >= known.end)
    }

    /// Adds this reader's progress to `written`: a message that one reader saw must exist for all.
    pub(super) fn add_to(&self, written: &mut ExpectedMessages) {
        for (series, track) in &self.tracks {
            written.reach(*series, track.next);
        }
    }

    /// Reports messages that never arrived, and messages whose offset differs from the acknowledged one.
    pub fn finish(&self, written: &ExpectedMessages, findings: &mut Findings) {
        let nothing = SeriesProgress::default();
        for (&series, known) in &written.0 {
            let track = self.tracks.get(&series).unwrap_or(&nothing);
            for (&first, &past) in &track.gaps {
                self.note_lost(series, first, past, findings);
            }
            self.note_lost(series, track.next, known.end, findings);
            // The digests of read and of acknowledged offsets are comparable only if they cover the same messages.
            let is_same = track.places.count == known.acknowledged.count && !track.has_duplicates;
            // In a gossip topic, two nodes may have accepted a retried message, and the reader gets either copy.
            let is_same = is_same && self.logs.is_none();
            if is_same && track.places != known.acknowledged {
                let place = Location {
                    partition: series.partition,
                    writer: Some(series.writer),
                    ..Location::default()
                };
                findings.note(Problem::Moved, place, self.reading);
            }
        }
    }

    /// Describes each partition whose digest differs between the two readers.
    pub(super) fn differences(&self, other: &Self) -> Vec<String> {
        let partitions = self.contents.keys().chain(other.contents.keys());
        let partitions: SortedSet<u32> = partitions.copied().collect();
        let difference = |partition: &u32| {
            let contents = |check: &Self| check.contents.get(partition).copied();
            let [here, there] = [self, other].map(|it| contents(it).unwrap_or_default());
            (here != there).then(|| format!("partition {partition}, {here} and {there}"))
        };
        partitions.iter().filter_map(difference).collect()
    }

    fn next(&self, series: Series) -> u64 {
        self.tracks.get(&series).map_or(0, |track| track.next)
    }

    fn note_lost(&self, series: Series, first: u64, end: u64, findings: &mut Findings) {
        let place = |number| Location {
            partition: series.partition,
            offset: None,
            writer: Some(series.writer),
            number: Some(number),
        };
        let problem = match self.reading {
            ReaderKind::Group => Problem::Skipped,
            _ => Problem::Lost,
        };
        // `all` stops early when the findings reach their limit.
        let _ = (first..end).all(|number| findings.note(problem, place(number), self.reading));
    }
}

impl OriginLogOrder {
    fn judge(&mut self, message: &Message, log: u32, order: ArrivalOrder) -> ArrivalOrder {
        let series = Series {
            partition: log,
            ..message.series
        };
        let last = self.0.entry(series).or_default();
        let is_later = message.number >= *last;
        *last = message.number.max(*last);
        match order {
            ArrivalOrder::Late if is_later => ArrivalOrder::Forward,
            order => order,
        }
    }
}

impl OffsetDigest {
    fn add(&mut self, number: u64, offset: u64) {
        let number = crc32c::crc32c(&number.to_le_bytes());
        let place = crc32c::crc32c_append(number, &offset.to_le_bytes());
        self.count += 1;
        self.sum = self.sum.wrapping_add(u64::from(place));
    }
}

impl SeriesProgress {
    fn meet(&mut self, number: u64) -> ArrivalOrder {
        if number >= self.next {
            if number > self.next {
                self.gaps.insert(self.next, number);
            }
            self.next = number + 1;
            return ArrivalOrder::Forward;
        }
        let gap = self.gaps.range(..=number).next_back();
        let Some((&first, &end)) = gap.filter(|(_, end)| number < **end) else {
            return ArrivalOrder::Again;
        };
        self.gaps.remove(&first);
        if first < number {
            self.gaps.insert(first, number);
        }
        if number + 1 < end {
            self.gaps.insert(number + 1, end);
        }
        ArrivalOrder::Late
    }
}

impl PartitionDigest {
    fn add(&mut self, offset: u64, key: &str, value: &str) {
        self.records += 1;
        self.end = offset + 1;
        for bytes in [&offset.to_le_bytes(), key.as_bytes(), value.as_bytes()] {
            self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        }
    }

    /// Adds a record to an order-independent digest, for gossip topics.
    fn add_anywhere(&mut self, key: &str, value: &str) {
        self.records += 1;
        let key = crc32c::crc32c(key.as_bytes());
        self.checksum ^= crc32c::crc32c_append(key, value.as_bytes());
    }
}

impl fmt::Display for PartitionDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = self.records;
        let end = self.end;
        let checksum = self.checksum;
        write!(f, "{records} records to offset {end} ({checksum:08x})")
    }
}

#[cfg(test)]
mod tests;
