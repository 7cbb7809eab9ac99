//! Requests of followers that come late.

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId};
use replica::{Replica, Tip};

use crate::log::offset;

const LEADER: NodeId = NodeId(0);
const FOLLOWER: NodeId = NodeId(1);

#[test]
fn a_late_request_does_not_speak_for_the_log_as_it_is_now() {
    let agreed = PartitionState {
        replicas: vec![LEADER, FOLLOWER],
        isr: vec![LEADER, FOLLOWER],
        leader: Some(LEADER),
        leader_epoch: LeaderEpoch(7),
        epoch: 9,
    };
    let mut leader = Replica::new(LEADER, offset(100));
    leader.agree(&agreed, offset(100), Instant::ZERO);
    let knows = |leader: &Replica, end, epoch| {
        let epoch = Some(LeaderEpoch(epoch));
        let tip = Tip {
            end: offset(end),
            epoch,
        };
        leader.knows(FOLLOWER, tip, offset(0))
    };
    assert!(!knows(&leader, 90, 6), "nobody has compared the logs");
    leader.follower_synced(FOLLOWER, offset(90), Instant::ZERO);
    let rows = [
        (90, 6, true, "it was compared there"),
        (
            95,
            6,
            false,
            "what an earlier leader wrote there is given up",
        ),
        (95, 7, true, "only this leader writes under its epoch"),
    ];
    for (end, epoch, expected, why) in rows {
        assert_eq!(knows(&leader, end, epoch), expected, "{why}");
    }
}
