//! Corruption of durable data, and wrong indexes.

use super::*;

#[test]
fn damage_in_a_segment_is_reported_and_the_rest_is_served() {
    let rig = Rig::new();
    // Seven batches of 500 bytes and their headers make a segment of 4 KiB.
    rig.append(0..20, 500);
    rig.flush_and_save();
    let path = rig.file("0000.segment");
    // Corrupt the third batch's stored header, batch header and records in turn.
    let third = 64 + 2 * (32 + batch(0, 500).header().size as u64);
    for byte in [0, 9, 32, 32 + 13, 32 + 300].map(|at| third + at) {
        rig.flip(&path, byte);
        let read = rig.log.read(partition(0), offset(2), 100);
        assert_eq!(read, Err(damaged(2, 3)), "byte {byte}");
        let before = rig.log.read(partition(0), offset(0), 9000).unwrap();
        assert_eq!(before, [batch(0, 500), batch(1, 500)], "byte {byte}");
        rig.check_records(3..20, 500);
        rig.flip(&path, byte);
        rig.check_records(0..20, 500);
    }
    assert_eq!(rig.log.stats().damaged_segments, 1);
}

#[test]
fn a_missing_segment_is_reported_as_damage_up_to_the_next_segment() {
    let rig = Rig::new();
    rig.append(0..20, 500);
    rig.flush_and_save();
    let path = rig.file("0000.segment");
    rig.disk.remove(&path).unwrap();
    rig.disk.sync_dir(path.rsplit_once('/').unwrap().0).unwrap();
    let rig = rig.crash(CrashMode::LoseAll);
    let Err(ReadError::Damaged { resume_at, .. }) = rig.log.read(partition(0), offset(1), 100)
    else {
        panic!("served what is gone");
    };
    rig.check_records(resume_at.get()..20, 500);
}

#[test]
fn missing_damaged_or_stale_indexes_are_rebuilt() {
    let spoil: [(&str, Spoil); 3] = [
        ("missing", |disk, path| disk.remove(path).unwrap()),
        ("damaged", |disk, path| assert!(disk.flip_bit(path, 5, 1))),
        ("stale", |disk, path| {
            let entry = wire::index::IndexEntry {
                timestamp: time(1),
                offset: Offset::ZERO,
                position: 1111,
            };
            let file = disk.open(path).unwrap();
            file.write_at(&[&entry.encode()], 0).unwrap();
        }),
    ];
    for (what, spoil) in spoil {
        let rig = Rig::new();
        rig.append(0..30, 500);
        rig.log.close();
        let indexes = rig.files(".index");
        assert_eq!(indexes.len(), rig.files(".segment").len());
        indexes.iter().for_each(|path| spoil(&rig.disk, path));
        let rig = rig.crash(CrashMode::KeepAll);
        rig.check_records(0..30, 500);
        assert_eq!(
            rig.log.find_time(partition(0), time(1017)),
            Ok(Some(offset(17))),
            "{what}"
        );
    }
}

#[test]
fn a_lost_newest_segment_costs_its_own_records_only() {
    for clean in [true, false] {
        let rig = Rig::new();
        rig.append(0..9, 500);
        rig.flush_and_save();
        if clean {
            rig.log.close();
        }
        let disk = rig.disk.crash(CrashMode::LoseAll, 1);
        let mut files = disk.files().into_iter().map(|(path, _)| path);
        let newest = files.rfind(|path| path.ends_with(".segment"));
        disk.remove(&newest.unwrap()).unwrap();
        let rig = Rig::on(disk);
        rig.append(9..14, 500);
        rig.flush_and_save();
        assert_eq!(rig.log.health(), Health::Ok);
        let rig = rig.crash(CrashMode::LoseAll);
        let expected = damaged(8, 9);
        assert_eq!(rig.log.read(partition(0), offset(8), 100), Err(expected));
        rig.check_records(9..14, 500);
    }
}

#[test]
fn corrupt_missing_and_truncated_segments_are_restored() {
    let rig = Rig::new();
    rig.append(0..20, 500);
    rig.flush_and_save();
    let segments = rig.files(".segment");
    // Each segment holds six batches.
    let [first, second] = &segments[..2] else {
        panic!("{segments:?}")
    };
    let whole = [first, second].map(|path| rig.disk.contents(path).unwrap());
    let stored = 32 + batch(0, 500).header().size as u64;
    // Corrupt the stored headers of two adjacent batches.
    rig.flip(first, 64 + 2 * stored);
    rig.flip(first, 64 + 3 * stored);
    let lost = rig.log.damage_around(partition(0), offset(3)).unwrap();
    assert_eq!(lost, offset(2)..offset(4));
    let others = vec![batch(2, 400), batch(3, 500)];
    let wrong = rig.log.restore(partition(0), others);
    assert!(matches!(wrong, Err(StoreError::Invalid(_))), "{wrong:?}");
    restore(&rig, 2..4);
    rig.check_records(0..20, 500);
    // Remove one segment file and truncate another.
    rig.disk.remove(first).unwrap();
    let file = rig.disk.open(second).unwrap();
    file.set_len(64 + 4 * stored).unwrap();
    let rig = rig.crash(CrashMode::KeepAll);
    for at in [5, 11] {
        let read = rig.log.read(partition(0), offset(at), 100);
        assert!(matches!(read, Err(ReadError::Damaged { .. })), "{read:?}");
    }
    // Restore in several calls, as size-limited responses from a replica would.
    restore(&rig, 0..3);
    restore(&rig, 3..6);
    restore(&rig, 10..12);
    rig.check_records(0..20, 500);
    let rig = rig.crash(CrashMode::LoseAll);
    rig.check_records(0..20, 500);
    let after = [first, second].map(|path| rig.disk.contents(path).unwrap());
    assert!(whole == after, "the files are what they were");
}

fn restore(rig: &Rig, bases: std::ops::Range<u64>) {
    let batches = bases.map(|base| batch(base, 500)).collect();
    rig.log.restore(partition(0), batches).unwrap();
}

#[test]
fn without_key_check_encryption_is_detected_from_the_journal() {
    let key = || {
        Some(Arc::new(
            Sealer::from_text(&format!("1:{:064x}", 5)).unwrap(),
        ))
    };
    let disk = SimDisk::new(1);
    let log = Log::open(Arc::new(disk.another_process()), options(), key()).unwrap();
    log.create_partitions(&[partition(0)], settings(4096))
        .unwrap();
    log.append(partition(0), batch(0, 100), Box::new(|_| ()))
        .unwrap();
    assert_eq!(log.commit_step(), StepOutcome::Worked);
    drop(log);
    let disk = disk.crash(CrashMode::LoseAll, 1);
    disk.remove(crate::seal::KEY_CHECK_FILE).unwrap();
    let open = |sealer| Log::open(Arc::new(disk.another_process()), options(), sealer);
    let refused = open(None).unwrap_err().to_string();
    assert!(refused.contains("KEY_CHECK is missing"), "{refused}");
    let log = open(key()).unwrap();
    let read = log.read(partition(0), offset(0), 1000).unwrap();
    assert_eq!(read, [batch(0, 100)]);
}
