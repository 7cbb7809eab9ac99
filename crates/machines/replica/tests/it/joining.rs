//! Followers that are about to join the ISR delay commits only while they can join.

use core::time::Duration;

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId};
use replica::Replica;

use crate::log::offset;

const LEADER: NodeId = NodeId(0);
const IN_SYNC: NodeId = NodeId(1);
const JOINER: NodeId = NodeId(2);

fn at(millis: u64) -> Instant {
    Instant::ZERO.after(Duration::from_millis(millis))
}

/// Returns a leader with ten committed records, which the follower outside the ISR has too.
fn leader() -> Replica {
    let agreed = PartitionState {
        replicas: vec![LEADER, IN_SYNC, JOINER],
        isr: vec![LEADER, IN_SYNC],
        leader: Some(LEADER),
        leader_epoch: LeaderEpoch(1),
        epoch: 1,
    };
    let mut leader = Replica::new(LEADER, offset(10));
    leader.apply_state(&agreed, offset(10), at(0));
    leader.follower_synced(IN_SYNC, offset(10), at(0));
    leader.follower_synced(JOINER, offset(10), at(0));
    leader
}

/// Writes up to `end` on the replicas in the ISR, and returns the high watermark.
fn write(leader: &mut Replica, end: u64) -> u64 {
    leader.synced(offset(end));
    leader.follower_synced(IN_SYNC, offset(end), at(0));
    leader.committed().get()
}

#[test]
fn a_node_that_shuts_down_is_not_waited_for() {
    for lacks_records in [false, true] {
        let mut leader = leader();
        write(&mut leader, if lacks_records { 11 } else { 10 });
        assert_eq!(
            leader.next_isr(at(50), Duration::ZERO, |_| false, |node| node == JOINER),
            None
        );
        assert_eq!(write(&mut leader, 12), 12);
        // The controller may unfence a node that is slow to shut down. It has stopped fetching, so it must not join.
        assert_eq!(
            leader.next_isr(at(300), Duration::ZERO, |_| false, |_| false),
            None
        );
        assert_eq!(write(&mut leader, 13), 13);
        leader.follower_synced(JOINER, offset(13), at(400));
        let all = vec![LEADER, IN_SYNC, JOINER];
        assert_eq!(
            leader.next_isr(at(450), Duration::ZERO, |_| false, |_| false),
            Some(all)
        );
    }
}

#[test]
fn a_joining_follower_is_watched_and_commits_resume_once_it_is_fenced() {
    let mut leader = leader();
    write(&mut leader, 11);
    assert_eq!(
        leader.next_isr(at(50), Duration::ZERO, |_| false, |_| false),
        None
    );
    assert_eq!(write(&mut leader, 12), 11);
    let silent = leader.silent(at(300), Duration::from_millis(300));
    assert_eq!(silent, [JOINER]);
    leader.next_isr(at(500), Duration::ZERO, |_| false, |node| node == JOINER);
    assert_eq!(leader.committed(), offset(12));
}

#[test]
fn a_rejected_isr_stops_counting_unless_it_may_still_take_effect() {
    for (was_unanswered, committed) in [(false, 12), (true, 10)] {
        let mut leader = leader();
        assert!(
            leader
                .next_isr(at(50), Duration::ZERO, |_| false, |_| false)
                .is_some()
        );
        if was_unanswered {
            leader.isr_request_unanswered();
        }
        assert_eq!(write(&mut leader, 12), 10);
        leader.isr_request_rejected();
        assert_eq!(leader.committed().get(), committed);
    }
}

#[test]
fn the_grace_keeps_a_lagging_member_but_admits_no_lagging_follower() {
    let mut leader = leader();
    let grace = Duration::from_secs(7);
    assert_eq!(
        leader.next_isr(at(9_999), grace, |_| false, |_| false),
        None
    );
    let alone = Some(vec![LEADER]);
    assert_eq!(
        leader.next_isr(at(10_000), grace, |_| false, |_| false),
        alone
    );
}

#[test]
fn a_member_may_lag_longer_only_while_it_fetches_and_receives() {
    // The times until which it fetches and receives, the delay of its records, and the time at which it leaves.
    let rows = [
        (20_000, 0, 20_000, Some(3_000)),
        (0, 20_000, 20_000, Some(3_000)),
        (2_000, 20_000, 20_000, Some(5_000)),
        (20_000, 4_000, 20_000, Some(4_000)),
        (20_000, 20_000, 20_000, Some(9_000)),
        (20_000, 20_000, 8_000, None),
    ];
    for (fetches, receives, delay, expected) in rows {
        let mut leader = leader();
        let end_at = |millis: u64| offset(10 + millis / 100);
        let left = (0..20_000).step_by(100).find(|&now| {
            leader.synced(end_at(now));
            if now <= fetches {
                leader.follower_synced(IN_SYNC, end_at(now.saturating_sub(delay)), at(now));
            }
            let is_receiving = |_| now < receives;
            let isr = leader.next_isr(at(now), Duration::ZERO, is_receiving, |it| it == JOINER);
            isr.is_some()
        });
        assert_eq!(left, expected, "{fetches}, {receives}, {delay}");
    }
}
