//! Leases, and their text form.

use core::fmt;
use core::str::FromStr;

use model::mix;
use thiserror::Error;

use crate::MessageNumber;

/// One delivery of one message. Its text is the three fields and a checksum, in hexadecimal, joined by hyphens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lease {
    /// The random id of the queue, which distinguishes it from earlier queues of the same name.
    pub queue: u64,
    pub number: MessageNumber,
    /// Counts the deliveries of the message, from 1. Unlike the number of attempts, it never decreases.
    pub serial: u32,
}

/// The reason why an answer had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum LeaseError {
    #[error(
        "this is not a lease that the queue has issued; send the 'lease' of a record unchanged"
    )]
    Invalid,
    #[error(
        "the lease has ended, so this answer had no effect; take with a longer lease_ms, or extend leases in time"
    )]
    Ended,
    #[error(
        "the lease belongs to another queue, to this one before it was deleted, or to the other side of a network partition"
    )]
    Foreign,
}

impl Lease {
    /// Prevents a mistyped lease from naming another message.
    const fn checksum(&self) -> u64 {
        mix(mix(self.queue ^ mix(self.number.0)) ^ self.serial as u64) >> 40
    }
}

impl fmt::Display for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (queue, number, serial) = (self.queue, self.number.0, self.serial);
        write!(f, "{queue:x}-{number:x}-{serial:x}-{:x}", self.checksum())
    }
}

impl FromStr for Lease {
    type Err = LeaseError;

    fn from_str(text: &str) -> Result<Self, LeaseError> {
        let mut parts = text.splitn(4, '-');
        let mut next = || {
            let number = parts.next().and_then(|it| u64::from_str_radix(it, 16).ok());
            number.ok_or(LeaseError::Invalid)
        };
        let lease = Self {
            queue: next()?,
            number: MessageNumber(next()?),
            serial: u32::try_from(next()?).map_err(|_| LeaseError::Invalid)?,
        };
        let is_valid = next()? == lease.checksum() && lease.serial > 0;
        is_valid.then_some(lease).ok_or(LeaseError::Invalid)
    }
}
