use bytes::Bytes;
use model::Timestamp;
use wire::Batch;

use super::*;

const SETTINGS: BatchSettings = BatchSettings {
    producer: ProducerId(9),
    epoch: ProducerEpoch(0),
    partitions: 4,
    max_bytes: 1 << 20,
};

fn record(key: Option<&'static str>, size: usize) -> Record {
    Record {
        key: key.map(Bytes::from),
        value: Some(Bytes::from(vec![b'x'; size])),
        timestamp: Timestamp::from_millis(7),
        ..Record::default()
    }
}

/// Returns a batch's partition, first sequence number and line ranges.
fn summary(closed: &ClosedBatch) -> (u32, i32, Vec<(u64, u64)>) {
    let header = Batch::parse(closed.bytes.clone()).unwrap().header();
    let producer = header.producer.unwrap();
    assert_eq!(producer.id, SETTINGS.producer);
    assert_eq!(u64::from(header.record_count), closed.lines.count());
    let lines = closed.lines.runs().collect();
    (closed.partition.0, producer.base_sequence.to_wire(), lines)
}

/// Returns a batcher that sends all records to partition 0.
fn single_partition(max_bytes: usize) -> Batcher {
    let settings = BatchSettings {
        max_bytes,
        ..SETTINGS
    };
    Batcher::new(settings, Some(PartitionIndex(0)))
}

/// Sends and acknowledges the next batch.
fn deliver(batcher: &mut Batcher) -> Option<ClosedBatch> {
    batcher.next(true).inspect(|closed| batcher.done(closed))
}

#[test]
fn a_key_selects_the_partition_and_partial_batches_are_not_pipelined() {
    let mut batcher = Batcher::new(SETTINGS, None);
    let a = key_of(1, "a");
    let b = key_of(2, "b");
    for (line, key) in [(1, a), (2, b), (3, a)] {
        batcher.push(line, &record(Some(key), 10)).unwrap();
    }
    assert_eq!(batcher.next(false), None, "no batch is full");
    let first = batcher.next(true).unwrap();
    let second = batcher.next(true).unwrap();
    batcher.push(4, &record(Some(a), 10)).unwrap();
    assert_eq!(
        batcher.next(true),
        None,
        "its partition has a batch in flight"
    );

    assert_eq!(summary(&first), (1, 0, vec![(1, 1), (3, 3)]));
    assert_eq!(summary(&second), (2, 0, vec![(2, 2)]));
    batcher.done(&first);
    batcher.done(&second);
    assert_eq!(summary(&batcher.next(true).unwrap()), (1, 2, vec![(4, 4)]));
}

#[test]
fn bytes_are_counted_until_they_are_acknowledged() {
    let mut batcher = Batcher::new(SETTINGS, None);
    for line in 1..=5000 {
        let key = ["a", "b", "c"][line as usize % 3];
        batcher.push(line, &record(Some(key), 300)).unwrap();
    }
    assert!(batcher.bytes() > 5000 * 300);
    while let Some(closed) = deliver(&mut batcher) {
        assert!(closed.bytes.len() <= BATCH_BYTES);
    }
    assert_eq!(batcher.bytes(), 0);
}

#[test]
fn records_without_a_key_are_spread_over_the_partitions() {
    let mut batcher = Batcher::new(SETTINGS, None);
    for line in 1..=6 {
        batcher.push(line, &record(None, 10)).unwrap();
    }
    // With 4 partitions, producer 9 starts at partition 1.
    let mut sent: Vec<_> = std::iter::from_fn(|| batcher.next(true))
        .map(|closed| summary(&closed))
        .collect();
    sent.sort_unstable();
    let expected = [
        (0, 0, vec![(4, 4)]),
        (1, 0, vec![(1, 1), (5, 5)]),
        (2, 0, vec![(2, 2), (6, 6)]),
        (3, 0, vec![(3, 3)]),
    ];
    assert_eq!(sent, expected);
}

#[test]
fn all_records_go_to_a_fixed_partition_whatever_their_key() {
    let mut batcher = Batcher::new(SETTINGS, Some(PartitionIndex(3)));
    batcher.push(1, &record(Some("a"), 1)).unwrap();
    batcher.push(2, &record(None, 1)).unwrap();
    assert_eq!(summary(&batcher.next(true).unwrap()), (3, 0, vec![(1, 2)]));
}

#[test]
fn an_oversized_record_is_rejected_without_affecting_others() {
    let mut batcher = single_partition(400);
    batcher.push(1, &record(None, 200)).unwrap();
    let before = batcher.bytes();
    let error = batcher.push(2, &record(None, 400)).unwrap_err();
    assert!(
        matches!(error, RecordError::TooLarge { max: 400, .. }),
        "{error}"
    );
    assert_eq!(batcher.bytes(), before);
    // This record fills the topic's limit exactly.
    let overhead = before - 200;
    batcher.push(2, &record(None, 400 - overhead)).unwrap();
    let sent = std::iter::from_fn(|| deliver(&mut batcher));
    let sent = Vec::from_iter(sent.map(|closed| (summary(&closed), closed.bytes.len())));
    assert_eq!(
        sent,
        [((0, 0, vec![(1, 1)]), before), ((0, 1, vec![(2, 2)]), 400)]
    );
}

#[test]
fn sequences_wrap_inside_a_batch() {
    let mut batcher = Batcher::new(SETTINGS, Some(PartitionIndex(0)));
    let mut queue = PartitionQueue::new();
    queue.next = Sequence::from_wire(i32::MAX).unwrap();
    batcher.queues.insert(PartitionIndex(0), queue);
    let mut sent = Vec::new();
    for lines in [1..=3, 4..=4] {
        for line in lines {
            batcher.push(line, &record(None, 1)).unwrap();
        }
        sent.push(summary(&deliver(&mut batcher).unwrap()).1);
    }
    assert_eq!(sent, [i32::MAX, 2]);
}

#[test]
fn partitions_are_served_round_robin() {
    let mut batcher = Batcher::new(SETTINGS, None);
    let mut turns = Vec::new();
    for line in 0..12 {
        for partition in 0..4 {
            let record = record(Some(key_of(partition, "k")), 1);
            batcher.push(line * 4 + partition + 1, &record).unwrap();
        }
        turns.push(deliver(&mut batcher).unwrap().partition.0);
    }
    let mut counts = [0; 4];
    turns.iter().for_each(|turn| counts[*turn as usize] += 1);
    assert_eq!(counts, [3, 3, 3, 3], "{turns:?}");
}

/// Finds a key that hashes to this partition.
fn key_of(partition: u64, prefix: &str) -> &'static str {
    let candidates = (0..1000).map(|n| format!("{prefix}-{n}"));
    let mut fitting = candidates
        .filter(|key| u64::from(wire::partition_for_key(key.as_bytes(), 4).0) == partition);
    Box::leak(fitting.next().unwrap().into_boxed_str())
}

#[test]
fn each_sealed_batch_has_a_key_of_its_own_and_stays_within_the_limit() {
    let secret = envelope::SecretKey::generate();
    let mut batcher = single_partition(1000);
    batcher.seal_for(Recipients::new(vec![secret.public()]).unwrap());
    (1..=20).for_each(|line| batcher.push(line, &record(Some("k"), 100)).unwrap());
    let mut tombstone = record(Some("k"), 0);
    tombstone.value = None;
    batcher.push(21, &tombstone).unwrap();
    assert!(matches!(
        batcher.push(22, &record(None, 900)),
        Err(RecordError::TooLarge { .. })
    ));
    let mut opener = envelope::Opener::new([secret]);
    let mut wrapped = sorted::SortedSet::new();
    let mut messages = Vec::new();
    let mut batches = 0;
    while let Some(closed) = deliver(&mut batcher) {
        let batch = Batch::parse(closed.bytes.clone()).unwrap();
        let records = compress::records(&batch).unwrap();
        let values = Vec::from_iter(records.map(|it| it.unwrap().1.value));
        batches += usize::from(values[0].is_some());
        wrapped.extend(values.iter().flatten().map(|sealed| sealed.slice(..93)));
        assert!(wrapped.len() == batches && closed.bytes.len() <= 1000);
        let mut open = |sealed: Bytes| opener.open(Some(b"k"), &sealed).unwrap();
        messages.extend(values.into_iter().map(|it| it.map(&mut open)));
    }
    assert_eq!(
        messages,
        [vec![Some(vec![b'x'; 100]); 20], vec![None]].concat()
    );
}

#[test]
fn refused_and_queued_records_move_to_the_new_partitions_in_their_order() {
    let one = BatchSettings {
        partitions: 1,
        ..SETTINGS
    };
    let mut batcher = Batcher::new(one, None);
    let a = key_of(1, "a");
    let b = key_of(2, "b");
    let push =
        |batcher: &mut Batcher, line, key| batcher.push(line, &record(Some(key), 10)).unwrap();
    push(&mut batcher, 1, a);
    deliver(&mut batcher).unwrap();
    push(&mut batcher, 2, b);
    push(&mut batcher, 3, a);
    let refused = batcher.next(true).unwrap();
    push(&mut batcher, 4, a);
    push(&mut batcher, 5, b);

    batcher.repartition(SETTINGS, vec![refused]).unwrap();
    let mut batches =
        Vec::from_iter(std::iter::from_fn(|| deliver(&mut batcher)).map(|it| summary(&it)));
    batches.sort();
    assert_eq!(
        batches,
        [(1, 0, vec![(3, 4)]), (2, 0, vec![(2, 2), (5, 5)])]
    );
    assert_eq!(batcher.bytes(), 0);
}

#[test]
fn added_partitions_are_used_once_nothing_is_in_flight_and_the_sequence_continues() {
    let settings = BatchSettings {
        partitions: 1,
        ..SETTINGS
    };
    let receipt = serde_json::json!({"topic": "t", "partition": 0, "offset": 0, "last_offset": 0,
        "timestamp": 7, "mode": "leader", "epoch": 0, "copies": 1, "partition_count": 4});
    let receipt = serde_json::from_value(receipt).unwrap();
    let stays = key_of(0, "a");
    let moves = key_of(2, "b");
    let mut batcher = Batcher::new(settings, None);
    // Each of these records fills a batch.
    for (line, key) in (1..).zip([moves, moves, moves, moves, stays]) {
        batcher.push(line, &record(Some(key), BATCH_BYTES)).unwrap();
    }
    deliver(&mut batcher).unwrap();
    let [second, third] = [(); 2].map(|()| batcher.next(true).unwrap());
    batcher.done(&second);
    batcher.follow_growth(&receipt);
    assert_eq!(batcher.next(true), None);
    batcher.done(&third);
    let rest = std::iter::from_fn(|| deliver(&mut batcher)).map(|it| summary(&it));
    let expected = [(2, 0, vec![(4, 4)]), (0, 3, vec![(5, 5)])];
    assert_eq!(Vec::from_iter(rest), expected);
    assert_eq!(batcher.bytes(), 0);
}
