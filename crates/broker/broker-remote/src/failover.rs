//! Ends calls to a failed node early.
//!
//! A paused or isolated node does not close its connections, so a call to it would wait for the full timeout. A call to
//! a leader or coordinator therefore ends as soon as another node takes over that role. A call that only one particular
//! node can answer ends once that node is suspected and does not answer a ping. A call to a leader that has not been
//! replaced continues, because the leader may only be slow.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::Outage;
use broker_partitions::revision::RevisionCounter;
use catalog::Catalog;
use model::{NodeId, PartitionId, TopicId};
use parking_lot::Mutex;
use sorted::SortedSet;
use tokio::time::{sleep, timeout};

use super::{Destination, ErasedRequest, PartitionEpoch, RpcClient, RpcError};

/// The interval at which membership is polled, because it sends no notifications.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time that a replaced leader still has to respond. A leader that shuts down cleanly responds within it.
const GRACE: Duration = Duration::from_millis(100);
const PING_TIMEOUT: Duration = Duration::from_millis(500);
/// Extra round trips allowed for a ping, which may need a new connection.
const ROUND_TRIPS: u32 = 4;

/// The nodes that are fenced, or down according to membership. Calls watch this set and not the catalog, so that a
/// change of topics does not wake every long poll.
#[derive(Debug, Default)]
pub(super) struct UnreachableNodes {
    nodes: Mutex<SortedSet<NodeId>>,
    changed: RevisionCounter,
}

impl RpcClient {
    pub async fn watch_suspects(self: Arc<Self>) {
        let mut changes = self.cluster.changes();
        loop {
            let catalog = Arc::clone(&changes.borrow_and_update());
            let others = catalog.nodes().filter(|node| node.id != self.cluster.me());
            let suspects = others.filter(|node| node.fenced || self.cluster.is_down(node.id));
            self.suspects.replace(suspects.map(|it| it.id).collect());
            if let Ok(Err(_)) = timeout(CHECK_INTERVAL, changes.changed()).await {
                return;
            }
        }
    }

    /// Returns once a response from `to` is no longer worth waiting for.
    pub(super) async fn until_failed_over(
        &self,
        to: NodeId,
        request: &dyn ErasedRequest,
    ) -> RpcError {
        // Never end appends and replication fetches here, because their callers watch the leader themselves.
        if !request.is_repeatable()
            && !matches!(request.destination(), Destination::Coordinator(..))
        {
            return pending().await;
        }
        loop {
            let suspects = &self.suspects;
            suspects.changed.until(|| suspects.contains(to)).await;
            // Boxed, because few calls reach this point, but the future of every call would otherwise grow by this
            // one's size.
            if let Some(error) = Box::pin(self.check_suspect(to, request)).await {
                return error;
            }
        }
    }

    async fn check_suspect(&self, to: NodeId, request: &dyn ErasedRequest) -> Option<RpcError> {
        let round_trip = self.cluster.round_trip(to);
        let Some((topic, partitions)) = self.leaderships(request) else {
            let ping = PING_TIMEOUT + round_trip * ROUND_TRIPS;
            // Wait before pinging: if the suspected node is alive, the call usually completes first.
            sleep(CHECK_INTERVAL).await;
            let is_silent = !self.cluster.answers(to, ping).await && self.suspects.contains(to);
            return is_silent.then_some(RpcError::Unknown(Outage::Down(to)));
        };
        let mut changes = self.cluster.changes();
        let has_moved = |catalog: &Arc<Catalog>| has_moved(catalog, to, topic, &partitions);
        let moved = timeout(CHECK_INTERVAL, changes.wait_for(has_moved));
        let has_moved = moved.await.ok()?.is_ok();
        sleep(GRACE + round_trip).await;
        let why = Outage::FailedOver(to);
        has_moved.then(|| {
            if request.is_repeatable() {
                RpcError::Moved(why)
            } else {
                RpcError::Unknown(why)
            }
        })
    }

    /// Returns the partitions whose leader a request is meant for.
    fn leaderships(&self, request: &dyn ErasedRequest) -> Option<(TopicId, Vec<PartitionEpoch>)> {
        match request.destination() {
            Destination::Node => None,
            Destination::Leader(topic, partitions) => Some((topic, partitions)),
            // A fallback coordinator has a pseudo partition, which is not in the catalog and so has no leader to watch.
            Destination::Coordinator(topic, led) => {
                let catalog = self.cluster.catalog();
                let index = led.index;
                let state = catalog.partition(PartitionId { topic, index });
                state.map(|_| (topic, vec![led]))
            }
        }
    }
}

impl UnreachableNodes {
    fn contains(&self, node: NodeId) -> bool {
        self.nodes.lock().contains(&node)
    }

    fn replace(&self, suspects: SortedSet<NodeId>) {
        let mut nodes = self.nodes.lock();
        let has_grown = !suspects.is_subset(&nodes);
        *nodes = suspects;
        drop(nodes);
        if has_grown {
            self.changed.advance();
        }
    }
}

/// Returns true if a node other than `from` now leads one of the partitions, or one no longer exists.
fn has_moved(
    catalog: &Catalog,
    from: NodeId,
    topic: TopicId,
    partitions: &[PartitionEpoch],
) -> bool {
    partitions.iter().any(|&PartitionEpoch { index, .. }| {
        let state = catalog.partition(PartitionId { topic, index });
        state.is_none_or(|state| state.leader.is_some_and(|leader| leader != from))
    })
}
