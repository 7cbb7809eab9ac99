//! Reads and searches a short range of offsets in one partition.

use std::future::pending;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use broker_api::error::{FetchError, Outage, StoreFailure};
use broker_api::{
    BrowseRequest, BrowsedRecord, Gap, GapReason, PollResponse, ReadAllowance, ReadOrder,
};
use broker_partitions::blocking::unblock;
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::topic::Topic;
use futures_util::FutureExt as _;
use model::limits::POLL_RECORDS_MAX;
use model::{Delivered, Header, Offset, PartitionIndex, Timestamp, TopicId};
use sorted::Order as _;
use tokio::time::Instant;
use wire::cursor::BrowseKind;

use crate::{ActiveRead, ReadPurpose, ReadService, RecordDecoder, Scan};

const READ_BYTES: usize = 512 * 1024;
/// The size limit of a window's records. A window that reaches it before it is complete is shortened.
const WINDOW_BYTES_MAX: usize = 2 * 1024 * 1024;
const SHRINK_FACTOR: u64 = 4;

#[derive(Debug)]
pub(super) struct BrowseWindow {
    pub(super) offsets: Range<Offset>,
    /// In offset order.
    pub(super) entries: Vec<WindowEntry>,
    /// The size of the records that were read.
    pub(super) bytes: usize,
}

#[derive(Debug)]
pub(super) struct WindowEntry {
    pub(super) offsets: Range<Offset>,
    pub(super) time: Option<Timestamp>,
    pub(super) content: EntryContent,
}

#[derive(Debug)]
pub(super) enum EntryContent {
    Match(Box<BrowsedRecord>),
    Mismatch,
    Gap(GapReason),
}

impl ReadService {
    /// Reads `offsets`, or only the part that comes first in reading order if their records are too large.
    pub(super) async fn read_window(
        &self,
        request: &BrowseRequest,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        mut offsets: Range<Offset>,
    ) -> Result<BrowseWindow, FetchError> {
        let is_forward = request.cursor.kind == BrowseKind::Oldest;
        loop {
            let mut window = self.read_prefix(request, topic, index, &offsets).await?;
            if is_forward {
                return Ok(window);
            }
            if window.offsets.end == offsets.end {
                // When reading backwards, deleted records only mean that the partition is exhausted, so do not report
                // them as a gap.
                let is_deleted =
                    |it: &WindowEntry| matches!(it.content, EntryContent::Gap(GapReason::Deleted));
                window.entries.retain(|it| !is_deleted(it));
                return Ok(window);
            }
            let size = offsets.end.since(offsets.start);
            offsets.start = offsets
                .start
                .saturating_add(size - size.div_ceil(SHRINK_FACTOR));
        }
    }

    /// Reads from the start of `offsets` until their end or a limit. Always advances by at least one offset.
    async fn read_prefix(
        &self,
        request: &BrowseRequest,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        offsets: &Range<Offset>,
    ) -> Result<BrowseWindow, FetchError> {
        let mut next = offsets.start;
        let end = offsets.end;
        let mut entries = Vec::new();
        let mut bytes = 0;
        while next < end && bytes < WINDOW_BYTES_MAX && entries.len() < POLL_RECORDS_MAX {
            let mut polled = self.read_once(topic, index, next..end).await?;
            let reached = polled.cursor.position(index).filter(|at| *at > next);
            next = reached.ok_or(FetchError::LeaderUnavailable(Outage::LeaderTimeout))?;
            polled.records.retain(|it| it.offset < end);
            bytes += polled
                .records
                .iter()
                .map(|it| it.record.size())
                .sum::<usize>();
            let gaps = polled.gaps.iter().filter(|gap| gap.from < end);
            entries.extend(gaps.map(|gap| WindowEntry::gap(gap, end)));
            entries.extend(examine(request, topic.id, polled.records).await?);
        }
        entries.order_by_key(|it| it.offsets.start);
        Ok(BrowseWindow {
            offsets: offsets.start..next.min(end),
            entries,
            bytes,
        })
    }

    async fn read_once(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        offsets: Range<Offset>,
    ) -> Result<PollResponse, FetchError> {
        let records = usize::try_from(offsets.end.since(offsets.start)).unwrap_or(usize::MAX);
        let scan = Scan::new(
            Arc::clone(topic),
            vec![(index, offsets.start)],
            ReadPurpose::Cursor,
            ReadAllowance::new(READ_BYTES),
            RecordDecoder::new(records, ReadOrder::Partition),
        );
        let read = ActiveRead::new(scan, Instant::now());
        let never = pin!(pending().fuse());
        let read = self
            .wait(read, &mut ResponseMemory::default(), never)
            .await?;
        Ok(read.into_polled(None))
    }
}

impl WindowEntry {
    fn gap(gap: &Gap, end: Offset) -> Self {
        Self {
            offsets: gap.from..gap.to.min(end),
            time: None,
            content: EntryContent::Gap(gap.reason),
        }
    }

    pub(super) const fn is_record(&self) -> bool {
        !matches!(self.content, EntryContent::Gap(_))
    }

    pub(super) const fn is_shown(&self) -> bool {
        !matches!(self.content, EntryContent::Mismatch)
    }

    /// Returns the approximate memory of the entry.
    pub(super) fn bytes(&self) -> usize {
        let EntryContent::Match(found) = &self.content else {
            return size_of::<Self>();
        };
        let record = &found.delivered.record;
        let fixed = size_of::<Self>() + size_of::<BrowsedRecord>();
        fixed + record.size() + record.headers.len() * size_of::<Header>()
    }
}

/// Searches the records and copies the matches. Large amounts are handled on the blocking pool.
async fn examine(
    request: &BrowseRequest,
    topic: TopicId,
    records: Vec<Delivered>,
) -> Result<Vec<WindowEntry>, FetchError> {
    const INLINE_BYTES_MAX: usize = 64 * 1024;
    let bytes: usize = records.iter().map(|it| it.record.size()).sum();
    let search = request.search.clone();
    let truncate = request.truncate;
    let entry = move |it: &Delivered| WindowEntry {
        offsets: it.offset..it.offset.saturating_add(1),
        time: Some(it.record.timestamp.unwrap_or_default()),
        content: match &search {
            Some(search) if !search.matches(&it.record) => EntryContent::Mismatch,
            _ => EntryContent::Match(Box::new(BrowsedRecord::new(topic, it, truncate))),
        },
    };
    let work = move || records.iter().map(entry).collect();
    if bytes <= INLINE_BYTES_MAX {
        return Ok(work());
    }
    let done = unblock(work).await;
    done.map_err(|_| FetchError::Io(StoreFailure::Stopping))
}
