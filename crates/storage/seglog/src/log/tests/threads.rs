//! Power cuts at random moments while the log's threads run and partitions are created and dropped.

use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;

use sorted::SortedMap;

use super::*;

const WRITERS: u32 = 3;
const ROUNDS: u32 = 6;
const BATCHES: u64 = 40;

/// For each partition known to exist: its creation round and its acknowledged end offset.
type AckedPartitions = Mutex<SortedMap<u32, (u32, u64)>>;

/// Repeatedly creates a partition, fills it, advances its start offset and drops it.
fn write(store: &LogStore, index: u32, known: &Arc<AckedPartitions>, cuts: &AtomicUsize) {
    let settings = PartitionSettings {
        retention_bytes: Some(8 * 1024),
        ..settings(4096)
    };
    for round in 0..ROUNDS {
        store
            .create_partitions(&[partition(index)], settings)
            .unwrap();
        known.lock().insert(index, (round, 0));
        fill(store, index, known);
        let has_cut = || cuts.load(Ordering::Relaxed) > round as usize;
        eventually("a power cut for each round", TIMEOUT, has_cut);
        eventually("all acked", TIMEOUT, || {
            known
                .lock()
                .get(&index)
                .is_some_and(|(_, end)| *end == BATCHES)
        });
        check_records(|at| store.read(partition(index), at, 3000), index, BATCHES);
        if round + 1 < ROUNDS {
            known.lock().remove(&index);
            store.drop_partitions(&[partition(index)]).unwrap();
        }
    }
}

fn fill(store: &LogStore, index: u32, known: &Arc<AckedPartitions>) {
    for base in 0..BATCHES {
        let known = Arc::clone(known);
        let done = Box::new(move |result: Result<(), AppendError>| {
            result.unwrap();
            known
                .lock()
                .entry(index)
                .and_modify(|held| held.1 = base + 1);
        });
        store
            .append(partition(index), batch(base, size_in(index)), done)
            .unwrap();
        if base == BATCHES / 2 {
            let end = store.bounds(partition(index)).unwrap().end;
            let bounds = store.delete_before(partition(index), end).unwrap();
            assert!(bounds.start >= end);
        }
    }
}

fn size_in(index: u32) -> usize {
    300 + 100 * index as usize
}

fn check_records(read: impl Fn(Offset) -> Result<Vec<Batch>, ReadError>, index: u32, end: u64) {
    let mut at = 0;
    loop {
        match read(offset(at)) {
            Ok(batches) if batches.is_empty() => break,
            Ok(batches) => {
                for found in batches {
                    assert_eq!(found, batch(at, size_in(index)));
                    at += 1;
                }
            }
            Err(ReadError::OutOfRange { bounds, .. }) => at = bounds.start.get(),
            Err(error) => panic!("{index} at {at}: {error}"),
        }
    }
    assert!(at >= end, "{index} ends at {at}, acked was up to {end}");
}

/// Simulates a power cut, and checks that all acknowledged records survive.
fn cut(disk: &SimDisk, known: &AckedPartitions, how: CrashMode, seed: u64) {
    let before = known.lock().clone();
    let found = disk.crash(how, seed);
    let after = known.lock().clone();
    let rig = Rig::on(found);
    for (index, (round, end)) in before {
        // Skip partitions that may have been dropped around the power cut.
        if after.get(&index).is_some_and(|now| now.0 == round) {
            check_records(|at| rig.log.read(partition(index), at, 3000), index, end);
        }
    }
}

#[test]
fn acked_records_survive_power_cuts_while_threads_run() {
    let disk = SimDisk::new(5);
    let known = Arc::new(AckedPartitions::default());
    let store = LogStore::open(Arc::new(disk.another_process()), options(), None).unwrap();
    let writing = AtomicBool::new(true);
    let cuts = AtomicUsize::new(0);
    thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|index| {
                let store = &store;
                let known = &known;
                let cuts = &cuts;
                scope.spawn(move || write(store, index, known, cuts))
            })
            .collect();
        scope.spawn(|| {
            while writing.load(Ordering::Relaxed) {
                store.retain(&SortedMap::new()).unwrap();
                thread::yield_now();
            }
        });
        while !writers.iter().all(thread::ScopedJoinHandle::is_finished) {
            let number = cuts.load(Ordering::Relaxed);
            let how = CrashMode::ALL[number % CrashMode::ALL.len()];
            cut(&disk, &known, how, number as u64);
            cuts.store(number + 1, Ordering::Relaxed);
        }
        writing.store(false, Ordering::Relaxed);
    });
    drop(store);
    let rig = Rig::on(disk);
    for index in 0..WRITERS {
        check_records(
            |at| rig.log.read(partition(index), at, 3000),
            index,
            BATCHES,
        );
    }
}
