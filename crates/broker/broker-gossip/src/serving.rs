//! Handles gossip requests from other nodes: pushes, pulls, and announcements of log end offsets ("heads").

use std::sync::Arc;

use broker_api::FetchedPartition;
use broker_api::error::{FetchError, TopicRef};
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::node::rebuild::RebuildSpace;
use broker_partitions::replica::Replica;
use broker_partitions::replica::ids::marker::is_marked;
use broker_partitions::topic::lookup::read_failed;
use broker_topics::log_extent::LogExtent;
use model::limits::FETCH_BYTES_MAX;
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use overlay::feeds;
use overlay::spread::RecordSource;
use wire::{Batch, BatchHeader};

use super::Gossip;
use crate::fragments::{BatchFragment, ReassemblyOutcome};
use crate::pairing::MessageIdLocks;
use crate::rpc::{PushedBatches, Response};

impl Gossip {
    pub(crate) async fn handle_push(&self, from: NodeId, parts: Vec<PushedBatches>) -> Response {
        let mut ends = Vec::with_capacity(parts.len());
        let is_edge_link = self.node.is_edge_link(from);
        for part in parts {
            let id = part.log;
            let scope = part.scope;
            if self.is_edge && self.parent_of(id.topic) != Some(from) {
                ends.push(None);
                continue;
            }

            self.note_push(from, id);
            let last = part.batches.last();
            let sent_end = last.map_or(part.start, |it| it.header().next_offset());
            if last.is_some() {
                self.observe_end_if_full(from, id, sent_end);
            }

            let end = match self.store_pushed_part(from, part).await {
                Ok(end) if is_edge_link => {
                    let from = from.into();
                    let log = id;
                    // Report the end of the received batches, and not that of the local log. The local log may have
                    // more records, which the sender may lack.
                    self.update_feeds(feeds::Input::Received {
                        from,
                        log,
                        end: sent_end,
                    });
                    // A parent hub spreads an edge node's records as if it had written them itself.
                    self.report_stored(id, end, RecordSource::Written);
                    Some(end)
                }
                Ok(end) => {
                    self.report_stored(id, end, RecordSource::Pushed(scope.into()));
                    Some(end)
                }
                Err(why) => {
                    tracing::debug!(%from, log = %id, why, "could not store pushed records");
                    self.leave_parent(id.topic, from);
                    None
                }
            };
            ends.push(end);
        }

        Response::EndOffsets(ends)
    }

    pub(crate) async fn handle_fragment(
        &self,
        from: NodeId,
        mut part: PushedBatches,
        fragment: BatchFragment,
    ) -> Response {
        self.note_push(from, part.log);
        let end = self.topics.replica(part.log).map(|it| it.synced_end());
        // Collect the fragment only if its batch continues the local log. Otherwise the sender only needs to learn this node's
        // end offset.
        if end.unwrap_or_default().max(part.start) == fragment.from.max(part.start) {
            let added = self
                .reassembly
                .lock()
                .add(self.node.now(), part.log, &fragment);
            match added {
                ReassemblyOutcome::Whole(batch) => part.batches = vec![batch],
                ReassemblyOutcome::UpTo(position) => return Response::NextFragment(Some(position)),
                ReassemblyOutcome::SendWhole => return Response::NextFragment(None),
            }
        }
        self.handle_push(from, vec![part]).await
    }

    async fn store_pushed_part(&self, from: NodeId, part: PushedBatches) -> Result<Offset, String> {
        let topic = self.topics.gossip_by_id(part.log.topic);
        let topic = topic.ok_or_else(|| "there is no such topic".to_owned())?;
        let log = self.open_log(&topic, part.log.index).await;
        let log = log.map_err(|error| error.to_string())?;
        self.store_batches(from, &log, part.start, part.batches)
            .await?;
        Ok(log.synced_end())
    }

    /// Appends received batches to the local replica. `start` is the log's start offset on the sender.
    pub(super) async fn store_batches(
        &self,
        from: NodeId,
        log: &Arc<Replica>,
        start: Offset,
        batches: Vec<Batch>,
    ) -> Result<(), String> {
        if !self.accepts_from(from, log.id) {
            return Err("an edge node sends only its own logs of its topics".to_owned());
        }
        if log.synced_end() < start && !self.is_edge && self.node.is_edge_link(from) {
            Box::pin(self.check_no_hub_has_next(log, start)).await?;
        }

        self.pace_rebuild(log, &batches).await?;
        let mut batches = self.verified(log, batches).await?;
        let limit = self.accept_limit(log.id);
        batches.retain(|batch| batch.header().base_offset < limit);
        let start = start.min(limit);

        if log.synced_end() < start && self.next_offset_of(log) < start {
            Box::pin(self.topics.fetch_deleted_ids(from, log, start)).await?;
        }
        let prepared = self.topics.prepare_to_replicate(log, &batches).await;
        prepared.map_err(|error| error.to_string())?;
        if batches.iter().any(is_marked) {
            let noted = self.topics.note_ids(log).await;
            noted.map_err(|error| error.to_string())?;
        }

        if let Some(topic) = self.topics.gossip_by_id(log.id.topic)
            && let Some(newest) = batches.iter().map(|it| it.header().max_timestamp).max()
        {
            let clock = &topic.gossip.clock;
            clock.observe_received(newest, self.node.time());
        }

        let sent_end = batches.last().map(Batch::next_offset);
        self.note_replicated(log.id, sent_end.unwrap_or(start));
        self.pair_and_write(log, start, batches).await
    }

    /// Pairs batches with their copies in other origin logs, and then writes them to disk.
    async fn pair_and_write(
        &self,
        log: &Arc<Replica>,
        start: Offset,
        batches: Vec<Batch>,
    ) -> Result<(), String> {
        let end = log.synced_end();
        let headers = batches.iter().map(Batch::header);
        let is_produced = |it: &BatchHeader| it.producer.is_some() && it.last_offset >= end;
        let produced: Vec<BatchHeader> = headers.filter(is_produced).collect();
        self.note_duplicates(log.id, &produced).await;
        let topic = self.topics.gossip_by_id(log.id.topic);
        let mut id_locks = match &topic {
            Some(topic) => self.pair_ids(topic, log, &batches).await,
            None => MessageIdLocks::default(),
        };

        let now = self.node.time();
        let restarts = log.restart_offset(start, &batches).is_some();
        let copied = if restarts {
            let log = Arc::clone(log);
            let metadata = self.node.metadata.clone();
            self.node
                .try_on_disk(move |store| log.restart(store, &metadata, start, batches, now))
                .await?
        } else {
            log.take(&*self.node.store, batches, now)
        };
        drop(id_locks.until_taken.take());
        let Some(copied) = copied else {
            return Ok(());
        };
        if !copied.await.unwrap_or(false) {
            return Err("the store rejected the batches".to_owned());
        }
        drop(id_locks);

        if restarts {
            // Batches are sent whole, so the first one may begin with records that the sender has deleted. Delete them
            // here too.
            let start = start.max(end).min(log.synced_end());
            let log = Arc::clone(log);
            self.node
                .try_on_disk(move |store| log.delete_before(store, start))
                .await?;
        }
        // Check again: another origin log may have stored the same batches concurrently.
        self.note_duplicates(log.id, &produced).await;
        Ok(())
    }

    /// Fails if another hub may have the records between the local end offset and `start`. An edge node may delete
    /// records after only one hub has received them. A lagging hub must get those records from that other hub, because
    /// restarting its log at `start` would also drop all its earlier records.
    async fn check_no_hub_has_next(&self, log: &Replica, start: Offset) -> Result<(), String> {
        let next = self.next_offset_of(log);
        let topic = self.topics.gossip_by_id(log.id.topic);
        let Some(topic) = topic.filter(|_| next < start) else {
            return Ok(());
        };
        let mut hubs = self.topics.assigned_replicas(&topic);
        let lost = self.node.rebuild.lost_nodes();
        hubs.retain(|it| *it != self.node.id() && !lost.contains(it));
        for hub in hubs {
            let logs = self.logs_on(hub, &topic).await;
            let has_next = |it: &LogExtent| {
                it.index == log.id.index && (it.extent.start..it.extent.end).contains(&next)
            };
            if logs.is_none_or(|it| it.iter().any(has_next)) {
                return Err(format!("node {hub} may have earlier records of this log"));
            }
        }
        Ok(())
    }

    /// Returns the first offset that a replica lacks. Offsets before the log's first offset do not count, because they
    /// belong to the topic's predecessors.
    fn next_offset_of(&self, log: &Replica) -> Offset {
        self.node.catalog().span(log.id).raise(log.synced_end())
    }

    /// Returns the offset at and after which received records of a log are dropped.
    ///
    /// In a superseded topic, records beyond the log's limit in the catalog are republished to the successor by the
    /// node that wrote them. That node accepts all records of its own log until the log's final offset is known, so
    /// that it can recover them from other nodes.
    fn accept_limit(&self, log: PartitionId) -> Offset {
        let span = self.node.catalog().span(log);
        if !span.is_final() && self.node.own_slot() == Some(log.index) {
            Offset::MAX
        } else {
            span.limit()
        }
    }

    /// Limits the rate at which this node receives old records of a topic that it stores in place of a lost node. Fails
    /// if the disk has no room to spare for them.
    async fn pace_rebuild(&self, log: &Replica, batches: &[Batch]) -> Result<(), String> {
        let topic = self.topics.gossip_by_id(log.id.topic);
        if self.node.own_slot() == Some(log.id.index)
            || !topic.is_some_and(|it| self.substitutes(&it).contains(&self.node.id()))
        {
            return Ok(());
        }
        if self.node.rebuild.room() != RebuildSpace::Ample {
            return Err("the disk has no room for the replica of a lost node".to_owned());
        }
        // Do not throttle records that were written after the rebuild began. Otherwise a substitute could never catch
        // up with a topic that grows faster than the rate limit.
        let began = self.node.time().before(self.node.rebuild.running_for());
        let is_old = |it: &&Batch| it.header().max_timestamp < began;
        let bytes = batches.iter().filter(is_old).map(|it| it.bytes().len());
        self.node.rebuild.pacer.charge(bytes.sum()).await;
        Ok(())
    }

    pub(crate) fn handle_heads(
        &self,
        from: NodeId,
        topic: TopicId,
        heads: &[(PartitionIndex, Offset)],
        is_all: bool,
    ) -> Response {
        let known = self.topics.gossip_by_id(topic);
        let ahead = known.map(|topic| {
            let is_credible = |it: &&(_, _)| self.accepts_from(from, topic.partition_id(it.0));
            for (index, end) in heads.iter().filter(is_credible) {
                self.observe_end(&topic, *index, *end, from);
                self.note_replicated(topic.partition_id(*index), *end);
            }
            if topic.is_listed() {
                let last_known = &self.topics.last_known;
                let now = self.node.time();
                last_known.update(topic.id, from, |it| it.note_heads(heads, is_all, now));
            }
            self.compare_heads(from, &topic, heads, is_all)
        });
        Response::NewerHeads(ahead.unwrap_or_default())
    }

    pub(crate) async fn handle_pull(
        &self,
        caller: NodeId,
        id: PartitionId,
        from: Offset,
        max_bytes: u32,
        memory: &mut ResponseMemory,
    ) -> Response {
        let topic = self.topics.any_by_id(id.topic);
        let log = topic.as_ref().and_then(|topic| topic.replica(id.index));
        let Some((topic, log)) = topic.zip(log) else {
            let unknown = TopicRef::Partition(Box::new(id));
            return Response::FetchFailed(FetchError::UnknownTopic(unknown));
        };

        let max_bytes = (max_bytes as usize).min(FETCH_BYTES_MAX);
        memory.take(&self.node.budget, max_bytes).await;
        let start = log.start();
        let end = log.synced_end();
        self.note_replicated(id, from.min(end));

        let is_on_its_way = !self.admit_pull(id, caller);
        let read = self.node.on_disk(move |store| {
            if is_on_its_way {
                return Ok(Vec::new());
            }
            let from = from.max(start).min(end);
            let read = store.read(id, from, max_bytes);
            read.map_err(|error| read_failed(error, &topic, &log))
        });

        let part = FetchedPartition {
            index: id.index,
            start,
            end,
            watermarks: None,
            batches: read.await.and_then(|read| read),
        };
        Response::Fetched(vec![part])
    }

    /// Returns false if the requested records are already being pushed, so that the pull would send them over a slow
    /// link a second time.
    fn admit_pull(&self, log: PartitionId, caller: NodeId) -> bool {
        if self.node.is_edge_link(caller) {
            return !self.edges.feeds.lock().is_sending(log, caller.into());
        }
        self.report_link_speed(caller);
        self.machine
            .lock()
            .admit_pull(self.node.now(), log, caller.into())
    }
}

/// Replaces the answer to a pull with a fragment, if its batch exceeds `bytes_max`.
pub(crate) fn cut_if_oversized(
    mut pulled: Response,
    from: Offset,
    position: u32,
    bytes_max: usize,
) -> Response {
    if let Response::Fetched(parts) = &mut pulled
        && let Some(part) = parts.first_mut()
        && let Ok([batch, ..]) = part.batches.as_deref()
        && batch.bytes().len() > bytes_max
    {
        let fragment = BatchFragment::of(batch, from, position, bytes_max);
        part.batches = Ok(Vec::new());
        return Response::Fragment(parts.swap_remove(0), fragment);
    }
    pulled
}
