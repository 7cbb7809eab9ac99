//! The cluster key: the secret shared by all nodes of a cluster.

use std::fmt;

use chacha20poly1305::aead::AeadInOut as _;
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce};
use model::limits;
use thiserror::Error;
use zeroize::Zeroize;

/// The nonce reserved for deriving the keys of edge nodes.
const EDGE_NONCE: [u8; 24] = [0xFE; 24];

/// 32 random bytes, written as 64 lower-case hex digits. Nodes prove in the handshake that they hold the key.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKey([u8; 32]);

impl ClusterKey {
    pub fn generate() -> Result<Self, KeyError> {
        let mut key = Self([0; 32]);
        getrandom::fill(&mut key.0).map_err(|_| KeyError::NoRandomness)?;
        Ok(key)
    }

    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns the key in hex. Never log the result.
    pub fn to_text(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Derives the key for edge nodes from the cipher's key stream. The derived key does not reveal this key.
    fn for_edge_nodes(&self) -> Self {
        let cipher = XChaCha20Poly1305::new((&self.0).into());
        let mut key = Self([0; 32]);
        // Encryption fails only above 256 GiB.
        let _tag = cipher.encrypt_inout_detached(
            &XNonce::from(EDGE_NONCE),
            b"",
            key.0.as_mut_slice().into(),
        );
        key
    }

    fn from_text(text: &str) -> Option<Self> {
        if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let mut key = Self([0; 32]);
        for (place, byte) in key.0.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(2 * place..2 * place + 2)?, 16).ok()?;
        }
        Some(key)
    }
}

impl Drop for ClusterKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey")
    }
}

/// A key ring. The first key is used for sending and all keys are accepted, which allows a rolling key rotation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterKeys(Vec<ClusterKey>);

impl ClusterKeys {
    pub fn one(key: ClusterKey) -> Self {
        Self(vec![key])
    }

    /// Creates a ring of 1 to [`limits::CLUSTER_KEYS_MAX`] keys, with the active key first.
    pub fn new(keys: Vec<ClusterKey>) -> Result<Self, KeyError> {
        match keys.len() {
            0 => Err(KeyError::None),
            1..=limits::CLUSTER_KEYS_MAX => Ok(Self(keys)),
            _ => Err(KeyError::TooMany),
        }
    }

    /// Parses one key per line, skipping empty lines and `#` comments.
    pub fn from_text(text: &str) -> Result<Self, KeyError> {
        let mut keys = Vec::new();
        for (place, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            keys.push(ClusterKey::from_text(line).ok_or(KeyError::Line(place + 1))?);
        }
        Self::new(keys)
    }

    #[expect(
        clippy::indexing_slicing,
        reason = "every constructor refuses an empty list"
    )]
    pub fn first(&self) -> &ClusterKey {
        &self.0[0]
    }

    /// Returns the keys for nodes with an edge node's certificate. These keys pass the handshake, but cannot encrypt or
    /// decrypt the gossip datagrams of the hubs.
    #[must_use]
    pub fn for_edge_nodes(&self) -> Self {
        Self(self.iter().map(ClusterKey::for_edge_nodes).collect())
    }

    pub fn iter(&self) -> impl Iterator<Item = &ClusterKey> {
        self.0.iter()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum KeyError {
    #[error("no key")]
    None,
    #[error("more than {max} keys", max = limits::CLUSTER_KEYS_MAX)]
    TooMany,
    #[error("line {0}: a key is 64 hexadecimal digits")]
    Line(usize),
    #[error("the system gives no random bytes")]
    NoRandomness,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_keys_are_parsed_from_text() {
        let one = "00ff".repeat(16);
        let two = "ab".repeat(32);
        let cases = [
            (format!("{one}\n"), Ok(1)),
            (format!("# first\n{one}\n\n  {two}  \n"), Ok(2)),
            (String::new(), Err(KeyError::None)),
            ("# only this\n".into(), Err(KeyError::None)),
            (format!("{one}\n{two}\n{one}"), Err(KeyError::TooMany)),
            (format!("{one}\n{}", two.to_uppercase()), Ok(2)),
            (format!("{one}\ng{}", &two[1..]), Err(KeyError::Line(2))),
            (format!("{one}0"), Err(KeyError::Line(1))),
            ("é".repeat(32), Err(KeyError::Line(1))),
        ];
        for (text, expected) in cases {
            let keys = ClusterKeys::from_text(&text);
            assert_eq!(keys.map(|keys| keys.iter().count()), expected, "{text:?}");
        }
        let key = ClusterKey::generate().unwrap();
        let read = ClusterKeys::from_text(&key.to_text()).unwrap();
        assert_eq!(read.first(), &key);
        assert_eq!(format!("{read:?}"), "ClusterKeys([ClusterKey])");
    }
}
