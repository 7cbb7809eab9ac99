//! Repairs damaged records from another replica.
//!
//! A read that hits damage waits for the repair, and then continues normally. Damage is reported only if no replica has
//! the records.

mod compacted;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_api::FetchedPartition;
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::replica::Replica;
use broker_partitions::topic::gossiped::origin_of;
use broker_partitions::topic::lookup::read_failed;
use broker_remote::{Rejection, unexpected};
use futures_util::future::BoxFuture;
use model::limits::FETCH_BYTES_MAX;
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use seglog::ReadError;
use sorted::SortedSet;
use tokio::time::Instant;
use wire::{Batch, CompactedRange};

use super::Replication;
use crate::rpc::{Request, Response};

/// The time after a failed repair during which it is not tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

const REPAIR_BYTES: usize = 4 << 20;

impl Replication {
    pub(crate) fn repair_soon(self: &Arc<Self>, id: PartitionId, at: Offset) {
        if self.repairs.try_lock().is_ok() {
            let replication = Arc::clone(self);
            tasks::spawn(async move {
                replication.repair(id, at).await;
            });
        }
    }

    /// Repairs the damage at an offset. Returns true if the offset is readable afterwards.
    pub fn repair(&self, id: PartitionId, at: Offset) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let others = self.other_holders(id);

            // Many readers may hit the same damage. The first one repairs it for all.
            let mut repairs = self.repairs.lock().await;
            repairs.retain(|_, failed| failed.elapsed() < RETRY_INTERVAL);
            if repairs.contains_key(&(id, at)) {
                return false;
            }

            let topic = self.topics.any_by_id(id.topic);
            let topic = topic.map(|it| it.name.to_string());
            match self.repair_from(&others, id, at).await {
                Ok(None) => true,
                Ok(Some(Range { start, end })) => {
                    tracing::warn!(topic, %id, %start, %end, "repaired damaged records from another replica");
                    self.node.counts.repairs.add(1);
                    true
                }
                Err(why) => {
                    tracing::error!(topic, %id, %at, why, "damaged records cannot be put back");
                    self.node.counts.repairs_failed.add(1);
                    repairs.insert((id, at), Instant::now());
                    false
                }
            }
        })
    }

    fn other_holders(&self, id: PartitionId) -> Vec<NodeId> {
        let me = self.node.id();
        let catalog = self.node.catalog();
        let Some(topic) = self.topics.gossip_by_id(id.topic) else {
            let isr = catalog.partition(id).map(|state| state.isr.as_slice());
            let others = isr.unwrap_or_default().iter().copied();
            return others.filter(|node| *node != me).collect();
        };
        // Any node may have a replica of an origin log, so ask the most likely holders first.
        let mut nodes = self.topics.replicas_and_substitutes(&topic);
        nodes.extend(origin_of(&catalog, id.index));
        nodes.extend(self.node.other_hubs());
        let mut seen = SortedSet::from([me]);
        nodes.retain(|node| seen.insert(*node) && self.node.is_up(*node));
        nodes
    }

    /// Returns the repaired range, or `None` if the offset is no longer damaged.
    async fn repair_from(
        &self,
        others: &[NodeId],
        id: PartitionId,
        at: Offset,
    ) -> Result<Option<Range<Offset>>, String> {
        let damage = self
            .node
            .try_on_disk(move |store| match store.read(id, at, 1) {
                Err(ReadError::Damaged { .. }) => store.damage_around(id, at).map(Some),
                read => read.map(|_| None),
            });
        let Some(lost) = damage.await? else {
            return Ok(None);
        };
        if others.is_empty() {
            return Err("no other replica is available".to_owned());
        }

        let log = self.topics.replica(id).ok_or("the replica is gone")?;
        let _rewriting = log.lock_rewrites().await;
        match self.restore(others, &log, lost.clone()).await {
            Err(_) if self.node.catalog().is_compacted(id.topic) => {
                self.rewrite_damaged_part(others, Arc::clone(&log), at)
                    .await?;
            }
            restored => restored?,
        }

        // Verify the repair by reading the offset again.
        let read = self.node.on_disk(move |store| store.read(id, at, 1)).await;
        let read = read.map_err(|error| error.to_string())?;
        read.map_err(|error| format!("after they were written again: {error}"))?;
        Ok(Some(lost))
    }

    /// Overwrites a damaged range with the same batches from another replica.
    async fn restore(
        &self,
        others: &[NodeId],
        log: &Replica,
        lost: Range<Offset>,
    ) -> Result<(), String> {
        let id = log.id;
        let mut next = lost.start;
        while next < lost.end {
            let batches = self.batches_elsewhere(others, log, next..lost.end).await?;
            next = batches.last().map_or(lost.end, Batch::next_offset);
            self.node
                .try_on_disk(move |store| store.restore(id, batches))
                .await?;
        }
        Ok(())
    }

    /// Fetches the first batches of `wanted` from any of `others`.
    async fn batches_elsewhere(
        &self,
        others: &[NodeId],
        log: &Replica,
        wanted: Range<Offset>,
    ) -> Result<Vec<Batch>, String> {
        let mut why = String::new();
        for node in others {
            match self.replacements(*node, log, wanted.clone()).await {
                Ok(batches) if fill_start_of(&batches, &wanted) => return Ok(batches),
                Ok(_) => why = format!("node {node} has other records there"),
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// Fetches the first batches of `wanted` from a node.
    ///
    /// Replaces an aborted batch by a gap if `log` no longer remembers the abort, because readers would otherwise get
    /// the batch.
    async fn replacements(
        &self,
        node: NodeId,
        log: &Replica,
        wanted: Range<Offset>,
    ) -> Result<Vec<Batch>, String> {
        let request = Request::Repair {
            topic: log.id.topic,
            partition: log.id.index,
            from: wanted.start,
            to: wanted.end,
        };
        let limit = self.remote.request_timeout(node);
        let (part, aborted) = match self.remote.request(node, 0, request, limit).await {
            Ok(Response::Outcomes { part, aborted }) => (part, aborted),
            other => return Err(unexpected(node, other).to_string()),
        };

        let mut batches = part.batches.map_err(|it| it.to_string())?;
        let may_forget = log.has_transactions() && self.node.catalog().is_compacted(log.id.topic);
        for batch in &mut batches {
            let header = batch.header();
            if header.transactional_producer().is_none() || log.withholds(&header) {
                continue;
            }
            if aborted.binary_search(&header.base_offset).is_ok() {
                *batch = CompactedRange::replacing(&header);
            } else if may_forget && header.base_offset >= part.end {
                return Err(format!(
                    "node {node} did not report the outcome of a transaction there"
                ));
            }
        }

        Ok(batches)
    }

    /// Serves a repair request from the local replica, provided that the whole range is committed.
    pub(crate) async fn serve_repair(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        wanted: Range<Offset>,
        memory: &mut ResponseMemory,
    ) -> Result<Response, Rejection> {
        let found = self
            .topics
            .any_by_id(topic)
            .and_then(|topic| Some((topic.in_sync_replica(index)?, topic)));
        let (replica, topic) = found.ok_or_else(|| Rejection::not_leader(&self.node, None))?;
        if wanted.end > replica.end() {
            let why = "some of it is not known to be committed here";
            return Err(Rejection::refused(why));
        }

        memory
            .take(&self.node.budget, REPAIR_BYTES.min(FETCH_BYTES_MAX))
            .await;

        let read = self.node.on_disk(move |store| {
            let _pin = replica.pin_outcomes();
            let end = replica.stable_end();
            let read = store.read(replica.id, wanted.start, REPAIR_BYTES);
            let batches = read.map(|mut batches| {
                batches.retain(|batch| batch.header().base_offset < wanted.end);
                batches
            });

            let headers = batches.iter().flatten().map(Batch::header);
            let aborted = headers
                .filter(|it| replica.is_aborted(it))
                .map(|it| it.base_offset)
                .collect();

            let part = FetchedPartition {
                index,
                start: replica.start(),
                end,
                watermarks: None,
                batches: batches.map_err(|error| read_failed(error, &topic, &replica)),
            };
            Response::Outcomes { part, aborted }
        });
        Ok(read.await.unwrap_or_else(Response::FetchFailed))
    }
}

fn fill_start_of(batches: &[Batch], range: &Range<Offset>) -> bool {
    let first = batches.first().map(|batch| batch.header().base_offset);
    first == Some(range.start) && batches.iter().all(|it| it.header().last_offset < range.end)
}
