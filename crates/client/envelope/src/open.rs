//! Decryption of sealed messages.

use std::fmt;

use aes_gcm::{AeadInOut as _, Aes256Gcm, KeyInit as _};
use hpke::{Deserializable as _, OpModeR};
use sorted::SortedMap;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{
    Aead, ID_BYTES, KEY_BYTES, Kdf, Kem, KeyId, MAGIC, NUMBER_BYTES, PURPOSE, RECIPIENT_BYTES,
    RECIPIENTS_MAX, SecretKey, TAG_BYTES, VERSION, associated, nonce,
};

/// The capacity of the batch key cache. Unwrapping a key costs as much as decrypting hundreds of small messages.
const CACHED_KEYS_MAX: usize = 1024;

/// Decrypts envelopes with a set of secret keys.
pub struct Opener {
    keys: SortedMap<KeyId, SecretKey>,
    /// A cache of batch keys, indexed by their wrapped form.
    unwrapped: SortedMap<[u8; RECIPIENT_BYTES], Aes256Gcm>,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OpenError {
    #[error("it is not sealed")]
    NotSealed,
    #[error("it is sealed in format {0}, which this release does not know")]
    Version(u8),
    #[error("it is sealed for other keys: {}", listed(.0))]
    OtherKeys(Vec<KeyId>),
    #[error("the message or its key was changed after it was sealed")]
    Changed,
}

struct Envelope<'a> {
    head: &'a [u8],
    recipients: &'a [[u8; RECIPIENT_BYTES]],
    number: [u8; NUMBER_BYTES],
    encrypted: &'a [u8],
    tag: &'a [u8; TAG_BYTES],
}

/// Returns whether a payload starts with the envelope's magic bytes.
pub fn is_sealed(message: &[u8]) -> bool {
    message.starts_with(&MAGIC)
}

impl Opener {
    pub fn new(keys: impl IntoIterator<Item = SecretKey>) -> Self {
        let by_id = |key: SecretKey| (key.public().id(), key);
        Self {
            keys: keys.into_iter().map(by_id).collect(),
            unwrapped: SortedMap::new(),
        }
    }

    /// Decrypts a payload. `record_key` must be the key of the record that carries it.
    pub fn open(&mut self, record_key: Option<&[u8]>, sealed: &[u8]) -> Result<Vec<u8>, OpenError> {
        let envelope = Envelope::parse(sealed)?;
        let cipher = self.cipher(envelope.recipients)?;
        let mut message = envelope.encrypted.to_vec();
        let opened = cipher.decrypt_inout_detached(
            &nonce(envelope.number).into(),
            &associated(envelope.head, record_key),
            message.as_mut_slice().into(),
            envelope.tag.into(),
        );
        opened.map_err(|_| OpenError::Changed)?;
        Ok(message)
    }

    fn cipher(&mut self, recipients: &[[u8; RECIPIENT_BYTES]]) -> Result<&Aes256Gcm, OpenError> {
        let mut ours = recipients.iter();
        let Some((wrapped, key)) = ours.find_map(|it| Some((it, self.keys.get(&id(it))?))) else {
            return Err(OpenError::OtherKeys(recipients.iter().map(id).collect()));
        };
        if !self.unwrapped.contains_key(wrapped) {
            if self.unwrapped.len() == CACHED_KEYS_MAX {
                self.unwrapped.clear();
            }
            let cipher = unwrapped(wrapped, key).ok_or(OpenError::Changed)?;
            self.unwrapped.insert(*wrapped, cipher);
        }
        self.unwrapped.get(wrapped).ok_or(OpenError::Changed)
    }
}

impl<'a> Envelope<'a> {
    fn parse(bytes: &'a [u8]) -> Result<Self, OpenError> {
        match bytes.strip_prefix(&MAGIC).ok_or(OpenError::NotSealed)? {
            [VERSION, count, rest @ ..] => {
                Self::split(bytes, usize::from(*count), rest).ok_or(OpenError::Changed)
            }
            [] | [VERSION] => Err(OpenError::Changed),
            [version, ..] => Err(OpenError::Version(*version)),
        }
    }

    fn split(bytes: &'a [u8], count: usize, rest: &'a [u8]) -> Option<Self> {
        let (recipients, rest) = rest.split_at_checked(count * RECIPIENT_BYTES)?;
        let (number, rest) = rest.split_first_chunk()?;
        let (encrypted, tag) = rest.split_last_chunk()?;
        (1..=RECIPIENTS_MAX).contains(&count).then_some(Self {
            head: bytes.get(..bytes.len() - rest.len())?,
            recipients: recipients.as_chunks().0,
            number: *number,
            encrypted,
            tag,
        })
    }
}

fn id(recipient: &[u8; RECIPIENT_BYTES]) -> KeyId {
    KeyId(recipient.first_chunk().copied().unwrap_or_default())
}

fn unwrapped(recipient: &[u8; RECIPIENT_BYTES], key: &SecretKey) -> Option<Aes256Gcm> {
    let (encapsulated, wrapped) = recipient.get(ID_BYTES..)?.split_at_checked(KEY_BYTES)?;
    let mode = OpModeR::Base;
    let encapsulated = <_>::from_bytes(encapsulated).ok()?;
    let batch_key = hpke::single_shot_open::<Aead, Kdf, Kem>(
        &mode,
        &key.0,
        &encapsulated,
        PURPOSE,
        wrapped,
        &[],
    );
    Aes256Gcm::new_from_slice(&Zeroizing::new(batch_key.ok()?)).ok()
}

fn listed(ids: &[KeyId]) -> String {
    Vec::from_iter(ids.iter().map(KeyId::to_string)).join(", ")
}

impl fmt::Debug for Opener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.keys.keys()).finish()
    }
}
