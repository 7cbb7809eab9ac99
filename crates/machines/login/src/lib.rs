//! Who a client is, and what it may do. Pure: time and randomness are parameters.
//!
//! A door turns what a client sent into a [`Proof`]. It is checked against the user's [`Account`], which the catalog
//! stores as the credential. [`Verified`] and [`Rejected`] spare a second check of a password, and a [`Throttle`] slows
//! down guessing. [`Rules`] say what the user may do.

mod account;
mod advice;
mod names;
mod proof;
mod rejected;
mod rules;
mod scram;
mod throttle;
mod token;
mod verified;

pub use account::{Account, TokenEntry};
pub use advice::rule_warnings;
pub use catalog::{ANONYMOUS, AclEntry, EVERYBODY, Effect, Operation, Resource as Pattern};
pub use names::{
    Invalid, applies_to, check_no_credential, check_password, check_rule, check_token_name,
    check_user_name, operation_name, parse_operation, parse_pattern, pattern_parts,
};
pub use proof::{Proof, Secret};
pub use rejected::{Attempt, Rejected, Rejection};
pub use rules::{Resource, Rules};
pub use scram::{PasswordKeys, ScramKeys};
pub use throttle::Throttle;
pub use token::Token;
pub use verified::Verified;

/// The result of SHA-256.
pub type Hash = [u8; 32];

fn array<const N: usize>(digest: impl AsRef<[u8]>) -> [u8; N] {
    let mut bytes = [0; N];
    bytes.copy_from_slice(digest.as_ref());
    bytes
}

fn sha256(bytes: &[u8]) -> Hash {
    array(ring::digest::digest(&ring::digest::SHA256, bytes))
}

/// Randomness from a seed.
#[cfg(test)]
#[derive(Debug, Default)]
struct Counting(std::sync::atomic::AtomicU8);

#[cfg(test)]
impl model::Entropy for Counting {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill_with(|| self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed));
    }
}
