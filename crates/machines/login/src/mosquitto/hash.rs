//! The password hashes of `mosquitto_passwd`, with salt and digest in base64:
//!
//! ```text
//! $6$SALT$DIGEST             SHA-512 of the password and the salt
//! $7$ITERATIONS$SALT$DIGEST  PBKDF2 with HMAC-SHA-512
//! ```
//!
//! The digest serves as SCRAM's `SaltedPassword`, so the cluster stores only keys that are derived from it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;

use crate::ScramMechanism::Sha512;
use crate::scram::{SALT_BYTES_MAX, SINGLE_DIGEST};
use crate::{PasswordKeys, ScramCredential, ValidationError};

/// The maximum iteration count. Any client can make a node compute a hash, and other logins wait during that
/// computation.
const ITERATIONS_MAX: u32 = 1_000_000;

struct HashParts {
    iterations: u32,
    salt: Vec<u8>,
    digest: Vec<u8>,
}

pub fn parse_hash(text: &str) -> Result<PasswordKeys, ValidationError> {
    let parts = split(text)?;
    let credential =
        ScramCredential::of_salted(Sha512, &parts.salt, parts.iterations, &parts.digest);
    Ok(PasswordKeys::with_imported(None, credential))
}

pub(super) fn check(text: &str) -> Result<(), ValidationError> {
    split(text).map(drop)
}

fn split(text: &str) -> Result<HashParts, ValidationError> {
    let invalid = |why: &str| Err(ValidationError(why.to_owned()));
    let (iterations, salt, digest) = match *Vec::from_iter(text.splitn(6, '$')) {
        ["", "6", salt, digest] => (SINGLE_DIGEST, salt, digest),
        ["", "7", iterations, salt, digest] => match iterations.parse() {
            Ok(iterations @ 1..=ITERATIONS_MAX) => (iterations, salt, digest),
            _ => return invalid(&format!("a hash has 1 to {ITERATIONS_MAX} iterations")),
        },
        ["", kind, _, ..] if kind.starts_with("argon2") => {
            return invalid(
                "Argon2 is not supported; hash the password with `mosquitto_passwd -H sha512-pbkdf2`",
            );
        }
        [_, _, _, ..] => {
            return invalid("a hash has the form $6$SALT$DIGEST or $7$ITERATIONS$SALT$DIGEST");
        }
        _ => {
            return invalid(
                "the password is not hashed; `mosquitto_passwd -U` hashes a file of plain passwords",
            );
        }
    };

    match [salt, digest].map(|it| STANDARD_PAD_INDIFFERENT.decode(it)) {
        [Ok(salt), Ok(digest)]
            if (1..=SALT_BYTES_MAX).contains(&salt.len()) && digest.len() == Sha512.key_bytes() =>
        {
            Ok(HashParts {
                iterations,
                salt,
                digest,
            })
        }
        _ => invalid("the hash is damaged, or was not made by mosquitto_passwd"),
    }
}
