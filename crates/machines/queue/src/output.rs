//! The outputs of a queue, and the results of queries.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Timestamp, TopicName};

use crate::{CallId, InvalidSetting, Lease, LeaseError, Message, MessageState, Record, Settings};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    Reply {
        token: CallId,
        result: Result<QueueReply, Error>,
    },
    /// Records to append in order. The host responds with [`Persisted`](crate::Input::Persisted) or
    /// [`PersistFailed`](crate::Input::PersistFailed).
    Persist(Vec<Record>),
    /// Erases the queue from the log. The host responds in the same way as to `Persist`.
    Erase,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueReply {
    Done,
    /// The leases granted to a take. Empty if its wait ended before a message was ready.
    Leased(Vec<GrantedLease>),
    /// One result for each lease, in order.
    Answered(Vec<Result<(), LeaseError>>),
    /// The number of messages that were redriven or discarded.
    Count(u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Error {
    Setting(InvalidSetting),
    /// The queue reads another topic.
    WrongTopic,
    /// The queue has leases or waiting takes.
    InUse,
    /// Too many records of the failed topic were redriven or discarded individually; see
    /// [`CHOSEN_COPIES_MAX`](crate::CHOSEN_COPIES_MAX).
    TooManyChosen,
    /// The queue is being deleted, or the user of a waiting take was deleted.
    Deleted,
    /// The write failed. The request may still take effect with the next successful write.
    NotPersisted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GrantedLease {
    pub lease: Lease,
    pub duration: Duration,
    pub message: Message,
    /// The number of this delivery attempt, from 1.
    pub attempt: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The topic that the queue reads, or `None` while it is not [bound](crate::Request::Bind) to one.
    pub topic: Option<TopicName>,
    pub settings: Settings,
    pub open: StateCounts,
    pub totals: Totals,
    pub waiting_takes: u64,
    /// The timestamp of the first open message that has not failed.
    pub oldest: Option<Timestamp>,
    pub blocker: Option<KeyBlocker>,
}

/// The number of open messages in each state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StateCounts {
    pub ready: u64,
    pub blocked: u64,
    pub leased: u64,
    pub waiting: u64,
    pub failed: u64,
}

/// Counters over the lifetime of a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    pub acked: u64,
    /// Attempts that ended with a nack.
    pub nacked: u64,
    /// Attempts whose lease expired, or whose share session was abandoned.
    pub expired: u64,
    pub failed: u64,
    /// Messages whose records were deleted or damaged before they were done.
    pub lost: u64,
    /// A gauge of the copies in the failed topic that were neither redriven nor discarded.
    pub in_failed_topic: u64,
}

/// The message that blocks the largest number of other messages with the same key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyBlocker {
    pub message: Message,
    pub blocked: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenMessage {
    /// The latest lease. Its serial is 0 if the message was never delivered.
    pub lease: Lease,
    pub message: Message,
    pub state: MessageState,
    pub attempts: u32,
    pub consumer: Option<Arc<str>>,
    pub reason: Option<Arc<str>>,
    /// The time until the lease or the retry delay ends.
    pub remaining: Option<Duration>,
}

impl StateCounts {
    pub const fn of(mut self, state: MessageState) -> u64 {
        *self.of_mut(state)
    }

    /// Returns the number of open messages that have not failed.
    pub const fn unfinished(&self) -> u64 {
        self.ready + self.blocked + self.leased + self.waiting
    }

    pub(crate) const fn of_mut(&mut self, state: MessageState) -> &mut u64 {
        match state {
            MessageState::Ready => &mut self.ready,
            MessageState::Blocked => &mut self.blocked,
            MessageState::Leased => &mut self.leased,
            MessageState::Waiting => &mut self.waiting,
            MessageState::Failed => &mut self.failed,
        }
    }
}
