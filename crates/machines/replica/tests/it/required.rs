//! How many copies must be in sync before anything is committed.

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId};
use replica::Replica;

use crate::log::offset;

const ALL: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];

/// The leader of three copies, of which these are in sync. It began with ten records.
fn leader(in_sync: &[NodeId], in_sync_min: Option<usize>) -> Replica {
    let agreed = PartitionState {
        replicas: ALL.to_vec(),
        isr: in_sync.to_vec(),
        leader: Some(ALL[0]),
        leader_epoch: LeaderEpoch(1),
        epoch: 1,
    };
    let mut leader = Replica::new(ALL[0], offset(10));
    leader.require(in_sync_min);
    leader.agree(&agreed, offset(10), Instant::ZERO);
    leader.synced(offset(12));
    for follower in in_sync.iter().filter(|node| **node != ALL[0]) {
        leader.follower_synced(*follower, offset(12), Instant::ZERO);
    }
    leader
}

#[test]
fn so_many_copies_must_be_in_sync() {
    let rows = [
        (3, None, 12, None),
        (2, None, 12, None),
        (1, None, 0, Some((1, 2))),
        // What was there before is committed all the same: it may have been acknowledged.
        (2, Some(3), 10, Some((2, 3))),
        (3, Some(3), 12, None),
        (1, Some(1), 12, None),
        // More than there are: the topic waits for them.
        (3, Some(5), 10, Some((3, 5))),
    ];
    for (in_sync, required, committed, lacks) in rows {
        let leader = leader(&ALL[..in_sync], required);
        let found = (leader.committed().get(), leader.lacks_copies());
        assert_eq!(found, (committed, lacks), "{in_sync} of 3, {required:?}");
    }
}

#[test]
fn a_change_of_the_number_holds_at_once() {
    let mut leader = leader(&ALL[..2], Some(3));
    assert_eq!(leader.committed(), offset(10));
    leader.require(Some(2));
    assert_eq!(leader.committed(), offset(12));
}
