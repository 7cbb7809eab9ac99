//! The reasons for refusing a request.

use thiserror::Error;
use wire::transaction::Serial;

use crate::limits::{PARTICIPANTS_MAX, TIMEOUT_MAX};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Error {
    #[error("another producer has taken this transactional id, or the transaction has timed out")]
    Fenced,
    #[error("the transactional id is unknown, or belongs to another producer id")]
    UnknownProducer,
    #[error(
        "the transaction is not open, does not include this partition or group, or has the opposite outcome"
    )]
    InvalidState,
    /// Contains the serial of the id's latest transaction.
    #[error("the previous transaction has not reached all its partitions yet; try again")]
    Concurrent(Serial),
    #[error("a transaction's timeout is 1 ms to {} s (the limit is fixed), and within the user's quota", TIMEOUT_MAX.as_secs())]
    InvalidTimeout,
    #[error(
        "a transaction has at most {PARTICIPANTS_MAX} partitions and groups (the limit is fixed)"
    )]
    TooManyParticipants,
    #[error(
        "the node's memory for transactions is full, or the user has its share or quota of them; see `hark quota usage`, reuse transactional ids, shorten retention, or give the node more memory"
    )]
    OutOfMemory,
    #[error("this transactional id has no open transaction")]
    NotOpen,
    #[error(
        "this id was just used for a transaction with other contents; nothing was published; give each transaction its own id"
    )]
    IdReused,
}
