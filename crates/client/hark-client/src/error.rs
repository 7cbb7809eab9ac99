//! The error type of the producer, the consumers and topic administration.

use model::{ErrorCode, TopicName};

use crate::batcher::RecordError;
use crate::producer::DeliveryError;
use crate::{CallError, InvalidServer};

/// The failure of a client operation. Match on [`Error::code`], not on the text.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A server address or a certificate file is invalid.
    #[error(transparent)]
    Config(#[from] InvalidServer),
    /// A topic name is invalid.
    #[error("{0} [{code}]", code = ErrorCode::InvalidTopicName)]
    InvalidTopicName(String),
    /// A request failed, after any retries.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The producer rejected a message without sending it.
    #[error(transparent)]
    InvalidMessage(#[from] RecordError),
    /// A message was not acknowledged.
    #[error(transparent)]
    DeliveryError(#[from] DeliveryError),
    /// A publisher wrote a batch that cannot be decoded. The consumer continues after it.
    #[error(
        "partition {partition}: records up to offset {last_offset} cannot be decoded: {reason}"
    )]
    Undecodable {
        /// The partition of the batch.
        partition: u32,
        /// The offset of the batch's last record.
        last_offset: u64,
        /// The decoder's error message.
        reason: String,
    },
    /// The background task has stopped because its runtime shut down.
    #[error("the client's background task has stopped")]
    Stopped,
}

impl Error {
    /// Returns the error code. Returns `None` for connection failures, and for codes that this release does not know.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::InvalidTopicName(_) => Some(ErrorCode::InvalidTopicName),
            Self::InvalidMessage(RecordError::TooLarge { .. }) => Some(ErrorCode::MessageTooLarge),
            Self::InvalidMessage(RecordError::Invalid(_)) => Some(ErrorCode::InvalidBatch),
            Self::InvalidMessage(RecordError::SealedWithId) => Some(ErrorCode::InvalidRequest),
            Self::Undecodable { .. } => Some(ErrorCode::Undecodable),
            _ => self.call_error()?.code(),
        }
    }

    /// Returns the error code as text, which also covers the codes of newer servers.
    pub fn raw_code(&self) -> Option<&str> {
        let sent = self.call_error().and_then(CallError::raw_code);
        sent.or_else(|| self.code().map(ErrorCode::as_str))
    }

    /// Returns whether the operation may succeed if it is tried again later.
    pub fn is_transient(&self) -> bool {
        self.call_error().is_some_and(CallError::is_transient)
    }

    /// Returns whether the operation may have taken effect in spite of this error.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Call(error) => error.may_have_executed(),
            Self::DeliveryError(undelivered) => undelivered.is_outcome_unknown,
            other => matches!(other, Self::Stopped),
        }
    }

    const fn call_error(&self) -> Option<&CallError> {
        match self {
            Self::Call(error) | Self::DeliveryError(DeliveryError { error, .. }) => Some(error),
            _ => None,
        }
    }
}

pub(crate) fn topic_name(name: &str) -> Result<TopicName, Error> {
    name.parse::<TopicName>()
        .map_err(|error| Error::InvalidTopicName(error.to_string()))
}
