//! Finds single records in a local partition: the last one, the last one with a key, or the first one at a timestamp.
//!
//! All of these functions may block.

use std::ops::Range;

use broker_api::Delivered;
use broker_api::error::{FetchError, StoreFailure, TopicRef};
use bytes::Bytes;
use model::{Offset, PartitionIndex, Timestamp};
use seglog::{ReadError, Store};
use wire::{Batch, EpochStart};

use super::Topic;
use crate::log_reader::{BatchVisibility, LogReader, batch_at};
use crate::replica::Replica;

/// The bytes that one round of a search reads before it yields to other reads.
const ROUND_BYTES: usize = 32 * 1024 * 1024;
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
    let _pin = replica.pin_outcomes();
    let mut end = replica.stable_end();
    loop {
        let last = end.get().checked_sub(1).and_then(Offset::new);
        let Some(last) = last.filter(|last| *last >= replica.start()) else {
            return Ok(None);
        };

        let kept = replica.cache.tail.from(last);
        let batch = match kept.first() {
            Some(kept) => Some(kept.batch().clone()),
            None => batch_at(store, replica.id, last)
                .map_err(|error| read_failed(error, topic, replica))?,
        };
        let Some(batch) = batch else {
            return Ok(None);
        };

        if let Some(start) = EpochStart::read(&batch) {
            end = start.previous_end;
            continue;
        }
        if !replica.delivers(&batch.header()) {
            return last_before(store, topic, replica, last);
        }

        let partition = replica.id.index;
        let at = batch.header().base_offset;
        let found = last_match(&batch, partition, last..end, None)?;
        let why = "the batch ends too early".to_owned();
        return found
            .map(Some)
            .ok_or(FetchError::Undecodable { partition, at, why });
    }
}

/// Returns the last record before `before` that is visible to readers. `before` is an offset that holds no visible
/// record.
fn last_before(
    store: &dyn Store,
    topic: &Topic,
    replica: &Replica,
    mut before: Offset,
) -> Result<Option<Delivered>, FetchError> {
    loop {
        let sought = look_back(store, topic, replica, None, Offset::ZERO..before)?;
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
    offsets: Range<Offset>,
) -> Result<SearchResult, FetchError> {
    let start = replica.start().max(offsets.start);
    let before = offsets.end;
    let mut end = before.min(replica.stable_end());
    let mut records = FIRST_RECORDS;
    let mut bytes = 0;

    // A caller that has a key index ends the range just after the likely match. So try the last record of the range
    // first.
    if start < before && before <= end {
        let found = record_before(store, topic, replica, key, before)?;
        if found.is_some() {
            return Ok(SearchResult {
                found,
                before: None,
            });
        }
    }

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

        end = looked.first;
        bytes += looked.bytes;
        records = records.saturating_mul(2);
    }

    Ok(SearchResult {
        found: None,
        before: (end > start).then_some(end),
    })
}

/// Reads only one batch, and decodes only the record before `end`.
fn record_before(
    store: &dyn Store,
    topic: &Topic,
    replica: &Replica,
    key: Option<&Bytes>,
    end: Offset,
) -> Result<Option<Delivered>, FetchError> {
    let _pin = replica.pin_outcomes();
    let at = Offset::new(end.get().saturating_sub(1)).unwrap_or_default();
    let batch = batch_at(store, replica.id, at).map_err(|it| read_failed(it, topic, replica))?;
    let batch = batch.filter(|it| replica.delivers(&it.header()));
    batch.map_or(Ok(None), |it| {
        last_match(&it, replica.id.index, at..end, key)
    })
}

struct RangeSearchResult {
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
) -> Result<RangeSearchResult, FetchError> {
    let start = replica.start();
    let index = replica.id.index;
    let mut looked = RangeSearchResult {
        found: None,
        first: range.start,
        bytes: 0,
    };
    let _pin = replica.pin_outcomes();
    for batch in LogReader::new(store, replica.id, range.clone(), BatchVisibility::Stored) {
        let batch = batch.map_err(|error| read_failed(error, topic, replica))?;
        let header = batch.header();
        // If the batch marks a jump of the offsets, the search continues before the offsets that were skipped.
        let first = EpochStart::read(&batch).map_or(header.base_offset, |it| it.previous_end);
        looked.first = looked.first.min(first).max(start);
        looked.bytes += header.size;
        if replica.delivers(&header) {
            let found = last_match(&batch, index, start..range.end, key)?;
            looked.found = found.or(looked.found);
        }
    }
    Ok(looked)
}

/// Returns the last record among `offsets` that has `key`, or any key if that is `None`.
fn last_match(
    batch: &Batch,
    partition: PartitionIndex,
    offsets: Range<Offset>,
    key: Option<&Bytes>,
) -> Result<Option<Delivered>, FetchError> {
    let at = batch.header().base_offset;
    let undecodable = |why: String| FetchError::Undecodable { partition, at, why };
    let mut found = None;
    let mut records = compress::records(batch).map_err(|error| undecodable(error.to_string()))?;
    records.skip_to(offsets.start);
    let count = offsets.end.since(offsets.start.max(at));
    for item in records.take(usize::try_from(count).unwrap_or(usize::MAX)) {
        let (offset, record) = item.map_err(|error| undecodable(error.to_string()))?;
        if offsets.contains(&offset) && (key.is_none() || record.key.as_ref() == key) {
            found = Some(Delivered {
                partition,
                offset,
                record,
            });
        }
    }
    Ok(found)
}

/// Returns the offset of the first record at or after `time`, or the last stable offset if there is none.
pub fn find_time(
    store: &dyn Store,
    topic: &Topic,
    replica: &Replica,
    time: Timestamp,
) -> Result<Offset, FetchError> {
    let failed = |error| read_failed(error, topic, replica);
    let Some(base) = store.find_time(replica.id, time).map_err(failed)? else {
        // An open transaction may still commit a record with this timestamp.
        return Ok(replica.stable_end());
    };
    let base = base.max(replica.start());
    let batch = match batch_at(store, replica.id, base) {
        Ok(batch) => batch,
        // The read that follows reports the damage.
        Err(ReadError::Damaged { .. }) => return Ok(base),
        Err(error) => return Err(failed(error)),
    };
    let records = batch.as_ref().and_then(|it| compress::records(it).ok());
    let mut records = records.into_iter().flatten().map_while(Result::ok);
    let first = records.find(|(offset, record)| *offset >= base && record.timestamp >= Some(time));
    Ok(first.map_or(base, |(offset, _)| offset))
}

/// Returns the timestamp of the first retained record at or after an offset, or `None` if there is none or it cannot be
/// read.
pub fn timestamp_at(store: &dyn Store, replica: &Replica, at: Offset) -> Option<Timestamp> {
    let offsets = at.max(replica.start())..replica.end();
    let _pin = replica.pin_outcomes();
    let start = offsets.start;
    for batch in LogReader::new(store, replica.id, offsets, BatchVisibility::Published).unbuffered()
    {
        let batch = batch.ok()?;
        if replica.withholds(&batch.header()) && batch.header().base_offset < replica.stable_end() {
            continue;
        }
        let mut records = compress::records(&batch).ok()?.map_while(Result::ok);
        if let Some((_, record)) = records.find(|(offset, _)| *offset >= start) {
            return record.timestamp;
        }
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
