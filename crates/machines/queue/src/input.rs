//! The inputs of a queue.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use model::{Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use sorted::SortedSet;
use wire::Cursor;
use wire::transaction::{Outcome, Transaction};

use crate::{
    Lease, Message, MessageNumber, SavedQueue, SessionId, SettingsChange, ShareGateway,
    ShareGroupConfig,
};

/// The maximum number of copies in a failed (dead-letter) topic that can be redriven or discarded individually, ahead
/// of older copies that remain.
pub const CHOSEN_COPIES_MAX: usize = 10_000;

/// A request id, which matches a reply to its request. Takes (requests for messages) that are waiting are served in the
/// order of their ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// A request, to which the queue responds with exactly one [`Output::Reply`](crate::Output::Reply).
    Request {
        token: CallId,
        request: Request,
    },
    /// Ends the wait of a pending take, which then returns no messages.
    EndWait(CallId),
    /// The messages that the host has read from the topic between two cursors. Ignored unless `from` is still the
    /// queue's cursor.
    Found {
        from: Cursor,
        to: Cursor,
        messages: Vec<Message>,
    },
    /// The messages that a read of `offsets` found for a [parked range](crate::Queue::due_ranges). Ignored unless the
    /// range still starts where `offsets` starts.
    Unparked {
        range: MessageNumber,
        offsets: Range<Offset>,
        messages: Vec<Message>,
    },
    /// This many records were deleted before the queue read them.
    Skipped(u64),
    /// The records of a partition cannot be read from this offset on, so takes skip them. `None` makes them readable again.
    Unreadable(PartitionId, Option<Offset>),
    /// Leases that never reached their worker. Their messages become ready again, and the delivery does not count as an
    /// attempt.
    Undelivered(Vec<Lease>),
    /// Like `Undelivered`, for redriven copies whose original message is in a partition that the take had not selected.
    /// Each lease is paired with that partition.
    Misrouted(Vec<(Lease, PartitionId)>),
    /// Share sessions whose member or node is gone. Their leases end as if they had expired.
    Abandoned(SortedSet<SessionId>),
    /// Refuses the waiting takes of these users, and ends their leases like `Undelivered`.
    UsersDeleted(Arc<SortedSet<String>>),
    /// Leased or failed messages whose records no longer exist. The queue closes them, and counts them as lost.
    Missing(Vec<Lease>),
    /// Retention has deleted the records before this offset.
    Trimmed(PartitionId, Offset),
    TopicDeleted(TopicId),
    /// Failed messages that the host has durably copied to the failed (dead-letter) topic. The queue closes them.
    Copied(Vec<Lease>),
    /// Another coordinator of this queue has finished the messages before these offsets, which can happen on a gossip
    /// topic. Messages that this queue has delivered itself stay open.
    DoneBefore(Vec<(PartitionId, Offset)>),
    /// Like `DoneBefore`, for ranges of offsets. Closes only open messages, and does not move the cursor.
    DoneWithin(Vec<(PartitionId, Range<Offset>)>),
    /// The latest write is on disk.
    Persisted,
    /// The latest write failed, or its outcome is unknown.
    PersistFailed,
    Tick,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Sets the queue's topic and start position, unless they are already set.
    Bind {
        topic: TopicName,
        start: Cursor,
    },
    /// Waits for ready messages, and leases them.
    Take(TakeRequest),
    Answer {
        leases: Vec<Lease>,
        verdict: Verdict,
    },
    /// Stores acks for these leases that take effect only if the transaction commits. Either all acks are staged, or
    /// none.
    Stage(Transaction, Vec<Lease>),
    EndTransaction(Transaction, Outcome),
    Configure(SettingsChange),
    /// Makes up to `max` failed messages ready, and resets their attempts.
    Redrive {
        max: usize,
    },
    /// Redrives copies from the failed topic: adds them as open messages, and moves the cursor in the failed topic past
    /// them.
    RedriveCopies {
        messages: Vec<Message>,
        cursor: Cursor,
        is_at_end: bool,
    },
    /// Closes all failed messages, and moves the cursor in the failed topic to `cursor`.
    DiscardFailed {
        cursor: Cursor,
    },
    /// Redrives or discards individual messages. Applies to open messages that are not leased, and to copies in the
    /// failed topic.
    Dispose {
        disposal: Disposal,
        open: Vec<MessageNumber>,
        copies: Vec<Message>,
    },
    /// Closes all messages, and continues reading at this cursor. Fails if the queue has leases or waiting takes.
    Reset(Cursor),
    Seek(SeekRequest),
    /// Closes all messages, and forgets the topic.
    Unbind,
    Share(ShareGroupConfig),
    /// Discards the messages before this cursor: closes the open ones that are neither leased nor failed, and skips
    /// those that the queue has not read yet.
    Purge(Cursor),
    /// Replaces the whole state. Fails if the queue reads another topic.
    Restore(Box<SavedQueue>),
    /// Writes the whole state, which makes all earlier writes obsolete.
    Snapshot,
    Delete,
}

/// An operator's decision about individually selected messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposal {
    /// Makes a failed message ready and resets its attempts, or ends the retry delay of a waiting message.
    Redrive,
    Discard,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakeRequest {
    /// A random id, which stays the same when the take is retried.
    pub id: u64,
    /// The number of earlier attempts of this take. A retry gets the messages that were leased to an earlier attempt.
    pub retries: u32,
    pub consumer: Arc<str>,
    pub max: usize,
    /// `None` uses the queue's setting.
    pub lease: Option<Duration>,
    /// `None` takes from all partitions.
    pub selection: Option<Arc<PartitionSelection>>,
    /// The node through which a Kafka share consumer fetches, or `None` for other workers. Only the queue of a share
    /// group stores it.
    pub gateway: Option<ShareGateway>,
    /// The user who sent the take. If that user is deleted, the take's leases end.
    pub user: Option<Arc<str>>,
}

/// The partitions from which a take accepts messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSelection {
    /// The ids of the queue's topic and of its predecessors, which are its logs from before a change of mode, a change
    /// of partition count, or a restore.
    ///
    /// A message from any other topic is a copy that was redriven from the failed topic. The queue does not know the
    /// partition of its original, so every take accepts the copy until it is reported as [misrouted](Input::Misrouted).
    pub links: Vec<TopicId>,
    pub partitions: SortedSet<PartitionIndex>,
    /// The maximum total size of the messages. Only the first message of a take may exceed it.
    pub max_bytes: usize,
    /// The number of messages up to which the take may exceed [`TakeRequest::max`] in order to include a whole [stored
    /// batch](crate::Queue::mark_batch).
    ///
    /// A batch that does not fit is split only if the take would otherwise get no messages. If this is 0, the take
    /// ignores batches.
    pub max_with_batch: usize,
}

impl PartitionSelection {
    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.partitions.contains(&partition.index) || !self.links.contains(&partition.topic)
    }
}

/// A new position for some partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeekRequest {
    /// The partitions whose open messages are discarded.
    pub moved: SortedSet<PartitionId>,
    pub cursor: Cursor,
    /// The offsets at which to start reading the successors of the cursor's topic, once the queue reaches them. A
    /// successor replaces a topic after a change of mode or partition count, or a restore.
    pub floors: Vec<(PartitionId, Offset)>,
}

/// A worker's answer for leased messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Ack,
    Nack {
        /// The delay before the retry. `None` selects the queue's backoff, or no delay if the attempt does not count.
        delay: Option<Duration>,
        /// False if the attempt must not count, as when a worker shuts down.
        counts: bool,
        reason: Option<Arc<str>>,
    },
    /// Restarts the lease. `None` keeps its duration.
    Extend {
        lease: Option<Duration>,
    },
    /// Fails the message regardless of its remaining attempts.
    Reject {
        reason: Option<Arc<str>>,
    },
}
