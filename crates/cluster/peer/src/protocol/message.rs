//! The messages of the handshake.
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..8 | magic | `HARKPEER` |
//! | 8 | kind | 1 hello, 2 proof, 3 welcome, 4 refusal |
//! | 9..11 | length | u16, bytes of the body: at most `PEER_HANDSHAKE_MESSAGE_BYTES_MAX` |
//! | 11.. | body | |
//!
//! This header, the first two bytes of a hello, and a refusal are the same in every version. The body
//! of a hello:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0 | newest | the newest version that the sender speaks |
//! | 1 | oldest | the oldest one |
//! | 2 | lane | see [`Lane`]; chosen by the dialling node |
//! | 3 | flags | 1 has a cluster, 2 has an id, 4 has a cluster key |
//! | 4..36 | nonce | random |
//! | 36..52 | storage | |
//! | 52..68 | boot | |
//! | 68..84 | cluster | zeros without |
//! | 84..86 | id | zeros without |
//! | 86..94 | incarnation | u64 |
//! | 94 | count | of earlier boots: at most `KNOWN_BOOTS_MAX` |
//! | 95.. | earlier boots | 16 bytes each |
//! | then, from version 2 on | release | see [`Release`] |
//!
//! Version 2 differs from version 1 only in the release field, and a node that sends version 2 supports both. A newer
//! version may append fields and set more flags.
//!
//! A proof is empty without a cluster key. Otherwise it has 40 bytes: a random nonce of 24 bytes and a tag of 16. A welcome
//! has 1 byte, the version that both sides will speak. A refusal is the code (1 byte), followed by the reason in UTF-8.

use bytes::Bytes;
use catalog::PeerIdentity;
use model::limits;
use thiserror::Error;
use wire::codec::DecodeError;

use super::frame::shortened;
use super::{Reader, Writer};
use crate::error::RejectionCode;
use crate::{Lane, Release};

/// The version of the frame protocol that follows the handshake.
pub const VERSION: u8 = 1;
/// The newest supported version. It adds the sender's release to the hello.
pub const NEWEST_VERSION: u8 = 2;
pub const MESSAGE_HEADER_BYTES: usize = 11;
pub const NONCE_BYTES: usize = 32;
pub const PROOF_BYTES: usize = 40;

const MAGIC: &[u8; 8] = b"HARKPEER";
const HAS_CLUSTER: u8 = 1;
const HAS_ID: u8 = 2;
const HAS_KEY: u8 = 4;
const KNOWN_FLAGS: u8 = HAS_CLUSTER | HAS_ID | HAS_KEY;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    Hello(Hello),
    /// Proof that the sender holds the cluster key; `None` if it has no key.
    Proof(Option<[u8; PROOF_BYTES]>),
    Welcome {
        version: u8,
    },
    Refusal {
        code: RejectionCode,
        reason: String,
    },
}

/// The first message from each side: its supported versions and its identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    pub newest: u8,
    pub oldest: u8,
    pub lane: Lane,
    /// True if the sender has a cluster key and requires the peer to have it too.
    pub has_key: bool,
    /// Random bytes that prevent replaying a proof on another connection.
    pub nonce: [u8; NONCE_BYTES],
    pub claim: PeerIdentity,
    /// The sender's release. Present from version 2 on.
    pub release: Option<Release>,
}

impl Message {
    pub fn encode(&self) -> Bytes {
        let (kind, body) = match self {
            Self::Hello(hello) => (1, hello.encode()),
            Self::Proof(proof) => (2, proof.map(Vec::from).unwrap_or_default()),
            Self::Welcome { version } => (3, vec![*version]),
            Self::Refusal { code, reason } => {
                (4, [&[*code as u8], &*shortened(reason.clone())].concat())
            }
        };
        let length = u16::try_from(body.len()).unwrap_or(u16::MAX);
        let mut to = Writer::with_capacity(MESSAGE_HEADER_BYTES + body.len());
        to.raw(MAGIC).u8(kind).put(&length).raw(&body);
        to.finish().into()
    }

    /// Decodes a message. `body` must have the length that [`body_bytes`] returned.
    pub fn decode(header: &[u8; MESSAGE_HEADER_BYTES], body: &[u8]) -> Result<Self, MessageError> {
        if body.len() != body_bytes(header)? {
            return Err(MessageError::Malformed);
        }
        let [.., kind, _, _] = *header;
        match (kind, body) {
            (1, body) => Hello::decode(body).map(Self::Hello),
            (2, []) => Ok(Self::Proof(None)),
            (2, proof) => {
                let proof = proof.try_into().map_err(|_| MessageError::Malformed)?;
                Ok(Self::Proof(Some(proof)))
            }
            (3, [version]) => Ok(Self::Welcome { version: *version }),
            (4, [code, reason @ ..]) if reason.len() <= limits::PEER_REASON_BYTES_MAX => {
                let reason = str::from_utf8(reason).map_err(|_| MessageError::Malformed)?;
                Ok(Self::Refusal {
                    code: RejectionCode::received(*code),
                    reason: reason.to_owned(),
                })
            }
            _ => Err(MessageError::Malformed),
        }
    }
}

/// Validates a header, and returns the length of the body that follows.
pub fn body_bytes(header: &[u8; MESSAGE_HEADER_BYTES]) -> Result<usize, MessageError> {
    let [magic @ .., _, high, low] = header;
    if magic != MAGIC {
        return Err(match magic {
            // A TLS alert or handshake record.
            [0x15 | 0x16, 3, ..] => MessageError::Tls,
            _ => MessageError::Magic,
        });
    }
    let length = usize::from(u16::from_be_bytes([*high, *low]));
    if length > limits::PEER_HANDSHAKE_MESSAGE_BYTES_MAX {
        return Err(MessageError::Malformed);
    }
    Ok(length)
}

impl Hello {
    fn encode(&self) -> Vec<u8> {
        let claim = &self.claim;
        let flag = |set: bool, bit: u8| if set { bit } else { 0 };
        let flags = flag(claim.cluster.is_some(), HAS_CLUSTER)
            | flag(claim.id.is_some(), HAS_ID)
            | flag(self.has_key, HAS_KEY);
        Writer::default()
            .raw(&[self.newest, self.oldest, self.lane as u8, flags])
            .raw(&self.nonce)
            .put(claim)
            .items(&self.release)
            .finish()
    }

    fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        let mut from = Reader::new(bytes);
        let [newest, oldest]: [u8; 2] = from.get()?;
        if oldest > VERSION || newest < VERSION || oldest > newest {
            return Err(MessageError::Version { newest, oldest });
        }
        let lane = Lane::from_number(from.u8()?).ok_or(MessageError::Malformed)?;
        let flags = from.u8()?;
        let (nonce, mut claim): (_, PeerIdentity) = from.get()?;
        claim.cluster = claim.cluster.filter(|_| flags & HAS_CLUSTER != 0);
        claim.id = claim.id.filter(|_| flags & HAS_ID != 0);
        let release = (newest != VERSION).then(|| from.get()).transpose()?;
        let has_unknown = flags & !KNOWN_FLAGS != 0 || from.finish().is_err();
        if newest <= NEWEST_VERSION && has_unknown {
            return Err(MessageError::Malformed);
        }
        Ok(Self {
            newest,
            oldest,
            lane,
            has_key: flags & HAS_KEY != 0,
            nonce,
            claim,
            release,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum MessageError {
    #[error("what is there does not speak the protocol between nodes; is it the right port?")]
    Magic,
    #[error("the other node speaks TLS and this one does not; give both a certificate, or neither")]
    Tls,
    #[error(
        "the other node speaks versions {oldest} to {newest} of the protocol between nodes, and this one version {VERSION}; install releases that are nearer to each other"
    )]
    Version { newest: u8, oldest: u8 },
    #[error("a malformed message")]
    Malformed,
}

impl From<DecodeError> for MessageError {
    fn from(_: DecodeError) -> Self {
        Self::Malformed
    }
}
