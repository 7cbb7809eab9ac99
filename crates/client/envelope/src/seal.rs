//! Encryption of sealed messages.

use std::fmt;

use aes_gcm::{AeadInOut as _, Aes256Gcm, KeyInit as _};
use hpke::{OpModeS, Serializable as _};
use sorted::Order as _;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{
    Aead, KEY_BYTES, Kdf, Kem, KeyId, MAGIC, NUMBER_BYTES, PURPOSE, PublicKey, RECIPIENT_BYTES,
    RECIPIENTS_MAX, TAG_BYTES, VERSION, associated, nonce,
};

/// The public keys that messages are encrypted for. Any one of the matching secret keys can decrypt them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recipients(Vec<PublicKey>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum RecipientsError {
    #[error("a message is sealed for 1 to {RECIPIENTS_MAX} keys, not for {0}")]
    Count(usize),
    /// The key is a low-order point, which would let anyone decrypt the messages.
    #[error("key {0} is weak and cannot be used; create another with `hark key new`")]
    Weak(KeyId),
    #[error("the operating system's random source failed")]
    NoRandomness,
}

/// The symmetric key that encrypts the messages of one batch.
pub struct BatchKey {
    cipher: Aes256Gcm,
    /// The prefix shared by all envelopes of the batch: magic, version and wrapped keys.
    head: Vec<u8>,
    number: u32,
}

impl Recipients {
    /// Validates the keys and removes duplicates.
    pub fn new(mut keys: Vec<PublicKey>) -> Result<Self, RecipientsError> {
        keys.order_by_cached_key(PublicKey::id);
        keys.dedup();
        if !(1..=RECIPIENTS_MAX).contains(&keys.len()) {
            return Err(RecipientsError::Count(keys.len()));
        }
        let recipients = Self(keys);
        recipients.batch_key()?;
        Ok(recipients)
    }

    /// Returns the number of bytes that sealing adds to a message.
    pub const fn overhead(&self) -> usize {
        MAGIC.len() + 2 + self.0.len() * RECIPIENT_BYTES + NUMBER_BYTES + TAG_BYTES
    }

    /// Generates a batch key and wraps it for each recipient.
    pub fn batch_key(&self) -> Result<BatchKey, RecipientsError> {
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        getrandom::fill(&mut *key).map_err(|_| RecipientsError::NoRandomness)?;
        let mut head = Vec::with_capacity(self.overhead());
        head.extend(MAGIC);
        head.extend([VERSION, self.0.len() as u8]);
        for recipient in &self.0 {
            let mode = OpModeS::Base;
            let id = recipient.id();
            let (encapsulated, wrapped) =
                hpke::single_shot_seal::<Aead, Kdf, Kem>(&mode, &recipient.0, PURPOSE, &*key, &[])
                    .map_err(|_| RecipientsError::Weak(id))?;
            head.extend(id.0);
            head.extend(encapsulated.to_bytes());
            head.extend(wrapped);
        }
        Ok(BatchKey {
            cipher: Aes256Gcm::new((&*key).into()),
            head,
            number: 0,
        })
    }
}

impl BatchKey {
    /// Encrypts a payload and binds it to the key of its record.
    ///
    /// # Panics
    /// After 2³² messages, or for a message of 64 GiB. Batch limits are far below both.
    #[expect(clippy::expect_used, reason = "continuing would repeat a nonce")]
    pub fn seal(&mut self, record_key: Option<&[u8]>, message: &[u8]) -> Vec<u8> {
        let number = self.number.to_be_bytes();
        self.number = self
            .number
            .checked_add(1)
            .expect("a batch has fewer than 2^32 messages");
        let start = self.head.len() + NUMBER_BYTES;
        let mut envelope = Vec::with_capacity(start + message.len() + TAG_BYTES);
        envelope.extend_from_slice(&self.head);
        envelope.extend_from_slice(&number);
        envelope.extend_from_slice(message);
        let (head, body) = envelope.split_at_mut(start);
        let associated = associated(head, record_key);
        let tag =
            self.cipher
                .encrypt_inout_detached(&nonce(number).into(), &associated, body.into());
        envelope.extend_from_slice(&tag.expect("a message is smaller than 64 GiB"));
        envelope
    }
}

impl fmt::Debug for BatchKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchKey").finish_non_exhaustive()
    }
}
