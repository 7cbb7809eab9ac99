//! Reads the records of open messages by their positions.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{
    Delivered, Gap, GapReason, Order, Polled, Positions, ReadAllowance, ReadRequest, Start,
};
use broker_read::detached;
use model::limits::TAKE_RECORDS_MAX;
use model::{Offset, PartitionId, PartitionIndex, TopicName};
use queue::{Input, Message};
use wire::Cursor;

use super::{QueueHost, copy};

const READ_BYTES: usize = 1 << 20;

#[derive(Debug, Clone)]
pub(super) enum Lookup {
    Found(Delivered),
    /// Deleted by retention or compaction, or damaged.
    Missing,
    Unavailable,
}

impl QueueHost {
    /// Reads at a cursor, without counting the records as delivered.
    pub(super) async fn poll(
        &self,
        topic: &TopicName,
        cursor: &Cursor,
        partition: Option<PartitionIndex>,
        max_records: usize,
        wait: Duration,
    ) -> Result<Polled, FetchError> {
        let positions = Positions::Start {
            start: Start::Cursor(cursor.clone()),
            partitions: partition.map(|it| vec![it]),
        };
        // Partitions that were added in place have taken over some keys, whose older records lie in other partitions.
        let has_grown = self
            .services
            .node
            .catalog()
            .initial_partitions(cursor.topic())
            .is_some();
        let merges =
            has_grown && partition.is_none() && self.state.lock().queue.settings().key_order;
        let request = ReadRequest {
            order: if merges {
                Order::StoredTime
            } else {
                Order::Partition
            },
            max_records,
            max_bytes: ReadAllowance::new(READ_BYTES),
            is_repeated: true,
            ..ReadRequest::new(topic.clone(), positions, wait)
        };
        Box::pin(self.services.read.poll(request)).await
    }

    /// Returns the record of each message, in order. A redriven copy is returned as its original.
    pub(super) async fn look_up(&self, messages: &[Message]) -> Vec<Lookup> {
        let mut wanted = BTreeMap::<PartitionId, BTreeMap<Offset, Lookup>>::new();
        for message in messages {
            let of_partition = wanted.entry(message.partition).or_default();
            of_partition.insert(message.offset, Lookup::Unavailable);
        }
        for (partition, records) in &mut wanted {
            if let Err(error) = self.read_partition(*partition, records).await {
                tracing::debug!(queue = %self.name, %partition, %error, "a queue could not read its messages");
            }
        }
        let lookup = |it: &Message| wanted.get(&it.partition)?.get(&it.offset).cloned();
        messages
            .iter()
            .map(|it| lookup(it).unwrap_or(Lookup::Unavailable))
            .collect()
    }

    async fn read_partition(
        &self,
        id: PartitionId,
        wanted: &mut BTreeMap<Offset, Lookup>,
    ) -> Result<(), FetchError> {
        let topics = &self.services.topics;
        topics.refresh_if_unknown(id.topic).await?;
        let Some(name) = topics.by_id(id.topic).map(|it| it.name.clone()) else {
            if self.services.node.catalog().is_deleted(id.topic) {
                wanted.values_mut().for_each(|it| *it = Lookup::Missing);
                self.feed(Input::TopicDeleted(id.topic));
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
            let cursor = Cursor::new(id.topic, [(id.index, first)]);
            let mut polled = self
                .poll(&name, &cursor, Some(id.index), count, Duration::ZERO)
                .await?;
            if polled.cursor.topic() == id.topic {
                next = polled.cursor.position(id.index).unwrap_or(first);
            } else {
                // The read has left a finished predecessor, so no record of the partition is left.
                (next, polled.records, polled.gaps) = (Offset::MAX, Vec::new(), Vec::new());
            }
            if next <= first {
                break;
            }
            wanted
                .range_mut(first..next)
                .for_each(|(_, it)| *it = Lookup::Missing);
            for found in &polled.records {
                if let Some(slot) = wanted.get_mut(&found.offset) {
                    // A copy releases the read buffer, so that the next read never waits for memory that this one holds.
                    let record = detached(&found.record);
                    let found = Delivered { record, ..*found };
                    *slot = Lookup::Found(match is_copy {
                        true => copy::original(found),
                        false => found,
                    });
                }
            }
            self.on_gaps(id, polled.gaps, is_copy);
        }
        Ok(())
    }

    /// Closes all open messages that retention has deleted, instead of finding them missing one take at a time.
    fn on_gaps(&self, id: PartitionId, gaps: Vec<Gap>, is_copy: bool) {
        if gaps.is_empty() {
            return;
        }
        self.update(|state| {
            for gap in gaps.iter().filter(|it| it.reason == GapReason::Deleted) {
                self.handle(state, Input::Trimmed(id, gap.to));
            }
            state.reader.add_gaps(gaps.into_iter().filter(|_| !is_copy));
        });
    }
}
