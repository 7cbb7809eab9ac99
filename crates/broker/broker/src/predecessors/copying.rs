//! Copies the leader-mode predecessors of a gossip topic to each node that stores the topic, so that the node can serve
//! the whole topic by itself.
//!
//! A closed partition never grows, so the node pulls it once from its leader. The resulting *copy* differs from a
//! replica: it is not in the catalog, and does not count towards any acknowledgement. Like a replica of an origin log,
//! it expires and is compacted on its own. Predecessors in gossip mode arrive through gossip.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::TopicError;
use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use catalog::SuccessorLink;
use futures_util::{StreamExt as _, stream};
use links::prelude::*;
use model::{NodeId, PartitionId, PartitionIndex};
use tasks::ConcurrentStreamExt as _;
use tokio::time::sleep;

use crate::services::Services;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const CONCURRENT_PULLS_MAX: usize = 4;

/// A copy that has not reached its partition's final offset.
struct PartialCopy {
    log: Arc<Replica>,
    leader: NodeId,
}

impl Services {
    pub(crate) async fn copy_predecessors(self: Arc<Self>) {
        let mut changes = self.gossip.members_changed.watcher();
        loop {
            changes.mark_seen();
            let (partial, is_settled) = self.plan_copies().await;
            if is_settled && partial.is_empty() {
                changes.changed().await;
            } else if !self.pull_once(partial).await {
                changes.unless_changed(sleep(RETRY_INTERVAL)).await;
            }
        }
    }

    /// Creates and drops copies. Returns the incomplete copies to keep pulling, and a flag that is false if a step must
    /// be retried.
    async fn plan_copies(&self) -> (Vec<PartialCopy>, bool) {
        let mut partial = Vec::new();
        let mut is_settled = true;
        let catalog = self.node.catalog();
        for (id, succession) in catalog.successions() {
            let link = self.topics.by_id(id);
            let Some(link) =
                link.filter(|it| it.needs_leaders() && catalog.restoring(id).is_none())
            else {
                continue;
            };
            if self.node.registration.check().is_err() {
                // Until this node is registered, its catalog may be stale, so try again later.
                is_settled = false;
            } else if self.gossip.stores_topic_of(&link) {
                is_settled &= self.begin_copies(&link, succession).await;
                partial.extend(self.partial_copies(&link, succession).await);
            } else if self.gossip.may_release_topic_of(&link) {
                self.drop_copies(&link).await;
            }
        }
        (partial, is_settled)
    }

    /// Creates an empty copy of each closed partition whose leader has committed everything, including the markers that
    /// end its transactions. Returns false if a leader must be asked again.
    async fn begin_copies(&self, link: &Arc<Topic>, succession: &SuccessorLink) -> bool {
        let mut missing = succession.ends.clone();
        missing.retain(|(index, _)| {
            link.replica(*index).is_none() && self.foreign_leader(link, *index).is_some()
        });
        if missing.is_empty() {
            return true;
        }
        let logs = self.read.exact_extents(link, missing.clone()).await;
        let committed = missing.iter().filter(|(index, end)| {
            let log = logs.get(index).and_then(|it| it.as_ref().ok());
            log.is_some_and(|it| it.held_from().is_none() && it.extent.end >= *end)
        });
        let committed = Vec::from_iter(committed.map(|(index, _)| *index));
        if let Err(error) = self.open_copies(link, &committed).await {
            tracing::debug!(topic = %link.name, %error, "could not copy earlier records; retrying");
        }
        missing.iter().all(|(it, _)| link.replica(*it).is_some())
    }

    async fn open_copies(
        &self,
        link: &Arc<Topic>,
        due: &[PartitionIndex],
    ) -> Result<(), TopicError> {
        // First drop the replicas that were moved away from this node, because they may have batches that were never
        // committed.
        self.topics.drop_moved().await;
        let mut inventory = self.topics.applied.inventory.lock().await;
        let held = inventory.rows.get(&link.id).map(|it| &it.held);
        let new = due
            .iter()
            .filter(|it| held.is_none_or(|held| !held.contains(it)));
        let new = Vec::from_iter(new.copied());
        if new.is_empty() || link.is_deleted() || self.node.is_closed() {
            return Ok(());
        }
        let ids = Vec::from_iter(new.iter().map(|it| link.partition_id(*it)));
        let saved = ids.clone();
        self.node
            .metadata
            .run(move |db| db.add_copies(&saved))
            .await?;
        inventory.copies.extend(ids);
        let agreed = link.agreed();
        self.topics
            .open_replicas(link, &agreed, &new, &mut inventory, None)
            .await?;
        self.topics.apply_offsets(link);
        Ok(())
    }

    async fn partial_copies(&self, link: &Topic, succession: &SuccessorLink) -> Vec<PartialCopy> {
        let inventory = self.topics.applied.inventory.lock().await;
        let copies = succession.ends.iter().filter_map(|&(index, end)| {
            let log = link.replica(index).filter(|it| it.end() < end)?;
            let leader = self.foreign_leader(link, index)?;
            let is_copy = inventory.copies.contains(&log.id);
            is_copy.then_some(PartialCopy { log, leader })
        });
        copies.collect()
    }

    /// Returns the live leader of a partition that is not assigned to this node.
    fn foreign_leader(&self, link: &Topic, index: PartitionIndex) -> Option<NodeId> {
        let state = link.partition(index)?.agreed();
        let is_foreign = !state.is_held_by(self.node.id());
        state.leader.filter(|it| is_foreign && self.node.is_up(*it))
    }

    /// Runs one transfer for each copy, so that a large copy does not delay the others. Returns true if any copy has
    /// grown.
    async fn pull_once(&self, copies: Vec<PartialCopy>) -> bool {
        let pull = async |PartialCopy { log, leader }| {
            let before = log.end();
            if let Err(why) = self.gossip.pull(leader, &log).await {
                tracing::debug!(log = %log.id, why, "could not copy earlier records; retrying");
            }
            log.commit_copied();
            log.end() > before
        };
        let pulls = stream::iter(copies)
            .map(pull)
            .run_unordered(CONCURRENT_PULLS_MAX);
        pulls.collect::<Vec<bool>>().await.contains(&true)
    }

    /// Drops the copies whose partition has a live leader on another node, from which they can be pulled again.
    async fn drop_copies(&self, link: &Topic) {
        let mut inventory = self.topics.applied.inventory.lock().await;
        let is_spare = |id: &PartitionId| {
            inventory.copies.contains(id) && self.foreign_leader(link, id.index).is_some()
        };
        let spare = Arc::<[_]>::from_iter(link.replicas().map(|it| it.id).filter(is_spare));
        if spare.is_empty() || self.node.is_closed() {
            return;
        }
        for id in spare.iter() {
            inventory.copies.remove(id);
        }
        if let Some(row) = inventory.rows.get_mut(&link.id) {
            self.topics.drop_replicas(link, row, spare).await;
        }
    }
}
