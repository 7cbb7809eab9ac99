//! The table of recent publishers stays within its limits.

use std::net::IpAddr;
use std::time::Duration;

use broker_publish::sources::{PublisherIdentity, Publishers};
use model::limits::{PUBLISHERS_PER_TOPIC_MAX, PUBLISHERS_REMEMBERED_MAX};
use model::{Instant, TopicId};

fn at(seconds: u64) -> Instant {
    Instant::ZERO.after(Duration::from_secs(seconds))
}

fn source(client: u32) -> PublisherIdentity<'static> {
    PublisherIdentity {
        client: IpAddr::from(client.to_be_bytes()),
        agent: Some("test/1"),
        producer: None,
    }
}

fn topic(number: u16) -> TopicId {
    let mut id = [0; 16];
    id[..2].copy_from_slice(&number.to_be_bytes());
    TopicId::from_bytes(id)
}

#[test]
fn replaced_and_forgotten_publishers_do_not_count_towards_the_limit() {
    let publishers = Publishers::default();
    let limit = u16::try_from(PUBLISHERS_REMEMBERED_MAX).unwrap();
    publishers.note(topic(limit), &source(1), 1, at(0));
    publishers.forget_silent(at(400_000));
    for client in 0..1_000 {
        publishers.note(topic(0), &source(client), 1, at(400_000));
    }
    for number in 1..=limit - PUBLISHERS_PER_TOPIC_MAX as u16 {
        publishers.note(topic(number), &source(1), 1, at(400_001));
    }
    let known = (0..=limit).map(|it| publishers.of(topic(it), at(400_001)).len());
    assert_eq!(known.sum::<usize>(), PUBLISHERS_REMEMBERED_MAX);
}

#[test]
fn the_most_recent_publishers_are_kept() {
    let publishers = Publishers::default();
    for time in 0..1_000 {
        publishers.note(topic(0), &source(7), 2, at(time));
        publishers.note(topic(0), &source(1_000 + time as u32), 1, at(time));
    }
    let of = |number, now| publishers.of(topic(number), at(now));
    let first = of(0, 1_000);
    assert_eq!(first.len(), PUBLISHERS_PER_TOPIC_MAX);
    let constant = first.iter().find(|it| it.client == "0.0.0.7").unwrap();
    assert_eq!(
        (constant.records, constant.silent),
        (2_000, Duration::from_secs(1))
    );
    for number in 1..60_000 {
        publishers.note(topic(number), &source(1), 1, at(1_000 + u64::from(number)));
    }
    let count = || (0..60_000).map(|it| of(it, 61_000).len()).sum::<usize>();
    let known = count();
    assert!(known <= PUBLISHERS_REMEMBERED_MAX, "{known}");
    assert_eq!((of(1, 61_000).len(), of(59_999, 61_000).len()), (0, 1));
    publishers.forget_silent(at(400_000));
    assert_eq!(count(), 0);
}
