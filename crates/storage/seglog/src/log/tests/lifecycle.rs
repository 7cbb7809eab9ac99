//! Appends, reads, lookups by time, retention, and creating and dropping partitions.

use super::*;

#[test]
fn a_batch_is_readable_once_it_is_durable_and_not_before() {
    let rig = Rig::new();
    rig.queue(0, 0, 100).unwrap();
    assert_eq!(rig.end(), 0);
    assert_eq!(rig.log.commit_step(), StepOutcome::Worked);
    assert_eq!((rig.acked(), rig.end()), (vec![Ok(())], 1));
    rig.check_records(0..1, 100);
    assert_eq!(rig.log.flush_step(), StepOutcome::Worked);
    rig.check_records(0..1, 100);
    assert_eq!(rig.log.commit_step(), StepOutcome::Idle);
    assert_eq!(rig.log.flush_step(), StepOutcome::Idle);
}

#[test]
fn a_timestamp_lookup_searches_segments_and_memory() {
    let rig = Rig::new();
    rig.append(0..20, 500);
    rig.log.flush_step();
    rig.append(20..25, 500);
    rig.log.delete_before(partition(0), offset(3)).unwrap();
    let cases = [
        (0, Some(3)),
        (1003, Some(3)),
        (1004, Some(4)),
        (1022, Some(22)),
        (1025, None),
    ];
    for (at, expected) in cases {
        let found = rig.log.find_time(partition(0), time(at)).unwrap();
        assert_eq!(found.map(Offset::get), expected, "{at}");
    }
}

#[test]
fn appends_out_of_order_and_too_large_are_refused() {
    let rig = Rig::new();
    let expected = AppendError::OutOfOrder {
        expected: offset(0),
        given: offset(4),
    };
    assert_eq!(rig.queue(0, 4, 10), Err(expected));
    rig.queue(0, 0, 10).unwrap();
    let expected = AppendError::OutOfOrder {
        expected: offset(1),
        given: offset(0),
    };
    assert_eq!(rig.queue(0, 0, 10), Err(expected));
    assert!(matches!(
        rig.queue(0, 1, 40_000),
        Err(AppendError::TooLarge { .. })
    ));
    assert_eq!(rig.queue(9, 0, 10), Err(AppendError::NoPartition));
    rig.queue(0, 1, 10).unwrap();
}

#[test]
fn a_dropped_partition_is_gone_and_can_be_made_again() {
    let rig = Rig::new();
    rig.append(0..10, 1000);
    rig.log.flush_step();
    rig.append(10..12, 1000);
    rig.log
        .drop_partitions(&[partition(0), partition(8)])
        .unwrap();
    assert_eq!(rig.log.bounds(partition(0)), Err(ReadError::NoPartition));
    assert_eq!(rig.queue(0, 12, 1), Err(AppendError::NoPartition));
    let rig = rig.crash(CrashMode::LoseAll);
    assert_eq!(rig.log.partitions(), []);
    rig.create(&[partition(0)], settings(4096));
    rig.append(0..3, 50);
    rig.log.drop_partitions(&[partition(0)]).unwrap();
    rig.create(&[partition(0)], settings(4096));
    rig.append(0..2, 70);
    rig.check_records(0..2, 70);
    let rig = rig.crash(CrashMode::Reordered);
    rig.check_records(0..2, 70);
}

#[test]
fn deleting_records_moves_the_start_and_removes_whole_segments() {
    let rig = Rig::new();
    rig.append(0..30, 500);
    rig.flush_and_save();
    let size = rig.log.size(partition(0)).unwrap();
    let bounds = rig.log.delete_before(partition(0), offset(15)).unwrap();
    assert_eq!((bounds.start, bounds.end), (offset(15), offset(30)));
    assert!(rig.log.size(partition(0)).unwrap() < size);
    assert!(rig.log.delete_before(partition(0), offset(31)).is_err());
    let rig = rig.crash(CrashMode::LoseAll);
    let wanted = ReadError::OutOfRange {
        wanted: offset(14),
        bounds,
    };
    assert_eq!(rig.log.read(partition(0), offset(14), 10), Err(wanted));
    rig.check_records(15..30, 500);
}

#[test]
fn retention_removes_the_active_segment_once_all_records_have_expired() {
    let rig = Rig::new();
    rig.append(0..30, 500);
    rig.log.retain(&aged(30));
    let bounds = rig.log.bounds(partition(0)).unwrap();
    assert!(bounds.start < bounds.end, "what is not flushed stays");
    let rig = Rig::new();
    rig.append(0..30, 500);
    rig.flush_and_save();
    rig.log.retain(&aged(20));
    let start = rig.log.bounds(partition(0)).unwrap().start.get();
    assert!((14..=20).contains(&start), "{start}");
    rig.log.retain(&aged(30));
    rig.flush_and_save();
    assert_eq!(rig.files(".segment"), [""; 0]);
    let rig = rig.crash(CrashMode::LoseAll);
    let bounds = rig.log.bounds(partition(0)).unwrap();
    assert_eq!((bounds.start, bounds.end), (offset(30), offset(30)));
    rig.append(30..33, 500);
    rig.flush_and_save();
    rig.check_records(30..33, 500);
}

#[test]
fn no_change_is_queued_after_a_drop() {
    let rig = Rig::new();
    rig.append(0..3, 100);
    let dropped = rig.log.begin_drop(&[partition(0)]).unwrap();
    let moved = rig.log.begin_delete_before(partition(0), offset(2));
    assert!(matches!(moved, Err(StoreError::Invalid(_))), "{moved:?}");
    let made = rig.log.begin_create(&[partition(0)], settings(4096));
    assert!(matches!(made, Err(StoreError::Invalid(_))), "{made:?}");
    assert_eq!(rig.queue(0, 3, 1), Err(AppendError::NoPartition));
    rig.log.commit_step();
    assert!(matches!(dropped.result(), Some(Ok(()))));
    assert_eq!(rig.crash(CrashMode::LoseAll).log.partitions(), []);
}

#[test]
fn batches_being_flushed_are_counted_once() {
    let rig = Rig::new();
    rig.append(0..3, 500);
    let known = rig.log.partition(partition(0)).unwrap();
    let tail: Vec<_> = {
        let state = known.state.lock();
        let stored = state.tail.iter().map(|entry| entry.stored.clone());
        stored.collect()
    };
    rig.log.flush_step();
    let flushed = known.state.lock().size();
    // Simulate the moment when the batches are both in a segment and in the tail.
    let mut state = known.state.lock();
    for stored in tail {
        state.tail.push_back(TailEntry {
            sequence: 1,
            stored,
        });
    }
    assert_eq!(state.size(), flushed);
}

#[test]
fn a_segment_is_written_and_synced_through_one_descriptor() {
    let few = LogOptions {
        open_files_max: 2,
        ..options()
    };
    let rig = Rig::empty(few);
    rig.create(&[partition(0)], settings(2048));
    for base in 0..8 {
        rig.append(base..base + 1, 600);
        rig.log.flush_step();
        rig.log.checkpoint_step();
    }
    rig.append(8..9, 600);
    rig.log.flush_step();
    let newest = rig.files(".segment").pop();
    // Reads of older segments evict the active segment from the file cache.
    for at in 0..6 {
        rig.log.read(partition(0), offset(at), 100).unwrap();
    }
    let before = rig.disk.op_count();
    rig.append(9..10, 10);
    rig.log.flush_step();
    let opened = |op: &simdisk::Op| op.kind == OpKind::Open && Some(&*op.path) == newest.as_deref();
    let ops = rig.disk.ops_since(before);
    let written = ops
        .iter()
        .any(|op| op.kind == OpKind::Write && Some(&*op.path) == newest.as_deref());
    assert!(written && !ops.iter().any(opened), "{ops:?}");
}

/// Appends 400 records slowly, with retention by time and a large segment size. Returns the peak segment count.
fn trickle(mut rig: Rig, reopen_every: u64) -> (Rig, usize) {
    rig.create(&[partition(0)], settings(1 << 20));
    let mut segments = 0;
    for base in 0..400 {
        if base % reopen_every == reopen_every - 1 {
            rig = rig.crash(CrashMode::LoseAll);
        }
        rig.append(base..base + 1, 100);
        rig.flush_and_save();
        // With a retention of 100 ms, a segment rolls after 25 ms.
        let aged = aged_and_ending(base.saturating_sub(100), base.saturating_sub(25));
        rig.log.retain(&aged);
        segments = segments.max(rig.log.stats().segments);
    }
    (rig, segments)
}

#[test]
fn a_slowly_filling_segment_rolls_for_retention_by_time() {
    for reopen_every in [u64::MAX, 10] {
        let (rig, segments) = trickle(Rig::new(), reopen_every);
        let start = rig.log.bounds(partition(0)).unwrap().start.get();
        // Records from 299 on have not expired. Older ones may remain in the same segment.
        assert!((265..=299).contains(&start), "{start}");
        assert!(segments <= 7, "{segments} segments");
        rig.check_records(start..400, 100);
    }
}

/// There may be more partitions than file descriptors.
#[test]
fn the_open_file_limit_holds_with_more_partitions_than_descriptors() {
    let few = LogOptions {
        open_files_max: 6,
        unflushed_bytes_max: 1 << 20,
        ..options()
    };
    let rig = Rig::empty(few);
    let ids: Vec<PartitionId> = (0..40).map(partition).collect();
    rig.create(&ids, settings(4096));
    let check = |when: &str| {
        let open = rig.disk.open_files(".segment");
        assert!(open <= 6, "{open} segment files are open {when}");
    };
    for base in 0..3 {
        (0..40).for_each(|index| rig.queue(index, base, 300).unwrap());
        while rig.log.unflushed().is_some() || rig.acks.lock().len() < 40 {
            rig.log.commit_step();
            rig.log.flush_step();
            check("after flushing");
            rig.log.checkpoint_step();
            check("after a checkpoint");
        }
        assert!(rig.acked().iter().all(Result::is_ok));
    }
    for index in 0..40 {
        let read = rig.log.read(partition(index), offset(0), 10_000).unwrap();
        assert_eq!(read, [batch(0, 300), batch(1, 300), batch(2, 300)]);
        check("after a read");
    }
}

#[test]
fn new_appends_do_not_starve_a_flush_at_the_open_file_limit() {
    let few = LogOptions {
        open_files_max: 4,
        ..options()
    };
    let rig = Rig::empty(few);
    let ids: Vec<PartitionId> = (0..6).map(partition).collect();
    rig.create(&ids, settings(4096));
    // Each flush can write two of the six partitions.
    for base in 0..3 {
        (0..6).for_each(|index| rig.queue(index, base, 10).unwrap());
        while rig.log.commit_step() == StepOutcome::Worked {}
        assert_eq!(rig.log.flush_step(), StepOutcome::Blocked);
        assert_eq!(rig.log.checkpoint_step(), StepOutcome::Worked);
    }
    for partition in rig.log.all_partitions() {
        assert_eq!(partition.state.lock().flushed, offset(1));
    }
    let rig = rig.crash(CrashMode::LoseAll);
    for id in ids {
        let read = rig.log.read(id, offset(0), 10_000).unwrap();
        assert_eq!(read, [batch(0, 10), batch(1, 10), batch(2, 10)]);
    }
}

#[test]
fn a_checkpoint_by_another_thread_is_not_taken_for_a_full_disk() {
    type Change = fn(&Log) -> Result<(), StoreError>;
    let changes: [Change; 2] = [
        |log| log.create_partitions(&[partition(5)], settings(4096)),
        |log| log.set_end(partition(0), offset(0)).map(drop),
    ];
    for change in changes {
        let rig = Rig::empty(LogOptions {
            open_files_max: 4,
            ..options()
        });
        rig.create(&Vec::from_iter((0..6).map(partition)), settings(4096));
        (0..6).for_each(|index| rig.queue(index, 0, 10).unwrap());
        rig.log.drop_partitions(&[partition(5)]).unwrap();
        while rig.log.make_journal_step() == StepOutcome::Worked {}
        std::thread::scope(|scope| {
            let mut last = rig.log.checkpointing.write();
            let changing = scope.spawn(|| change(&rig.log));
            let is_blocked = || rig.log.flushing.lock().interrupted.is_some();
            eventually("a flush at the open-file limit", TIMEOUT, is_blocked);
            let saved = (rig.log).save_after(&mut last, checkpoint::CheckpointMode::IfChanged);
            assert_eq!(saved, StepOutcome::Worked);
            drop(last);
            changing.join().unwrap().unwrap();
        });
    }
}

#[test]
fn only_a_journal_file_that_is_prepared_in_time_is_filled_with_zeros() {
    for (groups, zeros) in [(2, 32 * 1024), (5, 0)] {
        let rig = Rig::new();
        for base in 0..groups {
            rig.queue(0, base, 10).unwrap();
            assert_eq!(rig.log.commit_step(), StepOutcome::Worked);
        }
        let before = rig.disk.op_count();
        while rig.log.make_journal_step() == StepOutcome::Worked {}
        let ops = rig.disk.ops_since(before).into_iter();
        let written = ops.filter(|op| op.kind == OpKind::Write).map(|op| op.len);
        assert_eq!(written.sum::<u64>(), zeros);
        rig.acked();
        rig.append(groups..10, 10);
        rig.crash(CrashMode::LoseAll).check_records(0..10, 10);
    }
}
