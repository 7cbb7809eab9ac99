//! Leases, and their text form.

use core::fmt;
use core::str::FromStr;

use model::mix;
use thiserror::Error;

use crate::MessageNumber;

const TEXT_BYTES_MAX: usize = 16 + 1 + 16 + 1 + 8 + 1 + 6;

/// One delivery of one message. Its text form is the three fields and a checksum, in hexadecimal, joined by hyphens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lease {
    /// The random id of the queue, which distinguishes it from earlier queues of the same name.
    pub queue: u64,
    pub number: MessageNumber,
    /// Counts the deliveries of the message, from 1. Unlike the number of attempts, it never decreases.
    pub serial: u32,
}

/// The reason why a worker's answer (an ack, nack, extension or rejection) had no effect.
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
    /// Returns the lease of the message that is `count` numbers later, for consecutive messages that were leased
    /// together.
    #[must_use]
    #[inline]
    pub const fn after(self, count: usize) -> Self {
        let number = self.number.after(count);
        Self { number, ..self }
    }

    /// Returns the checksum of the text form, which prevents a mistyped lease from naming another message.
    const fn checksum(&self) -> u64 {
        mix(mix(self.queue ^ mix(self.number.0)) ^ self.serial as u64) >> 40
    }
}

// A lease is formatted and parsed for every message, so both conversions avoid the slower general-purpose number
// routines.
impl fmt::Display for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = [b'-'; TEXT_BYTES_MAX];
        let mut end = 0;
        for field in [
            self.queue,
            self.number.0,
            self.serial.into(),
            self.checksum(),
        ] {
            let digits = field.checked_ilog2().unwrap_or(0) as usize / 4 + 1;
            let slots = text.iter_mut().skip(end).take(digits);
            for (slot, place) in slots.zip((0..digits).rev()) {
                let nibble = (field >> (4 * place)) as u8 & 0xf;
                *slot = nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
            }
            end += digits + 1;
        }
        let text = text.get(..end - 1).and_then(|it| str::from_utf8(it).ok());
        f.write_str(text.ok_or(fmt::Error)?)
    }
}

impl FromStr for Lease {
    type Err = LeaseError;

    fn from_str(text: &str) -> Result<Self, LeaseError> {
        let mut parts = text.as_bytes().splitn(4, |byte| *byte == b'-');
        let mut next = || parts.next().and_then(parse_hex).ok_or(LeaseError::Invalid);
        let lease = Self {
            queue: next()?,
            number: MessageNumber(next()?),
            serial: u32::try_from(next()?).map_err(|_| LeaseError::Invalid)?,
        };
        let is_valid = next()? == lease.checksum() && lease.serial > 0;
        is_valid.then_some(lease).ok_or(LeaseError::Invalid)
    }
}

fn parse_hex(digits: &[u8]) -> Option<u64> {
    let mut number = 0;
    let mut is_valid = (1..=16).contains(&digits.len());
    for digit in digits {
        is_valid &= digit.is_ascii_hexdigit();
        // Decode a hex digit without branching: bit 6 is set only in letters, and a letter's low four bits are 1 for
        // `a`, 2 for `b`, and so on.
        number = number << 4 | u64::from((digit & 0xf) + 9 * (digit >> 6));
    }
    is_valid.then_some(number)
}
