//! Merges the partitions of one topic or predecessor into a page, by timestamp. Each partition has a *lane*
//! ([`PartitionBuffer`]). Only the lanes near the front of the merge order are read.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{
    BrowsePage, BrowseRequest, BrowsedRecord, Gap, GapReason, PartitionOutage, ReadStart,
};
use broker_partitions::topic::Topic;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::limits::{BROWSE_RECORDS_MAX, POLL_RECORDS_MAX};
use model::{NodeId, Offset, PartitionIndex, Timestamp};
use sorted::{SortedMap, SortedSet};
use tokio::time::{Instant, timeout};
use wire::cursor::{BrowseCursor, BrowseKind};

use super::lane::PartitionBuffer;
use super::window::{EntryContent, WindowEntry};
use crate::ReadService;

/// The limits of one request's search, after which it starts no further read.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(500);
const SEARCH_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The time limit of a page without a search. It is reached only with very large batches or slow leaders.
const PAGE_TIME_MAX: Duration = Duration::from_secs(5);
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);
const CONCURRENT_READS_MAX: usize = 16;
/// The bytes of batches that concurrent reads may hold. Topics that allow large batches get fewer reads.
const CONCURRENT_BYTES_MAX: usize = 32 * 1024 * 1024;
const FIRST_WINDOW_MAX: u64 = 16;
const FIRST_SEARCH_WINDOW: u64 = 64;

/// A response that is being built, and the work done for it.
pub(super) struct BrowsePageBuilder<'a> {
    pub(super) request: &'a BrowseRequest,
    records: Vec<BrowsedRecord>,
    gaps: Vec<Gap>,
    unavailable: SortedMap<PartitionIndex, PartitionOutage>,
    /// The leaders that failed during this request, and are not asked again.
    failed_leaders: SortedMap<NodeId, Outage>,
    scanned: u64,
    pub(super) skipped: u64,
    bytes: usize,
    bytes_read: usize,
    /// The time after which no further read starts. It is set by the first read, so that every request makes progress.
    deadline: Option<Instant>,
}

struct PartitionMerger<'a> {
    lanes: &'a mut [PartitionBuffer],
    /// The rank and the index in `lanes` of each lane that has entries or unread offsets left.
    order: SortedSet<(i64, usize)>,
    /// The memory that all queues hold.
    bytes: usize,
}

impl ReadService {
    /// Moves records from the lanes to the page until it is full, the request has done enough work, or none are left.
    pub(super) async fn merge(
        &self,
        page: &mut BrowsePageBuilder<'_>,
        topic: &Arc<Topic>,
        lanes: &mut [PartitionBuffer],
    ) -> Result<(), FetchError> {
        let mut merge = PartitionMerger::new(lanes);
        if merge.order.is_empty() || page.is_full() {
            return Ok(());
        }

        let _permit = self.node.budget.browses.acquire().await;
        let _reading = page.request.max_bytes.reading();
        let mut may_hide = page.request.cursor.kind == BrowseKind::Newest;
        while let Some(&(rank, slot)) = merge.order.first()
            && !page.is_full()
        {
            if rank != i64::MIN && std::mem::take(&mut may_hide) {
                let _ = timeout(
                    LOOKUP_TIMEOUT,
                    self.raise_hidden_lanes(topic, &mut merge, -rank),
                )
                .await;
                continue;
            }

            match merge
                .change(slot, |lane| Some((lane.index, lane.pop()?)))
                .flatten()
            {
                Some((index, (entry, records))) => page.add(index, entry, records),
                None if page.may_read() => self.read_lanes(page, topic, &mut merge).await?,
                None => break,
            }
        }

        lanes.iter_mut().for_each(PartitionBuffer::rewind);
        Ok(())
    }

    /// Finds the lanes in which a record newer than `newest` is hidden behind records with old timestamps, as happens
    /// when old records are published again. Moves those lanes to the front of the merge.
    async fn raise_hidden_lanes(
        &self,
        topic: &Arc<Topic>,
        merge: &mut PartitionMerger<'_>,
        newest: i64,
    ) -> Option<()> {
        let time =
            Timestamp::from_millis(newest.checked_add(1)?).filter(|_| merge.order.len() > 1)?;
        let lanes = merge
            .order
            .iter()
            .filter_map(|(_, slot)| Some((*slot, merge.lanes.get(*slot)?.position())));
        let lanes = SortedMap::from_iter(lanes.map(|(slot, it)| (it.partition, (slot, it.offset))));

        let unread_from = async |indexes: Vec<PartitionIndex>, time| {
            let mut found = self
                .located(topic, &indexes, &ReadStart::Time(time))
                .await
                .ok()?;
            found.retain(|(index, at)| lanes.get(index).is_some_and(|(_, end)| at < end));
            Some(SortedMap::from_iter(found))
        };

        let hidden = unread_from(lanes.keys().copied().collect(), time)
            .await
            .filter(|it| !it.is_empty())?;
        // Exclude lanes with a timestamp in the future, because one such record would keep its whole lane in front.
        let future = unread_from(
            hidden.keys().copied().collect(),
            self.node.time().after(CLOCK_SKEW_MAX),
        )
        .await?;

        for (index, from) in hidden
            .into_iter()
            .filter(|(index, _)| !future.contains_key(index))
        {
            merge.change(lanes.get(&index)?.0, |lane| lane.set_floor(from, time));
        }

        Some(())
    }

    /// Reads a window for the first lane in the merge order, and for the following lanes whose queues are empty too.
    async fn read_lanes(
        &self,
        page: &mut BrowsePageBuilder<'_>,
        topic: &Arc<Topic>,
        merge: &mut PartitionMerger<'_>,
    ) -> Result<(), FetchError> {
        let request = page.request;
        let (first, window_max) = page.window_sizes(merge.order.len());
        let count = CONCURRENT_BYTES_MAX / topic.max_message_bytes().max(1);
        let leader = |index| topic.partition(index)?.agreed().leader;
        let lanes = merge
            .order
            .iter()
            .filter_map(|(_, slot)| Some((*slot, merge.lanes.get(*slot)?)));

        let mut reads = FuturesUnordered::new();
        for (slot, lane) in lanes.take(count.clamp(1, CONCURRENT_READS_MAX)) {
            if lane.has_queued() {
                continue;
            }

            let index = lane.index;
            let offsets = lane.next_window(first);
            let outage = leader(index).and_then(|node| page.failed_leaders.get(&node).cloned());
            reads.push(async move {
                let window = match outage {
                    Some(why) => Err(FetchError::LeaderUnavailable(why)),
                    None => self.read_window(request, topic, index, offsets).await,
                };
                (slot, index, window)
            });
        }

        while let Some((slot, index, window)) = reads.next().await {
            match window {
                Ok(window) => {
                    page.bytes_read += window.bytes;
                    let passed = merge.change(slot, |lane| lane.receive(window, window_max));
                    page.scanned += passed.unwrap_or(0);
                    merge.shrink_to(request.max_bytes.bytes());
                }
                Err(error @ FetchError::UnknownTopic(_)) if !topic.is_closed() => {
                    return Err(error);
                }
                Err(error) => {
                    if let (FetchError::LeaderUnavailable(why), Some(node)) =
                        (&error, leader(index))
                        && node != self.node.id()
                    {
                        page.failed_leaders.insert(node, why.clone());
                    }
                    page.add_unavailable([topic.unavailable(index, &Outage::from(error))]);
                    merge.change(slot, |lane| lane.has_failed = true);
                }
            }
        }

        Ok(())
    }
}

impl<'a> PartitionMerger<'a> {
    fn new(lanes: &'a mut [PartitionBuffer]) -> Self {
        let unread = lanes.iter().enumerate().filter(|(_, it)| it.has_unread());
        Self {
            order: SortedSet::from_iter(unread.map(|(slot, lane)| (lane.rank(), slot))),
            lanes,
            bytes: 0,
        }
    }

    /// Changes a lane, and updates its place in the order.
    fn change<T>(
        &mut self,
        slot: usize,
        change: impl FnOnce(&mut PartitionBuffer) -> T,
    ) -> Option<T> {
        let lane = self.lanes.get_mut(slot)?;
        self.order.remove(&(lane.rank(), slot));
        self.bytes -= lane.bytes;
        let result = change(lane);
        self.bytes += lane.bytes;
        if lane.has_unread() && !lane.has_failed {
            self.order.insert((lane.rank(), slot));
        }
        Some(result)
    }

    /// Drops the queues of the lanes that are last in the merge order. The first lane always keeps its queue, so that the merge
    /// advances.
    fn shrink_to(&mut self, bytes_max: usize) {
        for (_, slot) in self.order.iter().rev() {
            let lane = self.lanes.get_mut(*slot);
            let Some(lane) = lane.filter(|it| self.bytes > bytes_max.max(it.bytes)) else {
                return;
            };
            self.bytes -= lane.bytes;
            lane.rewind();
        }
    }
}

impl<'a> BrowsePageBuilder<'a> {
    pub(super) const fn new(request: &'a BrowseRequest) -> Self {
        Self {
            request,
            records: Vec::new(),
            gaps: Vec::new(),
            unavailable: SortedMap::new(),
            failed_leaders: SortedMap::new(),
            scanned: 0,
            skipped: 0,
            bytes: 0,
            bytes_read: 0,
            deadline: None,
        }
    }

    /// Returns the response, without a next page.
    pub(super) fn into_browsed(self, head: BrowseCursor) -> BrowsePage {
        BrowsePage {
            records: self.records,
            next: None,
            head,
            scanned: self.scanned,
            skipped: self.skipped,
            is_stored: true,
            gaps: self.gaps,
            unavailable: self.unavailable.into_values().collect(),
        }
    }

    pub(super) fn add_unavailable(
        &mut self,
        partitions: impl IntoIterator<Item = PartitionOutage>,
    ) {
        let by_index = partitions.into_iter().map(|it| (it.partition, it));
        self.unavailable.extend(by_index);
    }

    pub(super) fn add_deleted(&mut self, index: PartitionIndex, offsets: Range<Offset>) {
        self.add_gap(index, offsets, GapReason::Deleted);
    }

    fn add_gap(&mut self, partition: PartitionIndex, offsets: Range<Offset>, reason: GapReason) {
        let from = offsets.start;
        let to = offsets.end;
        // Join the parts of a gap that spans several windows.
        match self.gaps.last_mut() {
            Some(last)
                if (last.partition, last.reason) == (partition, reason)
                    && (last.to == from || last.from == to) =>
            {
                last.from = last.from.min(from);
                last.to = last.to.max(to);
            }
            _ => self.gaps.push(Gap {
                partition,
                from,
                to,
                reason,
            }),
        }
    }

    fn add(&mut self, index: PartitionIndex, entry: WindowEntry, records: u64) {
        self.scanned += records;
        match entry.content {
            EntryContent::Match(record) => {
                self.bytes += record.delivered.record.size();
                self.records.push(*record);
            }
            EntryContent::Gap(reason) => self.add_gap(index, entry.offsets, reason),
            EntryContent::Mismatch => {}
        }
    }

    fn room(&self) -> usize {
        let max = self.request.max_records.clamp(1, BROWSE_RECORDS_MAX);
        max.saturating_sub(self.records.len())
    }

    fn is_full(&self) -> bool {
        self.room() == 0 || self.bytes >= self.request.max_bytes.bytes().max(1)
    }

    fn may_read(&mut self) -> bool {
        let (time_max, bytes_max) = match self.request.search {
            Some(_) => (SEARCH_TIME_MAX, SEARCH_BYTES_MAX),
            None => (PAGE_TIME_MAX, usize::MAX),
        };
        let now = Instant::now();
        now < *self.deadline.get_or_insert(now + time_max) && self.bytes_read < bytes_max
    }

    /// Returns the number of records in a lane's first window, and the maximum for its later ones.
    fn window_sizes(&self, lanes: usize) -> (u64, u64) {
        let share = self.room().div_ceil(lanes.max(1)) as u64;
        match self.request.search {
            Some(_) => (FIRST_SEARCH_WINDOW, POLL_RECORDS_MAX as u64),
            None => (share.min(FIRST_WINDOW_MAX), self.room() as u64),
        }
    }
}
