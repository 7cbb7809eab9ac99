//! Tracks the peers whose data directories this node considers stale copies.

use std::time::Duration;

use model::NodeId;
use parking_lot::Mutex;
use peer::{CallError, RejectingSide, RejectionCode};
use sorted::{SortedMap, SortedSet};
use tokio::time::Instant;

/// The time for which this node must keep rejecting a peer before [`OutdatedPeers::persistent`] lists that peer.
///
/// A process on a stale data directory exits as soon as a voter refuses it. If the peer is still running after this
/// time, the cluster has accepted it, and this node may be the outdated one.
const PERSISTENCE: Duration = Duration::from_secs(5);

/// For each peer, the times of the first and the last rejection in an unbroken series of rejections by this node.
#[derive(Debug, Default)]
pub(super) struct OutdatedPeers(Mutex<SortedMap<NodeId, (Instant, Instant)>>);

impl OutdatedPeers {
    /// Notes the outcome of a call or connection; `None` is a success.
    pub(super) fn note(&self, peer: NodeId, error: Option<&CallError>) {
        let mut peers = self.0.lock();
        match error {
            Some(CallError::Refused(it))
                if it.code == RejectionCode::OldCopy && it.by == RejectingSide::Us =>
            {
                let now = Instant::now();
                peers.entry(peer).or_insert((now, now)).1 = now;
            }
            // A call during the reconnect backoff times out, which says nothing about the peer.
            Some(CallError::TimedOut { .. }) => {}
            _ => drop(peers.remove(&peer)),
        }
    }

    pub(super) fn persistent(&self) -> SortedSet<NodeId> {
        let peers = self.0.lock();
        let persistent = peers
            .iter()
            .filter(|(_, (first, last))| *last - *first >= PERSISTENCE);
        persistent.map(|(id, _)| *id).collect()
    }
}
