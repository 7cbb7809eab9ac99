//! The request and response types of work queues.

use std::time::Duration;

use model::{Offset, PartitionIndex, Record, Timestamp, TopicName};
pub use queue::{
    Disposal, Lease, LeaseError, MessageState, Settings as QueueSettings,
    SettingsChange as QueueSettingsChange, StateCounts as QueueCounts, Totals as QueueTotals,
    Verdict,
};

use super::{Delivered, Gap, PartitionOutage, ReadStart};

/// A *take*: a worker's request to lease messages. The first take creates the queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseRequest {
    pub group: String,
    /// The worker's name, for operators. It need not be unique, and may be empty.
    pub consumer: String,
    pub topic: TopicName,
    /// The start position, used only if the queue does not have one yet.
    pub start: ReadStart,
    /// Clamped to 1 to `TAKE_RECORDS_MAX`.
    pub max_records: usize,
    pub wait: Duration,
    /// `None` uses the queue's setting.
    pub lease: Option<Duration>,
    /// Leases to acknowledge before new messages are leased. Both are persisted in one write.
    pub acks: Vec<String>,
    /// If true, the take does not first wait for the queue to read to the end of its topic. With a short `wait`, it may
    /// then miss records that are already published.
    pub skips_catch_up: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaseResponse {
    /// Empty if the wait timed out.
    pub records: Vec<LeasedRecord>,
    /// Records that were deleted before the queue delivered them. Each gap is reported to one worker.
    pub gaps: Vec<Gap>,
    pub unavailable: Vec<PartitionOutage>,
    /// One result for each of [`LeaseRequest::acks`].
    pub acks: Vec<LeaseResult>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeasedRecord {
    pub delivered: Delivered,
    pub lease: Lease,
    pub duration: Duration,
    /// Counts from 1.
    pub attempt: u32,
}

/// A worker's verdict on up to `TAKE_RECORDS_MAX` leases. The verdict's reason is truncated to `REASON_BYTES_MAX`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseAnswer {
    pub group: String,
    pub leases: Vec<String>,
    pub verdict: Verdict,
}

pub type LeaseResult = Result<(), LeaseError>;

/// A request to create a queue. Repeating it with the same settings succeeds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewQueue {
    pub name: String,
    /// The topic and the start position. With `None`, the first take sets them.
    pub topic: Option<(TopicName, ReadStart)>,
    pub settings: QueueSettingsChange,
}

/// The part of a [`GroupDescription`](super::GroupDescription) that only queues have. The group's positions show how
/// far the queue has read its topic.
///
/// A message is *open* once the queue has read it, until the queue is done with it. The lags of the positions count the
/// messages that are not open yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueDescription {
    /// `None` before the first take, or if the caller may not describe the topic.
    pub topic: Option<TopicName>,
    pub settings: QueueSettings,
    pub open: QueueCounts,
    pub totals: QueueTotals,
    pub waiting_takes: u64,
    /// The time since a take last began or ended, or since the coordinator loaded the queue.
    pub idle: Duration,
    /// The timestamp of the first open message that has not failed.
    pub oldest: Option<Timestamp>,
    /// True if `max_open` or the node's memory stops the queue from reading its topic.
    pub is_full: bool,
    pub blocker: Option<BlockingMessage>,
    /// The error with which the failed (dead-letter) topic refused the latest copy of a message.
    pub copy_error: Option<String>,
}

/// The message that blocks the largest number of later messages with the same key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockingMessage {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub blocked: u64,
}

/// A request for a page of a queue's open messages, oldest first. With the state `Failed`, the open messages are
/// followed by the copies in the failed topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageQuery {
    pub group: String,
    pub state: Option<MessageState>,
    /// The `next` of the previous page.
    pub after: Option<String>,
    /// Clamped to 1 to `TAKE_RECORDS_MAX`.
    pub max: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MessagePage {
    pub topic: Option<TopicName>,
    pub messages: Vec<QueueMessage>,
    /// The cursor of the next page; `None` on the last page. A short or empty page is not necessarily the last.
    pub next: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueMessage {
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// `None` if the record was deleted, or cannot be read now.
    pub record: Option<Record>,
    pub state: MessageState,
    pub attempts: u32,
    /// The holder of the latest lease.
    pub consumer: Option<String>,
    /// The reason for the latest failed attempt.
    pub reason: Option<String>,
    /// The time until the lease or the retry delay ends.
    pub remaining: Option<Duration>,
    pub is_in_failed_topic: bool,
}

/// The outcome of a redrive, which delivers failed messages again, or of discarding them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RedriveOutcome {
    pub count: u64,
    /// The number of failed messages that are left. A single request stops when the queue reaches `max_open`, or after
    /// a few seconds.
    pub remaining: u64,
}

impl QueueDescription {
    /// Returns the number of failed messages that a redrive would deliver again.
    pub const fn failed(&self) -> u64 {
        self.open.failed + self.totals.in_failed_topic
    }
}

/// Returns the error code of a lease's result.
pub const fn lease_error_code(error: LeaseError) -> model::ErrorCode {
    match error {
        LeaseError::Invalid => model::ErrorCode::InvalidLease,
        LeaseError::Ended | LeaseError::Foreign => model::ErrorCode::LeaseLost,
    }
}

/// An upper bound on the length of a lease string. A longer string cannot be valid, and is replaced by an empty one
/// before it is forwarded.
const LEASE_BYTES_MAX: usize = 64;

impl LeaseRequest {
    /// Replaces acks that are too long to be leases with empty strings, so that a waiting take holds little memory.
    pub fn shrink(&mut self) {
        free_oversized(&mut self.acks);
    }
}

/// Replaces strings that are too long to be leases with empty strings.
pub fn free_oversized(leases: &mut [String]) {
    for lease in leases.iter_mut().filter(|it| it.len() > LEASE_BYTES_MAX) {
        *lease = String::new();
    }
}
