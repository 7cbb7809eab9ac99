//! Encrypted and authenticated ("sealed") datagrams for gossip.
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..2 | magic | `HG` |
//! | 2 | version | 1 |
//! | 3..7 | key | id of the cluster key used |
//! | 7..31 | nonce | random |
//! | 31.. | sealed | boot id of the sender (16), sequence (u64), the message |
//! | last 16 | tag | Poly1305 |
//!
//! The cipher is XChaCha20-Poly1305, whose nonce is long enough to be random. Bytes 0..7 and the cluster id are
//! associated data, so another cluster's datagram fails to decrypt even under the same key.
//!
//! Invalid datagrams are counted and dropped without a response. To detect replays, each sender numbers its datagrams,
//! and each receiver tracks the last 1,024 sequence numbers per sender.
//!
//! A cluster without a key uses a fixed, publicly known key. That only guards against accidents, such as datagrams from
//! another cluster that used this port earlier.

mod replay;

use std::fmt;

use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::{KeyInit, Tag, XChaCha20Poly1305, XNonce};
use model::limits::{DATAGRAM_BYTES_MAX, DATAGRAM_RECEIVED_BYTES_MAX};
use model::{BootId, ClusterId};
use thiserror::Error;

use crate::ClusterKeys;
use replay::ReplayFilter;

/// Length of a nonce. A nonce must never be reused.
pub const NONCE_BYTES: usize = 24;
pub const MESSAGE_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - OVERHEAD_BYTES;

const MAGIC: [u8; 2] = *b"HG";
const VERSION: u8 = 1;
const KEY_ID_BYTES: usize = 4;
const PREFIX_BYTES: usize = MAGIC.len() + 1 + KEY_ID_BYTES;
const HEAD_BYTES: usize = PREFIX_BYTES + NONCE_BYTES;
const ORIGIN_BYTES: usize = 16 + 8;
const TAG_BYTES: usize = 16;
const OVERHEAD_BYTES: usize = HEAD_BYTES + ORIGIN_BYTES + TAG_BYTES;
/// The non-secret key that clusters without a cluster key use.
const FALLBACK_KEY: [u8; 32] = *b"this key is public, and no guard";
/// The nonce reserved for deriving key ids.
const KEY_ID_NONCE: [u8; NONCE_BYTES] = [0xFF; NONCE_BYTES];

pub struct Sealer {
    keys: Vec<Key>,
    cluster: ClusterId,
    boot: BootId,
    sequence: u64,
    senders: ReplayFilter,
    counters: DatagramCounters,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenedDatagram {
    pub sender: BootId,
    pub message: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DatagramCounters {
    pub sealed: u64,
    pub opened: u64,
    /// Dropped: too short, too long, or not of this protocol and version.
    pub foreign: u64,
    /// Dropped: encrypted with a key that is not among this node's cluster keys.
    pub unknown_key: u64,
    /// Dropped: failed authentication (corrupt, forged, or from another cluster).
    pub forged: u64,
    /// Dropped: a replay, or older than the replay window.
    pub repeated: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("a message of {0} bytes is longer than a datagram takes ({MESSAGE_BYTES_MAX})")]
pub struct DatagramTooLong(pub usize);

struct Key {
    id: [u8; KEY_ID_BYTES],
    cipher: XChaCha20Poly1305,
}

impl Sealer {
    /// Creates the sealer for one process of a node, which `boot` identifies. Uses the fixed, publicly known key if
    /// `keys` is `None`.
    pub fn new(cluster: ClusterId, boot: BootId, keys: Option<&ClusterKeys>) -> Self {
        Self {
            keys: key_ring(keys),
            cluster,
            boot,
            sequence: 0,
            senders: ReplayFilter::default(),
            counters: DatagramCounters::default(),
        }
    }

    /// Replaces the keys. The first key encrypts; any of them may decrypt.
    pub fn set_keys(&mut self, keys: Option<&ClusterKeys>) {
        self.keys = key_ring(keys);
    }

    /// Seals a message of at most [`MESSAGE_BYTES_MAX`] bytes.
    #[expect(
        clippy::indexing_slicing,
        reason = "a ring has at least one key, and the buffer was just filled to this length"
    )]
    pub fn seal(
        &mut self,
        nonce: [u8; NONCE_BYTES],
        message: &[u8],
    ) -> Result<Vec<u8>, DatagramTooLong> {
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(DatagramTooLong(message.len()));
        }
        self.sequence += 1;
        let key = &self.keys[0];
        let mut datagram = Vec::with_capacity(OVERHEAD_BYTES + message.len());
        datagram.extend_from_slice(&MAGIC);
        datagram.push(VERSION);
        datagram.extend_from_slice(&key.id);
        datagram.extend_from_slice(&nonce);
        datagram.extend_from_slice(self.boot.as_bytes());
        datagram.extend_from_slice(&self.sequence.to_be_bytes());
        datagram.extend_from_slice(message);
        let associated = associated(&datagram[..PREFIX_BYTES], self.cluster);
        let tag = key
            .cipher
            .encrypt_inout_detached(
                &XNonce::from(nonce),
                &associated,
                (&mut datagram[HEAD_BYTES..]).into(),
            )
            .map_err(|_| DatagramTooLong(message.len()))?;
        datagram.extend_from_slice(&tag);
        self.counters.sealed += 1;
        Ok(datagram)
    }

    /// Decrypts a datagram. Returns `None` if it is invalid or a replay.
    pub fn open(&mut self, datagram: &[u8]) -> Option<OpenedDatagram> {
        let Some(parts) = DatagramParts::split(datagram) else {
            self.counters.foreign += 1;
            return None;
        };
        let Some(key) = self.keys.iter().find(|key| key.id == parts.key_id) else {
            self.counters.unknown_key += 1;
            return None;
        };
        let Some((sender, sequence, message)) = parts.open(&key.cipher, self.cluster) else {
            self.counters.forged += 1;
            return None;
        };
        if !self.senders.is_new(sender, sequence) {
            self.counters.repeated += 1;
            return None;
        }
        self.counters.opened += 1;
        Some(OpenedDatagram { sender, message })
    }

    pub const fn counters(&self) -> DatagramCounters {
        self.counters
    }
}

impl fmt::Debug for Sealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealer")
            .field("cluster", &self.cluster)
            .field("boot", &self.boot)
            .field("counters", &self.counters)
            .finish_non_exhaustive()
    }
}

struct DatagramParts<'a> {
    prefix: &'a [u8],
    key_id: [u8; KEY_ID_BYTES],
    nonce: [u8; NONCE_BYTES],
    sealed: &'a [u8],
    tag: [u8; TAG_BYTES],
}

impl<'a> DatagramParts<'a> {
    fn split(datagram: &'a [u8]) -> Option<Self> {
        if datagram.len() > DATAGRAM_RECEIVED_BYTES_MAX {
            return None;
        }
        let (prefix, rest) = datagram.split_at_checked(PREFIX_BYTES)?;
        let key_id = prefix.strip_prefix(&MAGIC)?.strip_prefix(&[VERSION])?;
        let (nonce, rest) = rest.split_first_chunk()?;
        let (sealed, tag) = rest.split_last_chunk()?;
        Some(Self {
            prefix,
            key_id: key_id.try_into().ok()?,
            nonce: *nonce,
            sealed,
            tag: *tag,
        })
    }

    fn open(
        &self,
        cipher: &XChaCha20Poly1305,
        cluster: ClusterId,
    ) -> Option<(BootId, u64, Vec<u8>)> {
        let mut plain = self.sealed.to_vec();
        let associated = associated(self.prefix, cluster);
        let nonce = XNonce::from(self.nonce);
        let tag = Tag::from(self.tag);
        cipher
            .decrypt_inout_detached(&nonce, &associated, plain.as_mut_slice().into(), &tag)
            .ok()?;
        let (boot, rest) = plain.split_first_chunk()?;
        let (sequence, message) = rest.split_first_chunk()?;
        let sequence = u64::from_be_bytes(*sequence);
        Some((BootId::from_bytes(*boot), sequence, message.to_vec()))
    }
}

fn key_ring(keys: Option<&ClusterKeys>) -> Vec<Key> {
    keys.map_or_else(
        || vec![Key::new(&FALLBACK_KEY)],
        |keys| keys.iter().map(|key| Key::new(key.as_bytes())).collect(),
    )
}

impl Key {
    /// Derives the key id from the tag of an empty message under a reserved nonce, which reveals nothing about the key.
    fn new(key: &[u8; 32]) -> Self {
        let cipher = XChaCha20Poly1305::new(key.into());
        let tag = cipher.encrypt_inout_detached(
            &XNonce::from(KEY_ID_NONCE),
            b"key id",
            [].as_mut_slice().into(),
        );
        let mut id = [0; KEY_ID_BYTES];
        for (to, from) in id.iter_mut().zip(tag.unwrap_or_default()) {
            *to = from;
        }
        Self { id, cipher }
    }
}

fn associated(prefix: &[u8], cluster: ClusterId) -> Vec<u8> {
    [prefix, cluster.as_bytes()].concat()
}

#[cfg(test)]
mod tests;
