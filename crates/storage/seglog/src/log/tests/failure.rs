//! A full disk, and failed writes and syncs.

use super::*;

#[test]
fn a_full_disk_refuses_all_that_is_queued_and_recovers() {
    let rig = Rig::new();
    rig.append(0..5, 500);
    rig.leave_room(0);
    let mut base = 5;
    while rig.log.health() == Health::Ok {
        assert!(base < 1000, "the disk never was full");
        rig.queue(0, base, 3000).unwrap();
        rig.queue(0, base + 1, 3000).unwrap();
        // Commit only one group, so that a batch that did not fit is still queued when the disk fills up.
        rig.log.commit_step();
        rig.log.flush_step();
        rig.log.checkpoint_step();
        if rig.log.health() == Health::Ok {
            while rig.log.commit_step() == StepOutcome::Worked {}
        }
        base = rig.end();
        let acked = rig.acked();
        let mut refused = acked.iter().skip_while(|ack| ack.is_ok());
        assert!(refused.all(|ack| *ack == Err(AppendError::Full)));
    }
    assert_eq!(rig.log.health(), Health::Full);
    assert_eq!(rig.queue(0, base, 1), Err(AppendError::Full));
    let end = rig.end();
    rig.check_sizes(0..end);
    rig.make_room();
    assert_eq!(rig.acked(), []);
    // The caller resumes from the durable end offset.
    rig.append(end..end + 3, 3000);
    let rig = rig.crash(CrashMode::LoseAll);
    rig.check_sizes(0..end + 3);
}

#[test]
fn startup_on_a_full_disk_serves_existing_records() {
    let rig = Rig::new();
    rig.append(0..9, 2000);
    let disk = rig.disk.crash(CrashMode::LoseAll, 1);
    disk.set_capacity(Some(disk.used()));
    let rig = Rig::on(disk);
    assert_eq!(rig.log.health(), Health::Full);
    rig.check_records(0..9, 2000);
    // Create and drop partitions before any checkpoint covers the recovered groups.
    rig.create(&[partition(1), partition(2)], settings(4096));
    rig.log.drop_partitions(&[partition(2)]).unwrap();
    let rig = rig.crash(CrashMode::LoseAll);
    assert_eq!(rig.log.partitions(), [partition(0), partition(1)]);
    rig.make_room();
    rig.append(9..12, 2000);
    rig.crash(CrashMode::LoseAll).check_records(0..12, 2000);
}

#[test]
fn a_failed_sync_stops_the_log_and_is_never_retried() {
    let rig = Rig::new();
    rig.append(0..2, 100);
    rig.queue(0, 2, 100).unwrap();
    rig.queue(0, 3, 100).unwrap();
    rig.disk.fail(OpKind::Sync, "journal", 0);
    rig.log.commit_step();
    let acked = rig.acked();
    assert!(
        matches!(acked.as_slice(), [Err(AppendError::Stopped(_)), Err(_)]),
        "{acked:?}"
    );
    assert!(matches!(rig.log.health(), Health::Failed(_)));
    assert!(matches!(rig.queue(0, 2, 100), Err(AppendError::Stopped(_))));
    let before = rig.disk.op_count();
    for _ in 0..3 {
        rig.log.commit_step();
        rig.log.flush_step();
        rig.log.checkpoint_step();
        rig.log.mark_durable_end();
    }
    rig.log.close();
    let ops = rig.disk.ops_since(before);
    assert!(!ops.iter().any(|op| op.kind.changes()), "{ops:?}");
    rig.check_records(0..2, 100);
    let rig = rig.crash(CrashMode::LoseAll);
    rig.check_records(0..2, 100);
}

#[test]
fn a_failed_segment_sync_stops_the_log() {
    let rig = Rig::new();
    rig.append(0..2, 100);
    rig.log.flush_step();
    rig.disk.fail(OpKind::Sync, "segment", 0);
    rig.log.checkpoint_step();
    assert!(matches!(rig.log.health(), Health::Failed(_)));
    rig.crash(CrashMode::LoseAll).check_records(0..2, 100);
}

#[test]
fn a_panicking_callback_poisons_the_log() {
    let store = LogStore::open(Arc::new(SimDisk::new(1)), options(), None).unwrap();
    store
        .create_partitions(&[partition(0)], settings(4096))
        .unwrap();
    let done: AppendDone = Box::new(|_| panic!("a caller's mistake"));
    store.append(partition(0), batch(0, 10), done).unwrap();
    eventually("the log ends", TIMEOUT, || {
        matches!(store.health(), Health::Failed(_))
    });
    let created = store.create_partitions(&[partition(1)], settings(4096));
    assert!(created.is_err());
    assert!(store.read(partition(0), offset(0), 100).is_ok());
}

#[test]
fn a_full_disk_allows_changes_that_free_space() {
    let rig = Rig::new();
    rig.create(&[partition(1)], settings(4096));
    for base in 0..9 {
        rig.queue(1, base, 3000).unwrap();
        assert_eq!(rig.commit(), StepOutcome::Worked);
    }
    assert_eq!(rig.log.stats().journal_files, 3);
    rig.flush_and_save();
    rig.acked();
    rig.leave_room(0);
    let mut base = 0;
    while rig.log.health() == Health::Ok {
        rig.queue(0, base, 3000).unwrap();
        rig.log.commit_step();
        rig.log.flush_step();
        base += 1;
    }
    rig.acked();
    let shorter = PartitionSettings {
        retention_bytes: Some(4096),
        ..settings(4096)
    };
    rig.create(&[partition(1)], shorter);
    let bounds = rig.log.delete_before(partition(1), offset(1)).unwrap();
    assert_eq!(bounds.start, offset(1));
    rig.log.drop_partitions(&[partition(1)]).unwrap();
    rig.settle();
    assert_eq!(
        rig.log.health(),
        Health::Ok,
        "still full after dropping a topic"
    );
    let end = rig.end();
    rig.append(end..end + 1, 3000);
    let rig = rig.crash(CrashMode::LoseAll);
    assert_eq!(rig.log.partitions(), [partition(0)]);
    rig.check_records(0..end + 1, 3000);
}

#[test]
fn the_reserve_outlasts_restarts_on_a_disk_that_others_fill() {
    let options = || LogOptions {
        reserve_bytes: 16 * 4096,
        // Each restart on the full disk adds a group to the current file.
        journal_file_bytes: 1 << 20,
        ..options()
    };
    for (is_flushed, is_closed) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut rig = Rig::empty(options());
        rig.create(&[partition(0)], settings(4096));
        rig.append(0..200, 1000);
        if is_flushed {
            rig.flush_and_save();
        }
        for _ in 0..3 {
            rig.leave_room(0);
            if is_closed {
                rig.log.close();
            }
            let disk = rig.disk.another_process();
            drop(rig);
            disk.set_capacity(Some(disk.used()));
            rig = Rig::with(disk, options()).unwrap();
        }
        let case = format!("flushed: {is_flushed}, closed: {is_closed}");
        assert_eq!(rig.log.health(), Health::Full, "{case}");
        rig.leave_room(0);
        rig.log.drop_partitions(&[partition(0)]).expect(&case);
        while rig.log.flush_step() == StepOutcome::Worked {}
        assert_eq!(rig.log.health(), Health::Ok, "{case}");
    }
}

#[test]
fn the_reserve_is_kept_for_checkpoints() {
    let reserved = |rig: &Rig| rig.disk.files().iter().any(|(path, _)| path == "reserve");
    let rig = Rig::new();
    rig.append(0..3, 500);
    rig.flush_and_save();
    rig.append(3..6, 500);
    assert!(reserved(&rig));
    // Flushing does not use the reserve.
    rig.leave_room(0);
    while rig.log.health() == Health::Ok {
        let end = rig.end();
        rig.append(end..end + 1, 500);
        rig.log.flush_step();
    }
    assert!(reserved(&rig));
    rig.disk.set_capacity(None);
    rig.log.flush_step();
    assert_eq!(rig.log.health(), Health::Ok);
    // A checkpoint uses the reserve. Appends are then rejected until it is recreated.
    let end = rig.end();
    rig.append(end..end + 1, 500);
    rig.log.flush_step();
    rig.leave_room(0);
    assert_eq!(rig.log.checkpoint_step(), StepOutcome::Worked);
    assert_eq!((rig.log.health(), reserved(&rig)), (Health::Full, false));
    rig.disk.set_capacity(None);
    rig.log.flush_step();
    assert_eq!((rig.log.health(), reserved(&rig)), (Health::Ok, true));
}

#[test]
fn an_idle_log_notices_when_a_full_disk_has_space_again() {
    let options = LogOptions {
        reserve_bytes: 0,
        ..options()
    };
    let disk = SimDisk::new(1);
    let store = LogStore::open(Arc::new(disk.another_process()), options, None).unwrap();
    let one_segment = PartitionSettings {
        retention_bytes: Some(0),
        ..settings(4096)
    };
    store
        .create_partitions(&[partition(0)], one_segment)
        .unwrap();
    for base in 0..20 {
        let done: AppendDone = Box::new(|result| result.unwrap());
        store.append(partition(0), batch(base, 500), done).unwrap();
    }
    eventually("all is flushed, and nothing more comes", TIMEOUT, || {
        let log = &store.log;
        let end = log.bounds(partition(0)).unwrap().end;
        end == offset(20) && !log.journal.lock().is_unmarked() && log.unflushed().is_none()
    });
    // Leave no space for the checkpoint that retention triggers.
    disk.set_capacity(Some(disk.used()));
    store.retain(&SortedMap::new()).unwrap();
    // Sooner than the periodic checkpoint, which would hide a missing wake-up.
    let soon_becomes = |what: &str, health: Health| {
        let begun = test_support::running_time();
        eventually(what, TIMEOUT, || store.health() == health);
        let took = test_support::running_time() - begun;
        assert!(took < Duration::from_secs(5), "{what}: {took:?}");
    };
    soon_becomes("the disk is full", Health::Full);
    disk.set_capacity(None);
    soon_becomes("the disk has space again", Health::Ok);
}

#[test]
fn a_change_queued_behind_a_panicking_callback_fails() {
    let rig = Rig::new();
    let done: AppendDone = Box::new(|_| panic!("a caller's mistake"));
    rig.log.append(partition(0), batch(0, 10), done).unwrap();
    let ticket = rig
        .log
        .begin_create(&[partition(1)], settings(4096))
        .unwrap();
    let commit = std::panic::AssertUnwindSafe(|| rig.log.commit_step());
    assert!(std::panic::catch_unwind(commit).is_err());
    assert!(matches!(ticket.result(), Some(Err(StoreError::Stopped(_)))));
}

/// Returns compacted batches for `offsets`: the first batch, then a gap.
fn compacted(offsets: &std::ops::Range<Offset>, bytes: usize) -> Vec<Result<Batch, ReadError>> {
    let first = batch(offsets.start.get(), bytes);
    let gap = CompactedRange {
        offsets: offsets.start.saturating_add(1)..offsets.end,
        epoch: LeaderEpoch(3),
    };
    [Some(first), gap.to_batch()]
        .into_iter()
        .flatten()
        .map(Ok)
        .collect()
}

fn filled() -> Rig {
    let options = LogOptions {
        reserve_bytes: 32 * 1024,
        ..options()
    };
    let rig = Rig::empty(options);
    rig.create(&[partition(0)], settings(24 * 1024));
    rig.append(0..300, 500);
    rig.flush_and_save();
    rig.leave_room(0);
    while rig.log.health() == Health::Ok {
        let end = rig.end();
        rig.queue(0, end, 500).unwrap();
        rig.log.commit_step();
        // Also use up the space that shrinking the journal frees.
        rig.settle();
        rig.acked();
    }
    rig
}

#[test]
fn compaction_makes_room_on_a_full_disk() {
    let rig = filled();
    let end = rig.end();
    let size = rig.log.size(partition(0)).unwrap();
    let parts = rig.log.finished(partition(0)).unwrap();
    assert!(parts.len() > 1, "{parts:?}");
    for part in &parts {
        let mut batches = compacted(&part.offsets, 500).into_iter();
        rig.log
            .replace(partition(0), part.offsets.clone(), &mut batches)
            .unwrap();
    }
    assert!(rig.log.size(partition(0)).unwrap() < size / 2);
    let segments = rig.files(".segment");
    assert_eq!(segments.len(), parts.len(), "the newest one too");
    rig.settle();
    assert_eq!(rig.log.health(), Health::Ok);
    rig.append(end..end + 1, 500);
    let rig = rig.crash(CrashMode::LoseAll);
    for part in &parts {
        let read = rig.log.read(partition(0), part.offsets.start, 10).unwrap();
        assert_eq!(read, [batch(part.offsets.start.get(), 500)]);
    }
    let last = parts.last().unwrap().offsets.end.get();
    rig.check_records(last..end + 1, 500);
}

#[test]
fn a_compaction_larger_than_the_reserve_changes_nothing() {
    let rig = filled();
    let parts = rig.log.finished(partition(0)).unwrap();
    let offsets = parts[0].offsets.start..parts[1].offsets.end;
    let files = || {
        let mut files = rig.disk.files();
        files.retain(|(path, _)| path != "reserve");
        files
    };
    let before = files();
    for _ in 0..3 {
        let same = offsets.start.get()..offsets.end.get();
        let mut same = same.map(|base| Ok(batch(base, 500)));
        let replaced = rig.log.replace(partition(0), offsets.clone(), &mut same);
        assert!(matches!(replaced, Err(StoreError::Full)), "{replaced:?}");
        assert_eq!(files(), before);
    }
    // The reserve was restored, so the drop succeeds.
    rig.log.drop_partitions(&[partition(0)]).unwrap();
    rig.settle();
    assert_eq!(rig.log.health(), Health::Ok);
}

/// Returns a log with three journal files on an unlimited disk.
fn with_whole_ring() -> Rig {
    let rig = Rig::new();
    for base in 0..60 {
        rig.queue(0, base, 3000).unwrap();
        while rig.commit() == StepOutcome::Blocked {
            assert_eq!(rig.log.run_background_steps(), StepOutcome::Worked);
        }
    }
    rig.acked();
    rig.flush_and_save();
    assert_eq!(rig.log.stats().journal_files, 3);
    rig
}

#[test]
fn the_journal_shrinks_on_a_small_disk() {
    let rig = with_whole_ring();
    // The ring may use an eighth of the disk, which is two journal files at this capacity.
    rig.leave_room(14 * 32 * 1024);
    for files in [2, 1, 1] {
        let end = rig.end();
        rig.append(end..end + 1, 500);
        rig.flush_and_save();
        assert_eq!(rig.log.stats().journal_files, files);
        rig.leave_room(16 * 1024);
    }
    let end = rig.end();
    let rig = rig.crash(CrashMode::Reordered);
    assert_eq!(rig.end(), end);
    // The ring reuses a single file while the disk is small, and grows again when it is large.
    let room = 5 * 32 * 1024;
    rig.leave_room(room);
    rig.append(end..end + 40, 3000);
    assert_eq!(rig.log.stats().journal_files, 1);
    rig.disk.set_capacity(None);
    rig.append(end + 40..end + 100, 3000);
    assert!(rig.log.stats().journal_files > 1);
}

#[test]
fn a_full_disk_gets_space_from_the_journal() {
    let rig = with_whole_ring();
    rig.leave_room(0);
    let end = rig.end();
    // The two freed journal files hold about 15 records, after the reserve and a partial segment.
    for _ in 0..100 {
        let _refused_for_a_moment = rig.queue(0, rig.end(), 3000);
        rig.log.commit_step();
        rig.log.run_background_steps();
    }
    assert!(rig.end() >= end + 15, "{} records", rig.end() - end);
    assert_eq!(rig.log.stats().journal_files, 1);
}
