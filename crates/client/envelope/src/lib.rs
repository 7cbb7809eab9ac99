//! Sealed messages: a publisher encrypts them, and only readers with a secret key can open them.
//!
//! The envelope takes the place of the message, so nodes and doors carry it like any other bytes. Each envelope can be
//! opened alone: readers begin in the middle of a batch, and compaction removes its neighbours.
//!
//! ```text
//! 89 48 53 01                    magic and version
//! u8                             number of recipients, 1 to 16
//! each:  8 bytes                 id of its public key
//!        32 + 48 bytes           the key of the batch, wrapped by HPKE (RFC 9180)
//! u32, big-endian                number of the message under that key
//! the rest                       the message in AES-256-GCM, and its tag
//! ```
//!
//! `docs/security.md` has the details, and `docs/sealed-vectors.json` test vectors.

mod keys;
mod open;
mod seal;
#[cfg(test)]
mod tests;

pub use keys::{KeyError, KeyId, Keys, PublicKey, SecretKey};
pub use open::{OpenError, Opener, is_sealed};
pub use seal::{BatchKey, Recipients, RecipientsError};

type Kem = hpke::kem::X25519HkdfSha256;
type Kdf = hpke::kdf::HkdfSha256;
type Aead = hpke::aead::AesGcm256;

/// No UTF-8 text begins so.
const MAGIC: [u8; 3] = [0x89, b'H', b'S'];
const VERSION: u8 = 1;
/// What HPKE calls `info`.
const PURPOSE: &[u8] = b"hark-sealed-1";

/// Most keys that one message is sealed for.
pub const RECIPIENTS_MAX: usize = 16;

const KEY_BYTES: usize = 32;
const ID_BYTES: usize = 8;
const TAG_BYTES: usize = 16;
const NUMBER_BYTES: usize = 4;
const RECIPIENT_BYTES: usize = ID_BYTES + KEY_BYTES + KEY_BYTES + TAG_BYTES;

/// A key is used for one batch only, so counting its messages never repeats a nonce.
fn nonce(number: [u8; NUMBER_BYTES]) -> [u8; 12] {
    let [a, b, c, d] = number;
    [0, 0, 0, 0, 0, 0, 0, 0, a, b, c, d]
}

/// What the tag covers besides the message. With the record's key in it, no node can give a message another one.
fn associated(head: &[u8], record_key: Option<&[u8]>) -> Vec<u8> {
    let has_key = [u8::from(record_key.is_some())];
    [head, &has_key, record_key.unwrap_or_default()].concat()
}
