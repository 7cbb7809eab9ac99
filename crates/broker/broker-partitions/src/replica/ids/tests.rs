use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker_api::error::PublishError;
use broker_api::set_id;
use bytes::Bytes;
use model::{Clock, Header, Instant, LeaderEpoch, Record, Timestamp};
use wire::{Batch, BatchBuilder};

use super::marker::{Fingerprint, is_marked, mark, unmark};
use super::{MessageIdPool, MessageIdTable};
use crate::replica::testing::offset;

#[derive(Debug, Default)]
struct Seconds(AtomicU64);

impl Clock for Seconds {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.0.load(Ordering::Relaxed) * 1_000_000_000)
    }

    fn wall(&self) -> Timestamp {
        Timestamp::default()
    }
}

fn plain(id: u64, mut record: Record) -> Batch {
    set_id(&mut record, Some(id.to_string().into())).unwrap();
    let mut builder = BatchBuilder::new(Timestamp::default());
    builder.push(&record).unwrap();
    builder.build().unwrap()
}

fn marked(id: u64, value: &'static str) -> Batch {
    let record = Record {
        value: Some(value.into()),
        ..Record::default()
    };
    mark(&plain(id, record)).unwrap()
}

fn add(table: &mut MessageIdTable, id: u64, value: &'static str, at: u64) {
    let batch = marked(id, value).placed_at(offset(at), LeaderEpoch(0));
    table.record(Fingerprint::of(&batch).unwrap(), &batch.header());
}

fn find(
    table: &mut MessageIdTable,
    id: u64,
    value: &'static str,
) -> Result<Option<u64>, PublishError> {
    let found = table.find(Fingerprint::of(&marked(id, value)).unwrap());
    Ok(found?.map(|original| original.offset.get()))
}

fn table(memory: u64) -> (MessageIdTable, Arc<MessageIdPool>, Arc<Seconds>) {
    let clock = Arc::new(Seconds::default());
    let pool = MessageIdPool::new(clock.clone(), memory);
    (MessageIdTable::new(Arc::clone(&pool), ""), pool, clock)
}

#[test]
fn the_marker_changes_only_the_producer_epoch_and_the_checksum() {
    let plain = plain(7, Record::default());
    let marked = mark(&plain).unwrap();
    assert_eq!(marked.header(), plain.header());
    assert_eq!(
        marked.bytes()[43..57],
        *b"\xff\xff\xff\xff\xff\xff\xff\xffID\xff\xff\xff\xff"
    );
    assert!(is_marked(&marked) && Fingerprint::of(&plain).is_none());
    assert_eq!(unmark(marked), Ok(plain));
}

#[test]
fn the_fingerprint_covers_key_value_and_headers_in_any_order() {
    type Field = Option<&'static str>;
    let of = |key: Field, value: Field, headers: &[(&'static str, Field)]| {
        let header = |(name, value): &(&'static str, Field)| Header {
            name: Bytes::from(*name),
            value: value.map(Bytes::from),
        };
        let record = Record {
            key: key.map(Bytes::from),
            value: value.map(Bytes::from),
            headers: headers.iter().map(header).collect(),
            timestamp: None,
        };
        Fingerprint::of(&mark(&plain(1, record)).unwrap()).unwrap()
    };
    let a = ("a", Some("1"));
    let b = ("b", Some("2"));
    assert_eq!(of(None, None, &[a, b]), of(None, None, &[b, a]));
    let different = [
        of(None, None, &[]),
        of(None, Some(""), &[]),
        of(Some(""), None, &[]),
        of(Some("a"), Some("1"), &[]),
        of(Some("a1"), Some(""), &[]),
        of(Some("a"), Some("1"), &[b]),
        of(Some("b"), Some("2"), &[a]),
        of(None, None, &[a]),
        of(None, None, &[a, a]),
        of(None, None, &[("a", None)]),
    ];
    let distinct: sorted::SortedSet<_> = different.iter().collect();
    assert_eq!(distinct.len(), different.len());
}

#[test]
fn an_id_lasts_for_the_window_and_then_frees_its_memory() {
    let (mut table, pool, clock) = table(1 << 20);
    for (second, id) in [(0, 0), (29, 1), (30, 2)] {
        clock.0.store(second, Ordering::Relaxed);
        add(&mut table, id, "v", id);
    }
    clock.0.store(329, Ordering::Relaxed);
    assert_eq!(find(&mut table, 1, "v"), Ok(Some(1)));
    assert_eq!(find(&mut table, 1, "w"), Err(PublishError::IdReused));
    clock.0.store(330, Ordering::Relaxed);
    assert_eq!(find(&mut table, 1, "w"), Ok(None));
    assert_eq!(table.start(), Some(offset(2)));
    drop(table);
    assert_eq!(pool.used(), 0);
}

#[test]
fn a_reused_id_belongs_to_its_latest_message() {
    for second in [0, 60] {
        let (mut table, _, clock) = table(1 << 20);
        add(&mut table, 1, "old", 0);
        clock.0.store(second, Ordering::Relaxed);
        add(&mut table, 1, "new", 1);
        assert_eq!(find(&mut table, 1, "new"), Ok(Some(1)));
        assert_eq!(find(&mut table, 1, "old"), Err(PublishError::IdReused));
    }
}

#[test]
fn a_rollback_forgets_exactly_the_lost_ids() {
    for end in 0..=6 {
        let (mut table, pool, clock) = table(1 << 20);
        for id in 0..6 {
            clock.0.store(id * 15, Ordering::Relaxed);
            add(&mut table, id, "v", id);
        }
        table.roll_back(offset(end));
        for id in 0..6 {
            assert_eq!(find(&mut table, id, "v"), Ok((id < end).then_some(id)));
        }
        drop(table);
        assert_eq!(pool.used(), 0);
    }
}

#[test]
fn a_follower_skips_the_ids_that_expired_on_the_leader() {
    let (mut table, ..) = table(1 << 20);
    add(&mut table, 0, "v", 0);
    table.skip_before(offset(2));
    (1..3).for_each(|id| add(&mut table, id, "v", id));
    let found = [0, 1, 2].map(|id| find(&mut table, id, "v").unwrap());
    assert_eq!(found, [None, None, Some(2)]);
}

#[test]
fn an_overflowed_table_accepts_no_new_id_until_the_window_has_passed() {
    let (mut table, pool, clock) = table(16 << 10);
    (0..100).for_each(|id| add(&mut table, id, "v", id));
    assert!(pool.used() < 50 && !table.has_room());
    assert_eq!(find(&mut table, 0, "v"), Ok(Some(0)));
    assert_eq!(find(&mut table, 99, "v"), Err(PublishError::TooManyIds));
    clock.0.store(330, Ordering::Relaxed);
    assert_eq!(find(&mut table, 99, "v"), Ok(None));
    assert!(table.has_room());
}

#[test]
fn a_small_node_holds_more_than_a_million_ids() {
    assert_eq!(
        size_of::<(Fingerprint, crate::replica::outcome::OriginalBatch)>(),
        32
    );
    assert!(table(512 << 20).1.entries.unreserved() > 1_100_000);
}
