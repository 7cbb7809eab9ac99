//! Builds the batches of a publish, and finds each record's receipt in their outcomes.

use broker_api::error::PublishError;
use broker_api::{Publish, Receipt, id_of};
use broker_partitions::replica::AppendOutcome;
use broker_partitions::replica::ids::marker::mark;
use model::limits::BATCH_RECORDS_MAX;
use model::{PartitionIndex, Record, Timestamp};
use sorted::{Order as _, SortedMap};
use wire::{Batch, BatchBuilder, BatchError};

use super::check::CheckedPublish;

pub(super) type PartitionBatch = (PartitionIndex, Batch);

pub(super) struct RecordPosition {
    pub(super) batch: usize,
    index: u32,
    pub(super) timestamp: Timestamp,
}

impl RecordPosition {
    /// Returns the position of a publish's only record, given the record's index in its batch.
    pub(super) const fn only(index: u32, timestamp: Timestamp) -> Self {
        Self {
            batch: 0,
            index,
            timestamp,
        }
    }

    pub(super) fn receipt(
        &self,
        outcomes: &[AppendOutcome],
        uses_append_time: bool,
    ) -> Option<Receipt> {
        let of_batch = outcomes.get(self.batch)?.as_ref().ok()?.clone();
        Some(Receipt {
            offset: of_batch.offset.saturating_add(self.index.into()),
            timestamp: if of_batch.duplicate || uses_append_time {
                of_batch.timestamp
            } else {
                self.timestamp
            },
            ..of_batch
        })
    }
}

/// Builds all batches up front, so that nothing is written unless every record fits. `now` is the default timestamp.
pub(super) fn build(
    checked: &CheckedPublish<'_>,
    publish: &Publish,
    now: Timestamp,
) -> Result<(Vec<PartitionBatch>, Vec<RecordPosition>), PublishError> {
    let records = publish.records.iter().map(|it| (publish.partition, it));
    pack(checked, records, now, |record| id_of(record).is_some())
}

/// Packs records into batches. Each record comes with the partition that its publisher requested, if any. A record for which
/// `is_deduplicated` returns true gets a batch of its own.
pub(super) fn pack<'a>(
    checked: &CheckedPublish<'_>,
    records: impl ExactSizeIterator<Item = (Option<PartitionIndex>, &'a Record)>,
    now: Timestamp,
    is_deduplicated: impl Fn(&Record) -> bool,
) -> Result<(Vec<PartitionBatch>, Vec<RecordPosition>), PublishError> {
    let max = checked.bytes_max;
    let mut spread = checked.topic.spread();
    let mut entries = Vec::with_capacity(records.len());
    let mut open = SortedMap::new();
    let mut full = Vec::new();
    let mut alone = Vec::new();

    for (requested, record) in records {
        let partition = checked.choose(requested, record, &mut spread)?;
        let size = size_at_most(record);
        let number = open.len() + full.len() + alone.len();
        let timestamp = record.timestamp.unwrap_or(now);

        if is_deduplicated(record) {
            // Close the partition's open batch, so that later records cannot overtake this one.
            full.extend(open.remove(&partition).map(|it| (partition, it)));
            alone.push((number, partition, with_id(record, now, max)?));
            entries.push(RecordPosition {
                batch: number,
                index: 0,
                timestamp,
            });
            continue;
        }

        let new = || (number, BatchBuilder::with_capacity(now, size, max));
        let current = open.entry(partition).or_insert_with(new);
        let count = current.1.record_count() as usize;
        let is_full = count >= BATCH_RECORDS_MAX || (count > 0 && current.1.size() + size > max);
        if is_full {
            full.push((partition, std::mem::replace(current, new())));
        }

        let (batch, builder) = current;
        entries.push(RecordPosition {
            batch: *batch,
            index: builder.record_count(),
            timestamp,
        });
        builder.push(record).map_err(|error| unfit(error, max))?;
    }

    // Return the batches in the order in which they were started, because each `RecordPosition` refers to its batch by
    // its index in that order.
    let shared = full.into_iter().chain(open);
    let mut built = alone;
    built.extend(shared.filter_map(|(index, (number, it))| Some((number, index, it.build()?))));
    built.order_by_key(|(number, ..)| *number);
    let built = built.into_iter().map(|(_, index, batch)| (index, batch));
    Ok((built.collect(), entries))
}

/// Builds the batch for a record with a message id. The batch holds no other record, so that the leader can drop a duplicate by
/// dropping the whole batch.
pub(super) fn with_id(record: &Record, now: Timestamp, max: usize) -> Result<Batch, PublishError> {
    let mut builder = BatchBuilder::with_capacity(now, size_at_most(record), max).based_on_now();
    builder.push(record).map_err(|error| unfit(error, max))?;
    Ok(mark(&builder.build().ok_or(PublishError::Empty)?)?)
}

/// Converts a batch error. A record above the format's size limit gets the same error as one above the topic's limit.
pub fn unfit(error: BatchError, max: usize) -> PublishError {
    match error {
        BatchError::TooLarge { bytes } => PublishError::TooLarge { size: bytes, max },
        other => PublishError::Invalid(other),
    }
}

/// Returns an upper bound on a record's encoded size: as a varint, a length takes at most five bytes, and a timestamp
/// delta ten.
pub(super) fn size_at_most(record: &Record) -> usize {
    let headers = record.headers.len() * 10;
    record.size() + headers + 40
}
