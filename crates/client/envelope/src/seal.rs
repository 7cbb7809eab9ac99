//! The side of the publisher.

use std::fmt;

use aes_gcm::{AeadInOut as _, Aes256Gcm, KeyInit as _};
use hpke::{OpModeS, Serializable as _};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{
    Aead, KEY_BYTES, Kdf, Kem, KeyId, MAGIC, NUMBER_BYTES, PURPOSE, PublicKey, RECIPIENT_BYTES,
    RECIPIENTS_MAX, TAG_BYTES, VERSION, associated, nonce,
};

/// The keys that messages are sealed for. The secret half of each one opens them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recipients(Vec<PublicKey>);

/// Why nothing can be sealed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum RecipientsError {
    /// There are none, or too many.
    #[error("a message is sealed for 1 to {RECIPIENTS_MAX} keys, not for {0}")]
    Count(usize),
    /// It is one of the few points with which everybody could open the messages.
    #[error("{0} is no usable key")]
    Weak(KeyId),
    /// The system has no random numbers.
    #[error("the system gives no random numbers")]
    NoRandomness,
}

/// Seals the messages of one batch.
pub struct BatchKey {
    cipher: Aes256Gcm,
    /// What all its envelopes begin with.
    head: Vec<u8>,
    /// Of the next message.
    number: u32,
}

impl Recipients {
    /// These keys, each once.
    pub fn new(mut keys: Vec<PublicKey>) -> Result<Self, RecipientsError> {
        keys.sort_by_cached_key(PublicKey::id);
        keys.dedup();
        if !(1..=RECIPIENTS_MAX).contains(&keys.len()) {
            return Err(RecipientsError::Count(keys.len()));
        }
        let recipients = Self(keys);
        recipients.batch_key()?;
        Ok(recipients)
    }

    /// By how many bytes sealing lengthens a message.
    pub const fn overhead(&self) -> usize {
        MAGIC.len() + 2 + self.0.len() * RECIPIENT_BYTES + NUMBER_BYTES + TAG_BYTES
    }

    /// A fresh key, wrapped for each of them.
    pub fn batch_key(&self) -> Result<BatchKey, RecipientsError> {
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        getrandom::fill(&mut *key).map_err(|_| RecipientsError::NoRandomness)?;
        let mut head = Vec::with_capacity(self.overhead());
        head.extend(MAGIC);
        head.extend([VERSION, self.0.len() as u8]);
        for recipient in &self.0 {
            let (mode, id) = (OpModeS::Base, recipient.id());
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
    /// The envelope of a message whose record has this key.
    ///
    /// # Panics
    /// After 2³² messages, or for one of 64 GiB. No batch comes near either.
    #[expect(clippy::expect_used, reason = "going on would repeat a nonce")]
    pub fn seal(&mut self, record_key: Option<&[u8]>, message: &[u8]) -> Vec<u8> {
        let number = self.number.to_be_bytes();
        self.number = self.number.checked_add(1).expect("a batch is smaller");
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
        envelope.extend_from_slice(&tag.expect("a message is smaller"));
        envelope
    }
}

impl fmt::Debug for BatchKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchKey").finish_non_exhaustive()
    }
}
