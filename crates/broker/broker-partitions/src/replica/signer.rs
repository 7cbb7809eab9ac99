//! Signs batches with Ed25519, so that nodes which relay a batch cannot alter it.

use std::io::ErrorKind;
use std::path::Path;

use catalog::PublicKey;
use model::PartitionId;
use ring::digest::{Context, Digest, SHA256};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use wire::Batch;
use wire::batch::SIGNATURE_BYTES;

pub const FILE: &str = "signing.key";
pub const SEED_BYTES: usize = 32;
/// The domain separation prefix of the signed digest.
const PURPOSE: &[u8] = b"hark batch 1";

#[derive(Debug)]
pub struct BatchSigner {
    pair: Ed25519KeyPair,
    pub public: PublicKey,
}

impl BatchSigner {
    /// Loads the key, or creates it from `new_seed`. Blocks.
    pub fn open(dir: &Path, new_seed: [u8; SEED_BYTES]) -> std::io::Result<Self> {
        let path = dir.join(FILE);
        // An earlier release could leave an empty file on a full disk. Nothing was signed in that case, so it is safe
        // to create a new key.
        let seed = match files::durable::read_unless_empty(&path)? {
            Some(seed) => <[u8; SEED_BYTES]>::try_from(seed).map_err(|_| {
                std::io::Error::new(ErrorKind::InvalidData, "not a valid signing key")
            })?,
            None => {
                files::durable::replace(&path, &new_seed, 0o600)?;
                new_seed
            }
        };
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed);
        let pair = pair.map_err(|error| std::io::Error::other(error.to_string()))?;
        let mut public = PublicKey::default();
        public.copy_from_slice(pair.public_key().as_ref());
        Ok(Self { pair, public })
    }

    pub(crate) fn sign(&self, log: PartitionId, batch: Batch) -> Batch {
        batch.signed_by(|covered| {
            let signature = self.pair.sign(digest(log, covered).as_ref());
            let mut bytes = [0; SIGNATURE_BYTES];
            bytes.copy_from_slice(signature.as_ref());
            bytes
        })
    }
}

/// Returns true if one of `keys` signed the batch for its offset in this log.
pub fn is_genuine(log: PartitionId, batch: &Batch, keys: &[PublicKey]) -> bool {
    batch.signature().is_some_and(|signature| {
        let digest = digest(log, signature.covered);
        let is_by = |key: &PublicKey| {
            let key = UnparsedPublicKey::new(&ED25519, key);
            key.verify(digest.as_ref(), signature.signature).is_ok()
        };
        keys.iter().any(is_by)
    })
}

fn digest(log: PartitionId, covered: [&[u8]; 3]) -> Digest {
    let mut context = Context::new(&SHA256);
    context.update(PURPOSE);
    context.update(log.topic.as_bytes());
    context.update(&log.index.0.to_be_bytes());
    covered.iter().for_each(|piece| context.update(piece));
    context.finish()
}

#[cfg(test)]
mod tests {
    use model::LeaderEpoch;

    use super::*;
    use crate::replica::testing::{batch_of, offset, partition as log};

    #[test]
    fn a_signature_is_valid_only_for_its_key_log_and_offset() {
        let dir = tempfile::tempdir().unwrap();
        let signer = BatchSigner::open(dir.path(), [7; SEED_BYTES]).unwrap();
        let again = BatchSigner::open(dir.path(), [8; SEED_BYTES]).unwrap();
        assert_eq!(signer.public, again.public);
        let elsewhere = tempfile::tempdir().unwrap();
        let other = BatchSigner::open(elsewhere.path(), [9; SEED_BYTES]).unwrap();

        let plain = batch_of(1, 0);
        let signed = signer.sign(log(1, 2), plain.clone());
        let keys = [other.public, signer.public];
        assert!(is_genuine(log(1, 2), &signed, &keys));
        assert!(!is_genuine(log(1, 2), &signed, &[other.public]));
        assert!(!is_genuine(log(1, 3), &signed, &keys));
        assert!(!is_genuine(log(2, 2), &signed, &keys));
        assert!(!is_genuine(log(1, 2), &plain, &keys));
        let moved = signed.placed_at(offset(5), LeaderEpoch(0));
        assert!(!is_genuine(log(1, 2), &moved, &keys));
    }

    #[test]
    fn an_empty_key_file_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        for nothing in [&b""[..], &[0; SEED_BYTES]] {
            std::fs::write(dir.path().join(FILE), nothing).unwrap();
            let signer = BatchSigner::open(dir.path(), [7; SEED_BYTES]).unwrap();
            let again = BatchSigner::open(dir.path(), [8; SEED_BYTES]).unwrap();
            assert_eq!(signer.public, again.public);
        }
    }

    #[test]
    fn an_invalid_key_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(FILE), "short").unwrap();
        let error = BatchSigner::open(dir.path(), [7; SEED_BYTES]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
    }
}
