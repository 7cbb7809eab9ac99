//! Redirects a client to a partition's leader once. If the client sends the request to this node again, this node
//! serves it.
//!
//! This way clients move to the leader if they can, and load balancers and port forwarding still work.

use std::collections::HashMap;

use broker::PartitionRoute;
use model::{LeaderEpoch, NodeId, PartitionIndex, TopicId};
use parking_lot::Mutex;

/// The maximum number of partitions whose redirects a connection remembers. Further partitions are served without a
/// redirect.
const PARTITIONS_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct LeaderRedirects(Mutex<HashMap<(TopicId, PartitionIndex), (NodeId, LeaderEpoch)>>);

impl LeaderRedirects {
    /// Returns true if another node leads the partition, and this connection has not been redirected in this leader
    /// epoch. In that case, records the redirect.
    pub(crate) fn is_due(
        &self,
        me: NodeId,
        partition: (TopicId, PartitionIndex),
        route: &PartitionRoute,
    ) -> bool {
        let Some(leader) = route.leader.filter(|leader| *leader != me) else {
            return false;
        };
        let mut told = self.0.lock();
        let now = (leader, route.leader_epoch);
        (told.len() < PARTITIONS_MAX || told.contains_key(&partition))
            && told.insert(partition, now) != Some(now)
    }
}
