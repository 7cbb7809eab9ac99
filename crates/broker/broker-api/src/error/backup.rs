//! The errors of backing up and restoring.

use thiserror::Error;

use super::{AccessDenied, FetchError, GroupError, PublishError, ScheduleError, TopicError};

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BackupError {
    #[error(transparent)]
    Topic(#[from] TopicError),
    #[error(transparent)]
    Read(#[from] FetchError),
    #[error(transparent)]
    Append(#[from] PublishError),
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    #[error("only an administrator may back up or restore a cluster")]
    NotAdministrator,
    #[error("the topic is not being restored; it was deleted, or its restore has finished")]
    NotRestoring,
    /// An invalid call. The text is the decoder's error, or names the rule that the call violates.
    #[error("the call is invalid: {0}")]
    Invalid(String),
}
codes!(
    BackupError,
    Self::Topic(inner) => inner,
    Self::Read(inner) => inner,
    Self::Append(inner) => inner,
    Self::Group(inner) => inner,
    Self::Schedule(inner) => inner {
        Self::NotAdministrator => NotAuthorized;
        Self::NotRestoring => TopicReplaced;
        Self::Invalid(_) => InvalidRequest;
    }
);

impl From<AccessDenied> for BackupError {
    fn from(denied: AccessDenied) -> Self {
        Self::Topic(denied.into())
    }
}
