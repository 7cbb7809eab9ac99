//! Searches an origin log for the copies of producers' batches.

use model::{Offset, PartitionId, ProducerEpoch, ProducerId};
use seglog::Store;
use sorted::SortedMap;
use wire::BatchHeader;

use super::BatchIdentity;
use crate::log_reader::{BatchVisibility, LogReader};

/// The maximum number of consecutive reads that find nothing about a batch, after which the search for it is abandoned.
const READS_MAX: usize = 16;

/// The sort key of a batch: its producer id, producer epoch and sequence number.
type BatchKey = (ProducerId, ProducerEpoch, i32);

/// Returns the batches of `wanted` that a log has, each with its offset there. May block.
///
/// The search for a batch begins at its timestamp, which its copies share, and ends at a later batch of its producer. No part of the
/// log is read twice.
pub fn find_copies(
    store: &dyn Store,
    log: PartitionId,
    wanted: Vec<BatchHeader>,
) -> Vec<(BatchHeader, Offset)> {
    let keyed = wanted.into_iter().filter_map(|it| Some((key_of(&it)?, it)));
    let mut wanted = SortedMap::from_iter(keyed);
    let mut found = Vec::new();
    let mut position = Offset::ZERO;
    let mut vain_reads = 0;

    while position < Offset::MAX
        && let Some(earliest) = wanted.values().map(|it| it.max_timestamp).min()
        && let Ok(Some(start)) = store.find_time(log, earliest)
    {
        let count = wanted.len();
        let offsets = start.max(position)..Offset::MAX;
        let mut reader =
            LogReader::new(store, log, offsets, BatchVisibility::Stored).limit_reads(1);
        for stored in reader.by_ref().filter_map(Result::ok) {
            found.extend(remove_up_to(&mut wanted, &stored.header()));
        }
        position = reader.position();

        vain_reads = if wanted.len() < count {
            0
        } else {
            vain_reads + 1
        };
        if vain_reads == READS_MAX {
            wanted.retain(|_, it| it.max_timestamp > earliest);
            vain_reads = 0;
        }
    }
    found
}

/// Removes from `wanted` the batches of the same producer up to and including the sequence number of `stored`. If one
/// of them is a copy of `stored`, returns it with the offset of `stored`.
fn remove_up_to(
    wanted: &mut SortedMap<BatchKey, BatchHeader>,
    stored: &BatchHeader,
) -> Option<(BatchHeader, Offset)> {
    let (id, epoch, sequence) = key_of(stored)?;
    let passed = wanted.range((id, epoch, 0)..=(id, epoch, sequence));
    let passed = Vec::from_iter(passed.map(|(key, _)| *key));

    let mut last = None;
    for key in passed {
        last = wanted.remove(&key);
    }
    let copy = last.filter(|it| BatchIdentity::of(it) == BatchIdentity::of(stored))?;
    Some((copy, stored.base_offset))
}

fn key_of(batch: &BatchHeader) -> Option<BatchKey> {
    let producer = batch.producer?;
    Some((
        producer.id,
        producer.epoch,
        producer.base_sequence.to_wire(),
    ))
}
