//! The cost and the progress of catch-up reads.

use std::task::Waker;

use model::Rng;
use mqtt::fanout::{CatchUpStrategy, Fanout};
use mqtt::{MemoryMeter, Message};

use crate::fixtures::{message, subscription, time, topic};
use crate::log::{Log, cursor};

const RECORDS: usize = 2000;
const RECORDS_PER_READ: usize = 20;

/// Resumes subscribers at random cursors, each with a name of its own. Returns the number of reads until all are live.
fn count_reads(subscribers: usize, partitions: usize, kinds: &[CatchUpStrategy]) -> usize {
    let mut rng = Rng::new(1);
    let mut log = Log::new(partitions);
    let mut ends = Vec::new();
    for index in 0..RECORDS {
        ends.push(log.end());
        let name = (index % subscribers).to_string();
        log.append(
            rng.index(partitions),
            message(&name).to_record("pump".into(), time(0)),
        );
    }
    let mut fanout = Fanout::new(topic(), None, MemoryMeter::new(1 << 20));
    fanout.start(log.end());
    let mut missing = Vec::from_iter((0..subscribers).map(|index| {
        let start = rng.index(RECORDS);
        let id = fanout.join("reader".into(), ends[start].clone(), None);
        fanout.subscribe(id, subscription(&index.to_string(), ends[0].clone()));
        (
            id,
            (start..RECORDS)
                .filter(|it| it % subscribers == index)
                .count(),
        )
    }));
    let mut reads = 0;
    loop {
        for (id, count) in &mut missing {
            *count -= fanout.take(*id, usize::MAX, Waker::noop()).0.len();
        }
        let Some(from) = fanout.next_catch_up(kinds[reads % kinds.len()], None) else {
            break;
        };
        fanout.on_catch_up(&log.chunk(&log.read(&from, RECORDS_PER_READ, &mut rng)));
        reads += 1;
    }
    assert!(missing.iter().all(|it| it.1 == 0) && fanout.lagging() == 0);
    reads
}

#[test]
fn a_fleet_catches_up_in_few_passes_over_the_log() {
    let sweep = [CatchUpStrategy::Sweep];
    let both = [CatchUpStrategy::Sweep, CatchUpStrategy::Turn];
    // The subscribers, the partitions, the kinds of reads, and the most passes.
    let rows: [(_, _, &[_], _); 4] = [
        (200, 1, &sweep, 1),
        (200, 4, &sweep, 1),
        (20, 1, &both, 2),
        (200, 4, &both, 2),
    ];
    for row @ (subscribers, partitions, kinds, passes) in rows {
        let reads = count_reads(subscribers, partitions, kinds);
        assert!(
            reads <= passes * RECORDS / RECORDS_PER_READ,
            "{row:?}: {reads} reads"
        );
    }
}

#[test]
fn only_a_subscriber_far_behind_waits_for_admission() {
    let mut fanout = Fanout::new(topic(), None, MemoryMeter::new(1 << 20));
    fanout.start(cursor(0, [50_000, 50_000]));
    let far = cursor(0, [0, 50_000]);
    let near = cursor(0, [49_000, 49_000]);
    for start in [&far, &near] {
        let id = fanout.join("reader".into(), start.clone(), None);
        fanout.take(id, 1, Waker::noop());
    }
    assert_eq!(
        fanout.next_catch_up(CatchUpStrategy::Turn, None),
        Some(near.clone())
    );
    assert_eq!(
        fanout.next_catch_up(CatchUpStrategy::Turn, Some(&near)),
        None
    );
    assert_eq!((fanout.arrivals(), fanout.lagging()), (1, 2));
    fanout.admit();
    assert_eq!(
        fanout.next_catch_up(CatchUpStrategy::Turn, Some(&near)),
        Some(far)
    );
}

#[test]
fn a_message_that_fills_the_meter_alone_is_delivered() {
    let mut log = Log::new(1);
    let meter = MemoryMeter::new(4 << 10);
    let large = Message {
        payload: vec![0; 8 << 10].into(),
        ..message("a")
    };
    log.append(0, large.to_record("pump".into(), time(0)));
    let mut fanout = Fanout::new(topic(), None, meter);
    fanout.start(log.end());
    let ids = ["first", "second"].map(|client| {
        let id = fanout.join(client.into(), cursor(0, [0]), None);
        fanout.subscribe(id, subscription("a", cursor(0, [0])));
        fanout.take(id, 1, Waker::noop());
        id
    });
    let from = fanout.next_catch_up(CatchUpStrategy::Sweep, None).unwrap();
    fanout.on_catch_up(&log.chunk(&log.read(&from, 1, &mut Rng::new(1))));
    assert_eq!(
        ids.map(|id| fanout.take(id, 1, Waker::noop()).0.len()),
        [1, 1]
    );
}
