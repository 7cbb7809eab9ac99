//! Checks that parked messages are delivered once and in the order of their keys, whatever interrupts the queue.

use model::{Offset, Rng};
use proptest::prelude::*;
use queue::{
    Disposal, GrantedLease, Input, KeyHash, ParkingPolicy, QueueReply, Request, Settings, Verdict,
    reread,
};
use sorted::SortedMap;
use test_support::scaled;

use crate::host::{Host, PARTITION, cursor, message};

const PARKING: ParkingPolicy = ParkingPolicy {
    blocked_min: 3,
    is_ordered_by_partition: false,
};
const OPEN_MAX: u32 = 64;

fn parking_host() -> Host {
    let mut host = Host::new(Settings {
        max_open: OPEN_MAX,
        ..Settings::default()
    });
    host.queue.set_parking(PARKING);
    host
}

/// Reads up to `max` records of each range that is due. Returns false if none is.
fn unpark(host: &mut Host, max: u64) -> bool {
    let due = Vec::from_iter(host.queue.due_ranges());
    for (number, range) in &due {
        let offsets = range.from..range.to.min(range.from.saturating_add(max));
        let read = &host.topic[offsets.start.get() as usize..offsets.end.get() as usize];
        let messages = read.iter().filter(|it| it.key == Some(range.key));
        host.feed(Input::Unparked {
            range: *number,
            offsets,
            messages: messages.copied().collect(),
        });
    }
    !due.is_empty()
}

fn take_ready(host: &mut Host, max: usize) -> Vec<GrantedLease> {
    host.settle();
    match host.queue.deliverable() {
        0 => Vec::new(),
        _ => host.take(max),
    }
}

fn restart(host: &mut Host) {
    assert!(host.restart());
    host.queue.set_parking(PARKING);
}

/// The offsets that were acknowledged, in order, for each key.
#[derive(Default)]
struct Finished(SortedMap<Option<KeyHash>, Vec<Offset>>);

impl Finished {
    fn ack(&mut self, host: &mut Host, grants: &[GrantedLease]) {
        host.answer(grants, Verdict::Ack);
        for message in grants.iter().map(|it| it.message) {
            self.0.entry(message.key).or_default().push(message.offset);
        }
    }

    fn drain(&mut self, host: &mut Host) {
        loop {
            let has_read = unpark(host, 20);
            let grants = take_ready(host, 100);
            if !has_read && grants.is_empty() {
                return;
            }
            self.ack(host, &grants);
        }
    }

    /// Checks that the queue's mark has passed no unfinished message.
    fn check_mark(&self, host: &Host) {
        let mark = host.queue.done_before()[&PARTITION];
        let finished = self.0.values().flatten().filter(|it| **it < mark);
        assert_eq!(finished.count() as u64, mark.get());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: scaled(12, 60), max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn every_message_is_delivered_once_and_in_the_order_of_its_key(seed: u64) {
        let mut host = parking_host();
        let mut rng = Rng::new(seed);
        let mut finished = Finished::default();
        let mut leased = Vec::new();
        for _ in 0..150 {
            match rng.below(12) {
                0..=2 => {
                    let key = ["a", "a", "b", "c"][rng.below(4) as usize];
                    (0..rng.below(12)).for_each(|_| host.publish(Some(key)));
                }
                3..=4 => leased.extend(take_ready(&mut host, 3)),
                5..=6 => finished.ack(&mut host, &std::mem::take(&mut leased)),
                // The write of this step may be lost in a restart.
                7..=8 => drop(unpark(&mut host, 1 + rng.below(30))),
                9 => restart(&mut host),
                10 => drop(host.call(Request::Snapshot)),
                _ => {
                    finished.ack(&mut host, &std::mem::take(&mut leased));
                    host.call(Request::Restore(Box::new(host.queue.save())));
                }
            }
            finished.check_mark(&host);
        }
        finished.ack(&mut host, &leased);
        finished.drain(&mut host);
        let mut published = SortedMap::<_, Vec<_>>::new();
        host.topic.iter().for_each(|it| published.entry(it.key).or_default().push(it.offset));
        prop_assert_eq!(finished.0, published);
        prop_assert_eq!((host.queue.open_count(), host.queue.totals().lost), (0, 0));
        for bytes in &host.log {
            prop_assert_eq!(&reread(bytes).unwrap(), bytes);
        }
    }
}

/// Returns a queue whose key "a" has a lease and 999 messages behind it.
fn with_busy_key() -> (Host, Vec<GrantedLease>) {
    let mut host = parking_host();
    (0..1_000).for_each(|_| host.publish(Some("a")));
    let grants = host.take(10);
    assert_eq!((grants.len(), host.queue.counts().blocked), (1, 999));
    (host, grants)
}

#[test]
fn a_busy_key_takes_little_room_and_stops_no_other() {
    let (mut host, _) = with_busy_key();
    assert_eq!(host.queue.open_count(), 5);
    host.publish(Some("b"));
    assert_eq!(host.take(10)[0].message, message(1_000, Some("b")));
}

#[test]
fn a_purge_gives_up_parked_messages_without_counting_them_as_lost() {
    let (mut host, grants) = with_busy_key();
    host.call(Request::Purge(cursor(900)));
    let mut finished = Finished::default();
    finished.ack(&mut host, &grants);
    finished.drain(&mut host);
    let offsets = finished.0.values().flatten().map(|it| it.get());
    assert!(offsets.eq([0].into_iter().chain(900..1_000)));
    assert_eq!(host.queue.totals().lost, 0);
}

#[test]
fn parked_messages_that_were_deleted_are_counted_as_lost() {
    let (mut host, _) = with_busy_key();
    let (range, parked) = host.queue.due_ranges().next().unwrap();
    host.feed(Input::Unparked {
        range,
        offsets: parked.from..parked.to,
        messages: host.topic[990..].to_vec(),
    });
    assert_eq!(host.queue.totals().lost, 990 - parked.from.get());
}

#[test]
fn a_chosen_copy_is_redriven_once_across_a_restart() {
    let mut host = parking_host();
    let redrive = || Request::Dispose {
        disposal: Disposal::Redrive,
        open: Vec::new(),
        copies: vec![message(7, None)],
    };
    assert_eq!(host.call(redrive()), QueueReply::Count(1));
    restart(&mut host);
    assert_eq!(host.call(redrive()), QueueReply::Count(0));
    assert_eq!(host.take(10).len(), 1);
}
