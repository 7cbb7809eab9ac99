//! The errors that only queues have.

use model::limits::{QUEUES_PER_NODE_MAX, TAKE_RECORDS_MAX};
use queue::CHOSEN_COPIES_MAX;
use thiserror::Error;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum QueueError {
    #[error(
        "this group is a queue: take its messages (POST /take, or --queue), or use another name"
    )]
    IsQueue,
    #[error("this group is a consumer group, not a queue: use another name, or delete the group")]
    NotQueue,
    #[error("this queue reads another topic; use one queue for each topic")]
    WrongTopic,
    #[error("a queue of this name exists with other settings; change them, or delete the queue")]
    Exists,
    #[error("{0}")]
    Setting(::queue::InvalidSetting),
    #[error("failed_topic cannot be used: {0}")]
    FailedTopic(String),
    #[error(
        "failed_topic cannot change while it has failed messages of this queue; redrive or discard them first"
    )]
    FailedTopicInUse,
    #[error(
        "a request has at most {TAKE_RECORDS_MAX} leases (the limit is fixed); none was answered"
    )]
    TooManyLeases,
    #[error(
        "a node coordinates at most {QUEUES_PER_NODE_MAX} queues (the limit is fixed); delete some, or add nodes"
    )]
    TooManyQueues,
    #[error("'after' must be the 'next' of an earlier page")]
    InvalidPage,
    #[error("the queue has workers; stop them, and wait until their leases have ended")]
    InUse,
    #[error(
        "the queue could not write its state to disk, so the request may have taken effect or not; try again, and check for a full disk or unreachable nodes"
    )]
    NotStored,
    #[error(
        "a queue cannot be reset in one partition; reset all partitions, or take and reject the message"
    )]
    PartitionReset,
    #[error("a request chooses 1 to {TAKE_RECORDS_MAX} messages (the limit is fixed)")]
    InvalidChoice,
    #[error(
        "at most {CHOSEN_COPIES_MAX} messages of a failed topic can be chosen while older ones remain (the limit is fixed); redrive or discard the oldest"
    )]
    TooManyChosen,
}
codes!(QueueError {
    Self::IsQueue | Self::NotQueue => WrongGroupKind;
    Self::WrongTopic => WrongTopic;
    Self::Exists | Self::Setting(_) | Self::FailedTopic(_) | Self::FailedTopicInUse => InvalidSetting;
    Self::TooManyLeases | Self::PartitionReset | Self::InvalidChoice => InvalidRequest;
    Self::TooManyQueues | Self::TooManyChosen => LimitReached;
    Self::InvalidPage => InvalidCursor;
    Self::InUse => GroupNotEmpty;
    Self::NotStored => CommitFailed;
});

impl From<::queue::InvalidSetting> for super::GroupError {
    fn from(why: ::queue::InvalidSetting) -> Self {
        QueueError::Setting(why).into()
    }
}
