//! Replacing finished parts with compacted batches.

use std::ops::Range;

use model::{LeaderEpoch, Offset};
use seglog::{CompactionUnit, ReadError, StoreError};
use test_support::eventually;
use wire::{Batch, CompactedRange};

use crate::engines::Engine;
use crate::fixture::{TIMEOUT, TestStore, offset, partition, values};

/// Large enough that a few values fill a part.
const VALUE_BYTES: usize = 20_000;

fn filled(engine: Engine) -> (TestStore, Vec<Batch>, Vec<CompactionUnit>) {
    let bench = TestStore::with_partition(engine);
    let all = (0..40).map(|n| {
        let word = format!("{n}.");
        let value = word.repeat(VALUE_BYTES / word.len());
        bench.append_batch(partition(0), values(&[&value, &word]))
    });
    let all = all.collect();
    let end = bench.store().bounds(partition(0)).unwrap().end;
    let mut parts = Vec::new();
    // Segments are rolled in the background. All hold equally many records, so wait until at most that many are in no
    // finished part.
    eventually("all parts but the last are finished", TIMEOUT, || {
        parts = bench.store().finished(partition(0)).unwrap();
        let length = |offsets: Range<Offset>| offsets.end.get() - offsets.start.get();
        let last = parts.last().map(|part| part.offsets.end..end);
        last.is_some_and(|last| length(last) <= length(parts[0].offsets.clone()))
    });
    assert!(parts.len() > 4, "{parts:?}");
    (bench, all, parts)
}

/// Returns the batches selected by `stays`, with gaps in place of the others.
fn thinned(all: &[Batch], offsets: &Range<Offset>, stays: impl Fn(&Batch) -> bool) -> Vec<Batch> {
    let mut thinned = Vec::new();
    let mut next = offsets.start;
    let gap = |offsets: Range<Offset>| {
        let epoch = LeaderEpoch(0);
        CompactedRange { offsets, epoch }.to_batch()
    };
    let within = all
        .iter()
        .filter(|batch| offsets.contains(&batch.header().base_offset));
    for batch in within.filter(|batch| stays(batch)) {
        thinned.extend(gap(next..batch.header().base_offset));
        next = batch.next_offset();
        thinned.push(batch.clone());
    }
    thinned.extend(gap(next..offsets.end));
    thinned
}

fn replace(
    bench: &TestStore,
    offsets: &Range<Offset>,
    batches: &[Batch],
) -> Result<(), StoreError> {
    let mut batches = batches.iter().cloned().map(Ok::<_, ReadError>);
    let store = bench.store();
    store.replace(partition(0), offsets.clone(), &mut batches)
}

pub(super) fn finished_parts_are_rewritten(engine: Engine) {
    let (mut bench, all, parts) = filled(engine);
    let before = bench.store().size(partition(0)).unwrap();
    // Replace one part, one part with only a gap, and two parts at once.
    let few = |batch: &Batch| batch.header().base_offset.get().is_multiple_of(8);
    let together = parts[2].offsets.start..parts[3].offsets.end;
    let mut expected = Vec::new();
    let ranges = [
        (&parts[0].offsets, true),
        (&parts[1].offsets, false),
        (&together, true),
    ];
    for (offsets, keeps_some) in ranges {
        let kept = thinned(&all, offsets, |batch| keeps_some && few(batch));
        replace(&bench, offsets, &kept).unwrap();
        expected.extend(kept);
    }
    let rest = |batch: &&Batch| batch.header().base_offset >= together.end;
    expected.extend(all.iter().filter(rest).cloned());
    assert_eq!(bench.read_all(partition(0), 1 << 20), expected);
    assert!(bench.store().size(partition(0)).unwrap() < before);
    bench.reopen();
    assert_eq!(bench.read_all(partition(0), 1 << 20), expected);
    expected.push(bench.append(partition(0), "new"));
    // Compact the compacted range again.
    let again = parts[0].offsets.start..together.end;
    let kept = thinned(&all, &again, few);
    replace(&bench, &again, &kept).unwrap();
    expected.retain(|batch| batch.header().base_offset >= again.end);
    expected.splice(0..0, kept);
    bench.reopen();
    assert_eq!(bench.read_all(partition(0), 1 << 20), expected);
    // Truncation still works after compaction.
    let end = together.end;
    bench.store().set_end(partition(0), end).unwrap();
    expected.retain(|batch| batch.header().base_offset < end);
    bench.reopen();
    assert_eq!(bench.read_all(partition(0), 1 << 20), expected);
}

pub(super) fn a_read_inside_a_compacted_range_starts_at_the_requested_offset(engine: Engine) {
    let (bench, all, parts) = filled(engine);
    let offsets = &parts[1].offsets;
    replace(&bench, offsets, &thinned(&all, offsets, |_| false)).unwrap();
    for at in offsets.start.get()..offsets.end.get() {
        let read = bench.read_once(at, 1).unwrap();
        let gap = CompactedRange::read(&read[0]).unwrap();
        assert_eq!(gap.offsets, offset(at)..offsets.end);
    }
}

pub(super) fn an_invalid_replacement_changes_nothing(engine: Engine) {
    let (mut bench, all, parts) = filled(engine);
    let offsets = parts[0].offsets.clone();
    let whole = thinned(&all, &offsets, |_| true);
    let last = parts.last().unwrap().offsets.end;
    let to_the_end = last..bench.store().bounds(partition(0)).unwrap().end;
    let cases = [
        (offsets.clone(), &whole[1..], "begins too late"),
        (offsets.clone(), &whole[..whole.len() - 1], "ends too early"),
        (offsets.clone(), &[], "nothing"),
        (offsets.start..offset(1), &whole[..1], "a part of a batch"),
        (
            to_the_end.clone(),
            &thinned(&all, &to_the_end, |_| true),
            "not finished",
        ),
    ];
    for (offsets, batches, what) in cases {
        let error = replace(&bench, &offsets, batches).unwrap_err();
        assert!(matches!(error, StoreError::Invalid(_)), "{what}: {error}");
    }
    bench.reopen();
    assert_eq!(bench.read_all(partition(0), 1 << 20), all);
}
