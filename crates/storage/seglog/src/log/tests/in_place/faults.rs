//! Crashes, I/O errors and full disks around a write in place.

use super::*;

fn first_batch(rig: &Rig, index: u32, from: u64) -> Option<Batch> {
    rig.log
        .read(partition(index), offset(from), 1)
        .unwrap()
        .pop()
}

#[test]
fn a_group_with_a_run_is_atomic_wherever_the_power_fails() {
    for step in 0.. {
        let rig = rig();
        rig.create(&[partition(1)], settings(4096));
        rig.append(1..2, 10);
        rig.queue(0, 2, LARGE).unwrap();
        rig.queue(1, 0, 400).unwrap();
        rig.disk.crash_at(rig.disk.op_count() + step);
        rig.log.append_step();
        let is_acked = rig.acked() == [Ok(()), Ok(())];
        for (crash, seed) in CrashMode::ALL.into_iter().cycle().zip(0..64) {
            let after = Rig::on(rig.disk.crash(crash, seed)).crash(CrashMode::LoseAll);
            assert_eq!(first_batch(&after, 0, 1), Some(batch(1, 10)));
            let group = [first_batch(&after, 0, 2), first_batch(&after, 1, 0)];
            let is_whole = group == [Some(batch(2, LARGE)), Some(batch(0, 400))];
            assert!(
                is_whole || !is_acked && group == [None, None],
                "step {step}, seed {seed}"
            );
        }
        if is_acked {
            assert!(!is_journaled(&rig, 2));
            return;
        }
    }
}

#[test]
fn a_failed_write_or_sync_of_a_run_stops_the_log() {
    for kind in [OpKind::Write, OpKind::Sync] {
        let rig = rig();
        rig.append(1..2, 10);
        rig.log.flush_step();
        rig.disk.fail(kind, ".segment", 0);
        rig.queue(0, 2, LARGE).unwrap();
        rig.commit();
        assert!(matches!(rig.acked()[..], [Err(AppendError::Stopped(_))]));
        assert_eq!(rig.log.checkpoint_step(), StepOutcome::Idle);
        let rig = rig.crash(CrashMode::LoseAll);
        assert_eq!(
            (first_batch(&rig, 0, 1), rig.end()),
            (Some(batch(1, 10)), 2)
        );
    }
}

#[test]
fn a_checkpoint_between_a_run_and_its_entry_loses_nothing() {
    let rig = rig();
    rig.queue(0, 1, LARGE).unwrap();
    assert_eq!(rig.log.in_place_step(), StepOutcome::Worked);
    assert_eq!(
        rig.log.save(checkpoint::CheckpointMode::Always),
        StepOutcome::Worked
    );
    Rig::on(rig.disk.crash(CrashMode::KeepAll, 0)).check_records(0..1, LARGE);
    assert_eq!(rig.log.commit_step(), StepOutcome::Worked);
    rig.crash(CrashMode::LoseAll).check_records(0..2, LARGE);
}

#[test]
fn a_run_that_a_full_disk_rejected_never_appears() {
    let mut rejections = 0;
    for free in (0..32 * 1024).step_by(1024) {
        let rig = rig();
        rig.disk.copy_all_files();
        rig.leave_room(free);
        rig.queue(0, 1, LARGE).unwrap();
        rig.log.append_step();
        if rig.acked() == [Ok(())] {
            rig.crash(CrashMode::LoseAll).check_records(0..2, LARGE);
            continue;
        }
        rejections += 1;
        rig.disk.set_capacity(None);
        rig.log.flush_step();
        rig.append(1..2, 10);
        rig.flush_and_save();
        let rig = rig.crash(CrashMode::KeepAll);
        assert_eq!(
            (first_batch(&rig, 0, 1), rig.end()),
            (Some(batch(1, 10)), 2)
        );
    }
    assert!((1..32).contains(&rejections), "{rejections}");
}

#[test]
fn runs_survive_repeated_crashes_on_a_full_disk() {
    let mut rig = rig();
    rig.append(1..4, LARGE);
    for _ in 0..3 {
        let disk = rig.disk.crash(CrashMode::LoseAll, 0);
        disk.set_capacity(Some(0));
        rig = Rig::on(disk);
        assert_eq!(
            (rig.log.health(), checkpoint_version(&rig)),
            (Health::Full, 3)
        );
        rig.check_records(0..4, LARGE);
    }
}

#[test]
fn a_lost_run_is_reported_and_its_offsets_are_not_reused() {
    let shorten: Spoil = |disk, path| disk.open(path).unwrap().set_len(4000).unwrap();
    for spoil in [shorten, |disk, path| disk.remove(path).unwrap()] {
        let rig = rig();
        rig.append(1..3, LARGE);
        spoil(&rig.disk, &rig.file(".segment"));
        let rig = rig.crash(CrashMode::KeepAll);
        let read = rig.log.read(partition(0), offset(2), 1);
        assert!(matches!(read, Err(ReadError::Damaged { .. })), "{read:?}");
        assert_eq!(rig.end(), 3);
    }
}
