//! The errors of scheduling, listing and cancelling delayed messages.

use thiserror::Error;

use super::{AccessDenied, PublishError, TopicError};

/// The longest delay, in days.
pub const DELAY_DAYS_MAX: u64 = 3_650;
pub const SCHEDULED_PAGE_MAX: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ScheduleError {
    #[error(transparent)]
    Publish(#[from] PublishError),
    #[error(
        "a message can be delayed by at most {DELAY_DAYS_MAX} days (the limit is fixed); times and delays are in milliseconds"
    )]
    TooFar,
    #[error("the time of delivery looks like seconds since 1970; give it in milliseconds")]
    Seconds,
    #[error("a delayed message cannot wait for a number of copies; use acks=all")]
    Copies,
    #[error("the id of a delayed message must be UTF-8 text")]
    IdNotText,
    #[error("another message with this id is scheduled; cancel it first, or use a new id")]
    IdReused,
    #[error(
        "a node holds at most {messages} scheduled messages and {bytes} bytes of them; wait until some are delivered, or cancel some"
    )]
    Limit { messages: u64, bytes: u64 },
    #[error("no message with this id is scheduled; it may have been delivered or cancelled")]
    Unknown,
    #[error("the message is due and is being delivered, so it can no longer be cancelled")]
    Delivering,
    #[error(
        "a node that may hold the message did not confirm the cancellation, so it may still be delivered; repeat the request"
    )]
    CancellationUnconfirmed,
    #[error("'max' must lie between 1 and {SCHEDULED_PAGE_MAX}")]
    PageSize,
    #[error("'after' must be the 'next' of an earlier page")]
    InvalidPage,
}
codes!(ScheduleError, Self::Publish(inner) => inner {
    Self::TooFar | Self::Seconds | Self::IdNotText | Self::PageSize => InvalidRequest;
    Self::Copies => InvalidSetting;
    Self::IdReused => IdReused;
    Self::Limit { .. } => LimitReached;
    Self::Unknown | Self::Delivering => UnknownMessage;
    Self::CancellationUnconfirmed => OutcomeUnknown;
    Self::InvalidPage => InvalidCursor;
});

impl From<TopicError> for ScheduleError {
    fn from(error: TopicError) -> Self {
        Self::Publish(error.into())
    }
}

impl From<AccessDenied> for ScheduleError {
    fn from(denied: AccessDenied) -> Self {
        Self::Publish(denied.into())
    }
}
