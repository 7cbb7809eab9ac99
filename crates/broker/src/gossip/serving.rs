//! Takes what other nodes send, and answers them.

use std::sync::Arc;

use model::limits::FETCH_BYTES_MAX;
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use overlay::spread::{Came, Input};
use wire::{Batch, BatchHeader};

use super::Gossip;
use super::sending::Head;
use crate::api::FetchedPartition;
use crate::error::{FetchError, TopicRef};
use crate::remote::{Pushed, ReservedResponse, Response};
use crate::replica::Replica;
use crate::topic::lookup::read_failed;

impl Gossip {
    /// Puts what a node has pushed on this disk, and hands it on.
    pub(crate) async fn take_pushed(&self, from: NodeId, parts: Vec<Pushed>) -> Response {
        let mut ends = Vec::with_capacity(parts.len());
        for part in parts {
            let (id, scope) = (part.log, part.scope);
            let end = match self.take_part_of(part).await {
                Ok(end) => {
                    let came = Came::Pushed(scope.into());
                    self.tell_machine(Input::Stored { log: id, end, came });
                    Some(end)
                }
                Err(why) => {
                    tracing::debug!(%from, log = %id, why, "records are not taken");
                    None
                }
            };
            ends.push(end);
        }
        Response::Taken(ends)
    }

    async fn take_part_of(&self, part: Pushed) -> Result<Offset, String> {
        let topic = self.topics.gossiped_by_id(part.log.topic);
        let topic = topic.ok_or_else(|| "there is no such topic".to_owned())?;
        let log = self.log_of(&topic, part.log.index).await;
        let log = log.map_err(|error| error.to_string())?;
        topic.observe_timestamps(&part.batches, self.node.time());
        self.take_batches(&log, part.start, part.batches).await?;
        Ok(log.synced_end())
    }

    /// Puts batches behind what is here of a log. The sender keeps it from `start` on.
    pub(super) async fn take_batches(
        &self,
        log: &Arc<Replica>,
        start: Offset,
        batches: Vec<Batch>,
    ) -> Result<(), String> {
        let mut batches = self.verified(log.id, batches).await?;
        if self.node.own_slot() != Some(log.id.index)
            && let Some(topic) = self.topics.gossiped_by_id(log.id.topic)
            && let Some(limit) = self.topics.late_limit(&topic)
        {
            // Its node publishes it to the topic that came next.
            batches.retain(|batch| batch.header().base_offset < limit);
        }
        if let Some(batch) = batches
            .iter()
            .find(|batch| batch.header().producer.is_some())
        {
            // So that a restart knows it again.
            let noted = self.topics.note_producer(log, batch).await;
            noted.map_err(|error| error.to_string())?;
        }
        let end = log.synced_end();
        let produced = batches.iter().map(Batch::header);
        let produced = produced.filter(|it| it.producer.is_some() && it.base_offset >= end);
        let produced: Vec<BatchHeader> = produced.collect();
        // Before readers see them.
        self.note_duplicates(log.id, &produced).await;
        if log.synced_end() < start {
            let begun = Arc::clone(log);
            self.node
                .try_on_disk(move |store| begun.begin_at(store, start))
                .await?;
        }
        let Some(copied) = log.take(&*self.node.store, batches) else {
            return Ok(());
        };
        let is_stored = copied.await.unwrap_or(false);
        if is_stored {
            // The other log may have got them at the same moment.
            self.note_duplicates(log.id, &produced).await;
        }
        is_stored
            .then_some(())
            .ok_or_else(|| "the store did not take it".to_owned())
    }

    /// Finds batches that another log holds too, and pairs them. Call it before and after storing a batch: whichever
    /// copy is stored later then finds the earlier one.
    pub(crate) async fn note_duplicates(&self, id: PartitionId, batches: &[BatchHeader]) {
        let Some(topic) = self.topics.gossiped_by_id(id.topic) else {
            return;
        };
        let is_new = |batch: &&BatchHeader| {
            !topic
                .gossip
                .duplicates
                .has_duplicate((id.index, batch.base_offset))
        };
        let there = batches.iter().filter(is_new);
        let there = there.filter_map(|it| Some((topic.gossip.duplicates.note(id.index, it)?, *it)));
        let there: Vec<(PartitionIndex, BatchHeader)> = there.collect();
        if there.is_empty() {
            return;
        }
        let found = self.node.on_disk(move |store| {
            for (other, batch) in there {
                topic
                    .gossip
                    .duplicates
                    .find_and_pair(store, id, other, &batch);
            }
        });
        // Without an answer readers may see them twice.
        let _ = found.await;
    }

    pub(crate) fn hear_heads(
        &self,
        from: NodeId,
        topic: TopicId,
        heads: &[Head],
        is_all: bool,
    ) -> Response {
        let known = self.topics.gossiped_by_id(topic);
        let ahead = known.map(|topic| {
            for (index, end) in heads {
                topic
                    .partition(*index)
                    .into_iter()
                    .for_each(|partition| partition.observe_end(*end));
            }
            self.compare_heads(from.into(), &topic, heads, is_all)
        });
        Response::Ahead(ahead.unwrap_or_default())
    }

    /// What this node has of a log from an offset on.
    pub(crate) async fn answer_pull(
        &self,
        to: NodeId,
        id: PartitionId,
        from: Offset,
        max_bytes: u32,
    ) -> ReservedResponse {
        let topic = self.topics.any_by_id(id.topic);
        let log = topic.as_ref().and_then(|topic| topic.replica(id.index));
        let (Some(topic), Some(log)) = (topic, log) else {
            return Response::FetchFailed(FetchError::UnknownTopic(TopicRef::Partition(Box::new(
                id,
            ))))
            .into();
        };
        let max_bytes = (max_bytes as usize).min(FETCH_BYTES_MAX);
        let mut answered = ReservedResponse::to(to);
        answered.memory.take(&self.node.budget, max_bytes).await;
        let (start, end) = (log.start(), log.synced_end());
        let read = self.node.on_disk(move |store| {
            let from = from.max(start).min(end);
            let read = store.read(id, from, max_bytes);
            read.map_err(|error| read_failed(error, &topic, &log))
        });
        let part = FetchedPartition {
            index: id.index,
            start,
            end,
            batches: read.await.and_then(|read| read),
        };
        answered.response = Response::Fetched(vec![part]);
        answered
    }
}
