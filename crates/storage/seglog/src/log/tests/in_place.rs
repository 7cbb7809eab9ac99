//! Large appends, which are written straight to their segments.

mod faults;
mod overtaking;

use super::*;

const LARGE: usize = 3000;

fn in_place_options() -> LogOptions {
    LogOptions {
        in_place_from_bytes: 512,
        ..options()
    }
}

/// Returns a log with one large record, whose segment is ready for writes in place.
fn rig() -> Rig {
    let rig = Rig::empty(in_place_options());
    rig.create(&[partition(0)], settings(64 * 1024));
    rig.append(0..1, LARGE);
    rig.flush_and_save();
    rig
}

fn contents(rig: &Rig, path: &str) -> Vec<u8> {
    rig.disk.contents(path).unwrap()
}

fn checkpoint_version(rig: &Rig) -> u8 {
    contents(rig, "checkpoint")[9]
}

fn is_journaled(rig: &Rig, base: u64) -> bool {
    let frame = batch(base, LARGE).bytes().clone();
    let holds = |path: &String| {
        contents(rig, path)
            .windows(frame.len())
            .any(|it| it == frame)
    };
    rig.files(".journal").iter().any(holds)
}

#[test]
fn a_large_append_is_written_once_and_survives_a_power_failure() {
    let rig = rig();
    rig.append(1..4, LARGE);
    let journaled = [0, 1, 2, 3].map(|base| is_journaled(&rig, base));
    assert_eq!(journaled, [true, false, false, false]);
    rig.check_records(0..4, LARGE);
    let rig = rig.crash(CrashMode::LoseAll);
    rig.append(4..5, LARGE);
    rig.crash(CrashMode::LoseAll).check_records(0..5, LARGE);
}

#[test]
fn a_followers_run_stays_in_the_page_cache_only_after_a_read() {
    let rig = rig();
    let is_cached = |base| {
        let done = Box::new(|result: Result<(), AppendError>| result.unwrap());
        let batch = batch(base, LARGE);
        rig.log.append_uncached(partition(0), batch, done).unwrap();
        let mut queue = rig.log.queue.lock();
        let run = queue.begin_run(usize::MAX).unwrap();
        let expects_reads = run.expects_reads;
        queue.finish_run(run, None);
        drop(queue);
        assert_eq!(rig.commit(), StepOutcome::Worked);
        expects_reads
    };
    assert!(!is_cached(1));
    rig.check_records(0..2, LARGE);
    assert_eq!([2, 3].map(is_cached), [true, false]);
}

#[test]
fn the_rest_of_a_leaders_long_run_stays_in_the_page_cache() {
    let rig = rig();
    (1..3).for_each(|base| rig.queue(0, base, LARGE).unwrap());
    let first = rig.log.queue.lock().begin_run(1).unwrap();
    assert_eq!((first.batches.len(), first.expects_reads), (1, true));
    assert!(first.partition.take_expects_reads());
}

#[test]
fn a_followers_run_is_written_once_and_survives_a_power_failure() {
    let rig = rig();
    for base in 1..3 {
        let done = Box::new(|result: Result<(), AppendError>| result.unwrap());
        let batch = batch(base, LARGE);
        rig.log.append_uncached(partition(0), batch, done).unwrap();
    }
    while rig.commit() == StepOutcome::Worked {}
    assert!(!is_journaled(&rig, 1) && !is_journaled(&rig, 2));
    rig.crash(CrashMode::LoseAll).check_records(0..3, LARGE);
}

#[test]
fn small_and_large_appends_keep_their_order() {
    let rig = rig();
    let sizes = [(1, 10), (2, LARGE), (3, 10), (4, LARGE), (5, 10)];
    for (base, bytes) in sizes {
        rig.append(base..base + 1, bytes);
    }
    assert!(!is_journaled(&rig, 2) && !is_journaled(&rig, 4));
    let rig = rig.crash(CrashMode::LoseAll);
    let found = rig.log.read(partition(0), offset(1), 1 << 20).unwrap();
    assert_eq!(found, sizes.map(|(base, bytes)| batch(base, bytes)));
}

#[test]
fn segments_still_roll_at_their_size() {
    let rig = rig();
    rig.append(1..50, LARGE);
    let rig = rig.crash(CrashMode::LoseAll);
    rig.check_records(0..50, LARGE);
    assert_eq!(rig.log.stats().segments, 3);
}

#[test]
fn a_truncated_run_does_not_return_after_a_crash() {
    let rig = rig();
    rig.append(1..5, LARGE);
    rig.log.set_end(partition(0), offset(2)).unwrap();
    rig.append(2..3, LARGE);
    rig.crash(CrashMode::KeepAll).check_records(0..3, LARGE);
}

#[test]
fn retention_and_compaction_spare_a_segment_while_a_run_is_written() {
    let rig = rig();
    rig.queue(0, 1, LARGE).unwrap();
    assert_eq!(rig.log.in_place_step(), StepOutcome::Worked);
    assert_eq!(rig.end(), 1, "the run is not readable yet");
    rig.log.retain(&aged_and_ending(1, 1));
    assert!(rig.log.finished(partition(0)).unwrap().is_empty());
    assert_eq!(rig.log.commit_step(), StepOutcome::Worked);
    assert_eq!(rig.log.finished(partition(0)).unwrap().len(), 1);
    rig.check_records(0..2, LARGE);
}

#[test]
fn a_large_append_raises_the_format_version_until_a_clean_shutdown() {
    let small = Rig::empty(in_place_options());
    small.create(&[partition(0)], settings(64 * 1024));
    small.append(0..3, 10);
    small.flush_and_save();
    small.append(3..4, LARGE);
    assert!(is_journaled(&small, 3));
    assert_eq!(checkpoint_version(&small), 1);

    let rig = rig();
    assert_eq!(checkpoint_version(&rig), 3);
    rig.append(1..2, LARGE);
    let rig = rig.crash(CrashMode::LoseAll);
    rig.log.close();
    assert_eq!(checkpoint_version(&rig), 1);
}

#[test]
fn the_bytes_of_version_3_do_not_change() {
    let hex = |bytes: &[u8]| -> String { bytes.iter().map(|it| format!("{it:02x}")).collect() };
    let rig = rig();
    rig.append(1..2, LARGE);
    let group = &contents(&rig, &journal::path(0))[2 * 4096..][..120];
    assert_eq!(
        [hex(&contents(&rig, "checkpoint")), hex(group)],
        [CHECKPOINT, GROUP]
    );
    rig.crash(CrashMode::LoseAll).check_records(0..2, LARGE);
}

const CHECKPOINT: &str = "\
    4841524b434b505400030000000000010000000000000002000000000000000700000000000000040000000000002000\
    000000000000000000000000000000000505050505050505050505050505050500000000000000010000000000010000\
    ffffffffffffffffffffffffffffffff0000000000000000000000000000000100000000000000000000000000000001\
    0000000000000c5e00000000000003e8206961c8";
const GROUP: &str = "\
    4841524b4752503100000000000000070000000000000004000000000000200000001000000000010000000000000000\
    0000000000000000000000009124c3330500000005050505050505050505050505050505000000000000000000000000\
    0000000000000002000000000000187c00000000000003e9";

#[test]
fn concurrent_steps_lose_and_reorder_nothing() {
    let disk = SimDisk::new(1);
    let store = LogStore::open(Arc::new(disk.another_process()), in_place_options(), None).unwrap();
    let ids = [0, 1, 2].map(partition);
    store.create_partitions(&ids, settings(64 * 1024)).unwrap();
    let nth = |base: u64| batch(base, if base % 3 == 1 { 10 } else { LARGE });
    std::thread::scope(|scope| {
        for id in ids {
            let store = &store;
            scope.spawn(move || {
                for base in 0..300 {
                    let (sender, acked) = std::sync::mpsc::channel();
                    let done = Box::new(move |result| sender.send(result).unwrap());
                    store.append(id, nth(base), done).unwrap();
                    assert_eq!(acked.recv_timeout(TIMEOUT), Ok(Ok(())));
                    assert_eq!(store.read(id, offset(base), 1).unwrap(), [nth(base)]);
                }
            });
        }
    });
    let rig = Rig::on(disk.crash(CrashMode::LoseAll, 0));
    for id in ids {
        for base in 0..300 {
            assert_eq!(rig.log.read(id, offset(base), 1).unwrap(), [nth(base)]);
        }
    }
}

#[test]
fn runs_of_many_partitions_with_many_appends_in_flight_lose_and_reorder_nothing() {
    let disk = SimDisk::new(1);
    let store = LogStore::open(Arc::new(disk.another_process()), in_place_options(), None).unwrap();
    let ids = [0, 1, 2, 3, 4, 5].map(partition);
    store.create_partitions(&ids, settings(64 * 1024)).unwrap();
    let nth = |base: u64| batch(base, if base % 4 == 3 { LARGE } else { 10 });

    // Interleave the partitions, so that a group has several entries for each.
    let (sender, acks) = std::sync::mpsc::channel();
    let mut acked = [0; 6];
    let mut await_ack = || {
        let (index, base, result): (usize, u64, _) = acks.recv_timeout(TIMEOUT).unwrap();
        assert_eq!((base, result), (acked[index], Ok(())));
        acked[index] += 1;
    };
    for base in 0..400 {
        for (index, id) in ids.into_iter().enumerate() {
            let sender = sender.clone();
            let done = Box::new(move |result| sender.send((index, base, result)).unwrap());
            store.append(id, nth(base), done).unwrap();
            if base >= 5 {
                await_ack();
            }
        }
    }
    (0..5 * ids.len()).for_each(|_| await_ack());

    let rig = Rig::on(disk.crash(CrashMode::LoseAll, 0));
    for id in ids {
        for base in 0..400 {
            assert_eq!(rig.log.read(id, offset(base), 1).unwrap(), [nth(base)]);
        }
    }
}
