use model::LeaderEpoch;
use proptest::prelude::*;
use sorted::SortedMap;

use super::*;
use crate::replica::testing::{batch_of, offset};

fn producer(id: u64, epoch: u16, base: i32) -> Producer {
    Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        base_sequence: Sequence::from_wire(base).unwrap(),
    }
}

/// A model of one partition's log, with its end and its durable end.
#[derive(Default)]
struct Log {
    table: ProducerTable,
    next: u64,
    durable: u64,
}

impl Log {
    fn offer(&mut self, id: u64, epoch: u16, base: i32, count: u32) -> SequenceVerdict {
        let producer = producer(id, epoch, base);
        let verdict = self.table.check(producer, count);
        if verdict == SequenceVerdict::Append {
            let batch = batch_of(count as usize, 0).produced_by(producer);
            let header = batch.placed_at(offset(self.next), LeaderEpoch(0)).header();
            self.table.record(&header, offset(self.durable));
            self.next += u64::from(count);
        }
        verdict
    }

    fn sync(&mut self) {
        self.durable = self.next;
    }

    fn lose(&mut self) {
        self.next = self.durable;
        self.table.roll_back(offset(self.durable));
    }
}

fn word(verdict: SequenceVerdict) -> String {
    match verdict {
        SequenceVerdict::Append => "append".to_owned(),
        SequenceVerdict::Duplicate(original) => format!("duplicate of {}", original.base_offset),
        SequenceVerdict::Fenced => "fenced".to_owned(),
        SequenceVerdict::OutOfOrder { expected, given } => {
            format!("{} is not {}", given.to_wire(), expected.to_wire())
        }
    }
}

/// Rows of (epoch, base sequence, records, verdict) of one producer.
#[test]
fn batches_are_checked_by_epoch_and_sequence() {
    let mut log = Log::default();
    let rows: &[(u16, i32, u32, &str)] = &[
        // An unknown producer may start at any sequence number.
        (3, 7, 2, "append"),
        (3, 9, 1, "append"),
        (3, 7, 2, "duplicate of 0"),
        (3, 7, 3, "7 is not 10"),
        (3, 11, 1, "11 is not 10"),
        (2, 10, 1, "fenced"),
        (4, 5, 1, "5 is not 0"),
        (4, 0, 1, "append"),
        (3, 10, 1, "fenced"),
        (4, 0, 1, "duplicate of 3"),
        (4, 1, 1, "append"),
        (4, 2, 1, "append"),
        (4, 3, 1, "append"),
        (4, 4, 1, "append"),
        (4, 5, 1, "append"),
        (4, 6, 1, "append"),
        // Older than the remembered batches.
        (4, 0, 1, "0 is not 7"),
        (4, 1, 1, "duplicate of 4"),
    ];
    for (number, (epoch, base, count, expected)) in rows.iter().enumerate() {
        assert_eq!(
            word(log.offer(1, *epoch, *base, *count)),
            *expected,
            "row {number}"
        );
        log.sync();
    }
}

#[test]
fn sequence_numbers_wrap_around() {
    let mut log = Log::default();
    assert_eq!(log.offer(1, 0, i32::MAX - 1, 3), SequenceVerdict::Append);
    assert_eq!(word(log.offer(1, 0, 2, 1)), "2 is not 1");
    assert_eq!(log.offer(1, 0, 1, 1), SequenceVerdict::Append);
}

#[test]
fn lost_batches_can_be_resent_and_durable_ones_stay_known() {
    let mut log = Log::default();
    assert_eq!(log.offer(1, 0, 0, 1), SequenceVerdict::Append);
    log.sync();
    for base in 1..20 {
        assert_eq!(log.offer(1, 0, base, 1), SequenceVerdict::Append);
    }
    log.lose();
    assert_eq!(word(log.offer(1, 0, 0, 1)), "duplicate of 0");
    assert_eq!(word(log.offer(1, 0, 2, 1)), "2 is not 1");
    assert_eq!(log.offer(1, 0, 1, 1), SequenceVerdict::Append);
}

#[test]
fn the_least_recently_used_producer_is_evicted() {
    let mut log = Log::default();
    for id in 0..PRODUCERS_PER_PARTITION_MAX as u64 {
        assert_eq!(log.offer(id, 0, 0, 1), SequenceVerdict::Append);
    }
    assert_eq!(log.offer(0, 0, 1, 1), SequenceVerdict::Append);
    assert_eq!(log.offer(u64::MAX >> 1, 0, 0, 1), SequenceVerdict::Append);
    log.sync();
    log.table = ProducerTable::decode(&log.table.encode(Offset::MAX)).unwrap();
    assert_eq!(log.table.entries.len(), PRODUCERS_PER_PARTITION_MAX);
    assert_eq!(word(log.offer(0, 0, 0, 1)), "duplicate of 0");
    assert_eq!(
        log.offer(1, 0, 77, 1),
        SequenceVerdict::Append,
        "1 was forgotten"
    );

    let ids = 100_000..200_000;
    assert!(
        ids.clone()
            .all(|id| log.offer(id, 0, 0, 1) == SequenceVerdict::Append)
    );
    assert!(log.table.bytes() < 75 * PRODUCERS_PER_PARTITION_MAX);
    let mut latest = ids.rev().take(PRODUCERS_PER_PARTITION_MAX);
    assert!(latest.all(|id| log.table.get(ProducerId(id)).is_some()));
}

#[test]
fn the_batches_of_a_gap_may_still_arrive_and_do_not_count_as_stored() {
    let mut log = Log::default();
    log.offer(1, 0, 0, 2);
    log.table.mark_first(producer(1, 0, 0));
    log.table.skip_to(producer(1, 0, 5));
    assert!(log.table.is_before_first(producer(1, 0, 2)));
    assert_eq!(log.offer(1, 0, 5, 1), SequenceVerdict::Append);
    log.sync();
    log.offer(1, 0, 6, 1);
    let runs = log.table.runs(offset(log.durable));
    let runs = Vec::from_iter(runs.map(|it| it.first.to_wire()..it.next.to_wire()));
    assert_eq!(runs.as_slice(), std::slice::from_ref(&(5..6)));
}

#[test]
fn only_a_complete_snapshot_decodes() {
    let mut log = Log::default();
    log.offer(1, 2, 3, 4);
    log.sync();
    let whole = log.table.encode(offset(log.durable));
    assert_eq!(ProducerTable::decode(&whole), Some(log.table));
    for end in 2..whole.len() {
        assert_eq!(ProducerTable::decode(&whole[..end]), None, "cut at {end}");
    }
    let twice = [&whole[..], &whole[1..]].concat();
    assert_eq!(
        ProducerTable::decode(&twice),
        None,
        "the same producer twice"
    );
    assert_eq!(ProducerTable::decode(&[2]), None, "another version");
    assert_eq!(ProducerTable::decode(&[]), None);
}

#[derive(Debug, Clone)]
enum Step {
    Send { id: u64, back: usize, count: u32 },
    Sync,
    Lose,
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let send = (0..3_u64, 0..4_usize, 1..4_u32).prop_map(|(id, back, count)| Step::Send {
        id,
        back,
        count,
    });
    let step = prop_oneof![8 => send, 3 => Just(Step::Sync), 1 => Just(Step::Lose), 1 => Just(Step::Restart)];
    prop::collection::vec(step, 0..80)
}

/// A well-behaved client, with the base sequence and length of each batch that it sent.
#[derive(Default)]
struct Client {
    sent: Vec<(i32, u32)>,
    /// The offsets of the acknowledged batches.
    acknowledged: Vec<u64>,
}

proptest! {
    /// Each batch is stored exactly once and in order, despite retries, failed writes and restarts from a snapshot.
    #[test]
    fn each_batch_is_accepted_exactly_once(steps in steps()) {
        let mut log = Log::default();
        let mut clients: SortedMap<u64, Client> = SortedMap::new();
        // Offsets given to batches that are not yet durable: (client, index, offset).
        let mut open: Vec<(u64, usize, u64)> = Vec::new();
        for step in steps {
            match step {
                Step::Send { id, back, count } => {
                    let client = clients.entry(id).or_default();
                    let in_flight = open.iter().filter(|(of, ..)| *of == id).count();
                    let known = client.acknowledged.len();
                    if back == 0 || known < back {
                        let index = known + in_flight;
                        let base = client.sent.get(index).map_or_else(
                            || client.sent.last().map_or(0, |(base, n)| base + *n as i32),
                            |(base, _)| *base,
                        );
                        client.sent.truncate(index);
                        client.sent.push((base, count));
                        let offset = log.next;
                        prop_assert_eq!(log.offer(id, 0, base, count), SequenceVerdict::Append);
                        open.push((id, index, offset));
                    } else {
                        let index = known - back;
                        let (base, count) = client.sent[index];
                        let original = client.acknowledged[index];
                        match log.offer(id, 0, base, count) {
                            SequenceVerdict::Duplicate(found) => {
                                prop_assert_eq!(found.base_offset.get(), original);
                            }
                            // Evicted by batches in flight, but still never appended twice.
                            SequenceVerdict::OutOfOrder { .. } => prop_assert!(in_flight > 0),
                            other => prop_assert!(false, "{:?}", other),
                        }
                    }
                }
                Step::Sync => {
                    log.sync();
                    for (id, index, offset) in open.drain(..) {
                        let client = clients.get_mut(&id).unwrap();
                        prop_assert_eq!(client.acknowledged.len(), index);
                        client.acknowledged.push(offset);
                    }
                }
                Step::Lose | Step::Restart => {
                    log.lose();
                    open.clear();
                    if matches!(step, Step::Restart) {
                        let saved = log.table.encode(offset(log.durable));
                        log.table = ProducerTable::decode(&saved).unwrap();
                    }
                }
            }
        }
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        if let Some(table) = ProducerTable::decode(&bytes) {
            let again = ProducerTable::decode(&table.encode(Offset::MAX));
            prop_assert_eq!(again.map(|t| t.entries.len()), Some(table.entries.len()));
        }
    }
}

#[test]
fn released_bytes_keep_their_meaning() {
    test_support::check_golden("producers", |_, bytes| {
        let it = ProducerTable::decode(&bytes).unwrap();
        (it.encode(Offset::MAX), format!("{it:?}"))
    });
}
