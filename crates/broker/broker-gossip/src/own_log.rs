//! Opens this node's origin log for writing, once per boot. It continues at its end if that is proven to be the highest
//! offset ever used, and jumps otherwise; see [`replica::continuity`].

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::PublishError;
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use futures_util::future::BoxFuture;
use model::{NodeId, Offset, PartitionIndex, Timestamp};
use replica::continuity::{JumpCause, OwnLogState, ReplicaComparison};
use tasks::join_all;
use tokio::time::sleep;
use tokio::time::timeout;

use crate::{Gossip, rpc};

/// Timeout for other nodes to report their end offset of this node's origin log.
const RECOVERY_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for which an edge node waits for the next records of its own log while a hub is pushing them.
const PUSH_TIMEOUT: Duration = Duration::from_secs(5);
const PUSH_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The most by which each change of a topic moves its creation time ahead of the clock.
const CREATION_LEAD_MAX: Duration = Duration::from_secs(2);

/// The result of comparing this node's origin log with its replicas.
#[derive(Debug, Clone, Copy)]
pub struct OwnLogComparison {
    /// The highest end offset on any node that answered.
    pub end: Offset,
    /// Set if offsets after `end` may have been used.
    pub jump: Option<JumpCause>,
}

impl Gossip {
    /// Opens this node's origin log for writing if necessary, and returns its index.
    pub fn begin_own_log<'a>(
        &'a self,
        topic: &'a GossipTopic,
    ) -> BoxFuture<'a, Result<PartitionIndex, PublishError>> {
        Box::pin(async move {
            if let Some(own) = topic.gossip.own() {
                return Ok(own);
            }
            if topic.is_closed() {
                return Err(PublishError::Superseded);
            }
            self.node.registration.check_not_replaced()?;
            let own = self.node.own_slot().ok_or_else(PublishError::stopping)?;
            topic.grow(own.0 + 1);
            let partition = topic.partition(own).ok_or_else(PublishError::stopping)?;
            let _append_lock = partition.lock_appends().await;
            if topic.gossip.own().is_none() {
                let log = self.open_log(topic, own).await?;
                if self.node.catalog().is_signed(topic.id) {
                    let signer = self.signer().await.map_err(PublishError::store_failed)?;
                    log.origin.signer.get_or_init(|| signer);
                }
                self.position_own_log(topic, &log).await?;
                topic.set_own(Some(own));
            }
            Ok(own)
        })
    }

    async fn position_own_log(
        &self,
        topic: &GossipTopic,
        log: &Arc<Replica>,
    ) -> Result<(), PublishError> {
        let OwnLogComparison { end, jump } = self.recover_own_log(topic, log).await;
        log.write_in_epoch(self.node.registration.continuity.epoch());
        let catalog = self.node.catalog();
        let first = catalog.first_offset(log.id);
        let is_unplaced = first.is_none() && end == Offset::ZERO;
        let jump = jump.or_else(|| is_unplaced.then_some(JumpCause::OpenPredecessor));
        let is_reused =
            end == Offset::ZERO && catalog.may_reuse_slot(self.node.id(), topic.created);
        let jump = jump.or_else(|| is_reused.then_some(JumpCause::ReusedSlot));
        // No client sees the offsets of an internal topic, so it takes no risk at all.
        if jump.is_none() && !topic.name.is_internal() {
            return self.start_at(log, first.unwrap_or_default()).await;
        }
        // The offsets derive from this time, and must be higher than those of the topic's predecessor.
        let now = self.node.time().max(topic.agreed().created);
        let jumped = log.jump(&*self.node.store, end, now)?.await;
        let to = jumped
            .unwrap_or_else(|_| Err(PublishError::stopping()))?
            .offset;
        if let Some(cause) = jump.filter(|_| !topic.name.is_internal()) {
            tracing::warn!(topic = %topic.name, partition = %log.id.index, from = %end, %to, "offsets jump, because {cause}");
        }
        Ok(())
    }

    /// Moves an empty log to the offset at which the topic's predecessors have left its partition.
    async fn start_at(&self, log: &Arc<Replica>, first: Offset) -> Result<(), PublishError> {
        if log.synced_end() < first {
            // The offsets before it must not count as messages that were deleted before they were sent.
            self.note_replicated(log.id, first);
            let log = Arc::clone(log);
            self.node
                .change_store(move |store| log.begin_at(store, first))
                .await?;
        }
        Ok(())
    }

    /// Pulls back records of this node's origin log that only other nodes have, as after a disk replacement or a
    /// restore from backup.
    pub fn recover_own_log<'a>(
        &'a self,
        topic: &'a GossipTopic,
        log: &'a Arc<Replica>,
    ) -> BoxFuture<'a, OwnLogComparison> {
        Box::pin(async move {
            let hubs = self.node.other_hubs();
            let answers = join_all(hubs.iter().map(|node| self.end_at(*node, topic, log))).await;
            let storing = self.storing_nodes(topic);
            let (mut replicas, mut furthest) = (ReplicaComparison::NoneAhead, None);
            for (node, answer) in hubs.into_iter().zip(answers) {
                match answer {
                    Some(end) => furthest = furthest.max(end.map(|end| (end, node))),
                    None if storing.contains(&node) => replicas = ReplicaComparison::SomeSilent,
                    None => {}
                }
            }
            // A drain may have given up the records before this offset.
            let known_end = topic.gossip.own_log_progress.lock().saved_end;
            if let Some((end, node)) = furthest {
                self.pull_back(log, node, end).await;
                if end > known_end {
                    replicas = ReplicaComparison::SomeAhead;
                    tracing::warn!(
                        topic = %topic.name, %node, %end, local = %log.synced_end(),
                        "another node has records of this node's origin log that were missing on the local disk"
                    );
                }
            }
            if log.synced_end() < known_end {
                replicas = ReplicaComparison::SomeAhead;
            }
            let reading = Arc::clone(log);
            let tip = self.node.try_on_disk(move |store| reading.tip(store)).await;
            let own = OwnLogState {
                created: self.earliest_write(topic),
                last_epoch: tip.ok().and_then(|it| it.epoch),
                replicas,
            };
            OwnLogComparison {
                end: furthest
                    .map_or(known_end, |(end, _)| end.max(known_end))
                    .max(log.synced_end()),
                jump: self.node.registration.continuity.check(&own).err(),
            }
        })
    }

    /// Asks a node for its end of the log, if that is beyond the local one. Returns `None` if it does not answer.
    async fn end_at(
        &self,
        node: NodeId,
        topic: &GossipTopic,
        log: &Replica,
    ) -> Option<Option<Offset>> {
        if !self.node.is_up(node) {
            return None;
        }
        let heads = vec![(log.id.index, log.synced_end())];
        let revision = topic.agreed().changed;
        let request = rpc::exchange_heads(&self.remote, node, topic.id, revision, heads, false);
        let max_wait = RECOVERY_TIMEOUT + self.node.round_trip(node) * 2;
        let mut ahead = timeout(max_wait, request).await.ok()?.ok()?.into_iter();
        Some(ahead.find_map(|(index, end)| (index == log.id.index).then_some(end)))
    }

    async fn pull_back(&self, log: &Arc<Replica>, node: NodeId, end: Offset) {
        let mut progress_at = self.node.now();
        while log.synced_end() < end {
            let before = log.synced_end();
            let pulled = self.pull(node, log).await;
            // Another node may have pushed the same batches, which may still be on their way to the disk.
            log.until(|| log.is_written()).await;
            // A hub withholds the records that it is pushing to an edge node. After a jump they could not be stored.
            let is_withheld = self.is_edge && pulled.as_ref().is_ok_and(|theirs| *theirs > before);
            if is_withheld && log.synced_end() == before {
                sleep(PUSH_CHECK_INTERVAL).await;
            }
            let now = self.node.now();
            if pulled.is_ok() && log.synced_end() != before {
                progress_at = now;
            } else if !is_withheld || now.since(progress_at) >= PUSH_TIMEOUT {
                break;
            }
        }
    }

    /// Returns a time before which no node can have written to a topic.
    fn earliest_write(&self, topic: &GossipTopic) -> Timestamp {
        // An earlier directory may have created a provisional topic with the same id.
        if self.node.provisional.contains(topic.id) {
            return Timestamp::default();
        }
        let changes = self.node.catalog().ids_of(topic.id).len() as u32 - 1;
        topic.agreed().created.before(CREATION_LEAD_MAX * changes)
    }
}
