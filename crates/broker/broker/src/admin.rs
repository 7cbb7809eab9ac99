//! Operations for administrators: topic descriptions, node status, cluster membership and record deletion.

mod describe;
mod empty;
mod health;
mod history;
mod list;
mod logs;
pub(crate) mod nodes;
mod progress;
mod rpc;
mod stats;
mod switch_progress;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_api::error::{FetchError, Outage, StoreFailure, TopicRef};
use broker_api::{
    ClientConnections, NodeStatus, PartitionCounts, PartitionDescription, PartitionExtent,
    ReadMode, StoreStatus,
};
use broker_gossip::Gossip;
use broker_groups::Groups;
use broker_nodes::directory::{NodeDirectory, with_node_names};
use broker_nodes::watchdog::Watchdog;
use broker_partitions::node::Node;
use broker_partitions::partition::extent;
use broker_partitions::replica::Replica;
use broker_partitions::topic::{Topic, partition_in};
use broker_publish::PublishService;
use broker_read::ReadService;
use broker_remote::RpcClient;
use broker_topics::Topics;
use links::prelude::*;
use model::{Offset, PartitionId, PartitionIndex, Timestamp, TopicName};
use seglog::StoreError;
use tokio::time::timeout;

/// Maximum wait for followers to apply a record deletion. A slower follower has left the in-sync set by then.
const DELETE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Admin {
    pub(crate) node: Arc<Node>,
    pub(crate) remote: RpcClient,
    pub(crate) directory: Arc<NodeDirectory>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) publish: Arc<PublishService>,
    pub(crate) read: Arc<ReadService>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) trimmer: Arc<crate::trimming::Trimmer>,
    pub(crate) connections: OnceLock<Box<dyn ClientConnections>>,
    pub(crate) history: history::History,
    /// The status text while this edge node uploads messages that its cluster has lost (see `former.rs`). `None` if no
    /// upload is running.
    pub(crate) former_upload: parking_lot::Mutex<Option<String>>,
    pub(crate) started: (Timestamp, model::Instant),
}

impl Admin {
    pub(crate) fn status(&self) -> NodeStatus {
        let topics = self.topics.all();
        let catalog = self.node.catalog();
        let me = self.node.id();
        let health = self.health_check();
        let storage_id = catalog.node(me).map(|node| node.storage);
        let (started, since) = self.started;
        let waits_for = self.node.registration.waits_for();
        let stranded = self.node.cluster.stranded();

        NodeStatus {
            node: me,
            cluster: catalog.cluster(),
            store: StoreStatus {
                id: storage_id
                    .unwrap_or(self.node.registration.start.0)
                    .to_string(),
                engine: self.node.store.name(),
                health: self.node.health(),
                condition: self.node.condition(),
            },
            started,
            uptime: self.node.now().since(since),
            topics: topics.len(),
            partitions: PartitionCounts {
                all: topics.iter().map(|topic| health.partitions_of(topic)).sum(),
                led: topics.iter().map(|topic| topic.led_count()).sum(),
                lacking: health.under_replicated_partitions(),
                unavailable: health.unavailable_partitions(),
            },
            groups: self.groups.count(),
            waits_for: waits_for.map(|it| with_node_names(&it)),
            stranded: stranded.or_else(|| self.former_upload.lock().clone()),
            subscriptions: self.gossip.subscribed_topics(),
            recent_reads: self.gossip.recently_read_topics(),
            unsent_messages: self.gossip.unsent_messages(),
            discarded_messages: self.node.counts.discarded.get(),
            clocks_off: self.watchdog.clocks.off(me).into_iter().collect(),
        }
    }

    pub(crate) async fn delete_records(
        &self,
        name: &TopicName,
        index: PartitionIndex,
        before: Offset,
    ) -> Result<PartitionDescription, FetchError> {
        let topic = self.read.topic_to_read(name, ReadMode::Subscribing).await?;
        let predecessors = self.topics.predecessors_of(&topic).into_iter().rev();
        let predecessors = predecessors.filter_map(|predecessor| {
            let span = self.topics.span(&predecessor, index);
            Some((predecessor, span.end().filter(|_| !span.is_empty())?))
        });
        let mut earlier: Vec<_> = predecessors.collect();
        let last = earlier.iter().position(|(_, end)| before <= *end);
        let last = last.and_then(|at| earlier.drain(at..).next());
        let last = last.map_or_else(|| Arc::clone(&topic), |(predecessor, _)| predecessor);
        let has_origin_logs =
            !last.needs_leaders() || earlier.iter().any(|(it, _)| !it.needs_leaders());
        // Start with the topic or predecessor that holds the offset, so that an offset out of range fails before
        // anything is deleted.
        let remaining = self.delete_records_of(&last, index, before).await?;
        for (predecessor, end) in earlier {
            Box::pin(self.delete_records_of(&predecessor, index, end)).await?;
        }
        if has_origin_logs && before > Offset::ZERO {
            Box::pin(self.record_origin_starts(&topic, [(index, before)].into())).await?;
        }
        if before > Offset::ZERO {
            Box::pin(self.trim_everywhere(&topic)).await;
        }
        Ok(remaining)
    }

    async fn delete_records_of(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        before: Offset,
    ) -> Result<PartitionDescription, FetchError> {
        let partition = partition_in(topic, index)?;
        let remaining = match partition.led() {
            Some(partition) => self.delete_local_records(topic, partition, before).await,
            None => {
                let topic = topic.id;
                let partition = PartitionId { topic, index };
                rpc::delete_records(&self.remote, partition, before).await
            }
        };
        Ok(PartitionDescription {
            held: Some(remaining?),
            ..partition.describe()
        })
    }

    pub(crate) async fn delete_local_records(
        &self,
        topic: &Topic,
        replica: Arc<Replica>,
        before: Offset,
    ) -> Result<PartitionExtent, FetchError> {
        self.node.registration.check()?;
        let start = replica.start();
        let end = replica.end();
        if before > end {
            return Err(FetchError::OutOfRange {
                partition: replica.id.index,
                wanted: before,
                start,
                end,
            });
        }
        // Stop at the last stable offset, so that no part of an open transaction is deleted.
        let before = before.min(replica.stable_end());
        // Snapshot the producer state first, because a restart cannot rebuild it from deleted records. Continue even if
        // that fails: a full disk may reject the snapshot, and the deletion is needed to free space.
        self.topics.save_producers().await;
        self.topics.save_ids_before(&replica, before).await;

        let unknown = TopicRef::from(&topic.name);
        let deleted = Arc::clone(&replica);
        let remaining = self.node.on_disk(move |store| {
            let bounds = store.delete_before(replica.id, before);
            let bounds = bounds.map_err(|error| match error {
                StoreError::Invalid(_) => FetchError::UnknownTopic(unknown),
                other => FetchError::Io(StoreFailure::reported(other)),
            })?;
            replica.shrunk(store, bounds.start);
            Ok::<_, FetchError>(extent(&replica))
        });
        let remaining = remaining.await??;
        self.topics.recount_hidden(&deleted).await;
        self.until_deleted(&deleted, before).await?;
        Ok(remaining)
    }

    /// Waits until all in-sync replicas have applied the deletion, so that a failover cannot bring the records back.
    async fn until_deleted(&self, replica: &Replica, before: Offset) -> Result<(), FetchError> {
        let is_deleted = || replica.is_deleted_before(before);
        let ended = replica.until(|| is_deleted() || self.node.is_closed());
        let _ = timeout(DELETE_TIMEOUT, ended).await;
        is_deleted()
            .then_some(())
            .ok_or(FetchError::Unavailable(Outage::DeletionNotReplicated))
    }
}
