//! One small error per operation. The variant says whose fault it is; [`code`](PublishError::code)
//! is stable and is what every door shows.

use model::{Offset, PartitionIndex};
use seglog::StoreError;
use thiserror::Error;

macro_rules! codes {
    ($name:ident $(, $inner:pat => $by:ident)? { $($variant:pat => $code:ident, $fault:ident;)* }) => {
        impl $name {
            /// The stable code.
            #[must_use]
            pub const fn code(&self) -> model::ErrorCode {
                match self { $($inner => $by.code(),)? $($variant => model::ErrorCode::$code,)* }
            }
            /// Whose fault it is, which decides whether to retry.
            #[must_use]
            pub const fn fault(&self) -> Fault {
                match self { $($inner => $by.fault(),)? $($variant => Fault::$fault,)* }
            }
        }
    };
}

mod access;
mod node;

pub use self::access::AccessError;
pub use self::node::{NodeError, OpenError};

/// Why what needs a fresh catalog cannot be said or done.
pub(crate) const NO_MAJORITY: &str = "no majority of the cluster answers this node now";

/// Why a leader that may be out of date refuses nothing for what its log lacks.
pub(crate) const REPLACED: &str = "it may have been replaced by another one";

/// Whose fault an error is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The request can never succeed as it is.
    Caller,
    /// The caller has to log in.
    Login,
    /// The caller lacks the right.
    Denied,
    /// The caller has to wait.
    TooOften,
    /// The thing named does not exist.
    Missing,
    /// It clashes with what is there.
    Conflict,
    /// Too large.
    TooLarge,
    /// The node cannot now; the same request may succeed later.
    Busy,
    /// The node cannot until somebody repairs it.
    Node,
}

/// The caller may not do this. Nothing was done.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Denied {
    /// It has not logged in, or its login has ended.
    #[error("{0}")]
    Login(String),
    /// Its user lacks the right.
    #[error("{0}")]
    Right(String),
}

macro_rules! from_denied {
    ($($name:ident as $base:ident),*) => {$(
        impl From<Denied> for $name {
            fn from(denied: Denied) -> Self {
                match denied {
                    Denied::Login(why) => $base::NoLogin(why).into(),
                    Denied::Right(why) => $base::Denied(why).into(),
                }
            }
        }
    )*};
}
from_denied!(TopicError as TopicError, PublishError as TopicError);
from_denied!(FetchError as FetchError, GroupError as FetchError);
from_denied!(NodeError as NodeError, AccessError as AccessError);

/// Why a topic could not be made, changed, described or deleted.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TopicError {
    /// No topic of that name.
    #[error("topic '{0}' does not exist; create it first, or list the topics")]
    Unknown(String),
    /// One of that name is there.
    #[error("topic '{0}' exists already")]
    Exists(String),
    /// One of that name is there, and it is another than was meant.
    #[error("topic '{0}' was deleted and made again")]
    Replaced(String),
    /// The name belongs to Hark itself.
    #[error("topic names that begin with '__' are reserved")]
    Reserved,
    /// Not a number of partitions that a topic can have.
    #[error("a topic has 1 to {max} partitions, not {0} (the limit is fixed)", max = model::limits::PARTITIONS_PER_TOPIC_MAX)]
    Partitions(u32),
    /// More copies than can be kept.
    #[error("replication factor {0} is not possible: each copy needs its own available node, and a topic has 1 to {max}; change replication_factor (--replication-factor), or start more nodes", max = model::limits::REPLICAS_MAX)]
    Replication(u16),
    /// A promise that cannot be kept yet.
    #[error("mode 'gossip' needs a newer release on all nodes; use 'leader'")]
    Mode,
    /// A setting outside its bounds.
    #[error("{0}")]
    Setting(String),
    /// The nodes hold as many partitions as they can.
    #[error("{0} (the limit is fixed)")]
    TooMany(String),
    /// The cluster has as many topics as it can.
    #[error("{0} (the limit is fixed)")]
    TooManyTopics(String),
    /// No node takes new partitions.
    #[error(
        "no node can take new partitions: all are draining or down; `hark node list` shows which"
    )]
    NoPlace,
    /// The cluster did not answer. A change may have been made nonetheless.
    #[error("{}", again(.0))]
    Unavailable(String),
    /// The cluster has not registered this start of the node yet. Nothing was taken.
    #[error("{}", not_registered(.0))]
    NotRegistered(String),
    /// The disk is full.
    #[error(
        "the disk is full; free space, or shorten the retention of topics (--retention), and try again"
    )]
    Full,
    /// The store has stopped.
    #[error("the store has stopped: {0}")]
    Stopped(String),
    /// See [`Denied::Login`].
    #[error("{0}")]
    NoLogin(String),
    /// See [`Denied::Right`].
    #[error("{0}")]
    Denied(String),
}
codes!(TopicError {
    Self::NoLogin(_) => NotAuthenticated, Login;
    Self::Denied(_) => NotAuthorized, Denied;
    Self::Unknown(_) => UnknownTopic, Missing;
    Self::Exists(_) => TopicExists, Conflict;
    Self::Replaced(_) => TopicReplaced, Conflict;
    Self::Reserved => ReservedName, Caller;
    Self::Partitions(_) => InvalidPartitions, Caller;
    Self::Replication(_) => InvalidReplicationFactor, Caller;
    Self::Mode => ModeNotAvailable, Caller;
    Self::Setting(_) => InvalidSetting, Caller;
    Self::TooMany(_) => TooManyPartitions, Busy;
    Self::TooManyTopics(_) => TooManyTopics, Busy;
    Self::NoPlace => NoPlace, Busy;
    Self::Unavailable(_) => ClusterUnavailable, Busy;
    Self::NotRegistered(_) => NotRegistered, Busy;
    Self::Full => DiskFull, Busy;
    Self::Stopped(_) => StoreStopped, Node;
});

/// Why records were not published. Nothing of the request was acknowledged, unless it says so.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The topic: unknown, or it could not be made.
    #[error(transparent)]
    Topic(#[from] TopicError),
    /// No such partition.
    #[error("topic '{topic}' has no partition {partition}")]
    Partition {
        /// Topic.
        topic: String,
        /// Partition asked for.
        partition: PartitionIndex,
    },
    /// Nothing to publish.
    #[error("there is no record to publish")]
    Empty,
    /// Larger than the topic takes.
    #[error("{size} bytes are too many: a batch of this topic has at most {max}; the topic's max_message_bytes (--max-message-bytes) can be raised up to {most}", most = model::limits::BATCH_BYTES_MAX)]
    TooLarge {
        /// What was given.
        size: usize,
        /// What is taken.
        max: usize,
    },
    /// The batch is not valid.
    #[error("invalid batch: {0}")]
    Invalid(#[from] wire::BatchError),
    /// The batch is whole, its records are not.
    #[error("the records of the batch cannot be decoded: {0}")]
    Undecodable(String),
    /// A newer incarnation of this producer exists.
    #[error("this producer was replaced by a newer one of the same id")]
    Fenced,
    /// The sequence number leaves a gap.
    #[error("out of order: the next sequence number of this producer is {expected}, not {given}")]
    OutOfOrder {
        /// What it had to be.
        expected: i32,
        /// What it was.
        given: i32,
    },
    /// A part of the request was acknowledged before another failed.
    #[error("only {acknowledged} of {of} records are on disk: {cause}")]
    Partial {
        /// Records on disk.
        acknowledged: usize,
        /// Records given.
        of: usize,
        /// Why the others are not.
        cause: String,
    },
    /// The node that leads the partition does not answer, or there is none at the moment.
    #[error("the leader of the partition does not answer: {}", again(.0))]
    LeaderUnavailable(String),
    /// The leader of the partition was asked, and its answer was lost.
    #[error("the records may have been written or not: {0}; check before you publish them again")]
    OutcomeUnknown(String),
    /// The topic goes on in another mode, as another one.
    #[error("the topic has just changed its mode; nothing was written; try again")]
    Succeeded,
    /// The disk is full.
    #[error(
        "the disk is full; nothing was written; free space, or shorten the retention of topics (--retention), and try again"
    )]
    Full,
    /// The store has stopped.
    #[error("the store has stopped: {0}")]
    Stopped(String),
}
codes!(PublishError, Self::Topic(inner) => inner {
    Self::Partition { .. } => UnknownPartition, Missing;
    Self::Empty => EmptyPublish, Caller;
    Self::TooLarge { .. } => MessageTooLarge, TooLarge;
    Self::Invalid(_) => InvalidBatch, Caller;
    Self::Undecodable(_) => Undecodable, Caller;
    Self::Fenced => ProducerFenced, Conflict;
    Self::OutOfOrder { .. } => OutOfOrderSequence, Conflict;
    Self::Partial { .. } => PartlyPublished, Busy;
    Self::LeaderUnavailable(_) | Self::Succeeded => LeaderUnavailable, Busy;
    Self::OutcomeUnknown(_) => OutcomeUnknown, Busy;
    Self::Full => DiskFull, Busy;
    Self::Stopped(_) => StoreStopped, Node;
});

impl PublishError {
    pub(crate) fn stopping() -> Self {
        Self::Stopped("the node is stopping".to_owned())
    }
}

/// Why nothing could be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FetchError {
    /// No topic of that name.
    #[error("topic '{0}' does not exist; create it first, or list the topics")]
    UnknownTopic(String),
    /// No such partition.
    #[error("topic '{topic}' has no partition {partition}")]
    Partition {
        /// Topic.
        topic: String,
        /// Partition asked for.
        partition: PartitionIndex,
    },
    /// The offset was never there or is gone.
    #[error("offset {wanted} of partition {partition} is outside {start}..{end}")]
    OutOfRange {
        /// Partition.
        partition: PartitionIndex,
        /// What was asked for.
        wanted: Offset,
        /// First offset kept.
        start: Offset,
        /// One past the last.
        end: Offset,
    },
    /// The cursor was given out by another topic (perhaps one deleted since).
    #[error("this cursor belongs to another topic; start again with 'from'")]
    ForeignCursor,
    /// The bytes on disk are not what was written.
    #[error("partition {partition} is damaged at offset {at}; reading can go on at {resume_at}")]
    Damaged {
        /// Partition.
        partition: PartitionIndex,
        /// Where the damage begins.
        at: Offset,
        /// Where reading can go on.
        resume_at: Offset,
    },
    /// A batch's records cannot be decoded.
    #[error("records at offset {at} of partition {partition} cannot be decoded: {why}")]
    Undecodable {
        /// Partition.
        partition: PartitionIndex,
        /// First offset of the batch.
        at: Offset,
        /// What is wrong with them.
        why: String,
    },
    /// The node that leads the partition does not answer, or there is none at the moment.
    #[error("the leader of the partition does not answer: {}", again(.0))]
    LeaderUnavailable(String),
    /// The cluster did not answer.
    #[error("{}", again(.0))]
    Unavailable(String),
    /// The cluster has not registered this start of the node yet. Nothing was taken.
    #[error("{}", not_registered(.0))]
    NotRegistered(String),
    /// The disk refused.
    #[error("read failed: {0}")]
    Io(String),
    /// See [`Denied::Login`].
    #[error("{0}")]
    NoLogin(String),
    /// See [`Denied::Right`].
    #[error("{0}")]
    Denied(String),
}
codes!(FetchError {
    Self::NoLogin(_) => NotAuthenticated, Login;
    Self::Denied(_) => NotAuthorized, Denied;
    Self::UnknownTopic(_) => UnknownTopic, Missing;
    Self::Partition { .. } => UnknownPartition, Missing;
    Self::OutOfRange { .. } => OffsetOutOfRange, Conflict;
    Self::ForeignCursor => ForeignCursor, Caller;
    Self::Damaged { .. } => Damaged, Node;
    Self::Undecodable { .. } => Undecodable, Caller;
    Self::LeaderUnavailable(_) => LeaderUnavailable, Busy;
    Self::Unavailable(_) => ClusterUnavailable, Busy;
    Self::NotRegistered(_) => NotRegistered, Busy;
    Self::Io(_) => ReadFailed, Node;
});

/// Why a group's request failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum GroupError {
    /// Not a name a group or consumer can have.
    #[error("the name of a group or consumer has 1 to {max} bytes and no control characters (the limit is fixed), and contains no token or secret key", max = model::limits::GROUP_NAME_BYTES_MAX)]
    InvalidName,
    /// No such group.
    #[error("group '{0}' does not exist")]
    Unknown(String),
    /// The consumer is not (any more) a member.
    #[error(
        "'{0}' is not a member of the group; poll without a cursor, or subscribe, to join again"
    )]
    NotMember(String),
    /// The partitions were given to somebody else meanwhile.
    #[error("the group has rebalanced since; poll without a cursor to learn the new assignment")]
    Rebalanced,
    /// Only an empty group can be changed from outside.
    #[error("the group has active members; stop them first")]
    NotEmpty,
    /// A session timeout outside the bounds.
    #[error("a session timeout must lie between {min} and {max} seconds; change session_timeout_ms (--session-timeout)", min = model::limits::SESSION_TIMEOUT_MIN.as_secs(), max = model::limits::SESSION_TIMEOUT_MAX.as_secs())]
    SessionTimeout,
    /// A limit of the group machine.
    #[error("{0} (the limit is fixed)")]
    Limit(String),
    /// The node that coordinates the group does not answer, or there is none at the moment.
    #[error("the group's coordinator does not answer: {}", again(.0))]
    CoordinatorUnavailable(String),
    /// The commit could not be made durable.
    #[error("the commit is not on disk: {0}")]
    NotDurable(String),
    /// Reading failed.
    #[error(transparent)]
    Fetch(#[from] FetchError),
}
codes!(GroupError, Self::Fetch(inner) => inner {
    Self::InvalidName => InvalidGroupName, Caller;
    Self::Unknown(_) => UnknownGroup, Missing;
    Self::NotMember(_) => NotAMember, Conflict;
    Self::Rebalanced => Rebalanced, Conflict;
    Self::NotEmpty => GroupNotEmpty, Conflict;
    Self::SessionTimeout => InvalidSessionTimeout, Caller;
    Self::Limit(_) => LimitReached, Busy;
    Self::CoordinatorUnavailable(_) => CoordinatorUnavailable, Busy;
    Self::NotDurable(_) => CommitFailed, Busy;
});

/// A reason, and that to try again may help. One that another node gave may say so already.
fn again(why: &str) -> String {
    match why.contains("try again") {
        true => why.to_owned(),
        false => format!("{why}; try again"),
    }
}

/// What a node says to changes before its cluster has registered this start of it.
fn not_registered(waits_for: &str) -> String {
    format!(
        "this node only reads until its cluster has registered it: it waits for {waits_for}; try \
         again"
    )
}

impl From<StoreError> for TopicError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Full => Self::Full,
            StoreError::Stopped(why) => Self::Stopped(why),
            StoreError::TooMany(why) => Self::TooMany(why),
            other => Self::Stopped(other.to_string()),
        }
    }
}

/// A topic that was not found, to a reader.
impl From<TopicError> for FetchError {
    fn from(error: TopicError) -> Self {
        match error {
            TopicError::Unknown(name) => Self::UnknownTopic(name),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl FetchError {
    /// Why, without the words that are put around it for somebody who reads nothing else.
    pub(crate) fn into_reason(self) -> String {
        match self {
            Self::LeaderUnavailable(why) | Self::Unavailable(why) => why,
            other => other.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_is_given_once() {
        let full = TopicError::Full.to_string();
        let elsewhere = PublishError::LeaderUnavailable(format!("node 2: {full}"));
        let texts = [
            FetchError::LeaderUnavailable("node 2 is down".to_owned()).to_string(),
            TopicError::Unavailable(FetchError::Unavailable("no".to_owned()).to_string())
                .to_string(),
            GroupError::CoordinatorUnavailable(full).to_string(),
            elsewhere.to_string(),
        ];
        for text in texts {
            assert_eq!(text.matches("try again").count(), 1, "{text}");
        }
    }
}
