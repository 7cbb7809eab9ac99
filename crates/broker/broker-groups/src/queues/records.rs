//! Reads the records of open messages by their positions.

use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{
    Delivered, DuplicatePolicy, PollResponse, ReadAllowance, ReadOrder, ReadPositions, ReadRequest,
    ReadStart,
};
use broker_read::{WholeBatch, detached};
use model::limits::{TAKE_BYTES_MAX, TAKE_RECORDS_MAX};
use model::{Offset, PartitionId, PartitionIndex, Record, TopicId, TopicName};
use queue::{Input, Message};
use sorted::SortedMap;
use wire::Cursor;

use super::{QueueHost, copy};

const READ_BYTES: usize = 1 << 20;
pub(crate) const LOOKUP_BYTES_MAX: usize = 32 << 20;
/// A lookup of up to this size does not wait for other lookups. The number of such lookups is bounded by the limit on
/// connections.
const SMALL_LOOKUP_BYTES: usize = 16 << 10;

#[derive(Debug, Clone)]
pub(super) enum RecordLookup {
    Found(Delivered),
    /// Deleted by retention or compaction, or damaged.
    Missing,
    Unavailable,
}

/// One read of a queue's topic.
#[derive(Debug)]
pub(super) struct QueueRead {
    /// The partitions to read, or `None` for all.
    pub(super) partitions: Option<Vec<PartitionIndex>>,
    pub(super) max_records: usize,
    /// The record count of the largest stored batch to [read whole](broker_read::ReadService::poll_with_batches).
    pub(super) batch_records_max: usize,
    pub(super) wait: Duration,
    pub(super) duplicates: DuplicatePolicy,
}

impl QueueHost {
    /// Reads at a cursor, without counting the records as delivered. Also returns the batches that it has read whole.
    pub(super) async fn poll(
        &self,
        topic: &TopicName,
        cursor: &Cursor,
        read: QueueRead,
    ) -> Result<(PollResponse, Vec<WholeBatch>), FetchError> {
        let QueueRead {
            partitions,
            max_records,
            batch_records_max,
            wait,
            duplicates,
        } = read;

        let is_partial = partitions.is_some();
        let (key_order, is_draining) = {
            let state = self.state.lock();
            let is_draining = state.reader.is_draining(self.services.node.now());
            (state.queue.settings().key_order, is_draining)
        };
        let merges = !is_partial && key_order && self.has_grown(cursor.topic());

        let start = ReadStart::Cursor(cursor.clone());
        let positions = ReadPositions::Start { start, partitions };
        let request = ReadRequest {
            order: if merges {
                ReadOrder::StoredTime
            } else {
                ReadOrder::Partition
            },
            max_records,
            max_bytes: ReadAllowance::new(READ_BYTES),
            is_repeated: true,
            duplicates,
            // With key order, a mix of partitions gives the workers more distinct keys to process.
            prefers_runs: is_draining && !key_order,
            // A read of only some partitions must not move on to the topic's successor, because the other partitions
            // may have unread records.
            stays_in_link: is_partial,
            ..ReadRequest::new(topic.clone(), positions, wait)
        };

        let read = &self.services.read;
        read.poll_with_batches(request, batch_records_max).await
    }

    /// Reads one log without waiting. Also returns the offset that the read has reached, which is `Offset::MAX` if the
    /// log is closed and has no more records.
    pub(super) async fn poll_partition(
        &self,
        name: &TopicName,
        id: PartitionId,
        from: Offset,
        count: usize,
        duplicates: DuplicatePolicy,
    ) -> Result<(PollResponse, Offset), FetchError> {
        let cursor = Cursor::new(id.topic, [(id.index, from)]);
        let read = QueueRead {
            partitions: Some(vec![id.index]),
            max_records: count,
            batch_records_max: 0,
            wait: Duration::ZERO,
            duplicates,
        };
        let (polled, _) = self.poll(name, &cursor, read).await?;

        let next = polled.cursor.position(id.index).unwrap_or(from);
        let span = self.services.node.catalog().span(id);
        let is_finished = polled.records.is_empty() && span.is_finished_at(next);
        if is_finished || polled.cursor.topic() != id.topic {
            return Ok((PollResponse::before_topic(), Offset::MAX));
        }
        Ok((polled, next))
    }

    /// Returns true if partitions were added to the topic in place. Some keys have then moved to the new partitions,
    /// while their older records remain in the old ones.
    pub(super) fn has_grown(&self, topic: TopicId) -> bool {
        let catalog = self.services.node.catalog();
        catalog.initial_partitions(topic).is_some()
    }

    /// Returns the record of each message, in order. For a message that was redriven from the failed topic, restores
    /// the original position and headers.
    pub(super) async fn look_up(&self, messages: &[Message]) -> Vec<RecordLookup> {
        let bytes: usize = messages.iter().map(|it| it.bytes as usize).sum();
        let permits = bytes
            .saturating_sub(SMALL_LOOKUP_BYTES)
            .min(LOOKUP_BYTES_MAX / 2);
        let lookups = &self.services.lookups;
        let _memory = match permits {
            0 => None,
            permits => lookups.acquire_many(permits as u32).await.ok(),
        };
        let mut wanted = SortedMap::<PartitionId, SortedMap<Offset, RecordLookup>>::new();
        for message in messages {
            let of_partition = wanted.entry(message.partition).or_default();
            of_partition.insert(message.offset, RecordLookup::Unavailable);
        }
        for (partition, records) in &mut wanted {
            if let Err(error) = self.read_partition(*partition, records).await {
                tracing::debug!(queue = %self.name, %partition, %error, "a queue could not read its messages");
            }
        }
        let lookup = |it: &Message| wanted.get(&it.partition)?.get(&it.offset).cloned();
        messages
            .iter()
            .map(|it| lookup(it).unwrap_or(RecordLookup::Unavailable))
            .collect()
    }

    /// Returns the name under which a topic is read. If the topic was deleted, closes the queue's messages from it.
    pub(super) async fn name_of(&self, topic: TopicId) -> Result<Option<TopicName>, FetchError> {
        self.services.topics.refresh_if_unknown(topic).await?;
        let name = self.services.topics.by_id(topic).map(|it| it.name.clone());
        if name.is_none() && self.services.node.catalog().is_deleted(topic) {
            self.feed(Input::TopicDeleted(topic));
        }
        Ok(name)
    }

    async fn read_partition(
        &self,
        id: PartitionId,
        wanted: &mut SortedMap<Offset, RecordLookup>,
    ) -> Result<(), FetchError> {
        let Some(name) = self.name_of(id.topic).await? else {
            if self.services.node.catalog().is_deleted(id.topic) {
                wanted
                    .values_mut()
                    .for_each(|it| *it = RecordLookup::Missing);
            }
            return Ok(());
        };

        let is_copy = self.state.lock().queue.topic() != Some(&name);
        let mut next = Offset::ZERO;
        while let Some(first) = wanted.range(next..).next().map(|(at, _)| *at) {
            let near = wanted
                .range(first..first.saturating_add(TAKE_RECORDS_MAX as u64))
                .next_back();
            let count = near.map_or(0, |(last, _)| last.since(first)) as usize + 1;
            // Include duplicates. In a gossip topic, a retried batch can be stored in several origin logs, and a
            // message stays open here even if the batch later turns out to be a duplicate of one in another log.
            let read = self.poll_partition(&name, id, first, count, DuplicatePolicy::All);
            let (polled, end) = read.await?;
            next = end;
            if next <= first {
                break;
            }

            wanted
                .range_mut(first..next)
                .for_each(|(_, it)| *it = RecordLookup::Missing);
            for found in &polled.records {
                if let Some(slot) = wanted.get_mut(&found.offset) {
                    let record = kept(&found.record);
                    let found = Delivered { record, ..*found };
                    *slot = RecordLookup::Found(if is_copy {
                        copy::original(found)
                    } else {
                        found
                    });
                }
            }
            self.on_open_gaps(id, polled.gaps, is_copy);
        }

        Ok(())
    }
}

/// Returns a record that may be kept after its read has finished. Usually this is a copy, which frees the read buffer,
/// so that the next read never waits for memory that this read holds. A record that is large enough to fill a take is
/// not copied; it stays in its buffer, which counts towards a memory budget.
pub(super) fn kept(record: &Record) -> Record {
    if record.size() > TAKE_BYTES_MAX {
        record.clone()
    } else {
        detached(record)
    }
}
