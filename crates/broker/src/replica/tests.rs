//! A replica without a store, and tests of its changes of leadership.

use model::{PartitionIndex, TopicId};
use tokio::runtime::Handle;

use super::ids::{IdPool, IdTable};
use super::partial::PartialBatchCache;
use super::tail::TailCache;
use super::*;
use crate::environment::SystemClock;

/// Returns a replica on node 0 whose log ends at `end`.
pub(crate) fn replica(id: PartitionId, mode: Mode, end: Offset) -> Replica {
    let held = RecoveredState {
        bounds: Bounds {
            start: Offset::ZERO,
            end,
        },
        bytes: 0,
        producers: None,
        ids: IdTable::new(IdPool::new(Arc::new(SystemClock::new()), 0)),
        id_window_start: None,
        skipped: Default::default(),
        marks: Default::default(),
    };
    let context = Context {
        me: NodeId(0),
        mode,
        waiters: Arc::new(Waiters::new(Handle::current(), Arc::default())),
        counts: Arc::default(),
        replication: Arc::default(),
        grown: None,
        closed: Arc::default(),
        follows_others: false,
    };
    let cache = Cache {
        tail: TailCache::new(Arc::default()),
        partial: PartialBatchCache::new(Arc::default()),
    };
    Replica::new(id, held, cache, context)
}

#[tokio::test]
async fn a_resignation_ends_with_its_leader_epoch() {
    // Columns: the leader and its epoch at the resignation, the epoch in which node 0 leads later, whether it serves.
    let cases = [((0, 1), 1, false), ((0, 1), 3, true), ((1, 2), 3, true)];
    for ((leader, epoch), later_epoch, serves) in cases {
        let id = PartitionId {
            topic: TopicId::from_bytes([1; 16]),
            index: PartitionIndex(0),
        };
        let replica = replica(id, Mode::Leader, Offset::ZERO);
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
