//! The messages between a queue's coordinator and the nodes that its clients connect to.

use broker_api::error::QueueError;
use broker_api::{
    BlockingMessage, Lease, LeaseAnswer, LeaseError, LeaseResult, LeasedRecord, MessagePage,
    MessageQuery, MessageState, NewQueue, QueueCounts, QueueDescription, QueueMessage,
    QueueSettings, QueueSettingsChange, QueueTotals, Redriven, Take, Taken, Unavailable, Verdict,
};
use queue::{InvalidSetting, MessageNumber};

use crate::codec::Rpc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueRequest {
    Take(Take, TakeId),
    Answer(LeaseAnswer),
    Create(NewQueue),
    Configure {
        group: String,
        change: QueueSettingsChange,
    },
    Messages(MessageQuery),
    Redrive {
        group: String,
        max: u64,
    },
    Discard {
        group: String,
    },
}

/// Identifies a take across failovers, so that a retry gets the messages that were leased to an earlier attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TakeId {
    pub random: u64,
    pub retries: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueResponse {
    Taken(Taken),
    Answered(Vec<LeaseResult>),
    Messages(MessagePage),
    Redriven(Redriven),
}

impl QueueRequest {
    pub fn group(&self) -> &str {
        match self {
            Self::Take(Take { group, .. }, _)
            | Self::Answer(LeaseAnswer { group, .. })
            | Self::Create(NewQueue { name: group, .. })
            | Self::Configure { group, .. }
            | Self::Messages(MessageQuery { group, .. })
            | Self::Redrive { group, .. }
            | Self::Discard { group } => group,
        }
    }
}

wire::coded! { Rpc:
    enum QueueRequest {
        1 => Take(take, id),
        2 => Answer(answer),
        3 => Create(new),
        4 => Configure { group, change },
        5 => Messages(query),
        6 => Redrive { group, max },
        7 => Discard { group },
    }
    enum QueueResponse {
        1 => Taken(taken),
        2 => Answered(results),
        3 => Messages(page),
        4 => Redriven(redriven),
    }
    struct TakeId { random, retries }
    struct Take { group, consumer, topic, start, max_records, wait, lease, acks, skips_catch_up }
    struct Taken { records, gaps, unavailable, acks }
    struct Unavailable { partition, node, reason }
    struct LeasedRecord { delivered, lease, duration, attempt }
    struct Lease { queue, number, serial }
    struct MessageNumber { 0 }
    struct LeaseAnswer { group, leases, verdict }
    enum Verdict {
        1 => Ack,
        2 => Nack { delay, counts, reason },
        3 => Extend { lease },
        4 => Reject { reason },
    }
    enum LeaseError { 1 => Invalid, 2 => Ended, 3 => Foreign }
    struct NewQueue { name, topic, settings }
    struct QueueSettings { lease, max_attempts, retry, retry_max, key_order, failed_topic, paused, max_open }
    struct QueueSettingsChange { lease, max_attempts, retry, retry_max, key_order, failed_topic, paused, max_open }
    struct QueueDescription {
        topic, settings, open, totals, waiting_takes, idle, oldest, is_full, blocker, copy_error,
    }
    struct QueueCounts { ready, blocked, leased, waiting, failed }
    struct QueueTotals { acked, nacked, expired, failed, lost, in_failed_topic }
    struct BlockingMessage { partition, offset, blocked }
    struct MessageQuery { group, state, after, max }
    struct MessagePage { topic, messages, next }
    struct QueueMessage {
        partition, offset, record, state, attempts, consumer, reason, remaining, is_in_failed_topic,
    }
    enum MessageState { 0 => Ready, 1 => Blocked, 2 => Leased, 3 => Waiting, 4 => Failed }
    struct Redriven { count, remaining }
    enum QueueError {
        1 => IsQueue,
        2 => NotQueue,
        3 => WrongTopic,
        4 => Exists,
        5 => Setting(why),
        6 => FailedTopic(why),
        7 => TooManyLeases,
        8 => TooManyQueues,
        9 => InvalidPage,
        10 => InUse,
        11 => NotStored,
        12 => FailedTopicInUse,
    }
    enum InvalidSetting { 1 => Lease, 2 => MaxAttempts, 3 => Delay, 4 => MaxOpen, 5 => FailedTopic }
}
