//! The storage invariants. Check functions are named after the invariant's id.
//!
//! | id | invariant | checked in |
//! |---|---|---|
//! | S1 | a record is acked only after its bytes were written and then synced | [`acks`] |
//! | S2 | recovery yields a prefix of each partition that includes every acked record | [`recovery`] |
//! | S3 | a torn tail is truncated silently; corruption is reported, never served or truncated | [`recovery`], `flip` |
//! | S4 | nothing is acked after a failed write or sync, and a failed sync is not retried | [`acks`], `History` |
//! | S5 | acks arrive in append order; rejecting an append rejects all queued appends | `History` |
//! | S6 | a file's directory entry is synced before anything relies on it | [`acks`], every crash |
//! | S7 | deleting the index files does not change any read result | [`recovery`] |
//! | S8 | the number of open segment files stays within the limit | after every step |

pub(crate) mod acks;
pub(crate) mod recovery;

use std::fmt;

pub(crate) const S1: &str = "S1";
pub(crate) const S2: &str = "S2";
pub(crate) const S3: &str = "S3";
pub(crate) const S4: &str = "S4";
pub(crate) const S5: &str = "S5";
pub(crate) const S6: &str = "S6";
pub(crate) const S7: &str = "S7";
pub(crate) const S8: &str = "S8";
/// Liveness: after the disk was full, the store accepts appends again as soon as there is space.
pub(crate) const S10: &str = "S10";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub invariant: &'static str,
    pub detail: String,
}

impl Violation {
    pub(crate) fn new(invariant: &'static str, detail: impl fmt::Display) -> Self {
        Self {
            invariant,
            detail: detail.to_string(),
        }
    }

    #[must_use]
    pub(crate) fn at(self, place: impl fmt::Display) -> Self {
        Self {
            detail: format!("{place}: {}", self.detail),
            ..self
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is broken: {}", self.invariant, self.detail)
    }
}

/// Turns an error that must not occur into a violation.
pub(crate) trait OrViolate<T> {
    fn or_violate(self, invariant: &'static str) -> Result<T, Violation>;
}

impl<T, E: fmt::Display> OrViolate<T> for Result<T, E> {
    fn or_violate(self, invariant: &'static str) -> Result<T, Violation> {
        self.map_err(|error| Violation::new(invariant, error))
    }
}

pub(crate) fn ensure(
    holds: bool,
    invariant: &'static str,
    detail: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds {
        Ok(())
    } else {
        Err(Violation::new(invariant, detail()))
    }
}
