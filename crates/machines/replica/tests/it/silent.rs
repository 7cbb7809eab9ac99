//! A leader suspects silent followers only if their fence would let commits continue.

use core::time::Duration;

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId};
use replica::Replica;

use crate::log::offset;

const SILENCE: Duration = Duration::from_millis(300);

/// Returns the suspects of node 0, which leads replicas that are all in sync.
fn suspects(replicas: u16, min_isr: Option<usize>, silent: &[u16]) -> Vec<u16> {
    let nodes = Vec::from_iter((0..replicas).map(NodeId));
    let agreed = PartitionState {
        replicas: nodes.clone(),
        isr: nodes,
        leader: Some(NodeId(0)),
        leader_epoch: LeaderEpoch(1),
        epoch: 1,
    };
    let mut leader = Replica::new(NodeId(0), offset(10));
    leader.apply_state(&agreed, offset(10), Instant::ZERO);
    leader.require(min_isr);
    let now = Instant::ZERO.after(SILENCE);
    for node in (1..replicas).filter(|it| !silent.contains(it)) {
        leader.follower_synced(NodeId(node), offset(10), now);
    }
    leader.silent(now, SILENCE).iter().map(|it| it.0).collect()
}

#[test]
fn followers_that_the_minimum_needs_are_not_suspected() {
    assert_eq!(suspects(2, None, &[1]), [1]);
    assert_eq!(suspects(3, None, &[2]), [2]);
    assert_eq!(suspects(5, None, &[1, 2]), [1, 2]);
    assert_eq!(suspects(3, Some(1), &[1, 2]), [1, 2]);
    assert_eq!(suspects(3, None, &[1, 2]), [0; 0]);
    assert_eq!(suspects(3, Some(3), &[2]), [0; 0]);
}
