//! Requests to the node that holds a log of scheduled messages.

use broker_api::ScheduledMessage;
use broker_api::error::ScheduleError;
use model::{PartitionIndex, Timestamp, TopicId, TopicName};

use crate::codec::Rpc;

#[derive(Debug, Clone, PartialEq)]
pub struct ScheduleRequest {
    pub log: ScheduleLog,
    pub target: Target,
    pub operation: ScheduleOperation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScheduleLog {
    /// The node's own log, which has no replicas.
    Local,
    /// A partition of `__scheduled`.
    Replicated(PartitionIndex),
}

/// The topic that a scheduled message is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The id of the topic's chain, which survives changes of mode and partition count, but not a deletion.
    pub id: TopicId,
    pub name: TopicName,
}

/// A message's place in the delivery order of its log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub deliver_at: Timestamp,
    /// Counts the log's messages in order of arrival.
    pub sequence: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ScheduleOperation {
    Add {
        messages: Vec<ScheduledMessage>,
        /// True if another log has accepted the messages already, so that they must not be refused.
        is_transfer: bool,
    },
    List {
        from: Position,
        max: u32,
    },
    Cancel {
        id: String,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum ScheduleResponse {
    Added {
        /// For each message, the time of the waiting message that it repeats, if any.
        originals: Vec<Option<Timestamp>>,
        copies: u16,
    },
    Listed {
        /// The messages with their sequence numbers.
        messages: Vec<(u64, ScheduledMessage)>,
        total: u64,
        has_more: bool,
    },
    Cancelled,
}

impl ScheduleOperation {
    /// Returns true if the operation may be sent again after an unknown outcome. A repeated cancellation would report
    /// its own success as an unknown message.
    pub const fn is_repeatable(&self) -> bool {
        !matches!(self, Self::Cancel { .. })
    }

    /// Returns the approximate size of the messages that the operation carries.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Add { messages, .. } => messages.iter().map(ScheduledMessage::size).sum(),
            Self::List { .. } | Self::Cancel { .. } => 0,
        }
    }
}

wire::coded! { Rpc:
    struct ScheduleRequest { log, target, operation }
    enum ScheduleLog { 0 => Local, 1 => Replicated(index) }
    struct Target { id, name }
    struct Position { deliver_at, sequence }
    struct ScheduledMessage { id, deliver_at, partition, record }
    enum ScheduleOperation {
        1 => Add { messages, is_transfer },
        2 => List { from, max },
        3 => Cancel { id },
    }
    enum ScheduleResponse {
        1 => Added { originals, copies },
        2 => Listed { messages, total, has_more },
        3 => Cancelled,
    }
    enum ScheduleError {
        1 => Publish(error),
        2 => TooFar,
        3 => Copies,
        4 => IdNotText,
        5 => IdReused,
        6 => Limit { messages, bytes },
        7 => Unknown,
        8 => Delivering,
        9 => PageSize,
        10 => InvalidPage,
        11 => Seconds,
        12 => CancellationUnconfirmed,
    }
}
