//! A full disk on a file system where overwrites need free space.

use super::*;

type Prepare = fn(&SimDisk);

const EVERY_BLOCK: Prepare = |disk| disk.set_copy_on_write(true);
const SHARED_BLOCKS: Prepare = SimDisk::copy_all_files;

/// Returns a log with a droppable partition, on a disk with `room` bytes free.
fn nearly_full(prepare: Prepare, room: u64) -> Rig {
    let options = LogOptions {
        // A reserve for a few journal blocks and a checkpoint, which is also what the production reserve covers.
        reserve_bytes: 6 * 4096,
        ..options()
    };
    let rig = Rig::empty(options);
    rig.create(&[partition(0), partition(1)], settings(4096));
    for base in 0..6 {
        rig.queue(1, base, 3000).unwrap();
        assert_eq!(rig.commit(), StepOutcome::Worked);
    }
    rig.acked();
    rig.append(0..3, 700);
    rig.flush_and_save();
    prepare(&rig.disk);
    rig.leave_room(room);
    rig
}

/// Appends records of 700 bytes, two to a group, until the log is full.
fn fill(rig: &Rig) {
    for _ in 0..100 {
        let end = rig.end();
        let queued = rig
            .queue(0, end, 700)
            .and_then(|()| rig.queue(0, end + 1, 700));
        rig.log.commit_step();
        rig.log.flush_step();
        rig.log.checkpoint_step();
        let refused = rig.acked().into_iter().find_map(Result::err);
        if let Some(reason) = refused.or_else(|| queued.err()) {
            assert_eq!(reason, AppendError::Full);
            // Shrinking the journal may have freed space.
            rig.log.flush_step();
            if rig.log.health() == Health::Full {
                return;
            }
        }
    }
    panic!("the disk never was full");
}

#[test]
fn a_full_disk_refuses_appends_but_allows_dropping_partitions() {
    for prepare in [EVERY_BLOCK, SHARED_BLOCKS] {
        for room in (0..40_000).step_by(1000) {
            let rig = nearly_full(prepare, room);
            fill(&rig);
            let end = rig.end();
            rig.check_records(0..end, 700);
            assert_eq!(rig.log.health(), Health::Full, "{room}");
            let dropped = rig.log.drop_partitions(&[partition(1)]);
            assert!(dropped.is_ok(), "{room}: {dropped:?}");
            // Blocks shared with the reflink copy are freed only when the copy is removed.
            rig.disk.forget_copies();
            rig.settle();
            assert_eq!(
                rig.log.health(),
                Health::Ok,
                "{room}: still full after dropping a topic"
            );
            rig.append(end..end + 1, 700);
            let rig = rig.crash(CrashMode::LoseAll);
            assert_eq!(rig.log.partitions(), [partition(0)]);
            rig.check_records(0..end + 1, 700);
        }
    }
}

#[test]
fn rejected_batches_never_reappear_after_a_crash() {
    for (room, how) in (0..40_000)
        .step_by(500)
        .zip(CrashMode::ALL.into_iter().cycle())
    {
        let rig = nearly_full(EVERY_BLOCK, room);
        fill(&rig);
        let end = rig.end();
        let rig = rig.crash(how);
        assert_eq!(rig.end(), end, "{room} {how:?}");
        rig.check_records(0..end, 700);
    }
}

#[test]
fn recovery_does_not_mistake_a_rejected_group_for_its_successor() {
    let rig = Rig::new();
    // These appends leave two free pages in the first journal file.
    rig.append(0..5, 700);
    rig.flush_and_save();
    rig.disk.set_copy_on_write(true);
    // Only the group's header and table fit; the end of its batch does not.
    rig.leave_room(4096);
    rig.queue(0, 5, 5000).unwrap();
    rig.log.commit_step();
    assert_eq!(rig.acked(), [Err(AppendError::Full)]);
    rig.make_room();
    rig.append(5..8, 9000);
    let rig = rig.crash(CrashMode::KeepAll);
    assert_eq!(rig.end(), 8);
}
