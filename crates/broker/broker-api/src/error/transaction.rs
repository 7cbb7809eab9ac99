//! The error of a transaction's operations.

use thiserror::Error;
use transactions::Error as Refusal;

use super::{Denied, Outage, PublishError};

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TransactionError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The request may have taken effect, and can be repeated.
    #[error("the transaction's coordinator does not answer: {}", .0.with_advice())]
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
});

impl From<Denied> for TransactionError {
    fn from(denied: Denied) -> Self {
        Self::Publish(denied.into())
    }
}
