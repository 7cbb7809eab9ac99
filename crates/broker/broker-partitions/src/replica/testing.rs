//! A replica without a store, for tests.

use tokio::runtime::Handle;

use super::ids::{IdPool, IdTable};
use super::partial::PartialBatchCache;
use super::tail::TailCache;
use super::*;

#[derive(Debug)]
struct StoppedClock;

impl model::Clock for StoppedClock {
    fn now(&self) -> Instant {
        Instant::ZERO
    }

    fn wall(&self) -> model::Timestamp {
        model::Timestamp::default()
    }
}

/// Returns a replica on node 0 whose log ends at `end`.
pub fn replica(id: PartitionId, mode: Mode, end: Offset) -> Replica {
    let held = RecoveredState {
        bounds: Bounds {
            start: Offset::ZERO,
            end,
        },
        bytes: 0,
        producers: None,
        ids: IdTable::new(IdPool::new(Arc::new(StoppedClock), 0)),
        id_window_start: None,
        skipped: Default::default(),
        marks: Default::default(),
    };
    let context = ReplicaContext {
        me: NodeId(0),
        mode,
        waiters: Arc::new(Waiters::new(Handle::current(), Arc::default())),
        counts: Arc::default(),
        replication: Arc::default(),
        grown: None,
        closed: Arc::default(),
        follows_others: false,
    };
    let cache = ReplicaCaches {
        tail: TailCache::new(Arc::default()),
        partial: PartialBatchCache::new(Arc::default()),
    };
    Replica::new(id, held, cache, context)
}
