use std::borrow::Cow;
use std::ops::Range;

use super::*;

const PARTITIONS: u32 = 3;
const WRITERS: u32 = 2;
const MESSAGES: u64 = 300;

/// A correct topic, with the records of all writers.
struct Topic {
    shape: Rc<MessageTemplate>,
    records: Vec<RecordAnswer<'static>>,
    written: ExpectedMessages,
}

impl Topic {
    fn new() -> Self {
        let shape = Rc::new(MessageTemplate::new(1, PARTITIONS, 120));
        let mut written = ExpectedMessages::default();
        let mut next: BTreeMap<Series, u64> = BTreeMap::new();
        let mut ends = [0; PARTITIONS as usize];
        let mut records = Vec::new();
        for count in 0..MESSAGES {
            for writer in 0..WRITERS {
                let key = shape.key(writer, count);
                let partition = shape.partition_of(key.as_bytes()).0;
                let series = Series { writer, partition };
                let number = next.entry(series).or_default();
                let message = Message {
                    series,
                    number: *number,
                    micros: count,
                };
                *number += 1;
                let text = |bytes: Option<bytes::Bytes>| {
                    Some(Cow::Owned(
                        String::from_utf8(bytes.unwrap().into()).unwrap(),
                    ))
                };
                let record = shape.record(key, &message);
                let offset = &mut ends[partition as usize];
                written.acknowledge(series, message.number, 1, *offset);
                records.push(RecordAnswer {
                    topic: None,
                    partition,
                    offset: *offset,
                    timestamp: 0,
                    key: text(record.key),
                    message: text(record.value),
                    headers: Default::default(),
                    key_encoding: Default::default(),
                    message_encoding: Default::default(),
                });
                *offset += 1;
            }
        }
        Self {
            shape,
            records,
            written,
        }
    }

    /// Runs the checker. Returns the count for each problem kind, and the first location of the last kind found.
    fn checked(&self) -> ([usize; 7], Option<Location>) {
        let mut findings = Findings::default();
        let mut check = ReadChecker::new(&self.shape, ReaderKind::Live);
        for record in &self.records {
            check.take(record, &mut findings);
        }
        check.finish(&self.written, &mut findings);
        let found = Problem::OF_READERS.map(|problem| findings.of(problem));
        let example = found.iter().rev().find_map(|found| found.examples.first());
        let place = example.map(|example| example.place);
        (found.map(|found| found.count), place)
    }

    fn say(&self, at: usize) -> Message {
        let record = &self.records[at];
        let (key, value) = (record.key.as_deref(), record.message.as_deref());
        self.shape.read(key.unwrap(), value.unwrap()).unwrap()
    }

    /// Returns the index of the next record with the same writer and partition.
    fn next_of_series(&self, at: usize) -> usize {
        let series = self.say(at).series;
        let mut later = at + 1..self.records.len();
        later.find(|&at| self.say(at).series == series).unwrap()
    }
}

/// Returns a pseudo-random index in the first half of the records.
fn place(seed: u64) -> usize {
    let hash = wire::murmur2(&seed.to_le_bytes()).cast_unsigned();
    hash as usize % (MESSAGES as usize)
}

const SEEDS: Range<u64> = 0..50;

#[test]
fn a_correct_topic_has_no_problems() {
    assert_eq!(Topic::new().checked(), ([0; 7], None));
}

#[test]
fn each_planted_mistake_is_found_where_it_is() {
    for seed in SEEDS {
        let at = place(seed);
        let whole = Topic::new();
        let (message, record) = (whole.say(at), whole.records[at].clone());
        let here = Location {
            partition: record.partition,
            offset: Some(record.offset),
            writer: Some(message.series.writer),
            number: Some(message.number),
        };

        let mut topic = Topic::new();
        topic.records.remove(at);
        let gone = Location {
            offset: None,
            ..here
        };
        assert_eq!(
            topic.checked(),
            ([1, 0, 0, 0, 0, 0, 0], Some(gone)),
            "lost {seed}"
        );

        let mut topic = Topic::new();
        let again = RecordAnswer {
            offset: 9_999,
            ..record.clone()
        };
        topic.records.push(again);
        let twice = Location {
            offset: Some(9_999),
            ..here
        };
        assert_eq!(
            topic.checked(),
            ([0, 0, 1, 0, 0, 0, 0], Some(twice)),
            "duplicated {seed}"
        );

        let mut topic = Topic::new();
        let next = topic.next_of_series(at);
        topic.records.swap(at, next);
        assert_eq!(
            topic.checked(),
            ([0, 0, 0, 1, 0, 0, 0], Some(here)),
            "reordered {seed}"
        );

        let mut topic = Topic::new();
        topic.records[at].partition = (record.partition + 1) % PARTITIONS;
        let elsewhere = Location {
            partition: topic.records[at].partition,
            ..here
        };
        assert_eq!(
            topic.checked(),
            ([0, 0, 0, 0, 1, 0, 0], Some(elsewhere)),
            "misplaced {seed}"
        );

        let mut topic = Topic::new();
        let value = topic.records[at].message.as_mut().unwrap().to_mut();
        *value = value.replacen('n', "m", 1);
        let (counts, _) = topic.checked();
        assert_eq!(counts, [1, 0, 0, 0, 0, 0, 1], "corrupted {seed}");
    }
}

#[test]
fn a_receipt_that_names_another_offset_is_noticed() {
    for seed in SEEDS {
        let topic = Topic::new();
        let series = topic.say(place(seed)).series;
        let mut written = ExpectedMessages::default();
        for (at, record) in topic.records.iter().enumerate() {
            let Message { series, number, .. } = topic.say(at);
            let is_wrong = at == place(seed);
            written.acknowledge(series, number, 1, record.offset + u64::from(is_wrong));
        }
        let (counts, place) = Topic { written, ..topic }.checked();
        assert_eq!(counts, [0, 0, 0, 0, 0, 1, 0], "{seed}");
        let place = place.unwrap();
        assert_eq!(
            (place.writer, place.partition),
            (Some(series.writer), series.partition)
        );
    }
}

#[test]
fn only_acknowledged_or_previously_read_messages_must_exist() {
    let mut topic = Topic::new();
    let last = topic.records.pop().unwrap();
    assert_eq!(topic.checked().0, [1, 0, 0, 0, 0, 0, 0]);
    topic.written = ExpectedMessages::default();
    assert_eq!(topic.checked().0, [0; 7]);

    let mut findings = Findings::default();
    let mut other = ReadChecker::new(&topic.shape, ReaderKind::Live);
    assert!(other.has_reached(&topic.written));
    other.take(&last, &mut findings);
    other.add_to(&mut topic.written);
    let (counts, _) = topic.checked();
    assert_eq!(counts, [1, 0, 0, 0, 0, 0, 0], "another reader has read it");
    let fresh = ReadChecker::new(&topic.shape, ReaderKind::AtEnd);
    assert!(!fresh.has_reached(&topic.written));
}

#[test]
fn gaps_fill_in_any_order_and_are_bounded() {
    let mut track = Track::default();
    assert_eq!(track.meet(0), Order::Forward);
    assert_eq!(track.meet(10), Order::Forward);
    for number in [5, 1, 9, 2, 3, 4, 8, 7, 6] {
        assert_eq!(track.meet(number), Order::Late, "{number}");
        assert_eq!(track.meet(number), Order::Again, "{number}");
    }
    assert!(track.gaps.is_empty());

    let topic = Topic::new();
    let mut findings = Findings::default();
    let mut check = ReadChecker::new(&topic.shape, ReaderKind::Live);
    let series = topic.say(0).series;
    let key = topic.records[0].key.as_deref().unwrap();
    for number in (0..10 * GAPS_MAX as u64).map(|number| 2 * number) {
        let message = Message {
            series,
            number,
            micros: 0,
        };
        let record = topic.shape.record(key.to_owned(), &message);
        let value = String::from_utf8(record.value.unwrap().into()).unwrap();
        let answer = RecordAnswer {
            message: Some(Cow::Owned(value)),
            ..topic.records[0].clone()
        };
        check.take(&answer, &mut findings);
    }
    assert_eq!(check.tracks[&series].gaps.len(), GAPS_MAX);
    let mut written = ExpectedMessages::default();
    written.reach(series, 1);
    check.finish(&written, &mut findings);
    assert_eq!(findings.of(Problem::Lost).count, 10 * GAPS_MAX - 1);
}

#[test]
fn readers_that_saw_the_same_agree() {
    let topic = Topic::new();
    let read = |records: &[RecordAnswer<'_>]| {
        let mut check = ReadChecker::new(&topic.shape, ReaderKind::AtEnd);
        for record in records {
            check.take(record, &mut Findings::default());
        }
        check
    };
    let mut other = topic.records.clone();
    let differences = |other: &[_]| read(&topic.records).differences(&read(other));
    assert_eq!(differences(&other), Vec::<String>::new());
    other[7].offset += 1;
    assert_eq!(differences(&other).len(), 1);
    other.retain(|record| record.partition != 0);
    assert!(differences(&other)[0].ends_with("and 0 records to offset 0 (00000000)"));
}

#[test]
fn groups_get_at_least_once_delivery() {
    let topic = Topic::new();
    let mut findings = Findings::default();
    let mut check = ReadChecker::new(&topic.shape, ReaderKind::Group);
    for record in topic.records.iter().skip(1).chain(&topic.records[5..9]) {
        check.take(record, &mut findings);
    }
    check.finish(&topic.written, &mut findings);
    let counts = Problem::OF_READERS.map(|problem| findings.of(problem).count);
    assert_eq!(counts, [0, 1, 0, 0, 0, 0, 0]);
}

#[test]
fn gossip_topics_are_ordered_per_origin_log_only() {
    let topic = Topic::new();
    let shape = Rc::new(MessageTemplate::new(1, 1, 120));
    /// One writer's messages in arrival order, as (origin log, sequence number).
    type Arrivals = &'static [(u32, u64)];
    // Each case has the problem expected for its last message.
    let cases: [(Arrivals, Option<Problem>); 4] = [
        (&[(0, 0), (0, 1), (1, 4), (0, 2), (0, 3)], None),
        (&[(0, 0), (1, 2), (1, 1)], Some(Problem::Reordered)),
        (&[(0, 0), (0, 1), (1, 1)], Some(Problem::Duplicated)),
        (&[(1, 3), (0, 0), (1, 4), (0, 1), (0, 2)], None),
    ];
    for (come, problem) in cases {
        let (mut check, mut findings) = (
            ReadChecker::new(&shape, ReaderKind::Live).of_logs(),
            Findings::default(),
        );
        for &(log, number) in come {
            let series = Series {
                writer: 1,
                partition: 0,
            };
            let message = Message {
                series,
                number,
                micros: 0,
            };
            let record = shape.record("k".to_owned(), &message);
            let text = |bytes: Option<bytes::Bytes>| {
                Some(Cow::Owned(
                    String::from_utf8(bytes.unwrap().into()).unwrap(),
                ))
            };
            let record = RecordAnswer {
                partition: log,
                offset: number,
                key: text(record.key),
                message: text(record.value),
                ..topic.records[0].clone()
            };
            assert_eq!(check.take(&record, &mut findings), Some(message));
        }
        let found = Problem::OF_READERS
            .into_iter()
            .find(|it| findings.of(*it).count > 0);
        assert_eq!(
            (found, findings.count()),
            (problem, usize::from(problem.is_some())),
            "{come:?}"
        );
    }
}
