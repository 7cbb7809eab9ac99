//! Resolves provisional topics once a majority answers. A provisional topic is a gossip topic that was created without
//! a majority, so the catalog does not have it yet.
//!
//! ```text
//! provisional ─► name is free ─► adopted: same id, same offsets
//!             └► name is taken ─► discarded ─► each node republishes its own log under the name ─► logs dropped
//! ```
//!
//! Republishing the logs of a discarded topic is called a *merge*. A provisional topic is also merged if the other side
//! of the network partition created and deleted a topic with the same id, because no user has asked to delete the
//! messages of the provisional topic.

mod announce;
pub mod rpc;

use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::environment::ProposeError;
use broker_api::error::{Outage, PublishError, TopicError};
use broker_partitions::metadata::provisional::{AdoptionStage, ProvisionalEntry};
use broker_partitions::node::Node;
use broker_partitions::revision::RevisionWatcher;
use broker_remote::RpcClient;
use broker_remote::version::{VERSION_OF_GOSSIP, VERSION_OF_PROVISIONAL_TOPICS};
use broker_topics::Topics;
use catalog::{Command, ProvisionalTopic, Refusal};
use model::{PartitionId, TopicId};
use sorted::SortedSet;
use tokio::time::{sleep, timeout};

use crate::PublishService;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct TopicAdopter {
    pub node: Arc<Node>,
    pub remote: RpcClient,
    pub topics: Arc<Topics>,
    pub publish: Arc<PublishService>,
}

/// State kept between rounds, to avoid repeating work and warnings.
#[derive(Default)]
struct AdoptionProgress {
    /// This node's replicas of other nodes' origin logs whose records are safe elsewhere, so that they may be dropped.
    settled: SortedSet<PartitionId>,
    warned: SortedSet<TopicId>,
}

impl TopicAdopter {
    pub async fn resolve_topics(self: Arc<Self>) {
        let mut changes = self.node.provisional.changes();
        let mut progress = AdoptionProgress::default();
        loop {
            self.until_provisional(&mut changes).await;
            self.resolve_round(&mut progress).await;
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn until_provisional(&self, changes: &mut RevisionWatcher) {
        while self.node.provisional.count() == 0 {
            changes.changed().await;
        }
    }

    async fn resolve_round(&self, progress: &mut AdoptionProgress) {
        for entry in self.node.provisional.entries() {
            if !self.node.can_propose() {
                return;
            }
            let ProvisionalTopic { id, name, .. } = &entry.topic;
            match Box::pin(self.resolve(&entry, progress)).await {
                Ok(true) => {
                    self.node.provisional.remove(*id);
                    progress.settled.retain(|log| log.topic != *id);
                }
                Err(error) if self.node.can_propose() && progress.warned.insert(*id) => {
                    tracing::warn!(
                        topic = %name, %error,
                        "cannot resolve a topic that was created without a majority; its messages are kept, and the node retries"
                    );
                }
                Ok(false) | Err(_) => {}
            }
        }
    }

    /// Advances the adoption or merge of one topic. Returns true once the topic is resolved.
    async fn resolve(
        &self,
        entry: &ProvisionalEntry,
        progress: &mut AdoptionProgress,
    ) -> Result<bool, PublishError> {
        let topic = &entry.topic;
        if !self.node.cluster.catalog().is_id_used(topic.id) {
            let late = || TopicError::Unavailable(Outage::ClusterTimeout);
            let agreed = timeout(AGREEMENT_TIMEOUT, self.propose(topic)).await;
            agreed.map_err(|_| late())??;
        }
        let agreed = self.node.cluster.catalog();
        // Wait for the reconciler to close the topic if it was discarded, so that all its batches are on disk.
        self.topics.applied.reached(agreed.revision()).await;
        if self.node.is_closed() || !agreed.is_id_used(topic.id) {
            return Ok(false);
        }
        if !agreed.is_deleted(topic.id) {
            self.topics
                .set_stage(topic.clone(), AdoptionStage::Adopted)
                .await?;
            tracing::info!(topic = %topic.name, id = %topic.id, "the cluster adopted a topic that was created without a majority");
            return Ok(true);
        }
        self.merge(entry, progress).await
    }

    /// Proposes to adopt the topic, or to discard it if its name is taken. If a concurrent change wins, the next round
    /// retries.
    async fn propose(&self, topic: &ProvisionalTopic) -> Result<(), TopicError> {
        let command = if self.node.catalog().is_deleted(topic.id) {
            self.remote
                .require_version(VERSION_OF_PROVISIONAL_TOPICS)
                .await?;
            Command::DiscardTopic { id: topic.id }
        } else {
            self.remote.require_version(VERSION_OF_GOSSIP).await?;
            self.topics.create_subscriptions_topic().await?;
            topic.adoption()
        };
        match self.node.cluster.propose(command).await {
            Ok(_) | Err(ProposeError::Refused(Refusal::TopicExists(_) | Refusal::Stale)) => Ok(()),
            Err(error) => Err(TopicError::Unavailable(error.into())),
        }
    }

    /// Republishes this node's own log, then checks its replicas of other nodes' logs. Returns true when all are done.
    async fn merge(
        &self,
        entry: &ProvisionalEntry,
        progress: &mut AdoptionProgress,
    ) -> Result<bool, PublishError> {
        let topic = &entry.topic;
        let inventory = self.topics.applied.inventory.lock().await;
        let logs = inventory.rows.get(&topic.id).map(|row| row.held_ids());
        drop(inventory);
        let is_own = |log: &PartitionId| self.node.own_slot() == Some(log.index);
        let (own, others): (Vec<_>, Vec<_>) = logs.into_iter().flatten().partition(is_own);
        if entry.stage == AdoptionStage::Open {
            for log in own {
                self.republish(topic, log).await?;
            }
            self.topics
                .set_stage(topic.clone(), AdoptionStage::Merged)
                .await?;
        }
        for log in &others {
            if !progress.settled.contains(log) && self.settle_replica(topic, *log).await? {
                progress.settled.insert(*log);
            }
        }
        Ok(others.iter().all(|log| progress.settled.contains(log)))
    }

    /// Returns true once the replica of another node's log may be dropped. Republishes the replica first if its origin
    /// node was removed or has lost its disk.
    async fn settle_replica(
        &self,
        topic: &ProvisionalTopic,
        log: PartitionId,
    ) -> Result<bool, PublishError> {
        // An edge node received this replica from a hub, so it leaves the replica's records for the hub to resolve.
        if self.node.cluster.is_edge() {
            return Ok(true);
        }
        let catalog = self.node.catalog();
        let origin = catalog.nodes().find(|node| node.slot.0 == log.index.0);
        if let Some(origin) = origin.filter(|node| !node.awaits_disk) {
            let request = rpc::announce(&self.remote, origin.id, catalog.revision(), topic);
            match request.await {
                Err(_) | Ok(Some(AdoptionStage::Open)) => return Ok(false),
                Ok(Some(AdoptionStage::Adopted | AdoptionStage::Merged)) => return Ok(true),
                Ok(None) => {}
            }
        }
        self.republish(topic, log).await?;
        Ok(true)
    }

    async fn republish(
        &self,
        topic: &ProvisionalTopic,
        log: PartitionId,
    ) -> Result<(), PublishError> {
        let bounds = self.node.try_on_disk(move |store| store.bounds(log));
        let bounds = bounds.await.map_err(PublishError::store_failed)?;
        if bounds.start == bounds.end {
            return Ok(());
        }
        let (target, _) = self
            .topics
            .find_or_create_gossip(&topic.name, Permit::Node)
            .await?;
        // Seed the producer id with the offset range. Replicas of different lengths are split into different batches,
        // and the target must not mistake those for retries of each other.
        let seed = bounds.start.get() ^ bounds.end.get().rotate_left(32);
        let range = self.publish.stored_range(log, bounds.start..bounds.end);
        let skipped = SortedSet::new();
        let republished = self.publish.republish(range, &skipped, seed, &target);
        let messages = republished.await?;
        tracing::info!(
            topic = %topic.name, messages,
            "merged messages that were accepted without a majority into the topic of the same name"
        );
        Ok(())
    }
}
