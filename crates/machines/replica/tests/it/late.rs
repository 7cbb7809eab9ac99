//! Delayed fetch requests.

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId};
use replica::{LogEnd, Replica};

use crate::log::offset;

const LEADER: NodeId = NodeId(0);
const FOLLOWER: NodeId = NodeId(1);

#[test]
fn a_delayed_fetch_cannot_skip_the_log_comparison() {
    let agreed = PartitionState {
        replicas: vec![LEADER, FOLLOWER],
        isr: vec![LEADER, FOLLOWER],
        leader: Some(LEADER),
        leader_epoch: LeaderEpoch(7),
        epoch: 9,
    };
    let mut leader = Replica::new(LEADER, offset(100));
    leader.apply_state(&agreed, offset(100), Instant::ZERO);
    let can_skip_compare = |leader: &Replica, end, epoch| {
        let epoch = Some(LeaderEpoch(epoch));
        let tip = LogEnd {
            end: offset(end),
            epoch,
        };
        leader.can_skip_compare(FOLLOWER, tip, offset(0))
    };
    assert!(
        !can_skip_compare(&leader, 90, 6),
        "the logs were never compared"
    );
    leader.follower_synced(FOLLOWER, offset(90), Instant::ZERO);
    let rows = [
        (90, 6, true, "the logs matched at this offset"),
        (
            95,
            6,
            false,
            "the follower has since truncated the earlier leader's records",
        ),
        (95, 7, true, "only this leader writes under its epoch"),
    ];
    for (end, epoch, expected, why) in rows {
        assert_eq!(can_skip_compare(&leader, end, epoch), expected, "{why}");
    }
}
