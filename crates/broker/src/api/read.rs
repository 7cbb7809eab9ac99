//! Requests to read, and their answers.

use std::time::Duration;

use model::limits::{POLL_RECORDS_MAX, POLL_TIMEOUT_MAX};
use model::{Delivered, NodeId, Offset, PartitionIndex, Timestamp, TopicName};
use tokio::time::Instant;
use wire::Batch;
use wire::cursor::Cursor;

use super::Share;
use crate::error::FetchError;

/// A read of one topic that waits for something to deliver.
#[derive(Debug, Clone)]
pub struct ReadRequest {
    /// Which topic.
    pub topic: TopicName,
    /// Which partitions, and from where.
    pub positions: Positions,
    /// Most records to decode, 1 to `POLL_RECORDS_MAX`. Does not limit stored batches.
    pub max_records: usize,
    /// Bytes of stored batches to wait for. A poll waits for one record.
    pub min_bytes: usize,
    /// About the most bytes to answer with. The first batch or record always comes whole.
    pub max_bytes: Share,
    /// How long to wait.
    pub wait: Duration,
    /// The order of decoded records.
    pub order: Order,
    /// Reads the copies of this node as far as they are known to be committed, and the leaders of the other partitions.
    /// Only polls from a start are passed to another node; if it does not answer, the leaders are read.
    pub copy: Option<NodeId>,
    /// Whether the reader had these records before. Then they do not count as delivered.
    pub is_repeated: bool,
}

/// Which partitions are read, and from where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Positions {
    /// For readers that continue by cursor. The read waits for a topic that a publish would create, and follows it
    /// through changes of its mode. Missing records are gaps.
    Start {
        /// Where to begin.
        start: Start,
        /// Which partitions; `None` for all.
        partitions: Option<Vec<PartitionIndex>>,
    },
    /// For readers that keep their own offsets. In [`Batches`] each position gets a part, in this order, with control
    /// batches. Missing records are an error of that part.
    Exact(Vec<(PartitionIndex, Offset)>),
}

/// The order of records of several partitions. Within a partition they always keep their order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    /// Partition by partition.
    #[default]
    Partition,
    /// By timestamp. The newest records wait a moment for earlier ones that are on their way.
    Time,
}

/// Where reading begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// The first record kept.
    Earliest,
    /// The next record published.
    Latest,
    /// This offset, in every partition read.
    Offset(Offset),
    /// The first record at or after this time.
    Time(Timestamp),
    /// Where an earlier answer ended.
    Cursor(Cursor),
}

/// The short form of a [`ReadRequest`] for records. Nodes pass polls to each other in this form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Poll {
    /// Which topic.
    pub topic: TopicName,
    /// Which partitions; `None` for all.
    pub partitions: Option<Vec<PartitionIndex>>,
    /// Where to begin.
    pub start: Start,
    /// Most records to answer with, 1 to `POLL_RECORDS_MAX`.
    pub max_records: usize,
    /// How long to wait when there is nothing.
    pub wait: Duration,
}

/// The answer to a poll: what there was, and where to go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Polled {
    /// In order within each partition. May be empty once the wait is over.
    pub records: Vec<Delivered>,
    /// Places where records that once were there can no longer be read. Each is told once.
    pub gaps: Vec<Gap>,
    /// Partitions whose records this answer lacks. They come once the partitions can be read again.
    pub unavailable: Vec<Unavailable>,
    /// Give it back to get what comes next.
    pub cursor: Cursor,
}

/// Offsets `from..to` that a reader expected and cannot have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// Partition.
    pub partition: PartitionIndex,
    /// First missing offset.
    pub from: Offset,
    /// Where reading goes on.
    pub to: Offset,
    /// Why.
    pub reason: GapReason,
}

/// Why records are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapReason {
    /// Retention or an explicit deletion took them.
    Deleted,
    /// They cannot be read: the disk returned other bytes than were written, or their publisher
    /// compressed or encoded them in a way that nobody can undo.
    Damaged,
}

/// One partition's part of an answer to another node.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct FetchedPartition {
    /// Partition.
    pub(crate) index: PartitionIndex,
    /// First offset kept.
    pub(crate) start: Offset,
    /// One past the last committed record.
    pub(crate) end: Offset,
    /// Whole batches, or why there are none.
    pub(crate) batches: Result<Vec<Batch>, FetchError>,
}

/// The answer to a read: batches as they are stored, without signatures.
#[derive(Debug, Clone, PartialEq)]
pub struct Batches {
    /// One for each partition that had batches, or for each of [`Positions::Exact`].
    pub parts: Vec<Part>,
    /// See [`Polled::gaps`].
    pub gaps: Vec<Gap>,
    /// See [`Polled::unavailable`].
    pub unavailable: Vec<Unavailable>,
    /// See [`Polled::cursor`].
    pub cursor: Cursor,
}

/// Batches of one partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Part {
    /// Partition.
    pub index: PartitionIndex,
    /// Where the reader was: the first batch may begin with records that it has read already.
    pub from: Offset,
    /// First offset kept.
    pub start: Offset,
    /// One past the last committed record.
    pub end: Offset,
    /// Whole batches, or why there are none.
    pub batches: Result<Vec<Batch>, FetchError>,
}

/// A partition that could not be read. Nothing is lost: its records are missing from this answer only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unavailable {
    /// Which one.
    pub partition: PartitionIndex,
    /// The node that leads it, if one does.
    pub node: Option<NodeId>,
    /// Why, for people.
    pub reason: String,
}

impl ReadRequest {
    /// A read from the leaders, with the largest limits, that answers as soon as there is anything.
    #[must_use]
    pub fn new(topic: TopicName, positions: Positions, wait: Duration) -> Self {
        Self {
            topic,
            positions,
            max_records: POLL_RECORDS_MAX,
            min_bytes: 1,
            max_bytes: Share::default(),
            wait,
            order: Order::Partition,
            copy: None,
            is_repeated: false,
        }
    }
}

impl From<Poll> for ReadRequest {
    fn from(poll: Poll) -> Self {
        let (start, partitions) = (poll.start, poll.partitions);
        Self {
            max_records: poll.max_records,
            ..Self::new(
                poll.topic,
                Positions::Start { start, partitions },
                poll.wait,
            )
        }
    }
}

impl From<Start> for Positions {
    fn from(start: Start) -> Self {
        let partitions = None;
        Self::Start { start, partitions }
    }
}

impl Positions {
    pub(crate) const fn cursor(&self) -> Option<&Cursor> {
        match self {
            Self::Start {
                start: Start::Cursor(cursor),
                ..
            } => Some(cursor),
            _ => None,
        }
    }

    /// Starts at the earliest record instead.
    pub(crate) fn rewind(&mut self) {
        if let Self::Start { start, .. } = self {
            *start = Start::Earliest;
        }
    }
}

impl Polled {
    /// The answer to a reader whose topic does not exist yet.
    pub(crate) const fn before_topic() -> Self {
        Self {
            records: Vec::new(),
            gaps: Vec::new(),
            unavailable: Vec::new(),
            cursor: Cursor::awaiting(),
        }
    }
}

impl Batches {
    /// See [`Polled::before_topic`].
    pub(crate) const fn before_topic() -> Self {
        Self {
            parts: Vec::new(),
            gaps: Vec::new(),
            unavailable: Vec::new(),
            cursor: Cursor::awaiting(),
        }
    }
}

/// Stands for the end of a partition until its leader has said where that is. No record has this offset.
pub(crate) const END_TO_COME: Offset = Offset::MAX;
/// The same at the first record kept.
pub(crate) const BEGIN_TO_COME: Offset = match Offset::new(Offset::MAX.get() - 1) {
    Some(offset) => offset,
    None => Offset::MAX,
};

/// Whether this stands for an offset that is not known yet.
pub(crate) fn is_to_come(at: Offset) -> bool {
    at >= BEGIN_TO_COME
}

/// When a wait that begins now ends.
pub(crate) fn deadline(wait: Duration) -> Instant {
    Instant::now() + wait.min(POLL_TIMEOUT_MAX)
}
