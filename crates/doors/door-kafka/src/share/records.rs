//! Builds the batches of a `ShareFetch` response from leased records.
//!
//! The stored batches are not sent, because one job would cost the transfer of its whole batch.

use broker::LeasedRecord;
use bytes::{BufMut as _, Bytes};
use kafka_protocol::messages::share_fetch_response::AcquiredRecords;
use model::{LeaderEpoch, Offset, Timestamp};
use wire::BatchBuilder;

/// The size of a batch's base offset and length, which the leader epoch follows.
const LEADER_EPOCH_AT: usize = 12;
/// The approximate size of a record's lengths and deltas.
const RECORD_OVERHEAD_BYTES: usize = 16;

/// Encodes sorted records at their offsets, as one batch for each run of offsets. Also returns their delivery counts.
///
/// Leaves out a record that exceeds a batch without compression. Its lock then expires, until it has failed.
pub(crate) fn encode(records: &[LeasedRecord]) -> (Bytes, Vec<AcquiredRecords>) {
    let size = |run: &[LeasedRecord]| {
        let sizes = run
            .iter()
            .map(|it| it.delivered.record.size() + RECORD_OVERHEAD_BYTES);
        sizes.sum::<usize>()
    };
    let (mut bytes, mut acquired) = (Vec::with_capacity(size(records)), Vec::new());
    let follows = |a: &LeasedRecord, b: &LeasedRecord| {
        a.delivered.offset.checked_add(1) == Some(b.delivered.offset)
    };
    for run in records.chunk_by(follows) {
        let mut builder = BatchBuilder::with_capacity(Timestamp::default(), size(run), usize::MAX);
        let pushed = run
            .iter()
            .take_while(|it| builder.push(&it.delivered.record).is_ok());
        pushed.for_each(|it| acquire(&mut acquired, it));
        let base = run.first().map_or(Offset::ZERO, |it| it.delivered.offset);
        if let Some(batch) = builder.build() {
            let batch = batch.placed_at(base, LeaderEpoch(0));
            let (head, rest) = batch.bytes().split_at(LEADER_EPOCH_AT);
            bytes.put_slice(head);
            bytes.put_i32(-1);
            bytes.put_slice(rest.split_at(size_of::<i32>()).1);
        }
    }
    (bytes.into(), acquired)
}

fn acquire(acquired: &mut Vec<AcquiredRecords>, record: &LeasedRecord) {
    let offset = record.delivered.offset.to_wire();
    let count = i16::try_from(record.attempt).unwrap_or(i16::MAX);
    match acquired.last_mut() {
        Some(last) if last.last_offset == offset - 1 && last.delivery_count == count => {
            last.last_offset = offset;
        }
        _ => acquired.push(
            AcquiredRecords::default()
                .with_first_offset(offset)
                .with_last_offset(offset)
                .with_delivery_count(count),
        ),
    }
}
