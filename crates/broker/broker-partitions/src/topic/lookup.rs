//! Finds single records in a local partition: the last one, the last one with a key, or the first one at a timestamp.
//!
//! All of these functions may block.

use std::ops::Range;

use broker_api::Delivered;
use broker_api::error::{FetchError, StoreFailure, TopicRef};
use bytes::Bytes;
use model::{Offset, PartitionIndex, Record, Timestamp};
use seglog::{ReadError, Store};
use wire::{Batch, EpochStart, Gap};

use super::Topic;
use crate::replica::Replica;

/// A read of this size returns exactly one batch.
const ONE_BATCH: usize = 1;
/// The bytes that one round of a search reads before it yields to other reads.
const ROUND_BYTES: usize = 32 * 1024 * 1024;
const READ_BYTES: usize = 1024 * 1024;
/// The number of records in the first step of a backward search. Each further step doubles it.
const FIRST_RECORDS: u64 = 64;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct SearchResult {
    pub found: Option<Delivered>,
    /// The offset before which to continue, if nothing was found and records remain.
    pub before: Option<Offset>,
}

pub fn last_of(
    store: &dyn Store,
    topic: &Topic,
    replica: &Replica,
) -> Result<Option<Delivered>, FetchError> {
    let mut end = replica.end();
    loop {
        let last = end.get().checked_sub(1).and_then(Offset::new);
        let Some(last) = last.filter(|last| *last >= replica.start()) else {
            return Ok(None);
        };
        let kept = replica.cache.tail.from(last);
        let batches = match kept.first() {
            Some(kept) => vec![kept.batch().clone()],
            None => store
                .read(replica.id, last, ONE_BATCH)
                .map_err(|error| read_failed(error, topic, replica))?,
        };
        let Some(batch) = batches.into_iter().next() else {
            return Ok(None);
        };
        if let Some(start) = EpochStart::read(&batch) {
            end = start.previous_end;
            continue;
        }
        if Gap::read(&batch).is_some() {
            return last_before(store, topic, replica, last);
        }
        let (partition, at) = (replica.id.index, batch.header().base_offset);
        let found = last_match(&batch, partition, |offset, _| offset == last)?;
        let why = "the batch ends too early".to_owned();
        return found
            .map(Some)
            .ok_or(FetchError::Undecodable { partition, at, why });
    }
}

/// Returns the last record before an offset whose record was compacted away.
fn last_before(
    store: &dyn Store,
    topic: &Topic,
    replica: &Replica,
    mut before: Offset,
) -> Result<Option<Delivered>, FetchError> {
    loop {
        let sought = look_back(store, topic, replica, None, before)?;
        match sought.before {
            Some(next) => before = next,
            None => return Ok(sought.found),
        }
    }
}

/// Searches backwards in doubling steps for a record with `key`, or for any record if `key` is `None`.
pub fn look_back(
    store: &dyn Store,
    topic: &Topic,
    replica: &Replica,
    key: Option<&Bytes>,
    before: Offset,
) -> Result<SearchResult, FetchError> {
    let start = replica.start();
    let (mut end, mut records, mut bytes) = (before.min(replica.end()), FIRST_RECORDS, 0);
    while end > start && bytes < ROUND_BYTES {
        let from = Offset::new(end.get().saturating_sub(records));
        let from = from.unwrap_or(start).max(start);
        let looked = look_through(store, topic, replica, key, from..end)?;
        if looked.found.is_some() {
            return Ok(SearchResult {
                found: looked.found,
                before: None,
            });
        }
        (end, bytes) = (looked.first, bytes + looked.bytes);
        records = records.saturating_mul(2);
    }
    Ok(SearchResult {
        found: None,
        before: (end > start).then_some(end),
    })
}

struct RangeSearch {
    found: Option<Delivered>,
    /// The lowest offset covered, which may precede the range because batches are read whole.
    first: Offset,
    bytes: usize,
}

fn look_through(
    store: &dyn Store,
    topic: &Topic,
    replica: &Replica,
    key: Option<&Bytes>,
    range: Range<Offset>,
) -> Result<RangeSearch, FetchError> {
    let (start, index) = (replica.start(), replica.id.index);
    let mut looked = RangeSearch {
        found: None,
        first: range.start,
        bytes: 0,
    };
    let mut next = range.start;
    while next < range.end {
        let read = store.read(replica.id, next, READ_BYTES);
        let batches = read.map_err(|error| read_failed(error, topic, replica))?;
        if batches.is_empty() {
            break;
        }
        for batch in batches {
            let header = batch.header();
            next = header.last_offset.saturating_add(1);
            if header.base_offset >= range.end {
                break;
            }
            looked.first = looked.first.min(header.base_offset).max(start);
            looked.bytes += header.size;
            if header.is_control {
                if let Some(epoch) = EpochStart::read(&batch) {
                    // Skip the unused offsets between two epochs.
                    looked.first = looked.first.min(epoch.previous_end).max(start);
                }
                continue;
            }
            let found = last_match(&batch, index, |offset, record| {
                (key.is_none() || record.key.as_ref() == key)
                    && (start..range.end).contains(&offset)
            })?;
            looked.found = found.or(looked.found);
        }
    }
    Ok(looked)
}

fn last_match(
    batch: &Batch,
    partition: PartitionIndex,
    matches: impl Fn(Offset, &Record) -> bool,
) -> Result<Option<Delivered>, FetchError> {
    let at = batch.header().base_offset;
    let undecodable = |why: String| FetchError::Undecodable { partition, at, why };
    let mut found = None;
    for item in compress::records(batch).map_err(|error| undecodable(error.to_string()))? {
        let (offset, record) = item.map_err(|error| undecodable(error.to_string()))?;
        if matches(offset, &record) {
            found = Some(Delivered {
                partition,
                offset,
                record,
            });
        }
    }
    Ok(found)
}

/// Returns the offset of the first record at or after `time`, or the end offset if there is none.
pub fn find_time(
    store: &dyn Store,
    topic: &Topic,
    replica: &Replica,
    time: Timestamp,
) -> Result<Offset, FetchError> {
    let failed = |error| read_failed(error, topic, replica);
    let Some(base) = store.find_time(replica.id, time).map_err(failed)? else {
        return Ok(replica.end());
    };
    let base = base.max(replica.start());
    let batches = match store.read(replica.id, base, ONE_BATCH) {
        Ok(batches) => batches,
        // The read that follows reports the damage.
        Err(ReadError::Damaged { .. }) => return Ok(base),
        Err(error) => return Err(failed(error)),
    };
    let records = batches
        .first()
        .and_then(|batch| compress::records(batch).ok());
    let mut records = records.into_iter().flatten().map_while(Result::ok);
    let first = records.find(|(offset, record)| *offset >= base && record.timestamp >= Some(time));
    Ok(first.map_or(base, |(offset, _)| offset))
}

/// Returns the timestamp of the first retained record at or after an offset, or `None` if there is none or it cannot be
/// read.
pub fn timestamp_at(store: &dyn Store, replica: &Replica, at: Offset) -> Option<Timestamp> {
    let mut next = at.max(replica.start());
    while next < replica.end() {
        let batch = store
            .read(replica.id, next, ONE_BATCH)
            .ok()?
            .into_iter()
            .next()?;
        let header = batch.header();
        if !header.is_control {
            let mut records = compress::records(&batch).ok()?.map_while(Result::ok);
            if let Some((_, record)) = records.find(|(offset, _)| *offset >= next) {
                return record.timestamp;
            }
        }
        next = header.last_offset.max(next).saturating_add(1);
    }
    None
}

pub fn read_failed(error: ReadError, topic: &Topic, replica: &Replica) -> FetchError {
    let partition = replica.id.index;
    match error {
        ReadError::NoPartition => FetchError::UnknownTopic(TopicRef::from(&topic.name)),
        ReadError::OutOfRange { wanted, bounds } => FetchError::OutOfRange {
            partition,
            wanted,
            start: bounds.start,
            end: bounds.end,
        },
        ReadError::Damaged { at, resume_at } => FetchError::Damaged {
            partition,
            at,
            resume_at,
        },
        ReadError::Io(why) => FetchError::Io(StoreFailure::reported(why)),
    }
}
