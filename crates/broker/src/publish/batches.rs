//! Builds the batches of a publish, and finds each record's receipt in their outcomes.

use std::collections::BTreeMap;

use model::limits::BATCH_RECORDS_MAX;
use model::{PartitionIndex, Record, Timestamp};
use wire::{Batch, BatchBuilder, BatchError};

use super::check::CheckedPublish;
use crate::api::{Publish, Receipt};
use crate::error::PublishError;
use crate::replica::AppendOutcome;

pub(super) type PartitionBatch = (PartitionIndex, Batch);

pub(super) struct Entry {
    batch: usize,
    index: u32,
    timestamp: Timestamp,
}

impl Entry {
    pub(super) fn receipt(&self, outcomes: &[AppendOutcome]) -> Option<Receipt> {
        let of_batch = outcomes.get(self.batch)?.as_ref().ok()?.clone();
        Some(Receipt {
            offset: of_batch.offset.saturating_add(self.index.into()),
            timestamp: self.timestamp,
            ..of_batch
        })
    }
}

/// Builds all batches up front, so that nothing is written unless every record fits. `now` is the default timestamp.
pub(super) fn build(
    checked: &CheckedPublish<'_>,
    publish: &Publish,
    now: Timestamp,
) -> Result<(Vec<PartitionBatch>, Vec<Entry>), PublishError> {
    let (max, mut spread) = (checked.topic.max_message_bytes(), checked.topic.spread());
    let mut entries = Vec::with_capacity(publish.records.len());
    let (mut open, mut full) = (BTreeMap::new(), Vec::new());
    for record in &publish.records {
        let partition = checked.choose(publish.partition, record, &mut spread)?;
        let (size, number) = (size_at_most(record), open.len() + full.len());
        let new = || (number, BatchBuilder::with_capacity(now, size, max));
        let current = open.entry(partition).or_insert_with(new);
        let count = current.1.record_count() as usize;
        if count >= BATCH_RECORDS_MAX || count > 0 && current.1.size() + size > max {
            full.push((partition, std::mem::replace(current, new())));
        }
        let (batch, builder) = current;
        entries.push(Entry {
            batch: *batch,
            index: builder.record_count(),
            timestamp: record.timestamp.unwrap_or(now),
        });
        builder.push(record).map_err(|error| unfit(error, max))?;
    }
    full.extend(open);
    full.sort_unstable_by_key(|(_, (number, _))| *number);
    let built = full.into_iter();
    let built = built.filter_map(|(partition, (_, builder))| Some((partition, builder.build()?)));
    Ok((built.collect(), entries))
}

/// Reports a record above the format's size limit like one above the topic's limit.
fn unfit(error: BatchError, max: usize) -> PublishError {
    match error {
        BatchError::TooLarge { bytes } => PublishError::TooLarge { size: bytes, max },
        other => PublishError::Invalid(other),
    }
}

/// Returns an upper bound on a record's encoded size: a length takes at most five bytes, and a delta ten.
fn size_at_most(record: &Record) -> usize {
    let headers = record.headers.len() * 10;
    record.size() + headers + 40
}
