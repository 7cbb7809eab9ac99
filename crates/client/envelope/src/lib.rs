//! Sealed messages: a publisher encrypts them, and only consumers with a secret key can decrypt them.
//!
//! The envelope replaces the payload, so nodes store it like any other bytes. Each envelope is self-contained, because
//! consumers may start in the middle of a batch and compaction removes single records.
//!
//! ```text
//! 89 48 53 01                    magic and version
//! u8                             number of recipients, 1 to 16
//! each:  8 bytes                 id of the recipient's public key
//!        32 + 48 bytes           the batch key, wrapped with HPKE (RFC 9180)
//! u32, big-endian                message counter under that batch key
//! the rest                       the AES-256-GCM ciphertext and tag
//! ```
//!
//! `docs/formats.md` has the details, and `docs/sealed-vectors.json` has test vectors.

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

/// The first bytes of an envelope. They are not valid UTF-8, so no text message is mistaken for an envelope.
const MAGIC: [u8; 3] = [0x89, b'H', b'S'];
const VERSION: u8 = 1;
/// The HPKE `info` parameter.
const PURPOSE: &[u8] = b"hark-sealed-1";

/// The maximum number of recipients of one message.
pub const RECIPIENTS_MAX: usize = 16;

const KEY_BYTES: usize = 32;
const ID_BYTES: usize = 8;
const TAG_BYTES: usize = 16;
const NUMBER_BYTES: usize = 4;
const RECIPIENT_BYTES: usize = ID_BYTES + KEY_BYTES + KEY_BYTES + TAG_BYTES;

/// Builds the nonce from the message counter. Each batch has its own key, so a nonce is never reused.
fn nonce(number: [u8; NUMBER_BYTES]) -> [u8; 12] {
    let [a, b, c, d] = number;
    [0, 0, 0, 0, 0, 0, 0, 0, a, b, c, d]
}

/// Builds the AEAD associated data. It includes the record key, so a node cannot move a message to another key.
fn associated(head: &[u8], record_key: Option<&[u8]>) -> Vec<u8> {
    let has_key = [u8::from(record_key.is_some())];
    [head, &has_key, record_key.unwrap_or_default()].concat()
}
