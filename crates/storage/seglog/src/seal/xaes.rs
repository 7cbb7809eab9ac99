//! XAES-256-GCM: AES-256-GCM with 192-bit nonces (c2sp.org/XAES-256-GCM).

use xaes_256_gcm::Xaes256Gcm;
use xaes_256_gcm::aead::{AeadInOut, KeyInit};
use xaes_256_gcm::aes::cipher::BlockCipherEncrypt;
use xaes_256_gcm::aes::{Aes256, Block};
use zeroize::Zeroize;

pub(super) const KEY_BYTES: usize = 32;
pub(super) const NONCE_BYTES: usize = 24;
pub(super) const TAG_BYTES: usize = 16;

pub(super) struct Xaes {
    cipher: Xaes256Gcm,
    /// The id that is used for this key if it was configured without an id.
    pub(super) fingerprint: u32,
}

impl Xaes {
    pub(super) fn new(key: &[u8; KEY_BYTES]) -> Self {
        Self {
            cipher: Xaes256Gcm::new(key.into()),
            fingerprint: fingerprint(key),
        }
    }

    /// Encrypts `text` in place, and returns the tag over it and `associated`.
    pub(super) fn seal(
        &self,
        nonce: &[u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
    ) -> Option<[u8; TAG_BYTES]> {
        let cipher = &self.cipher;
        let tag = cipher.encrypt_inout_detached(nonce.into(), associated, text.into());
        tag.ok().map(Into::into)
    }

    /// Decrypts `text` in place. Returns `None`, leaving the text unchanged, if authentication fails.
    pub(super) fn open(
        &self,
        nonce: &[u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
        tag: [u8; TAG_BYTES],
    ) -> Option<()> {
        self.cipher
            .decrypt_inout_detached(nonce.into(), associated, text.into(), &tag.into())
            .ok()
    }
}

/// Derives a number that identifies a key without revealing it. Stored batches contain it, so it must never change.
///
/// The number is the first 32 bits of a one-block AES-CMAC. It is computed like XAES's key derivation, but with counter
/// 3, which XAES never uses.
fn fingerprint(key: &[u8; KEY_BYTES]) -> u32 {
    let aes = Aes256::new(key.into());
    let mut block = Block::default();
    aes.encrypt_block(&mut block);
    // CMAC's subkey K1 is the encrypted zero block, doubled in GF(2¹²⁸).
    let mut zero = u128::from_be_bytes(block.0);
    let mut subkey = (zero << 1) ^ ((zero >> 127) * 0x87);
    block.0 = (subkey ^ u128::from_be_bytes(*b"\0\x03X\0hark key id.")).to_be_bytes();
    zero.zeroize();
    subkey.zeroize();
    aes.encrypt_block(&mut block);
    let [a, b, c, d, ..] = block.0;
    u32::from_be_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second vector exercises the carry in CMAC's subkey.
    #[test]
    fn the_test_vectors_of_the_specification_pass() {
        let nonce = b"ABCDEFGHIJKLMNOPQRSTUVWX";
        let cases: [(u8, &[u8], &str); 2] = [
            (
                1,
                b"",
                "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271",
            ),
            (
                3,
                b"c2sp.org/XAES-256-GCM",
                "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d",
            ),
        ];
        for (key, associated, expected) in cases {
            let key = Xaes::new(&[key; KEY_BYTES]);
            let mut text = *b"XAES-256-GCM";
            let tag = key.seal(nonce, associated, &mut text).unwrap();
            let hex: String = text
                .iter()
                .chain(&tag)
                .map(|byte| format!("{byte:02x}"))
                .collect();
            assert_eq!(hex, expected);
            assert_eq!(key.open(nonce, associated, &mut text, tag), Some(()));
            assert_eq!(&text, b"XAES-256-GCM");
            assert_eq!(key.open(nonce, associated, &mut text, tag), None);
        }
    }

    #[test]
    fn fingerprints_differ_and_never_change() {
        let of = |key: u8| Xaes::new(&[key; KEY_BYTES]).fingerprint;
        assert_ne!(of(1), of(2));
        assert_eq!([of(1), of(3)], [0xb494_17eb, 0x6392_c821]);
    }
}
