//! Takes that meet stored batches, and runs that other operations split.

use std::sync::Arc;

use model::{Offset, PartitionIndex};
use queue::{
    GrantedLease, Input, PartitionSelection, Request, Settings, SettingsChange, ShareGroupConfig,
    TakeRequest, Verdict,
};

use crate::host::{Host, PARTITION, grants, take};

fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

/// Returns a queue with 5 single messages, and then three batches of 10. All have 100 bytes and one key.
fn with_batches(max_locks: Option<u32>) -> Host {
    let mut host = Host::new(Settings::of_share_group());
    host.call(Request::Share(ShareGroupConfig {
        max_locks,
        ..ShareGroupConfig::default()
    }));
    (0..35).for_each(|_| host.publish(Some("k")));
    host.settle();
    for base in [5, 15, 25] {
        let first = host.queue.mark_batch(PARTITION, offset(base), 10);
        assert_eq!(first.unwrap().0, base);
    }
    host
}

fn fetch(
    host: &mut Host,
    max: usize,
    max_with_batch: usize,
    max_bytes: usize,
) -> Vec<GrantedLease> {
    let selection = PartitionSelection {
        links: vec![PARTITION.topic],
        partitions: [PartitionIndex(0)].into(),
        max_bytes,
        max_with_batch,
    };
    grants(host.call(Request::Take(TakeRequest {
        selection: Some(Arc::new(selection)),
        ..take(0, max)
    })))
}

#[test]
fn a_take_ends_with_a_whole_batch_within_its_limits() {
    const ANY: usize = usize::MAX;
    for (limits, max_locks, expected) in [
        ((8, 0, ANY), None, &[8, 8, 8, 8, 3][..]),
        ((8, 100, ANY), None, &[15, 10, 10]),
        ((16, 100, ANY), None, &[25, 10]),
        ((24, 24, ANY), None, &[15, 20]),
        ((8, 9, ANY), None, &[5, 8, 2, 8, 2, 8, 2]),
        ((100, 100, 1_200), None, &[5, 10, 10, 10]),
        ((100, 100, 700), None, &[5, 7, 3, 7, 3, 7, 3]),
        ((100, 100, ANY), Some(20), &[15, 20]),
        ((100, 100, ANY), Some(7), &[5, 7, 3, 7, 3, 7, 3]),
    ] {
        let mut host = with_batches(max_locks);
        let mut counts = Vec::new();
        let (max, max_with_batch, max_bytes) = limits;
        while host.queue.deliverable() > 0 {
            let grants = fetch(&mut host, max, max_with_batch, max_bytes);
            let first = counts.iter().sum::<usize>() as u64;
            let offsets = grants.iter().map(|it| it.message.offset.get());
            assert!(offsets.eq(first..first + grants.len() as u64));
            host.answer(&grants, Verdict::Ack);
            counts.push(grants.len());
        }
        assert_eq!(counts, expected, "{limits:?} {max_locks:?}");
        assert!(host.restart());
        assert_eq!(host.queue.open_count(), 0);
    }
}

#[test]
fn only_messages_of_one_run_are_a_batch() {
    let mut host = with_batches(None);
    for (base, count) in [(0, 6), (30, 6), (35, 1)] {
        assert_eq!(host.queue.mark_batch(PARTITION, offset(base), count), None);
    }
}

#[test]
fn a_batch_loses_its_unreadable_and_deleted_messages() {
    let mut host = with_batches(None);
    host.feed(Input::Trimmed(PARTITION, offset(7)));
    host.feed(Input::Unreadable(PARTITION, Some(offset(18))));
    let grants = fetch(&mut host, 100, 100, usize::MAX);
    assert!(grants.iter().map(|it| it.message.offset.get()).eq(7..18));
    host.feed(Input::Unreadable(PARTITION, None));
    assert_eq!(host.queue.deliverable(), 17);
}

#[test]
fn order_by_key_applies_to_the_batches_that_are_open() {
    let mut host = with_batches(None);
    let held = fetch(&mut host, 8, 100, usize::MAX);
    host.call(Request::Configure(SettingsChange {
        key_order: Some(Some(true)),
        ..SettingsChange::default()
    }));
    assert_eq!(host.queue.counts().blocked, 20);
    host.answer(&held, Verdict::Ack);
    assert_eq!(fetch(&mut host, 8, 100, usize::MAX).len(), 1);
}
