//! Encrypts bytes that are not a batch, such as the files of a backup.
//!
//! The result is the key id (u32), a random nonce (24 bytes), the ciphertext, and the tag (16 bytes).

use super::xaes::{NONCE_BYTES, TAG_BYTES};
use super::{KeyId, OpenError, SealError, Sealer};

impl Sealer {
    /// Encrypts `text` with the current key. The result can be decrypted only with the same `associated` bytes.
    pub fn seal_blob(&self, associated: &[u8], mut text: Vec<u8>) -> Result<Vec<u8>, SealError> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(|_| SealError)?;
        let key = self.key(self.current).ok_or(SealError)?;
        let tag = key.seal(&nonce, associated, &mut text).ok_or(SealError)?;
        Ok([&self.current.0.to_be_bytes()[..], &nonce, &text, &tag].concat())
    }

    pub fn open_blob(&self, associated: &[u8], sealed: &[u8]) -> Result<Vec<u8>, OpenError> {
        let (id, rest) = sealed.split_first_chunk().ok_or(OpenError::Forged)?;
        let (nonce, rest) = rest.split_first_chunk().ok_or(OpenError::Forged)?;
        let (text, tag) = rest
            .split_last_chunk::<TAG_BYTES>()
            .ok_or(OpenError::Forged)?;
        let id = KeyId(u32::from_be_bytes(*id));
        let mut text = text.to_vec();
        let key = self.key(id).ok_or(OpenError::NoKey(id))?;
        let opened = key.open(nonce, associated, &mut text, *tag);
        opened.map(|()| text).ok_or(OpenError::Forged)
    }
}
