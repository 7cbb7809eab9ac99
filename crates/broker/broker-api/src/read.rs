//! The request and response types of reads.

use std::ops::AddAssign;
use std::time::Duration;

use model::limits::{POLL_RECORDS_MAX, POLL_TIMEOUT_MAX};
use model::{Delivered, NodeId, Offset, PartitionIndex, StartAt, Timestamp, TopicName};
use tokio::time::Instant;
use wire::Batch;
use wire::cursor::Cursor;
pub use wire::cursor::placeholder::{UNRESOLVED_END, UNRESOLVED_START, is_unresolved};

use super::{Isolation, ReadAllowance, Watermarks};
use crate::error::{FetchError, Outage};

/// A long-polling read of one topic.
#[derive(Debug, Clone)]
pub struct ReadRequest {
    pub topic: TopicName,
    pub positions: ReadPositions,
    /// The maximum number of records to decode, 1 to `POLL_RECORDS_MAX`. Does not limit reads of stored batches.
    pub max_records: usize,
    /// The bytes of stored batches to wait for. A decoding read waits for one record instead.
    pub min_bytes: usize,
    /// A soft limit on the response size. The first batch or record is always returned whole.
    pub max_bytes: ReadAllowance,
    pub wait: Duration,
    pub order: ReadOrder,
    /// If true, one partition may fill a whole poll in [`ReadOrder::Partition`]. If false, each partition gets a share
    /// of the poll. The first partition is chosen at random.
    pub prefers_runs: bool,
    /// The node whose replicas to read, up to the high watermark known there. Partitions without a replica on that node
    /// are read from their leaders. Only polls with [`ReadPositions::Start`] are forwarded to another node. They fall
    /// back to the leaders if that node does not respond.
    pub copy: Option<NodeId>,
    /// True if the reader has already received these records, so that they are not counted as delivered again.
    pub is_repeated: bool,
    pub mode: ReadMode,
    pub isolation: Isolation,
    pub duplicates: DuplicatePolicy,
    /// True if a read that has finished a predecessor ends there, instead of continuing in the successor.
    pub stays_in_link: bool,
}

/// The delivery policy for a batch that is stored in several origin logs of a gossip topic, because it was retried on
/// another node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DuplicatePolicy {
    /// Delivers the copy that the reader reaches first. Valid only for a reader that has received every record before
    /// its cursor.
    #[default]
    FirstReached,
    /// Delivers the primary copy, which is the same on all nodes. A node that lacks the primary copy also delivers
    /// another copy.
    ///
    /// This is for a reader whose positions in different logs advance independently, such as a group, a queue or an
    /// MQTT session. Such a reader may have skipped the copy in one log while it has not yet finished the copy in the
    /// other log.
    Primary,
    /// Delivers every copy. For a lookup by position, and for an index that must be the same on all nodes.
    All,
    /// Acts like `All` for a batch with keys, and like `FirstReached` for other batches. For a reader that itself keeps
    /// only the newest record of each key.
    AllWithKeys,
}

/// The effect of a read on the node's subscriptions to gossip topics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadMode {
    /// The node subscribes to the topic, and fetches the records that it lacks.
    #[default]
    Subscribing,
    /// The read returns only local records and never subscribes. This is for requests that any web page can make a
    /// browser send, which must have no side effects.
    Passive,
}

/// The partitions to read, and the start position in each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadPositions {
    /// For readers that resume by cursor. The read waits for a topic that a publish would create, and follows the topic
    /// through changes of mode. Missing records are reported as gaps.
    Start {
        start: ReadStart,
        /// `None` means all partitions.
        partitions: Option<Vec<PartitionIndex>>,
    },
    /// For readers that track their own offsets. Each position yields one part of [`BatchesResponse`], in this order,
    /// including control batches. Missing records are reported as an error of that part.
    Exact(Vec<(PartitionIndex, Offset)>),
}

/// The order of records across partitions. The order within a partition is always preserved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadOrder {
    /// Partition by partition.
    #[default]
    Partition,
    /// By timestamp. The newest records are held back briefly, in case earlier ones are still in transit.
    Time,
    /// By timestamp, without holding back the newest records. Instead, the read waits for a response from every
    /// available leader.
    StoredTime,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadStart {
    /// The first retained record.
    Earliest,
    Latest,
    Offset(Offset),
    /// The first record at or after this time.
    Time(Timestamp),
    /// The cursor of an earlier response.
    Cursor(Cursor),
}

/// The number of records in a delivery, and their bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DeliverySize {
    pub records: usize,
    pub bytes: usize,
}

impl DeliverySize {
    /// Adds up records with these sizes.
    pub fn of_records(sizes: impl IntoIterator<Item = usize>) -> Self {
        let mut total = Self::default();
        for bytes in sizes {
            total.records += 1;
            total.bytes += bytes;
        }
        total
    }

    pub fn of_batches<'a>(batches: impl IntoIterator<Item = &'a Batch>) -> Self {
        let mut total = Self::default();
        for batch in batches {
            let header = batch.header();
            total.records += header.record_count as usize;
            total.bytes += header.size;
        }
        total
    }
}

impl AddAssign for DeliverySize {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

impl ReadStart {
    /// Returns the start position, unless it is a cursor.
    pub const fn position(&self) -> Option<StartAt> {
        Some(match self {
            Self::Earliest => StartAt::Earliest,
            Self::Latest => StartAt::Latest,
            Self::Offset(offset) => StartAt::Offset(*offset),
            Self::Time(time) => StartAt::Time(*time),
            Self::Cursor(_) => return None,
        })
    }
}

impl From<StartAt> for ReadStart {
    fn from(start: StartAt) -> Self {
        match start {
            StartAt::Earliest => Self::Earliest,
            StartAt::Latest => Self::Latest,
            StartAt::Offset(offset) => Self::Offset(offset),
            StartAt::Time(time) => Self::Time(time),
        }
    }
}

/// A compact [`ReadRequest`] for decoded records. Nodes forward polls to each other in this form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PollRequest {
    pub topic: TopicName,
    /// `None` means all partitions.
    pub partitions: Option<Vec<PartitionIndex>>,
    pub start: ReadStart,
    /// 1 to `POLL_RECORDS_MAX`.
    pub max_records: usize,
    /// The maximum time to wait for the first record.
    pub wait: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PollResponse {
    /// Ordered within each partition. Empty if the wait timed out.
    pub records: Vec<Delivered>,
    /// Ranges of records that can no longer be read. Each gap is reported once.
    pub gaps: Vec<Gap>,
    /// Partitions that could not be read. Later polls return their records once they are available again.
    pub unavailable: Vec<PartitionOutage>,
    /// The start position for the next poll.
    pub cursor: Cursor,
}

/// Offsets `from..to`, whose records are no longer readable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    pub partition: PartitionIndex,
    pub from: Offset,
    pub to: Offset,
    pub reason: GapReason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapReason {
    /// Removed by retention or by an explicit deletion.
    Deleted,
    /// The records are corrupted on disk, were lost with a disk, or were encoded by the publisher in a way that cannot
    /// be decoded.
    Damaged,
}

#[derive(Debug, Clone, PartialEq)]
pub struct FetchedPartition {
    pub index: PartitionIndex,
    /// The first retained offset.
    pub start: Offset,
    /// The offset at which the read ends: the high watermark, or the last stable offset.
    pub end: Offset,
    /// The log's watermarks. `None` if the log has never had a transaction, or if its leader runs a release that does
    /// not report them.
    pub watermarks: Option<Watermarks>,
    pub batches: Result<Vec<Batch>, FetchError>,
}

/// The response to a read of stored batches. Signatures are stripped.
#[derive(Debug, Clone, PartialEq)]
pub struct BatchesResponse {
    /// One for each partition that had batches, or for each of [`ReadPositions::Exact`].
    pub parts: Vec<PartitionBatches>,
    pub gaps: Vec<Gap>,
    pub unavailable: Vec<PartitionOutage>,
    pub cursor: Cursor,
}

#[derive(Debug, Clone, PartialEq)]
pub struct PartitionBatches {
    pub index: PartitionIndex,
    /// The requested offset. The first batch may start before it.
    pub from: Offset,
    /// The first retained offset.
    pub start: Offset,
    /// The offset at which the read ends: the high watermark, or the last stable offset.
    pub end: Offset,
    pub batches: Result<Vec<Batch>, FetchError>,
}

/// A partition that could not be read. Its records are missing only from this response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionOutage {
    pub partition: PartitionIndex,
    /// The partition's leader, if any.
    pub node: Option<NodeId>,
    pub reason: String,
}

impl ReadRequest {
    /// Creates a read from the leaders, with the largest limits, that returns as soon as any record is available.
    pub fn new(topic: TopicName, positions: ReadPositions, wait: Duration) -> Self {
        Self {
            topic,
            positions,
            max_records: POLL_RECORDS_MAX,
            min_bytes: 1,
            max_bytes: ReadAllowance::default(),
            wait,
            order: ReadOrder::Partition,
            copy: None,
            is_repeated: false,
            stays_in_link: false,
            prefers_runs: false,
            mode: ReadMode::default(),
            isolation: Isolation::Committed,
            duplicates: DuplicatePolicy::default(),
        }
    }
}

impl From<PollRequest> for ReadRequest {
    fn from(poll: PollRequest) -> Self {
        let start = poll.start;
        let partitions = poll.partitions;
        Self {
            max_records: poll.max_records,
            ..Self::new(
                poll.topic,
                ReadPositions::Start { start, partitions },
                poll.wait,
            )
        }
    }
}

impl From<ReadStart> for ReadPositions {
    fn from(start: ReadStart) -> Self {
        let partitions = None;
        Self::Start { start, partitions }
    }
}

impl ReadPositions {
    pub const fn cursor(&self) -> Option<&Cursor> {
        match self {
            Self::Start {
                start: ReadStart::Cursor(cursor),
                ..
            } => Some(cursor),
            _ => None,
        }
    }

    pub fn rewind(&mut self) {
        if let Self::Start { start, .. } = self {
            *start = ReadStart::Earliest;
        }
    }
}

impl PollResponse {
    /// Returns the cursor just before the records and gaps of a group's response. Relies on each partition's records
    /// being adjacent in such a response.
    pub fn start(&self) -> Cursor {
        let mut rest = self.records.as_slice();
        let records = std::iter::from_fn(|| {
            let first = rest.first()?;
            rest = rest.get(rest.partition_point(|it| it.partition == first.partition)..)?;
            Some((first.partition, first.offset))
        });
        let gaps = self.gaps.iter().map(|it| (it.partition, it.from));
        self.cursor.clone().before(records.chain(gaps))
    }

    /// Fails if the response has no records and some partition was unavailable.
    pub fn unless_unavailable(self) -> Result<Self, FetchError> {
        if self.records.is_empty() && !self.unavailable.is_empty() {
            Err(FetchError::LeaderUnavailable(Outage::LeaderTimeout))
        } else {
            Ok(self)
        }
    }

    /// Returns the empty response for a topic that does not exist yet.
    pub const fn before_topic() -> Self {
        Self {
            records: Vec::new(),
            gaps: Vec::new(),
            unavailable: Vec::new(),
            cursor: Cursor::awaiting(),
        }
    }
}

impl BatchesResponse {
    pub const fn before_topic() -> Self {
        Self {
            parts: Vec::new(),
            gaps: Vec::new(),
            unavailable: Vec::new(),
            cursor: Cursor::awaiting(),
        }
    }
}

/// Keeps the first `max` records of a response, and rewinds its cursor to just before the dropped records.
pub fn truncate_records(
    records: &mut Vec<Delivered>,
    gaps: &mut Vec<Gap>,
    cursor: &mut Cursor,
    max: usize,
) {
    if records.len() > max {
        let surplus = records.drain(max..).map(|it| (it.partition, it.offset));
        *cursor = cursor.clone().before(surplus);
        gaps.retain(|gap| cursor.position(gap.partition) >= Some(gap.to));
    }
}

/// Returns the record limit for the next step of a scan that filters records.
///
/// The first step reads as many records as the reader has asked for. Later steps grow, so that a long stretch without a
/// match takes few reads.
pub fn next_scan_step(records: usize) -> usize {
    const STEP_RECORDS_MAX: usize = 4096;
    const STEP_GROWTH: usize = 4;

    records.max(STEP_RECORDS_MAX.min(records * STEP_GROWTH))
}

/// Returns the deadline of a wait that starts now, capped at `POLL_TIMEOUT_MAX`.
pub fn deadline(wait: Duration) -> Instant {
    Instant::now() + wait.min(POLL_TIMEOUT_MAX)
}
