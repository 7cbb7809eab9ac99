//! The steps in which a read loads its batches.

use super::*;

const READ_BYTES: usize = 1 << 20;

/// Returns a log whose segment has a batch for each of these value sizes.
fn with_batches(sizes: &[usize]) -> (Rig, Vec<Batch>) {
    let rig = Rig::empty(LogOptions {
        journal_file_bytes: 4 << 20,
        unflushed_bytes_max: 4 << 20,
        ..options()
    });
    rig.create(&[partition(0)], settings(8 << 20));
    let mut batches = Vec::new();
    for (base, &bytes) in (0..).zip(sizes) {
        rig.append(base..base + 1, bytes);
        batches.push(batch(base, bytes));
    }
    rig.flush_and_save();
    (rig, batches)
}

#[test]
fn a_read_loads_each_byte_once_in_small_steps_and_stops_at_a_batch_that_does_not_fit() {
    for sizes in [
        vec![240_000; 6],
        [vec![9_000; 60], vec![200_000; 4]].concat(),
    ] {
        let (rig, stored) = with_batches(&sizes);
        rig.log.read(partition(0), offset(0), 1).unwrap();
        let before = rig.disk.op_count();
        let found = rig.log.read(partition(0), offset(1), READ_BYTES).unwrap();
        let ops = rig.disk.ops_since(before);
        let reads = ops.iter().filter(|it| it.kind == OpKind::Read);
        let steps = Vec::from_iter(reads.map(|it| it.len as usize));

        assert!(found == stored[1..=found.len()]);
        let bytes: usize = found.iter().map(|it| 32 + it.bytes().len()).sum();
        assert!(bytes + stored[found.len() + 1].bytes().len() > READ_BYTES);
        assert_eq!(steps.iter().sum::<usize>(), bytes + 32, "{steps:?}");
        assert!(steps.iter().all(|it| *it <= 256 * 1024), "{steps:?}");
    }
}

#[test]
fn damage_in_a_later_step_is_not_served() {
    let (rig, stored) = with_batches(&[100_000; 4]);
    let path = rig.file("0000.segment");
    let third = 64 + 2 * (32 + stored[0].bytes().len() as u64);
    let read = |from| rig.log.read(partition(0), offset(from), READ_BYTES);
    for byte in [0, 31, 32, 32 + 99_999].map(|at| third + at) {
        rig.flip(&path, byte);
        assert!(read(0).unwrap() == stored[..2], "byte {byte}");
        assert_eq!(read(2).err(), Some(damaged(2, 3)), "byte {byte}");
        assert!(read(3).unwrap() == stored[3..], "byte {byte}");
        rig.flip(&path, byte);
    }
}
