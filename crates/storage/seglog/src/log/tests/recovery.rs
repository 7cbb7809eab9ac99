//! Recovery from journals and checkpoints.

use super::*;

#[test]
fn acked_records_survive_every_crash_at_every_stage() {
    for how in CrashMode::ALL {
        for stage in 0..3 {
            let rig = Rig::new();
            rig.append(0..20, 300);
            if stage > 0 {
                rig.log.flush_step();
            }
            if stage > 1 {
                rig.log.checkpoint_step();
                rig.append(20..22, 300);
            }
            let end = rig.end();
            let rig = rig.crash(how);
            assert_eq!(rig.end(), end, "{how:?} {stage}");
            rig.check_records(0..end, 300);
            rig.append(end..end + 3, 300);
            rig.check_records(0..end + 3, 300);
        }
    }
}

#[test]
fn journal_files_are_reused() {
    let rig = Rig::new();
    rig.append(0..200, 3000);
    assert!(rig.log.stats().journal_files <= 3);
    rig.check_records(0..200, 3000);
    let rig = rig.crash(CrashMode::LoseAll);
    rig.check_records(0..200, 3000);
}

#[test]
fn a_clean_shutdown_completes_queued_appends_and_loses_nothing() {
    let rig = Rig::new();
    rig.append(0..30, 500);
    rig.queue(0, 30, 500).unwrap();
    rig.log.close();
    assert_eq!(rig.acked(), [Ok(())]);
    assert!(matches!(rig.queue(0, 31, 1), Err(AppendError::Stopped(_))));
    rig.check_records(0..31, 500);
    let rig = rig.crash(CrashMode::LoseAll);
    rig.check_records(0..31, 500);
    rig.append(31..33, 500);
    rig.check_records(0..33, 500);
}

/// Returns a log with two appended groups, the journal's path, and the position of the second group.
fn two_groups(marked: bool) -> (Rig, String, u64) {
    let rig = Rig::new();
    rig.append(0..2, 3000);
    if marked {
        assert_eq!(rig.log.mark_durable_end(), StepOutcome::Worked);
        assert_eq!(rig.log.mark_durable_end(), StepOutcome::Idle);
    }
    let path = rig.file(".journal");
    // The first page holds the creation of the partition.
    (rig, path, 2 * 4096)
}

#[test]
fn a_bad_last_group_without_a_mark_is_a_torn_tail() {
    for byte in [10, 70, 2000] {
        let (rig, path, second) = two_groups(false);
        rig.flip(&path, second + byte);
        let rig = rig.crash(CrashMode::KeepAll);
        assert_eq!(rig.end(), 1, "byte {byte}");
        rig.check_records(0..1, 3000);
        rig.append(1..4, 3000);
        let rig = rig.crash(CrashMode::KeepAll);
        rig.check_records(0..4, 3000);
    }
}

#[test]
fn a_checkpoint_may_omit_a_partition_whose_last_changes_it_does_not_cover() {
    type Step = fn(&Rig);
    let steps: [Step; 3] = [
        |rig| rig.append(rig.end()..rig.end() + 1, 300),
        |rig| rig.create(&[partition(0)], settings(8192)),
        |rig| {
            rig.log.delete_before(partition(0), offset(1)).unwrap();
        },
    ];
    for order in 0..27 {
        let rig = Rig::new();
        rig.append(0..2, 300);
        rig.flush_and_save();
        for place in [1, 3, 9] {
            steps[order / place % 3](&rig);
        }
        rig.log.drop_partitions(&[partition(0)]).unwrap();
        assert_eq!(rig.log.checkpoint_step(), StepOutcome::Worked);

        let rig = rig.crash(CrashMode::LoseAll);
        assert_eq!(rig.log.partitions(), [], "order {order}");
        rig.create(&[partition(0)], settings(4096));
        rig.append(0..3, 50);
        rig.crash(CrashMode::LoseAll).check_records(0..3, 50);
    }
}

#[test]
fn after_a_restart_a_partition_is_not_recreated_until_a_checkpoint_covers_its_drop() {
    let rig = Rig::new();
    rig.create(&[partition(1)], settings(4096));
    rig.append(0..2, 300);
    rig.flush_and_save();
    rig.append(2..3, 300);
    // The full disk will keep this append in the journal, and so the drop after it.
    rig.queue(1, 0, 300).unwrap();
    rig.log.drop_partitions(&[partition(0)]).unwrap();
    assert_eq!(rig.log.checkpoint_step(), StepOutcome::Worked);
    let disk = rig.disk.crash(CrashMode::LoseAll, 1);
    disk.set_capacity(Some(0));

    let rig = Rig::on(disk);
    let created = rig.log.create_partitions(&[partition(0)], settings(4096));
    assert!(matches!(created, Err(StoreError::Full)), "{created:?}");

    rig.make_room();
    rig.create(&[partition(0)], settings(4096));
    rig.append(0..3, 50);
    rig.crash(CrashMode::LoseAll).check_records(0..3, 50);
}

#[test]
fn a_drop_in_a_torn_group_keeps_the_partition() {
    let rig = Rig::new();
    rig.append(0..1, 300);
    rig.create(&[partition(1)], settings(4096));
    rig.queue(1, 0, 3000).unwrap();
    rig.log.drop_partitions(&[partition(0)]).unwrap();
    // The drop shares the fourth group with that append.
    rig.flip(&rig.file(".journal"), 3 * 4096 + 2000);

    rig.crash(CrashMode::KeepAll).check_records(0..1, 300);
}

#[test]
fn a_bad_table_below_the_durable_end_refuses_the_start_and_changes_nothing() {
    for (group, byte) in [(4096, 10), (4096, 70), (2 * 4096, 10), (2 * 4096, 100)] {
        let (rig, path, _) = two_groups(true);
        rig.flip(&path, group + byte);
        let disk = rig.disk.crash(CrashMode::KeepAll, 1);
        let contents = || -> Vec<_> {
            let files = disk.files();
            files.iter().map(|(path, _)| disk.contents(path)).collect()
        };
        let before = contents();
        let error = Rig::try_on(disk.another_process())
            .map(|rig| rig.end())
            .unwrap_err();
        let text = error.to_string();
        assert!(text.contains("journal/00000000.journal at byte"), "{text}");
        let after = contents();
        // The failed startup may have added only the lock file.
        assert!(before.iter().all(|contents| after.contains(contents)));
    }
}

#[test]
fn a_corrupt_durable_frame_fails_reads_but_not_startup() {
    let (rig, path, second) = two_groups(true);
    rig.flip(&path, second - 4096 + 2000);
    let rig = rig.crash(CrashMode::KeepAll);
    assert_eq!(rig.end(), 2);
    let expected = damaged(0, 1);
    assert_eq!(rig.log.read(partition(0), offset(0), 100), Err(expected));
    rig.check_records(1..2, 3000);
    assert_eq!(rig.log.stats().damaged_segments, 1);
}

#[test]
fn startup_needs_one_intact_copy_of_the_checkpoint() {
    let flushed = || {
        let rig = Rig::new();
        rig.append(0..10, 300);
        rig.flush_and_save();
        rig
    };
    for damaged in ["checkpoint", "checkpoint.copy"] {
        let rig = flushed();
        rig.flip(damaged, 70);
        rig.crash(CrashMode::LoseAll).check_records(0..10, 300);
    }
    let rig = flushed();
    rig.flip("checkpoint", 70);
    rig.flip("checkpoint.copy", 70);
    let disk = rig.disk.crash(CrashMode::KeepAll, 1);
    assert!(matches!(Rig::try_on(disk), Err(StoreError::Damaged(_))));
}

#[test]
fn a_journal_without_a_checkpoint_refuses_the_start() {
    let rig = Rig::new();
    rig.append(0..3, 300);
    for name in ["checkpoint", "checkpoint.copy"] {
        rig.disk.remove(name).unwrap();
    }
    let disk = rig.disk.crash(CrashMode::KeepAll, 1);
    assert!(matches!(Rig::try_on(disk), Err(StoreError::Damaged(_))));
}

#[test]
fn a_journal_of_another_file_size_is_replayed_and_replaced() {
    let rig = Rig::new();
    rig.append(0..9, 2000);
    let disk = rig.disk.crash(CrashMode::LoseAll, 1);
    let larger = LogOptions {
        journal_file_bytes: 64 * 1024,
        ..options()
    };
    let rig = Rig::with(disk, larger).unwrap();
    rig.append(9..40, 2000);
    rig.check_records(0..40, 2000);
    for path in rig.files(".journal") {
        assert_eq!(rig.disk.contents(&path).unwrap().len(), 64 * 1024);
    }
}

#[test]
fn a_second_process_is_locked_out() {
    let rig = Rig::new();
    assert!(matches!(
        Rig::try_on(rig.disk.another_process()),
        Err(StoreError::Locked(_))
    ));
}

#[test]
fn shutdown_is_clean_with_a_low_open_file_limit() {
    let few = LogOptions {
        open_files_max: 4,
        ..options()
    };
    let rig = Rig::empty(few);
    let ids: Vec<PartitionId> = (0..5).map(partition).collect();
    rig.create(&ids, settings(4096));
    for base in 0..3 {
        (0..5).for_each(|index| rig.queue(index, base, 700).unwrap());
        while rig.log.commit_step() == StepOutcome::Worked {}
        assert_eq!(rig.log.flush_step(), StepOutcome::Blocked);
        let dirty = rig.log.flushing.lock().dirty.len();
        assert_eq!(dirty, 2, "files that wait for a sync");
        assert_eq!(rig.log.checkpoint_step(), StepOutcome::Worked);
    }
    rig.log.close();
    let checkpoint = rig.disk.contents("checkpoint").unwrap();
    assert_eq!(checkpoint[11], 1, "the checkpoint is not marked as clean");
    let rig = rig.crash(CrashMode::LoseAll);
    for index in 0..5 {
        let end = rig.log.bounds(partition(index)).unwrap().end;
        assert_eq!(end, offset(3), "{index}");
    }
}
