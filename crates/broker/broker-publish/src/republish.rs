//! Republishes the records of an origin log to another topic.
//!
//! The batches and their producer id depend only on the log and the target. An attempt that is repeated after a failure or a
//! crash therefore sends the same batches, and the target stores them once. There are two exceptions, each with its own module:
//! the values for a compacted topic (`compacted`), and the last messages that have ids (`with_ids`).

mod compacted;
mod newest;
mod with_ids;

use std::ops::Range;
use std::sync::Arc;

use broker_api::error::PublishError;
use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::replica::ids::marker::is_marked;
use broker_partitions::topic::Topic;
use links::prelude::*;
use model::{
    Delivered, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence,
    Timestamp,
};
use seglog::Store;
use sorted::{SortedMap, SortedSet};
use wire::batch::Producer;
use wire::{Batch, BatchBuilder};

use super::PublishService;

/// The approximate size of a republished batch, unless a record is larger or the target accepts less.
const BATCH_BYTES: usize = 256 << 10;
const RECORDS_PER_READ: usize = 1_000;

/// A range of offsets of one log on this node's disk.
#[derive(Debug, Clone)]
pub struct StoredRange {
    pub store: Arc<dyn Store>,
    pub log: PartitionId,
    pub offsets: Range<Offset>,
}

impl PublishService {
    /// Republishes a range without the batches at the `skipped` offsets, and returns the number of records. `seed` must differ
    /// between different ranges of one log.
    pub async fn republish(
        &self,
        mut range: StoredRange,
        skipped: &SortedSet<Offset>,
        seed: u64,
        target: &Arc<Topic>,
    ) -> Result<u64, PublishError> {
        let catalog = self.node.catalog();
        let source = range.log.topic;
        // If a node of an earlier release has superseded the source topic, the successor cannot be read until the
        // source's records are republished. In that case, skip the steps that compare records with the target.
        let can_read = catalog.succession(source).is_none() || catalog.is_continued(source);
        let compares_values = catalog.is_compacted(target.id) && can_read;
        let mut count = if compares_values {
            self.republish_values(std::slice::from_ref(&range), target)
                .await?
        } else {
            0
        };

        let mut last_with_ids = Vec::new();
        if can_read {
            last_with_ids = self.last_with_ids(&range).await?;
        }
        let first_with_id = last_with_ids.first().map(|it| it.offset);
        let repeated = self.forgotten_repeats(&last_with_ids, target).await;

        // A different batch size, or a different set of skipped batches, changes the batch boundaries, and so needs a
        // different producer id.
        let seed = seed.wrapping_add((BATCH_BYTES - batch_bytes(target)) as u64);
        let seed = if compares_values { !seed } else { seed };
        let seed = skipped
            .iter()
            .chain(&first_with_id)
            .fold(seed, |seed, at| model::mix(seed ^ at.get()));
        let id = ProducerId::drawn(overlay::draw(range.log, seed));
        let mut batcher = self.batcher(target, id).await?;

        // At most one of `batcher` and `with_ids` holds records, which keeps them in order.
        let mut with_ids = Vec::new();
        while let Some(mut batches) = self.next_batches(&mut range).await? {
            batches.retain(|it| !skipped.contains(&it.header().base_offset));
            for batch in &batches {
                for item in compress::records(batch).map_err(PublishError::store_failed)? {
                    let (offset, record) = item.map_err(PublishError::store_failed)?;
                    if compares_values && record.key.is_some() {
                        continue;
                    }
                    if is_marked(batch) && first_with_id.is_some_and(|first| offset >= first) {
                        self.append_all_again(target, batcher.flush()).await?;
                        if !repeated.contains(&offset) {
                            with_ids.push(record);
                        }
                        continue;
                    }

                    if !with_ids.is_empty() {
                        count += self.republish_with_ids(&mut with_ids, target).await?;
                    }
                    count += 1;
                    if let Some((index, batch)) = batcher.push(offset, &record)? {
                        self.append_again(target, index, batch).await?;
                    }
                }
            }
        }

        self.append_all_again(target, batcher.flush()).await?;
        count += self.republish_with_ids(&mut with_ids, target).await?;
        Ok(count)
    }

    async fn append_all_again(
        &self,
        target: &Arc<Topic>,
        batches: Vec<(PartitionIndex, Batch)>,
    ) -> Result<(), PublishError> {
        for (index, batch) in batches {
            self.append_again(target, index, batch).await?;
        }
        Ok(())
    }

    async fn batcher(
        &self,
        target: &Arc<Topic>,
        id: ProducerId,
    ) -> Result<RepublishBatcher, PublishError> {
        let own = match target.as_gossip() {
            Some(target) => Some(self.gossip.begin_own_log(&target).await?),
            None => None,
        };
        Ok(RepublishBatcher {
            own,
            partition_count: target.partition_count().max(1),
            batch_bytes: batch_bytes(target),
            id,
            partitions: SortedMap::new(),
        })
    }

    /// Reads the next records of a range, and advances the range past them. Returns `None` once the range is empty.
    pub async fn read_next(
        &self,
        range: &mut StoredRange,
    ) -> Result<Option<Vec<Delivered>>, PublishError> {
        let partition = range.log.index;
        let start = range.offsets.start;
        let Some(batches) = self.next_batches(range).await? else {
            return Ok(None);
        };
        let mut records = Vec::new();
        for batch in batches {
            for item in compress::records(&batch).map_err(PublishError::store_failed)? {
                let (offset, record) = item.map_err(PublishError::store_failed)?;
                records.extend((offset >= start).then_some(Delivered {
                    partition,
                    offset,
                    record,
                }));
            }
            if records.len() >= RECORDS_PER_READ {
                // Stop early, because the records of compressed batches may take far more memory than the bytes read.
                range.offsets.start = batch.next_offset();
                break;
            }
        }
        Ok(Some(records))
    }

    async fn next_batches(
        &self,
        range: &mut StoredRange,
    ) -> Result<Option<Vec<Batch>>, PublishError> {
        if range.offsets.is_empty() {
            return Ok(None);
        }
        let StoredRange {
            store,
            log,
            offsets,
        } = range.clone();
        let read = self.node.try_on_disk(move |_| {
            let mut reader =
                LogReader::new(&*store, log, offsets, BatchVisibility::Published).limit_reads(1);
            let batches: Result<Vec<Batch>, _> = reader.by_ref().collect();
            batches.map(|batches| (batches, reader.position()))
        });
        let (batches, next) = read.await.map_err(PublishError::store_failed)?;
        range.offsets.start = next;
        Ok(Some(batches))
    }

    /// Returns a range of a log in this node's own store.
    pub fn stored_range(&self, log: PartitionId, offsets: Range<Offset>) -> StoredRange {
        let store = Arc::clone(&self.node.store);
        StoredRange {
            store,
            log,
            offsets,
        }
    }
}

struct RepublishBatcher {
    /// This node's origin log, if the target is a gossip topic.
    own: Option<PartitionIndex>,
    partition_count: u32,
    batch_bytes: usize,
    id: ProducerId,
    /// The next sequence number and the open batch of each partition.
    partitions: SortedMap<PartitionIndex, (Sequence, BatchBuilder)>,
}

impl RepublishBatcher {
    /// Adds a record, and returns the batch of its partition if that is full.
    fn push(
        &mut self,
        offset: Offset,
        record: &Record,
    ) -> Result<Option<(PartitionIndex, Batch)>, PublishError> {
        let count = self.partition_count;
        let index = match (self.own, &record.key) {
            (Some(own), _) => own,
            (None, Some(key)) => wire::partition_for_key(key, count),
            (None, None) => PartitionIndex((offset.get() % u64::from(count)) as u32),
        };
        let id = self.id;
        let new = || BatchBuilder::new(Timestamp::default());
        let (next, builder) = self
            .partitions
            .entry(index)
            .or_insert_with(|| (Sequence::ZERO, new()));
        let is_full =
            builder.record_count() > 0 && builder.size() + record.size() > self.batch_bytes;
        let full = is_full.then(|| std::mem::replace(builder, new()));
        let full = full.and_then(|full| numbered(id, next, full));
        builder.push(record)?;
        Ok(full.map(|batch| (index, batch)))
    }

    /// Returns the open batches.
    fn flush(&mut self) -> Vec<(PartitionIndex, Batch)> {
        let mut batches = Vec::new();
        for (index, (next, builder)) in &mut self.partitions {
            let open = std::mem::replace(builder, BatchBuilder::new(Timestamp::default()));
            batches.extend(numbered(self.id, next, open).map(|batch| (*index, batch)));
        }
        batches
    }
}

fn batch_bytes(target: &Topic) -> usize {
    BATCH_BYTES.min(target.max_message_bytes() / 2)
}

fn numbered(id: ProducerId, next: &mut Sequence, builder: BatchBuilder) -> Option<Batch> {
    let batch = builder.build()?;
    let producer = Producer {
        id,
        epoch: ProducerEpoch(0),
        base_sequence: *next,
    };
    *next = next.wrapping_add(batch.header().record_count);
    Some(batch.produced_by(producer))
}
