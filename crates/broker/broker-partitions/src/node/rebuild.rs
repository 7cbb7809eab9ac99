//! Tracks the nodes that have been down for so long that their replicas are rebuilt elsewhere, and limits the rate of the
//! rebuild.

use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tokio::time::{Instant, sleep_until};

/// The size limit of one transfer is the rate limit, in bytes per second, divided by this number.
///
/// That keeps the rate limiter's pause after each transfer short, so other traffic does not wait long behind it.
const TRANSFERS_PER_SECOND: u64 = 4;

#[derive(Debug)]
pub struct RebuildState {
    /// The time at which this node first saw each node down. It is kept in memory only, so the wait starts over after a
    /// restart.
    down_since: Mutex<SortedMap<NodeId, Instant>>,
    lost: Mutex<Arc<SortedSet<NodeId>>>,
    /// The time at which a node was last added to `lost`.
    began: Mutex<Instant>,
    room: Mutex<RebuildSpace>,
    pub pacer: ByteRateLimiter,
}

/// The disk space that is available for rebuilding the replicas of a lost node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebuildSpace {
    Ample,
    /// Enough to finish the replicas whose rebuild has begun, but not to begin others.
    Scarce,
    None,
}

/// A rate limit in bytes per second, shared by all callers.
#[derive(Debug)]
pub struct ByteRateLimiter {
    bytes_per_second: u64,
    next: Mutex<Option<Instant>>,
}

impl RebuildState {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self {
            down_since: Mutex::default(),
            lost: Mutex::default(),
            began: Mutex::new(Instant::now()),
            room: Mutex::new(RebuildSpace::Ample),
            pacer: ByteRateLimiter::new(bytes_per_second),
        }
    }

    /// Records which nodes are down now. A node that has been down for `delay` counts as lost.
    pub fn observe(&self, down: &SortedSet<NodeId>, delay: Duration) {
        let mut since = self.down_since.lock();
        since.retain(|node, _| down.contains(node));
        let is_lost =
            |node: &NodeId| since.entry(*node).or_insert_with(Instant::now).elapsed() >= delay;
        let lost: SortedSet<NodeId> = down.iter().copied().filter(is_lost).collect();
        if !lost.is_subset(&self.lost_nodes()) {
            *self.began.lock() = Instant::now();
        }
        *self.lost.lock() = Arc::new(lost);
    }

    pub fn running_for(&self) -> Duration {
        self.began.lock().elapsed()
    }

    pub fn lost_nodes(&self) -> Arc<SortedSet<NodeId>> {
        Arc::clone(&self.lost.lock())
    }

    /// Returns the size limit of a transfer between nodes. While any node is lost, the limit is derived from the
    /// rebuild rate. Otherwise there is no limit.
    pub fn transfer_bytes_max(&self) -> usize {
        if self.lost.lock().is_empty() {
            usize::MAX
        } else {
            self.pacer.transfer_bytes()
        }
    }

    pub fn room(&self) -> RebuildSpace {
        *self.room.lock()
    }

    pub fn set_room(&self, room: RebuildSpace) {
        *self.room.lock() = room;
    }
}

impl ByteRateLimiter {
    pub fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second: bytes_per_second.max(TRANSFERS_PER_SECOND),
            next: Mutex::default(),
        }
    }

    pub fn transfer_bytes(&self) -> usize {
        usize::try_from(self.bytes_per_second / TRANSFERS_PER_SECOND).unwrap_or(usize::MAX)
    }

    /// Sleeps for the time that these bytes take at the limited rate. That time starts when the sleeps of all earlier
    /// calls have ended.
    pub async fn charge(&self, bytes: usize) {
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let until = {
            let mut next = self.next.lock();
            let now = Instant::now();
            let start = next.map_or(now, |next| next.max(now));
            *next.insert(start + time)
        };
        sleep_until(until).await;
    }
}
