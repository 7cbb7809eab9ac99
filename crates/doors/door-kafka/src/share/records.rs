//! Builds the records of a `ShareFetch` response.
//!
//! A response contains exactly the records that it acquires. A stored batch is sent unchanged only if all its records
//! are leased. Otherwise the leased records are encoded as a new batch, so that delivering one job does not transfer
//! all the other records of its batch.

use broker::{LeasedBatch, LeasedRecord};
use bytes::Bytes;
use kafka_protocol::messages::share_fetch_response::AcquiredRecords;
use model::{LeaderEpoch, Timestamp};
use wire::BatchBuilder;

use crate::encode::put_batch;

/// The approximate size of a record's lengths and deltas.
const RECORD_OVERHEAD_BYTES: usize = 16;

/// Builds a batch for each run of records whose offsets and leases are consecutive.
///
/// A record that is too large for an uncompressed batch is left out. Its lock then expires at each delivery attempt,
/// until the record counts as failed.
pub(super) fn batches_of(records: &[LeasedRecord]) -> impl Iterator<Item = LeasedBatch> {
    let follows = |a: &LeasedRecord, b: &LeasedRecord| {
        a.delivered.offset.checked_add(1) == Some(b.delivered.offset)
            && a.delivered.partition == b.delivered.partition
            && (a.lease.after(1), a.attempt, a.duration) == (b.lease, b.attempt, b.duration)
    };
    records.chunk_by(follows).filter_map(|run| {
        let records = || run.iter().map(|it| &it.delivered.record);
        let size = records().map(|it| it.size() + RECORD_OVERHEAD_BYTES).sum();
        let mut builder = BatchBuilder::with_capacity(Timestamp::default(), size, usize::MAX);
        let _ = records().try_for_each(|it| builder.push(it));
        let first = run.first()?;
        Some(LeasedBatch {
            partition: first.delivered.partition,
            batch: (builder.build()?).placed_at(first.delivered.offset, LeaderEpoch(0)),
            lease: first.lease,
            duration: first.duration,
            attempt: first.attempt,
        })
    })
}

/// Concatenates batches that are sorted by offset. Also returns their offset ranges, each with its delivery count.
pub(crate) fn encode(batches: &[LeasedBatch]) -> (Bytes, Vec<AcquiredRecords>) {
    let size = batches.iter().map(|it| it.batch.bytes().len()).sum();
    let mut bytes = Vec::with_capacity(size);
    let mut acquired = Vec::new();
    for leased in batches {
        put_batch(&mut bytes, &leased.batch, usize::MAX);
        acquire(&mut acquired, leased);
    }
    (bytes.into(), acquired)
}

fn acquire(acquired: &mut Vec<AcquiredRecords>, leased: &LeasedBatch) {
    let header = leased.batch.header();
    let first = header.base_offset.to_wire();
    let last = header.last_offset.to_wire();
    let count = i16::try_from(leased.attempt).unwrap_or(i16::MAX);
    match acquired.last_mut() {
        Some(before) if before.last_offset == first - 1 && before.delivery_count == count => {
            before.last_offset = last;
        }
        _ => acquired.push(
            AcquiredRecords::default()
                .with_first_offset(first)
                .with_last_offset(last)
                .with_delivery_count(count),
        ),
    }
}
