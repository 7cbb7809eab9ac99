//! The index of retained messages.

use model::{Delivered, Offset, PartitionIndex, Rng};
use mqtt::{Message, RetainedIndex, RetainedSource, RetainedView};

use crate::fixtures::{message, time};
use crate::log::{cursor, link_id};

/// Returns a record whose offset is its timestamp in seconds. An empty payload is a deletion.
fn record(
    name: &str,
    payload: &str,
    partition: u32,
    second: i64,
    expiry_seconds: Option<u32>,
) -> Delivered {
    let message = Message {
        payload: payload.to_owned().into(),
        expiry_seconds,
        ..message(name)
    };
    let mut record = message.to_record("pump".into(), time(second));
    record.timestamp = Some(time(second));
    Delivered {
        partition: PartitionIndex(partition),
        offset: Offset::new(second as u64).unwrap(),
        record,
    }
}

fn source(generation: usize, may_reorder: bool) -> RetainedSource<'static> {
    RetainedSource {
        link: link_id(generation),
        generation_of: &|link| usize::from(link != link_id(0)),
        may_reorder,
    }
}

fn index_of(records: impl IntoIterator<Item = Delivered>, may_reorder: bool) -> RetainedIndex {
    let mut index = RetainedIndex::default();
    for record in records {
        assert!(index.apply(
            source(0, may_reorder),
            &record,
            Default::default(),
            usize::MAX
        ));
    }
    index
}

/// Returns the offsets in each page.
fn pages(index: &RetainedIndex, filter: &str, max: usize, second: i64) -> Vec<Vec<u64>> {
    pages_of(&view(index, second), filter, max)
}

fn view(index: &RetainedIndex, second: i64) -> RetainedView<'_> {
    RetainedView {
        own: Some(index),
        inherited: None,
        is_wanted: &|_| true,
        time: time(second),
    }
}

fn pages_of(view: &RetainedView<'_>, filter: &str, max: usize) -> Vec<Vec<u64>> {
    let filter = filter.parse().unwrap();
    let mut pages = Vec::new();
    let mut after = None::<mqtt::ByteString>;
    loop {
        let page = view.positions(&filter, after.as_deref(), max);
        pages.push(page.items.iter().map(|it| it.0.offset.get()).collect());
        after = page.after;
        if after.is_none() {
            return pages;
        }
    }
}

#[test]
fn pages_of_any_size_have_each_match_once() {
    let names = [
        "$SYS/a", "/a", "a", "a b", "a/", "a/b", "a/b/c", "a/c", "ab", "b/b",
    ];
    let index = index_of(
        names
            .iter()
            .zip(0..)
            .map(|(name, at)| record(name, "1", 0, at, None)),
        false,
    );
    let rows: [(_, &[u64]); 9] = [
        ("#", &[1, 2, 3, 4, 5, 6, 7, 8, 9]),
        ("a", &[2]),
        ("a/#", &[2, 4, 5, 6, 7]),
        ("a/+", &[4, 5, 7]),
        ("a/b", &[5]),
        ("+/a", &[1]),
        ("+/b/#", &[5, 6, 9]),
        ("$SYS/#", &[0]),
        ("c/#", &[]),
    ];
    for (filter, expected) in rows {
        for max in [1, 2, 100] {
            let pages = pages(&index, filter, max, 0);
            assert!(
                pages.iter().all(|it| it.len() <= max),
                "{filter}: {pages:?}"
            );
            assert_eq!(pages.concat(), expected, "{filter} by {max}");
        }
    }
}

#[test]
fn a_page_is_limited_in_bytes_and_in_examined_names() {
    let payload = "x".repeat(200 << 10);
    let large = index_of(
        (0..3).map(|it| record(&format!("{it}"), &payload, 0, it, None)),
        false,
    );
    assert_eq!(pages(&large, "#", 100, 0), [vec![0, 1], vec![2]]);
    let many = index_of(
        (0..10_001).map(|it| record(&format!("a/{it:05}"), "1", 0, it, None)),
        false,
    );
    assert_eq!(pages(&many, "+/10000", 100, 0), [vec![], vec![10_000]]);
}

#[test]
fn the_latest_record_of_a_gossip_topic_wins_in_any_order() {
    // The payload, origin and time of two records, and the offsets that remain.
    let rows: [(_, &[u64]); 4] = [
        ([("1", 0, 1), ("2", 1, 2)], &[2]),
        ([("1", 0, 1), ("", 1, 2)], &[]),
        ([("", 0, 1), ("2", 1, 2)], &[2]),
        ([("1", 0, 1), ("", 1, 1)], &[]),
    ];
    for ([a, b], expected) in rows {
        for order in [[a, b], [b, a]] {
            let index = index_of(
                order.map(|(payload, origin, at)| record("a", payload, origin, at, None)),
                true,
            );
            assert_eq!(pages(&index, "a", 1, 0).concat(), expected, "{order:?}");
            assert_eq!(index.messages(), expected.len(), "{order:?}");
        }
    }
}

#[test]
fn a_value_depends_neither_on_the_order_of_the_logs_nor_on_compaction() {
    let mut rng = Rng::new(1);
    for _ in 0..2_000 {
        // Each record has a log, a timestamp and a payload. Its offset is its place here.
        let draw = |_| {
            let payload = if rng.chance(25) { "" } else { "1" };
            (rng.below(5) as u32, rng.below(4) as i64, payload)
        };
        let arrivals = Vec::from_iter((0..8).map(draw));
        let is_last = |at: usize| arrivals[at + 1..].iter().all(|it| it.0 != arrivals[at].0);
        let mut index = RetainedIndex::default();
        for (at, &(log, second, payload)) in arrivals.iter().enumerate() {
            let mut record = record("a", payload, log % 3, second, None);
            record.offset = Offset::new(at as u64).unwrap();
            if is_last(at) || rng.chance(50) {
                let source = source(log as usize / 3, true);
                assert!(index.apply(source, &record, Default::default(), usize::MAX));
            }
        }

        let last_records = (0..arrivals.len()).filter(|at| is_last(*at));
        let newest = last_records.max_by_key(|&at| (arrivals[at].0 / 3, arrivals[at].1, at));
        let value = newest.filter(|&at| !arrivals[at].2.is_empty());
        let expected = Vec::from_iter(value.map(|at| at as u64));
        assert_eq!(pages(&index, "a", 1, 0).concat(), expected, "{arrivals:?}");
        assert_eq!(index.messages(), expected.len());
    }
}

#[test]
fn the_value_of_another_log_remains_when_the_winner_is_trimmed() {
    let records = [(0, 3), (1, 2), (2, 1)].map(|(log, at)| record("a", "1", log, at, None));
    let mut index = index_of(records, true);
    assert_eq!(index.bytes(), 3 * RetainedIndex::cost_of("a"));
    index.trim(&cursor(0, [4, 0, 0]), |_| true);
    assert_eq!(pages(&index, "a", 1, 0), [[2]]);
    index.forget_deletions();
    assert_eq!(pages(&index, "a", 1, 0), [[2]]);
    assert_eq!(index.bytes(), RetainedIndex::cost_of("a"));
}

#[test]
fn a_record_from_after_a_change_wins_in_any_order() {
    for (payload, expected) in [("new", vec![1]), ("", vec![])] {
        let before = (0, record("a", "old", 1, 9, None));
        let after = (1, record("a", payload, 0, 1, None));
        for order in [[&before, &after], [&after, &before]] {
            let mut index = RetainedIndex::default();
            for (generation, record) in order {
                assert!(index.apply(
                    source(*generation, true),
                    record,
                    Default::default(),
                    usize::MAX
                ));
            }
            assert_eq!(pages(&index, "a", 1, 0).concat(), expected);
        }
    }
}

#[test]
fn an_expired_message_is_left_out() {
    let index = index_of(
        [
            record("a", "1", 0, 1, Some(5)),
            record("b", "1", 0, 2, None),
        ],
        false,
    );
    assert_eq!(pages(&index, "#", 9, 5), [[1, 2]]);
    assert_eq!(pages(&index, "#", 9, 6), [[2]]);
}

#[test]
fn only_a_new_name_needs_room() {
    let mut index = RetainedIndex::default();
    let cost = RetainedIndex::cost_of("a");
    // The name, the payload and the room, whether the record is accepted, and the bytes after it.
    let steps = [
        ("a", "1", cost - 1, false, 0),
        ("a", "1", cost, true, cost),
        ("a", "2", 0, true, cost),
        ("b", "", 0, true, cost),
        ("a", "", 0, true, cost),
    ];
    for step @ (name, payload, room, is_accepted, bytes) in steps {
        let applied = index.apply(
            source(0, false),
            &record(name, payload, 0, 0, None),
            Default::default(),
            room,
        );
        assert_eq!((applied, index.bytes()), (is_accepted, bytes), "{step:?}");
    }
}

#[test]
fn an_ordered_log_remembers_a_deletion_for_late_wills() {
    let records = [record("a", "1", 0, 1, None), record("a", "", 0, 2, None)];
    let mut index = index_of(records, false);
    index.expire(time(122));
    assert_eq!(index.latest("a").map(|it| it.timestamp), Some(time(2)));
    index.expire(time(242));
    assert_eq!((index.latest("a"), index.bytes()), (None, 0));
}

#[test]
fn an_inherited_value_stays_until_it_is_deleted() {
    let index = |records: &[(&str, &str, i64)]| {
        let records = records.iter();
        index_of(records.map(|it| record(it.0, it.1, 0, it.2, None)), true)
    };
    let own = index(&[("b", "1", 11), ("c", "1", 12), ("e", "1", 13)]);
    let inherited = index(&[("a", "1", 1), ("b", "", 2), ("c", "1", 3), ("d", "1", 4)]);
    let view = RetainedView {
        inherited: Some(&inherited),
        is_wanted: &|name| name != "d",
        ..view(&own, 0)
    };
    for max in [1, 2, 100] {
        assert_eq!(pages_of(&view, "#", max).concat(), [1, 11, 3, 13], "{max}");
    }
}

#[test]
fn deleted_records_give_their_memory_back() {
    let records = ["a", "b", "c"].into_iter().zip(0..);
    let mut index = index_of(records.map(|(it, at)| record(it, "1", 0, at, None)), false);
    let start = wire::Cursor::new(link_id(0), [(PartitionIndex(0), Offset::new(2).unwrap())]);
    index.trim(&start, |_| true);
    assert_eq!(pages(&index, "#", 9, 0), [[2]]);
    assert_eq!(index.bytes(), RetainedIndex::cost_of("c"));
    index.trim(&cursor(1, [0]), |link| link == link_id(1));
    assert_eq!((index.messages(), index.bytes()), (0, 0));
}

#[test]
fn expired_and_deleted_names_can_give_their_memory_back() {
    let records = [("a", "1", Some(5)), ("b", "", None), ("c", "1", Some(9))];
    let mut index = index_of(records.map(|it| record(it.0, it.1, 0, 0, it.2)), true);
    for (second, messages) in [(4, 2), (5, 1), (9, 0)] {
        index.expire(time(second));
        assert_eq!(index.messages(), messages, "{second}");
        index.forget_deletions();
        assert_eq!(index.bytes(), messages * RetainedIndex::cost_of("a"));
    }
}

#[test]
fn a_level_lists_each_branch_with_a_wanted_message_once() {
    let names = [
        "$a/1", "/", "a", "a-1", "a/", "a//1", "a/1/x", "a/1/y", "a/2", "a0/1", "hidden/1",
    ];
    let records = names
        .iter()
        .zip(1..)
        .map(|(name, second)| record(name, "m", 0, second, None));
    let deleted = record("deleted/1", "", 0, 20, None);
    let index = index_of(records.chain([deleted]), true);
    let view = RetainedView {
        is_wanted: &|name| !name.starts_with("hidden") && name != "a/1/x",
        ..view(&index, 30)
    };
    let rows = [
        ("", "$a/* /* a a-1 a/* a0/*"),
        ("a/", "a/ a//* a/1/* a/2"),
        ("b/", ""),
    ];
    for (prefix, expected) in rows {
        for max in [1, 100] {
            let mut found = Vec::new();
            let mut after = None::<mqtt::ByteString>;
            loop {
                let page = view.children(prefix, after.as_deref(), max);
                for item in &page.items {
                    found.push(
                        item.branch()
                            .map_or_else(|| item.name.clone(), |it| format!("{it}*")),
                    );
                }
                after = page.after;
                if after.is_none() {
                    break;
                }
            }
            assert_eq!(found.join(" "), expected);
        }
    }
}
