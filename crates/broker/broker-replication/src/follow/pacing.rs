//! Limits the rate at which a follower copies the replicas of a lost node, and stops before its disk is full.

use broker_partitions::node::rebuild::RebuildSpace;
use model::{Offset, PartitionId};
use sorted::SortedMap;
use tokio::time::sleep;

use super::{FULL_RETRY_INTERVAL, FollowerReplica};
use crate::Replication;
use crate::message::ReplicaUpdate;

impl Replication {
    /// Sleeps for as long as a response would take to transfer at the rebuild rate. Also waits while the disk has no
    /// room for a replica that is being rebuilt.
    ///
    /// Only the backlog that existed before the session is throttled, so that a partition that is written faster than
    /// that rate still catches up. `backlogs` holds the end offset of each backlog.
    pub(super) async fn pace_rebuild(
        &self,
        replicas: &[FollowerReplica],
        parts: &[ReplicaUpdate],
        backlogs: &mut SortedMap<u32, Offset>,
    ) {
        let fills_substitute = |part: &ReplicaUpdate| {
            let copy = replicas.get(part.place as usize);
            part.bytes() > 0 && copy.is_some_and(|it| self.is_substitute(it.replica.id))
        };
        while self.node.rebuild.room() == RebuildSpace::None && parts.iter().any(fills_substitute) {
            sleep(FULL_RETRY_INTERVAL).await;
        }
        let paced = parts.iter().filter(|part| {
            let end = *backlogs.entry(part.place).or_insert(part.committed);
            let copy = replicas.get(part.place as usize);
            copy.is_some_and(|it| {
                it.replica.synced_end() < end && self.is_rebuilding(it.replica.id)
            })
        });
        let bytes = paced.map(ReplicaUpdate::bytes).sum();
        if bytes > 0 {
            self.node.rebuild.pacer.charge(bytes).await;
        }
    }

    fn is_substitute(&self, id: PartitionId) -> bool {
        let catalog = self.node.catalog();
        let last = catalog.partition(id).and_then(|it| it.replicas.last());
        last == Some(&self.node.id()) && self.is_rebuilding(id)
    }
}
