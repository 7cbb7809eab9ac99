//! Tests of a replica's changes of leadership.

use super::testing::{partition, replica};
use super::*;

#[tokio::test(start_paused = true)]
async fn a_resignation_ends_with_its_leader_epoch() {
    // Columns: the leader and its epoch at the resignation, the epoch in which node 0 leads later, whether it serves.
    let cases = [((0, 1), 1, false), ((0, 1), 3, true), ((1, 2), 3, true)];
    for ((leader, epoch), later_epoch, serves) in cases {
        let replica = replica(partition(1, 0), Mode::Leader, Offset::ZERO);
        let elect = |leader, epoch| {
            let nodes = vec![NodeId(0), NodeId(1)];
            let state = PartitionState {
                replicas: nodes.clone(),
                isr: nodes,
                leader: Some(NodeId(leader)),
                leader_epoch: LeaderEpoch(epoch),
                epoch: epoch.into(),
            };
            replica.agree(&state, Instant::ZERO);
        };
        elect(leader, epoch);
        replica.resign();
        elect(0, later_epoch);
        assert_eq!(replica.serves(), serves, "{leader} {epoch} {later_epoch}");
    }
}

/// The allocator's next size class is a quarter larger, which costs 50 MB for 200,000 partitions.
#[test]
fn a_replica_and_its_reference_counts_fit_in_one_kibibyte() {
    let bytes = size_of::<Replica>() + 2 * size_of::<usize>();
    assert!(bytes <= 1024, "{bytes}");
}
