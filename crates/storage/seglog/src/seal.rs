//! Encryption at rest: each batch is encrypted ("sealed") with XAES-256-GCM.
//!
//! # Protected
//! The whole batch is ciphertext in the journal, in segments and in the SQLite file: record keys, values, headers and
//! timestamps, producer ids and sequence numbers. An envelope that was modified, or moved to another partition or
//! offset, is rejected.
//!
//! # Not protected
//! - Topic ids, partition numbers, offsets, leader epochs, sizes, record counts and each batch's largest timestamp are
//!   plaintext, because recovery and retention work without keys.
//! - The size of a compressed batch reveals its compression ratio.
//! - An attacker with write access to the disk can roll back the whole directory or truncate the log, because no state
//!   is kept elsewhere.
//! - Memory and network. The threat model is stolen disks, snapshots and backups.
//!
//! # Keys and nonces
//! An envelope names its key by id, so a key ring may hold several keys. The first key encrypts, and all keys decrypt.
//! To rotate, put a new key first, and keep the old one for as long as its records are retained.
//!
//! Each batch has a random 192-bit nonce, from which XAES derives a separate AES key. The 96-bit nonces of plain
//! AES-GCM allow only 2³² batches per key (NIST SP 800-38D), which a busy node writes in a day. A counter would have to
//! survive power cuts and copied directories. Random 192-bit nonces are safe for 2⁸⁰ batches and need no state.

mod blob;
mod check;
mod envelope;
mod keys;
mod xaes;

use std::fmt;

use bytes::Bytes;
use model::PartitionId;
use sorted::SortedMap;
use thiserror::Error;
use wire::Batch;

pub use check::{KEY_CHECK_FILE, verify_keys};
pub(crate) use check::{Visit, check_or_create};
pub use envelope::{ENVELOPE_HEAD_BYTES, ENVELOPE_OVERHEAD_BYTES};
pub(crate) use envelope::{Envelope, EnvelopeHeader, MAGIC};
pub use keys::{KeyId, KeyRingError};
use xaes::{NONCE_BYTES, TAG_BYTES, Xaes};

/// A key ring that encrypts with its first key and decrypts with any. `Debug` shows only key ids, and the keys are
/// wiped on drop.
pub struct Sealer {
    current: KeyId,
    keys: SortedMap<KeyId, Xaes>,
}

impl Sealer {
    pub const fn current(&self) -> KeyId {
        self.current
    }

    pub fn key_ids(&self) -> impl Iterator<Item = KeyId> + '_ {
        self.keys.keys().copied()
    }

    /// Encrypts a batch for `partition`. The batch must have its final offset and epoch. Fails only if the system has
    /// no randomness or the batch is impossibly large.
    pub(crate) fn seal(
        &self,
        partition: PartitionId,
        batch: &Batch,
    ) -> Result<Envelope, SealError> {
        let key = self.keys.get(&self.current).ok_or(SealError)?;
        envelope::seal(partition, batch, self.current, key)
    }

    pub(crate) fn open(
        &self,
        partition: PartitionId,
        envelope: &Envelope,
    ) -> Result<Batch, OpenError> {
        let id = envelope.key_id();
        let key = self.keys.get(&id).ok_or(OpenError::NoKey(id))?;
        let plain = envelope::open(partition, envelope, key).ok_or(OpenError::Forged)?;
        let batch = Batch::parse(Bytes::from(plain)).map_err(|_| OpenError::Forged)?;
        // The envelope's header is authenticated, so a mismatch with the decrypted batch means a bug in the writer.
        // Reject the batch anyway.
        if envelope.describes(&batch) {
            Ok(batch)
        } else {
            Err(OpenError::Forged)
        }
    }

    fn key(&self, id: KeyId) -> Option<&Xaes> {
        self.keys.get(&id)
    }
}

/// Checks the keys against the `KEY_CHECK` file of a directory without records, as a store does on open.
#[cfg(feature = "testing")]
pub fn check_keys(
    disk: &dyn crate::Disk,
    sealer: Option<&Sealer>,
) -> Result<(), crate::StoreError> {
    check_or_create(disk, sealer, false, |_| Ok(()))
}

impl fmt::Debug for Sealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<u32> = self.keys.keys().map(|id| id.0).collect();
        f.debug_struct("Sealer")
            .field("current", &self.current.0)
            .field("key_ids", &ids)
            .finish()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the system gave no random bytes to encrypt with")]
pub struct SealError;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum OpenError {
    #[error("encrypted with key {0}, which was not given")]
    NoKey(KeyId),
    #[error("the encrypted batch was changed, moved, or sealed with another key")]
    Forged,
    /// An encrypted store never writes plain batches.
    #[error("an unencrypted batch in an encrypted store")]
    Clear,
}

#[cfg(test)]
mod tests;
