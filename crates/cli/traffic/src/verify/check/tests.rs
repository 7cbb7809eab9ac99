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

/// Returns a message as a reader gets it at this partition and offset.
fn received(
    shape: &MessageTemplate,
    key: &str,
    series: Series,
    number: u64,
    partition: u32,
    offset: u64,
) -> RecordAnswer<'static> {
    let message = Message {
        series,
        number,
        micros: 0,
    };
    let value = shape.record(key.to_owned(), &message).value.unwrap();
    RecordAnswer {
        topic: None,
        partition,
        offset,
        timestamp: 0,
        key: Some(key.to_owned().into()),
        message: Some(String::from_utf8(value.into()).unwrap().into()),
        headers: Default::default(),
        key_encoding: Default::default(),
        message_encoding: Default::default(),
        version: None,
    }
}

impl Topic {
    fn new() -> Self {
        let shape = Rc::new(MessageTemplate::new(1, PARTITIONS, 120));
        let mut written = ExpectedMessages::default();
        let mut next: SortedMap<Series, u64> = SortedMap::new();
        let mut ends = [0; PARTITIONS as usize];
        let mut records = Vec::new();
        for count in 0..MESSAGES {
            for writer in 0..WRITERS {
                let key = shape.key(writer, count);
                let partition = shape.partition_of(key.as_bytes()).0;
                let series = Series { writer, partition };
                let number = next.entry(series).or_default();
                let offset = &mut ends[partition as usize];
                written.acknowledge(series, *number, 1, *offset);
                let record = received(&shape, &key, series, *number, partition, *offset);
                records.push(record);
                *number += 1;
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
        self.read_by(ReaderKind::Live, &self.records)
    }

    fn read_by(
        &self,
        reader: ReaderKind,
        records: &[RecordAnswer<'_>],
    ) -> ([usize; 7], Option<Location>) {
        let mut findings = Findings::default();
        let mut check = ReadChecker::new(&self.shape, reader);
        for record in records {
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
        let key = record.key.as_deref();
        let value = record.message.as_deref();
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
fn each_injected_fault_is_reported_at_its_location() {
    let topic = Topic::new();
    for at in SEEDS.map(place) {
        let message = topic.say(at);
        let record = &topic.records[at];
        let here = Location {
            partition: record.partition,
            offset: Some(record.offset),
            writer: Some(message.series.writer),
            number: Some(message.number),
        };

        let with = |mistake: &dyn Fn(&mut Vec<RecordAnswer<'static>>)| {
            let mut records = topic.records.clone();
            mistake(&mut records);
            topic.read_by(ReaderKind::Live, &records)
        };
        let at_offset = |offset| Some(Location { offset, ..here });

        let lost = with(&|all| drop(all.remove(at)));
        assert_eq!(lost, ([1, 0, 0, 0, 0, 0, 0], at_offset(None)), "{at}");

        let mut again = record.clone();
        again.offset = 9_999;
        let duplicated = with(&|all| all.push(again.clone()));
        assert_eq!(duplicated, ([0, 0, 1, 0, 0, 0, 0], at_offset(Some(9_999))));

        let reordered = with(&|all| all.swap(at, topic.next_of_series(at)));
        assert_eq!(reordered, ([0, 0, 0, 1, 0, 0, 0], Some(here)));

        let partition = (record.partition + 1) % PARTITIONS;
        let misplaced = with(&|all| all[at].partition = partition);
        let elsewhere = Location { partition, ..here };
        assert_eq!(misplaced, ([0, 0, 0, 0, 1, 0, 0], Some(elsewhere)));

        let changed = record.message.as_ref().unwrap().replacen('n', "m", 1);
        let (corrupted, _) = with(&|all| all[at].message = Some(changed.clone().into()));
        assert_eq!(corrupted, [1, 0, 0, 0, 0, 0, 1], "{at}");
    }
}

#[test]
fn a_receipt_that_names_another_offset_is_noticed() {
    let mut topic = Topic::new();
    for seed in SEEDS {
        let series = topic.say(place(seed)).series;
        let mut written = ExpectedMessages::default();
        for (at, record) in topic.records.iter().enumerate() {
            let Message { series, number, .. } = topic.say(at);
            let is_wrong = at == place(seed);
            written.acknowledge(series, number, 1, record.offset + u64::from(is_wrong));
        }
        topic.written = written;
        let (counts, place) = topic.checked();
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
    let mut track = SeriesProgress::default();
    assert_eq!(track.meet(0), ArrivalOrder::Forward);
    assert_eq!(track.meet(10), ArrivalOrder::Forward);
    for number in [5, 1, 9, 2, 3, 4, 8, 7, 6] {
        assert_eq!(track.meet(number), ArrivalOrder::Late, "{number}");
        assert_eq!(track.meet(number), ArrivalOrder::Again, "{number}");
    }
    assert!(track.gaps.is_empty());

    let topic = Topic::new();
    let mut findings = Findings::default();
    let mut check = ReadChecker::new(&topic.shape, ReaderKind::Live);
    let series = topic.say(0).series;
    let key = topic.records[0].key.as_deref().unwrap();
    for number in (0..10 * GAPS_MAX as u64).map(|number| 2 * number) {
        let record = received(&topic.shape, key, series, number, series.partition, 0);
        check.take(&record, &mut findings);
    }
    assert_eq!(check.tracks[&series].gaps.len(), GAPS_MAX);
    let mut written = ExpectedMessages::default();
    written.reach(series, 1);
    check.finish(&written, &mut findings);
    assert_eq!(findings.of(Problem::Lost).count, 10 * GAPS_MAX - 1);
}

#[test]
fn two_readers_differ_only_if_they_read_different_records() {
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
    let records = [&topic.records[1..], &topic.records[5..9]].concat();
    let (counts, _) = topic.read_by(ReaderKind::Group, &records);
    assert_eq!(counts, [0, 1, 0, 0, 0, 0, 0]);
}

#[test]
fn gossip_topics_are_ordered_per_origin_log_only() {
    let shape = Rc::new(MessageTemplate::new(1, 1, 120));
    let series = Series {
        writer: 1,
        partition: 0,
    };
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
        let mut check = ReadChecker::new(&shape, ReaderKind::Live).of_logs();
        let mut findings = Findings::default();
        for &(log, number) in come {
            let record = received(&shape, "k", series, number, log, number);
            let read = check.take(&record, &mut findings).unwrap();
            assert_eq!((read.series, read.number, read.micros), (series, number, 0));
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
