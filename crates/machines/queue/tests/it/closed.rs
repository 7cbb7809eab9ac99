//! Acks for closed messages, when there are more of them than the queue remembers.

use std::time::Duration;

use queue::{GrantedLease, LeaseError, QueueReply, Request, Settings, Verdict};

use crate::host::Host;

const REMEMBERED: usize = 4096;

/// Lets the leases of new messages expire, and takes them again. Returns the expired leases and the live ones.
fn redeliver(host: &mut Host, count: usize) -> [Vec<GrantedLease>; 2] {
    (0..count).for_each(|_| host.publish(None));
    [Duration::from_secs(30), Duration::ZERO].map(|pause| {
        let mut grants = Vec::new();
        while grants.len() < count {
            grants.extend(host.take(count));
        }
        host.advance(pause);
        grants
    })
}

fn assert_acks(host: &mut Host, grants: &[GrantedLease], expected: Result<(), LeaseError>) {
    let leases = grants.iter().map(|it| it.lease).collect();
    let verdict = Verdict::Ack;
    let answer = host.call(Request::Answer { leases, verdict });
    assert!(answer == QueueReply::Answered(vec![expected; grants.len()]));
}

/// Runs `check` on the queue, and after loading it from its deltas and from a snapshot.
fn across_restarts(host: &mut Host, check: impl Fn(&mut Host)) {
    check(host);
    assert!(host.restart());
    check(host);
    host.call(Request::Snapshot);
    assert!(host.restart());
    check(host);
}

#[test]
fn an_ack_with_a_superseded_lease_is_refused_however_old() {
    let mut host = Host::new(Settings::default());
    let [expired, live] = redeliver(&mut host, REMEMBERED + 100);
    host.answer(&live, Verdict::Ack);
    across_restarts(&mut host, |host| {
        assert_acks(host, &expired, Err(LeaseError::Ended));
        assert_acks(host, &live[100..], Ok(()));
    });
}

#[test]
fn the_ack_of_a_slow_message_can_be_repeated_although_later_ones_are_forgotten() {
    let mut host = Host::new(Settings::default());
    host.publish(None);
    let slow = host.take(1);
    let lease = Some(Duration::from_secs(3600));
    host.answer(&slow, Verdict::Extend { lease });
    let [_, live] = redeliver(&mut host, REMEMBERED + 100);
    let (before, after) = live.split_at(REMEMBERED - 1);
    for grants in [before, &slow, after] {
        host.answer(grants, Verdict::Ack);
    }
    across_restarts(&mut host, |host| assert_acks(host, &slow, Ok(())));
}
