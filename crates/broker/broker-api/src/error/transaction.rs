//! The errors of transactions.

use thiserror::Error;
use transactions::Error as Refusal;

use model::limits::TRANSACTION_MESSAGES_MAX;
use transactions::InvalidId;

use super::{AccessDenied, GroupError, Outage, PublishError};

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TransactionError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The request may have taken effect, and can be repeated.
    #[error("the transaction's coordinator is not available: {}", .0.with_advice())]
    CoordinatorUnavailable(Outage),
    /// A missing right, or the failure of a partition.
    #[error(transparent)]
    Publish(#[from] PublishError),
}
codes!(TransactionError, Self::Publish(inner) => inner {
    Self::CoordinatorUnavailable(_) => CoordinatorUnavailable;
    Self::Refused(Refusal::Fenced | Refusal::UnknownProducer | Refusal::InvalidState) => ProducerFenced;
    Self::Refused(Refusal::Concurrent(_)) => Busy;
    Self::Refused(Refusal::InvalidTimeout) => InvalidRequest;
    Self::Refused(Refusal::TooManyParticipants | Refusal::OutOfMemory) => LimitReached;
    Self::Refused(Refusal::NotOpen) => NotFound;
    Self::Refused(Refusal::IdReused) => IdReused;
});

impl From<AccessDenied> for TransactionError {
    fn from(denied: AccessDenied) -> Self {
        Self::Publish(denied.into())
    }
}

/// The failure of a request that runs a whole transaction. Except with `OutcomeUnknown`, nothing of it has taken
/// effect.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TransactError {
    #[error(transparent)]
    InvalidId(#[from] InvalidId),
    #[error("a transaction needs a message, a commit or a lease")]
    Empty,
    #[error("a transaction has at most {TRANSACTION_MESSAGES_MAX} messages (the limit is fixed)")]
    TooManyMessages,
    #[error(
        "a message in a transaction cannot have an 'id', 'acks' or a delay; the transaction's id makes a repeat safe"
    )]
    MessageOptions,
    #[error("'from' must precede 'cursor' in the same topic; take both from the group's responses")]
    CursorsOutOfOrder,
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error("the transaction was aborted, and nothing was published; repeat it. The cause: {0}")]
    Aborted(Box<str>),
    #[error(
        "the transaction may have been committed or not; repeat it with the same id to find out. The cause: {0}"
    )]
    OutcomeUnknown(Outage),
}
codes!(TransactError, Self::Transaction(inner) => inner, Self::Group(inner) => inner {
    Self::InvalidId(_) | Self::TooManyMessages | Self::MessageOptions | Self::CursorsOutOfOrder => InvalidRequest;
    Self::Empty => EmptyPublish;
    Self::Aborted(_) => Busy;
    Self::OutcomeUnknown(_) => OutcomeUnknown;
});

impl From<AccessDenied> for TransactError {
    fn from(denied: AccessDenied) -> Self {
        Self::Transaction(denied.into())
    }
}

impl From<PublishError> for TransactError {
    fn from(error: PublishError) -> Self {
        Self::Transaction(error.into())
    }
}
