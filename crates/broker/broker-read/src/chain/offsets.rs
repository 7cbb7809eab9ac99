//! Finds offsets in the partitions of a chain: their bounds, and records by timestamp.
//!
//! The time index only provides the offset at which a search starts. The index also covers control batches, duplicates and
//! uncommitted or deleted records, so the result comes from the batches that a reader would get.

use std::ops::Range;
use std::sync::Arc;

use broker_api::error::FetchError;
use broker_api::{FoundOffset, Isolation, OffsetQuery, ReadAllowance, ReadMode, ReadStart};
use broker_topics::chain::{Chain, ChainLog};
use model::{Offset, PartitionIndex, Timestamp};
use tasks::join_all;
use tokio::time::Instant;
use wire::Batch;

use super::bounds::ReadableRanges;
use super::collect::{PartitionSlot, ResponseLimits, ResponseSize};
use super::links::LinkRead;
use crate::{ReadService, rpc};

const SEARCHES_AT_ONCE_MAX: usize = 4;
/// A read of this size returns exactly one batch.
const ONE_BATCH: usize = 1;
const READ_BYTES: usize = 1024 * 1024;

type OffsetLookup = Result<Option<FoundOffset>, FetchError>;
/// A partition of a chain, or the reason why the caller cannot see the chain.
type Query = (Result<Arc<Chain>, FetchError>, PartitionIndex, OffsetQuery);

impl ReadService {
    /// Returns one result for each query; `None` if no record matches.
    pub async fn find_offsets(
        &self,
        queries: Vec<Query>,
        mode: ReadMode,
        isolation: Isolation,
    ) -> Vec<OffsetLookup> {
        // A transaction may still be open in a closed predecessor, and then the latest committed offset lies there
        // instead of in the last log.
        let may_end_early =
            isolation == Isolation::Committed && rpc::has_transactions(&self.remote);
        let queries = queries.into_iter().map(|(chain, partition, query)| {
            let mut logs = chain?.logs(partition)?;
            if query == OffsetQuery::Latest && !may_end_early {
                logs.drain(..logs.len().saturating_sub(1));
            }
            Ok((logs, query))
        });
        let queries: Vec<Result<_, FetchError>> = queries.collect();
        let logs = queries.iter().flatten().flat_map(|(logs, query)| {
            // The latest offset of a log with a final end needs no lookup, because the catalog has it.
            let is_needed = |log: &&ChainLog| {
                *query != OffsetQuery::Latest
                    || !log.span.is_final()
                    || may_end_early && log.topic.needs_leaders()
            };
            logs.iter().filter(is_needed)
        });
        let logs: Vec<&ChainLog> = logs.collect();
        let positions = logs.iter().map(|log| (*log, Offset::ZERO)).collect();
        self.subscribe_for(positions, mode).await;
        let mut bounds = ReadableRanges::new(isolation);
        self.find_bounds(logs, &mut bounds).await;

        let mut found = Vec::with_capacity(queries.len());
        for queries in queries.chunks(SEARCHES_AT_ONCE_MAX) {
            let searches = queries.iter().map(|query| self.find(query, &bounds));
            found.extend(join_all(searches).await);
        }
        found
    }

    async fn find(
        &self,
        query: &Result<(Vec<ChainLog>, OffsetQuery), FetchError>,
        bounds: &ReadableRanges,
    ) -> OffsetLookup {
        let (logs, query) = query.as_ref().map_err(Clone::clone)?;
        let bound = |offset| FoundOffset {
            offset,
            timestamp: None,
        };
        let mut found = None;
        match *query {
            OffsetQuery::Earliest => found = Some(bound(bounds.start(logs)?)),
            OffsetQuery::Latest => found = bounds.first_unfinished_end(logs)?.map(bound),
            OffsetQuery::Time(time) => {
                for log in logs {
                    found = Box::pin(self.first_at(log, bounds.of(log)?, time)).await?;
                    if found.is_some() {
                        break;
                    }
                }
            }
            OffsetQuery::MaxTimestamp => {
                for log in logs {
                    found = later(found, Box::pin(self.newest(log, bounds.of(log)?)).await?);
                }
            }
        }
        Ok(found)
    }

    /// Returns the first record in `offsets` whose timestamp is at least `time`.
    async fn first_at(
        &self,
        log: &ChainLog,
        offsets: Range<Offset>,
        time: Timestamp,
    ) -> OffsetLookup {
        let Some(from) = self.indexed(log, &offsets, time).await? else {
            return Ok(None);
        };
        let mut rest = from.max(offsets.start)..offsets.end;
        let mut bytes = ONE_BATCH;
        while !rest.is_empty() {
            let from = rest.start;
            let mut batches = self.next_batches(log, &mut rest, bytes).await?;
            batches.retain(|batch| batch.header().max_timestamp >= time);
            if !batches.is_empty() {
                let found = self.node.on_disk(move |_| {
                    let mut all = batches.iter().flat_map(|batch| records(batch, from));
                    all.find(|record| record.timestamp >= Some(time))
                });
                if let Some(found) = found.await? {
                    return Ok(Some(found));
                }
            }
            bytes = READ_BYTES;
        }
        Ok(None)
    }

    /// Returns the first record in `offsets` that has the largest timestamp.
    async fn newest(&self, log: &ChainLog, offsets: Range<Offset>) -> OffsetLookup {
        if offsets.is_empty() {
            return Ok(None);
        }
        let largest = self.largest_indexed(log, &offsets).await?;
        if let Some(found) = self.first_at(log, offsets.clone(), largest).await? {
            return Ok(Some(found));
        }
        // The largest timestamp in the index belongs to no readable record, so scan all batches.
        let mut rest = offsets;
        let mut found = None::<FoundOffset>;
        while !rest.is_empty() {
            let from = rest.start;
            let mut batches = self.next_batches(log, &mut rest, READ_BYTES).await?;
            let best = found.and_then(|it| it.timestamp);
            batches.retain(|batch| Some(batch.header().max_timestamp) > best);
            let newest = self.node.on_disk(move |_| {
                let all = batches.iter().flat_map(|batch| records(batch, from));
                all.map(Some).fold(found, later)
            });
            found = newest.await?;
        }
        Ok(found)
    }

    /// Bisects the time index for its largest timestamp. Usually the last batch has it, and one lookup confirms that.
    async fn largest_indexed(
        &self,
        log: &ChainLog,
        offsets: &Range<Offset>,
    ) -> Result<Timestamp, FetchError> {
        let last = Offset::new(offsets.end.get().saturating_sub(1)).unwrap_or_default();
        let mut rest = last..offsets.end;
        let last = self.next_batches(log, &mut rest, ONE_BATCH).await?;
        let last = last.first().map(|batch| batch.header().max_timestamp);
        let time = |millis| Timestamp::from_millis(millis).unwrap_or_default();
        let mut low = last.unwrap_or_default().as_millis();
        let mut high = i64::MAX;
        let mut probe = low.saturating_add(1);
        while low < high {
            match self.indexed(log, offsets, time(probe)).await? {
                Some(_) => low = probe,
                None => high = probe - 1,
            }
            probe = high - (high - low) / 2;
        }
        Ok(time(low))
    }

    /// Returns an offset such that all earlier records have timestamps before `time`. Returns `None` if all records in
    /// `offsets` are before `time`.
    async fn indexed(
        &self,
        log: &ChainLog,
        offsets: &Range<Offset>,
        time: Timestamp,
    ) -> Result<Option<Offset>, FetchError> {
        // Without a match, the lookup returns the end of the replica. The local replica of an origin log may end before
        // `offsets` does, so compare with that end to recognise the lack of a match.
        let end = match log.topic.replica(log.index) {
            _ if log.topic.needs_leaders() => offsets.end,
            replica => replica.map_or(Offset::ZERO, |it| it.end().min(offsets.end)),
        };
        if end <= offsets.start {
            return Ok(None);
        }
        let partitions = [log.index];
        let start = ReadStart::Time(time);
        let found = self.positions_anywhere(&log.topic, &partitions, &start);
        let found = found.await?.remove(&log.index).transpose()?;
        Ok(found.filter(|at| *at < end))
    }

    /// Reads batches at the start of `rest`, and removes their offsets from it. Skips deleted and damaged records.
    async fn next_batches(
        &self,
        log: &ChainLog,
        rest: &mut Range<Offset>,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, FetchError> {
        let size = ResponseSize::new(ResponseLimits {
            min_bytes: 0,
            max_bytes,
            reports_skips: true,
            keeps_batches: true,
        });
        let slots = vec![(
            (log.index, rest.start),
            PartitionSlot::new(max_bytes, rest.end),
        )];
        let topic = Arc::clone(&log.topic);
        let share = ReadAllowance::default();
        let mut link = LinkRead::new(
            topic,
            slots,
            &size,
            &share,
            false,
            Isolation::Uncommitted,
            Instant::now(),
        );

        Box::pin(self.read_link(&mut link)).await;
        let part = link.into_parts().pop().unwrap_or_default();

        let next = match part.error {
            None => part.next,
            Some(FetchError::OutOfRange { wanted, start, .. }) if wanted < start => start,
            Some(FetchError::Damaged { resume_at, .. }) => resume_at,
            Some(error) => return Err(error),
        };
        rest.start = if next > rest.start { next } else { rest.end };
        Ok(part.batches)
    }
}

/// Returns the offsets and timestamps of a batch's records from `from` on, as far as they can be decoded. May block.
fn records(batch: &Batch, from: Offset) -> impl Iterator<Item = FoundOffset> + use<> {
    let records = compress::records(batch).into_iter().flatten();
    let records = records.map_while(Result::ok);
    records.filter_map(move |(offset, record)| {
        let timestamp = record.timestamp;
        (offset >= from).then_some(FoundOffset { offset, timestamp })
    })
}

/// Returns the record with the larger timestamp, or `first` if they are equal.
fn later(first: Option<FoundOffset>, second: Option<FoundOffset>) -> Option<FoundOffset> {
    if second.map(|it| it.timestamp) > first.map(|it| it.timestamp) {
        second
    } else {
        first
    }
}
