//! Proves possession of the cluster key without revealing it.
//!
//! A proof is the XChaCha20-Poly1305 tag of an empty message, under the cluster key and a random nonce. The associated
//! data is the handshake transcript:
//!
//! | field | |
//! |---|---|
//! | context | `hark peer proof 1 dialler` or `hark peer proof 1 answerer`; prevents reflection |
//! | binding | the TLS channel binding (32 bytes, zeros without TLS); prevents reuse on another connection |
//! | the dialler's hello | u16 length, the message |
//! | the answerer's hello | u16 length, the message |

use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};

use super::HandshakeError;
use crate::error::{Rejection, RejectionCode};
use crate::protocol::PROOF_BYTES;
use crate::{ClusterKey, ClusterKeys};

const NONCE_BYTES: usize = 24;

type Proof = Option<[u8; PROOF_BYTES]>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Dialler,
    Answerer,
}

impl Role {
    const fn context(self) -> &'static [u8] {
        match self {
            Self::Dialler => b"hark peer proof 1 dialler",
            Self::Answerer => b"hark peer proof 1 answerer",
        }
    }
}

pub(super) struct Transcript<'a> {
    pub(super) binding: [u8; 32],
    pub(super) dialler: &'a [u8],
    pub(super) answerer: &'a [u8],
}

impl Transcript<'_> {
    pub(super) fn prove(
        &self,
        by: Role,
        keys: Option<&ClusterKeys>,
    ) -> Result<Proof, HandshakeError> {
        let Some(keys) = keys else {
            return Ok(None);
        };
        let nonce = super::random::<NONCE_BYTES>()?;
        let tag = self.tag(by, keys.first(), &nonce);
        let proof = [nonce.as_slice(), &tag].concat();
        Ok(proof.try_into().ok())
    }

    pub(super) fn check(
        &self,
        by: Role,
        keys: Option<&ClusterKeys>,
        has_key: bool,
        proof: Proof,
    ) -> Result<(), Rejection> {
        let refused = |reason: &str| Err(Rejection::ours(RejectionCode::Key, reason));
        let (keys, proof) = match (keys, proof) {
            (None, None) if !has_key => return Ok(()),
            (None, _) => {
                return refused(
                    "one node has a cluster key and the other has none; give all nodes the same 'cluster.key'",
                );
            }
            (Some(_), None) => {
                return refused(
                    "this cluster has a key, and it was not shown; give all nodes the same 'cluster.key'",
                );
            }
            (Some(keys), Some(proof)) => (keys, proof),
        };
        if keys.iter().any(|key| self.verify(by, key, &proof)) {
            return Ok(());
        }
        refused("the cluster keys differ; give all nodes the same 'cluster.key'")
    }

    /// Verifies by decrypting, which compares the tag in constant time.
    fn verify(&self, by: Role, key: &ClusterKey, proof: &[u8; PROOF_BYTES]) -> bool {
        let (nonce, tag) = proof.split_at(NONCE_BYTES);
        let data = Payload {
            msg: tag,
            aad: &self.bytes(by),
        };
        XNonce::try_from(nonce).is_ok_and(|nonce| cipher(key).decrypt(&nonce, data).is_ok())
    }

    fn tag(&self, by: Role, key: &ClusterKey, nonce: &[u8; NONCE_BYTES]) -> Vec<u8> {
        let data = Payload {
            msg: b"",
            aad: &self.bytes(by),
        };
        // Encryption fails only above 256 GiB, and an empty tag never verifies.
        let tag = cipher(key).encrypt(&XNonce::from(*nonce), data);
        tag.unwrap_or_default()
    }

    fn bytes(&self, by: Role) -> Vec<u8> {
        let length = |message: &[u8]| {
            u16::try_from(message.len())
                .unwrap_or(u16::MAX)
                .to_be_bytes()
        };
        [
            by.context(),
            &self.binding,
            &length(self.dialler),
            self.dialler,
            &length(self.answerer),
            self.answerer,
        ]
        .concat()
    }
}

fn cipher(key: &ClusterKey) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(key.as_bytes().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_is_bound_to_its_role_transcript_and_key() {
        let keys = ClusterKeys::one(ClusterKey::from_bytes([7; 32]));
        let data = transcript(0, b"hello", b"hello too");
        let proof = data.prove(Role::Dialler, Some(&keys)).unwrap();
        assert_eq!(data.check(Role::Dialler, Some(&keys), true, proof), Ok(()));

        let other = ClusterKeys::one(ClusterKey::from_bytes([8; 32]));
        let cases = [
            (
                "another key",
                data.check(Role::Dialler, Some(&other), true, proof),
            ),
            (
                "the other side",
                data.check(Role::Answerer, Some(&keys), true, proof),
            ),
            (
                "none where one is due",
                data.check(Role::Dialler, Some(&keys), false, None),
            ),
            (
                "one where none is due",
                data.check(Role::Dialler, None, true, proof),
            ),
            (
                "a key here only",
                data.check(Role::Dialler, None, true, None),
            ),
            (
                "another connection",
                transcript(1, b"hello", b"hello too").check(
                    Role::Dialler,
                    Some(&keys),
                    true,
                    proof,
                ),
            ),
            (
                "other words",
                transcript(0, b"hellohello", b" too").check(
                    Role::Dialler,
                    Some(&keys),
                    true,
                    proof,
                ),
            ),
        ];
        for (what, outcome) in cases {
            assert_eq!(
                outcome.map_err(|it| it.code),
                Err(RejectionCode::Key),
                "{what}"
            );
        }
    }

    #[test]
    fn the_old_key_is_accepted_during_a_rotation() {
        let [old, new] = [1, 2].map(|byte| ClusterKey::from_bytes([byte; 32]));
        let both = ClusterKeys::new(vec![new, old.clone()]).unwrap();
        let data = transcript(0, b"a", b"b");
        let proof = data
            .prove(Role::Answerer, Some(&ClusterKeys::one(old)))
            .unwrap();
        assert_eq!(data.check(Role::Answerer, Some(&both), true, proof), Ok(()));
    }

    fn transcript<'a>(binding: u8, dialler: &'a [u8], answerer: &'a [u8]) -> Transcript<'a> {
        Transcript {
            binding: [binding; 32],
            dialler,
            answerer,
        }
    }
}
