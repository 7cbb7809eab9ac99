//! Compares the collections and the sort with those of the standard library, on seeded inputs.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use core::ops::Bound;

use fastrand::Rng;

use crate::{Order as _, SortedMap, SortedSet};

/// Evaluates an expression with each of two collections, and compares the results.
macro_rules! agree {
    ($pair:ident, |$it:ident| $expression:expr) => {{
        let $it = &mut $pair.0;
        let ours = $expression;
        let $it = &mut $pair.1;
        assert_eq!(ours, $expression);
    }};
}

#[test]
fn a_map_answers_like_a_b_tree() {
    for seed in 0..12 {
        // Large values give chunks of 8 entries, and small ones of 64.
        compare_maps::<100>(seed, 150);
        compare_maps::<1>(seed, 600);
        compare_maps::<1>(seed, 5);
    }
}

fn compare_maps<const N: usize>(seed: u64, keys: u32) {
    let mut random = Rng::with_seed(seed);
    let mut maps = (SortedMap::new(), BTreeMap::new());
    for step in 0..2000_u32 {
        let key = random.u32(..keys);
        let value = [step; N];
        let end = key + random.u32(1..keys);
        let range = (bound(&mut random, key), bound(&mut random, end));
        let ends = random.u64(..);
        let is_growing = step % 1000 < 600;
        match random.u8(..if is_growing { 40 } else { 100 }) {
            0..25 => agree!(maps, |it| it.insert(key, value)),
            25..32 => agree!(maps, |it| *it
                .entry(key)
                .and_modify(|old| old[0] += 1)
                .or_insert(value)),
            32..35 => agree!(maps, |it| from_both_ends(it.range(range), ends)),
            35..37 => agree!(maps, |it| from_both_ends(it.range_mut(range), ends)),
            37 => agree!(maps, |it| from_both_ends(it.clone().into_iter(), ends)),
            38 => agree!(maps, |it| from_both_ends(it.iter_mut(), ends)),
            39 => agree!(maps, |it| {
                let mut tail = it.split_off(&key);
                let lengths = (it.len(), tail.len());
                tail.append(it);
                *it = tail;
                lengths
            }),
            40 => agree!(maps, |it| {
                it.retain(|kept, _| (kept + key) % 3 == 1);
                Vec::from_iter(it.iter())
            }),
            41..45 => agree!(maps, |it| Vec::from_iter(
                it.extract_if(range, |key, _| key % 4 > 0).take(40)
            )),
            45..50 => agree!(maps, |it| it.pop_first()),
            50..55 => agree!(maps, |it| it.pop_last()),
            _ => agree!(maps, |it| it.remove(&key)),
        }
        agree!(maps, |it| (it.get(&key), it.get(&end), it.values().len()));
        agree!(maps, |it| (
            it.first_key_value(),
            it.last_key_value(),
            it.keys().last()
        ));
    }
    agree!(maps, |it| format!("{it:?}"));
}

fn bound(random: &mut Rng, key: u32) -> Bound<u32> {
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][random.usize(..3)]
}

fn from_both_ends<I: DoubleEndedIterator>(mut items: I, seed: u64) -> Vec<I::Item> {
    let mut random = Rng::with_seed(seed);
    Vec::from_iter(core::iter::from_fn(|| {
        if random.bool() {
            items.next()
        } else {
            items.next_back()
        }
    }))
}

#[test]
fn sets_combine_like_b_trees() {
    let mut random = Rng::with_seed(1);
    for size in (1..200).chain([4; 100]) {
        let lists =
            [(); 2].map(|()| Vec::from_iter((0..random.u8(..size)).map(|_| random.u8(..size))));
        let mut sets = (
            lists.clone().map(SortedSet::from_iter),
            lists.map(BTreeSet::from_iter),
        );
        agree!(sets, |it| {
            let [a, b] = &*it;
            let operators = format!("{:?}", [a - b, a & b, a | b]);
            let merged = Vec::from_iter(a.union(b).chain(a.symmetric_difference(b)));
            (
                operators,
                merged,
                a.is_subset(b),
                a.is_disjoint(b),
                a.cmp(b),
                a == b,
            )
        });
    }
}

#[test]
fn a_range_that_ends_before_its_start_is_empty() {
    let set = SortedSet::from_iter(0..200);
    assert_eq!(
        set.range((Bound::Included(150), Bound::Included(3)))
            .count(),
        0
    );
}

#[test]
fn memory_follows_the_number_of_entries() {
    let ascending = Vec::from_iter(0..20_000_u64);
    let descending = Vec::from_iter(ascending.iter().rev().copied());
    let mut shuffled = ascending.clone();
    Rng::with_seed(1).shuffle(&mut shuffled);
    for keys in [ascending, descending, shuffled] {
        let mut map = SortedMap::from_iter(keys.into_iter().map(|key| (key, [key; 3])));
        for stride in [1, 2, 4, 8, 64, 1024] {
            map.retain(|key, _| key % stride == 0);
            // The nodes of a B-tree may be 5/11 full, and have headers too.
            assert!(map.entries.memory() <= map.len() * 32 * 5 / 2, "{stride}");
        }
    }
}

#[test]
fn ordering_equals_a_stable_sort() {
    let mut random = Rng::with_seed(1);
    for count in 0..200 {
        let mut ours = Vec::from_iter((0..count).map(|index| (random.u8(..20), index)));
        let mut standard = ours.clone();
        let mut cached = ours.clone();
        cached.order_by_cached_key(|it| it.0);
        ours.order_by_key(|it| it.0);
        standard.sort_by_key(|it| it.0);
        assert_eq!(ours, standard);
        assert_eq!(cached, standard);
    }
}
