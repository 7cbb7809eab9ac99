//! A full disk whose file system needs space to write again what exists.

use super::*;

/// What makes rewriting take space.
type Prepare = fn(&SimDisk);

const EVERY_BLOCK: Prepare = |disk| disk.set_copy_on_write(true);
const SHARED_BLOCKS: Prepare = SimDisk::copy_all_files;

/// A log with a partition to be dropped, on a disk that has `room` bytes left.
fn nearly_full(prepare: Prepare, room: u64) -> Rig {
    let options = LogOptions {
        // A few blocks of the journal and a checkpoint, as in the product.
        reserve_bytes: 6 * 4096,
        ..options()
    };
    let rig = Rig::with(SimDisk::new(1), options).unwrap();
    rig.log
        .create_partitions(&[partition(0), partition(1)], settings(4096))
        .unwrap();
    for base in 0..6 {
        rig.queue(1, base, 3000).unwrap();
        assert_eq!(rig.commit(), Progress::Worked);
    }
    rig.acked();
    rig.append(0..3, 700);
    rig.flush_and_save();
    prepare(&rig.disk);
    rig.disk.set_capacity(Some(rig.disk.used() + room));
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
            // The journal may have given space back.
            rig.log.flush_step();
            if rig.log.health() == Health::Full {
                return;
            }
        }
    }
    panic!("the disk never was full");
}

#[test]
fn a_full_disk_refuses_appends_and_lets_topics_go() {
    for prepare in [EVERY_BLOCK, SHARED_BLOCKS] {
        for room in (0..40_000).step_by(1000) {
            let rig = nearly_full(prepare, room);
            fill(&rig);
            let end = rig.end();
            rig.check_records(0..end, 700);
            assert_eq!(rig.log.health(), Health::Full, "{room}");
            let dropped = rig.log.drop_partitions(&[partition(1)]);
            assert!(dropped.is_ok(), "{room}: {dropped:?}");
            // What a copy has too is free once that is gone.
            rig.disk.forget_copies();
            for _ in 0..5 {
                rig.log.make_way();
            }
            assert_eq!(
                rig.log.health(),
                Health::Ok,
                "{room}: a topic less, and no room"
            );
            rig.append(end..end + 1, 700);
            let rig = rig.crash(Crash::LoseAll);
            assert_eq!(rig.log.partitions(), [partition(0)]);
            rig.check_records(0..end + 1, 700);
        }
    }
}

#[test]
fn what_was_refused_is_never_found_after_a_crash() {
    for (room, how) in (0..40_000).step_by(500).zip(Crash::ALL.into_iter().cycle()) {
        let rig = nearly_full(EVERY_BLOCK, room);
        fill(&rig);
        let end = rig.end();
        let rig = rig.crash(how);
        assert_eq!(rig.end(), end, "{room} {how:?}");
        rig.check_records(0..end, 700);
    }
}

#[test]
fn a_refused_group_is_not_taken_for_the_next_one_in_another_file() {
    let rig = Rig::new();
    // Two pages are left of the first file.
    rig.append(0..5, 700);
    rig.flush_and_save();
    rig.disk.set_copy_on_write(true);
    // Header and table of the group are written, the end of its batch is not.
    rig.disk.set_capacity(Some(rig.disk.used() + 4096));
    rig.queue(0, 5, 5000).unwrap();
    rig.log.commit_step();
    assert_eq!(rig.acked(), [Err(AppendError::Full)]);
    rig.disk.set_capacity(None);
    while rig.log.health() != Health::Ok {
        rig.log.flush_step();
    }
    rig.append(5..8, 9000);
    let rig = rig.crash(Crash::KeepAll);
    assert_eq!(rig.end(), 8);
}
