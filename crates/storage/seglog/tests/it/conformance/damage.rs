use model::Offset;
use seglog::ReadError;
use wire::Batch;

use crate::engines::Engine;
use crate::fixture::{KEEP, TestStore, assert_err, base_of, blob, next_of, offset, partition};

pub(super) fn a_flipped_bit_is_reported_and_never_served(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    bench.create(&[partition(1)], KEEP);
    let stored = bench.fill(30, 9_000);
    let other = bench.append(partition(1), "elsewhere");
    bench.shut();
    engine.damage(bench.path(), partition(0), offset(12));
    bench.open();

    let (served, holes) = walk(&bench);
    // The damage affects at most the rest of one segment, and nothing before it.
    assert_eq!(holes.len(), 1);
    let (at, resume_at) = holes[0];
    assert_eq!(at, 12);
    assert!(resume_at > at && resume_at <= 30, "{resume_at}");
    for (index, batch) in stored.iter().enumerate() {
        let expected = !(at..resume_at).contains(&(index as u64));
        assert_eq!(served.contains(batch), expected, "batch {index}");
    }
    assert_eq!(bench.bounds(partition(0)), (0, 30));
    assert_eq!(bench.read(partition(1), 0), Ok(vec![other]));

    // The damage is neither repaired nor truncated: it persists across a restart, and appends continue.
    let next = bench.append_batch(partition(0), blob(9_000, 99));
    assert_eq!(base_of(&next), 30);
    bench.reopen();
    let (served, again) = walk(&bench);
    assert_eq!(again, holes);
    assert!(served.contains(&next));
}

pub(super) fn damage_at_both_ends_leaves_the_middle(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let stored = bench.fill(30, 9_000);
    bench.shut();
    engine.damage(bench.path(), partition(0), offset(0));
    engine.damage(bench.path(), partition(0), offset(29));
    bench.open();
    let (served, holes) = walk(&bench);
    assert_eq!(holes.first().map(|hole| hole.0), Some(0));
    assert_eq!(holes.last(), Some(&(29, 30)));
    assert!(!served.is_empty());
    for batch in &served {
        assert_eq!(batch, &stored[usize::try_from(base_of(batch)).unwrap()]);
    }
    assert_err!(bench.read(partition(0), 0), ReadError::Damaged { .. });
}

pub(super) fn damage_is_repaired_from_another_replica(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let stored = bench.fill(30, 9_000);
    bench.shut();
    for base in [0, 12, 13, 29] {
        engine.damage(bench.path(), partition(0), offset(base));
    }
    bench.open();
    let store = bench.store();
    let place = |offset: Offset| usize::try_from(offset.get()).unwrap();
    let mut next = Offset::ZERO;
    while next < offset(30) {
        match store.read(partition(0), next, 50_000) {
            Ok(batches) => next = batches.last().map(next_of).unwrap(),
            Err(ReadError::Damaged { at, .. }) => {
                let lost = store.damage_around(partition(0), at).unwrap();
                assert!(lost.contains(&at), "{lost:?} {at}");
                // Restore one batch at a time, as size-limited responses from a replica would.
                let lent = &stored[place(lost.start)];
                store.restore(partition(0), vec![lent.clone()]).unwrap();
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(walk(&bench), (stored.clone(), Vec::new()));
    let next = bench.append_batch(partition(0), blob(9_000, 99));
    bench.reopen();
    let (served, holes) = walk(&bench);
    assert_eq!(holes, []);
    assert_eq!(served, [stored, vec![next]].concat());
}

pub(super) fn a_damaged_end_can_be_truncated(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let stored = bench.fill(30, 9_000);
    bench.shut();
    engine.damage(bench.path(), partition(0), offset(29));
    bench.open();
    let lost = bench.store().damage_around(partition(0), offset(29));
    assert_eq!(lost, Ok(offset(29)..offset(30)));
    let bounds = bench.store().set_end(partition(0), offset(29)).unwrap();
    assert_eq!(bounds.end, offset(29));
    let next = bench.append_batch(partition(0), blob(9_000, 99));
    bench.reopen();
    let (served, holes) = walk(&bench);
    assert_eq!((served.len(), holes), (30, Vec::new()));
    assert!(served.starts_with(&stored[..29]) && served.ends_with(&[next]));
}

/// Reads the whole partition, resuming after each damaged range. Returns the batches and the damaged ranges.
fn walk(bench: &TestStore) -> (Vec<Batch>, Vec<(u64, u64)>) {
    let mut served = Vec::new();
    let mut holes = Vec::new();
    let end = bench.store().bounds(partition(0)).unwrap().end;
    let mut next = Offset::ZERO;
    while next < end {
        match bench.store().read(partition(0), next, 50_000) {
            Ok(batches) => {
                next = batches.last().map(next_of).expect("nothing before the end");
                served.extend(batches);
            }
            Err(ReadError::Damaged { at, resume_at }) => {
                assert!(at >= next && resume_at > at, "{next}: {at}..{resume_at}");
                holes.push((at.get(), resume_at.get()));
                next = resume_at;
            }
            Err(other) => panic!("{other}"),
        }
    }
    (served, holes)
}
