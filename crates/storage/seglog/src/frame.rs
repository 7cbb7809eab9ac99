//! Frames: the stored form of a batch, which is either the plain batch or its encrypted envelope.
//!
//! The journal, segments and SQLite rows treat both kinds alike. Both start with the same fields (base offset, length,
//! epoch, magic), have a checksum, and expose their offsets and largest timestamp without a key.

use bytes::Bytes;
use model::limits::BATCH_BYTES_MAX;
use model::{Offset, PartitionId, Timestamp};
use thiserror::Error;
use wire::{Batch, BatchError};

use crate::seal::{self, Envelope, KeyId, OpenError, SealError, Sealer};

const MAGIC_AT: usize = 16;
const BATCH_MAGIC: u8 = 2;

/// A stored batch whose size and checksum have been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    head: FrameHead,
    body: Body,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Body {
    Plain(Batch),
    Sealed(Envelope),
}

/// The fields of a frame that are readable without a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHead {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub max_timestamp: Timestamp,
    pub size: usize,
    pub sealed: bool,
}

impl Frame {
    /// Converts a batch to a frame, encrypting it if there is a sealer. The batch must have its final offset and epoch.
    /// Encryption is costly, so call this outside locks.
    pub fn store(
        partition: PartitionId,
        batch: Batch,
        sealer: Option<&Sealer>,
    ) -> Result<Self, SealError> {
        match sealer {
            Some(sealer) => sealer.seal(partition, &batch).map(Self::from),
            None => Ok(Self::from(batch)),
        }
    }

    /// Returns the batch, decrypting it if necessary. An encrypted store rejects plain frames, so that an attacker
    /// cannot insert batches.
    pub fn batch(
        self,
        partition: PartitionId,
        sealer: Option<&Sealer>,
    ) -> Result<Batch, OpenError> {
        match (self.body, sealer) {
            (Body::Plain(batch), None) => Ok(batch),
            (Body::Plain(_), Some(_)) => Err(OpenError::Clear),
            (Body::Sealed(envelope), None) => Err(OpenError::NoKey(envelope.key_id())),
            (Body::Sealed(envelope), Some(sealer)) => sealer.open(partition, &envelope),
        }
    }

    /// Parses the first frame in `bytes` and verifies its checksum. Does not copy.
    pub fn first(bytes: &Bytes) -> Result<Self, FrameError> {
        match magic(bytes)? {
            BATCH_MAGIC => Batch::parse_first(bytes)
                .map(Self::from)
                .map_err(FrameError::Batch),
            seal::MAGIC => Envelope::first(bytes).map(Self::from),
            other => Err(FrameError::Magic(other)),
        }
    }

    pub fn parse(bytes: &Bytes) -> Result<Self, FrameError> {
        let frame = Self::first(bytes)?;
        if frame.head.size == bytes.len() {
            Ok(frame)
        } else {
            Err(FrameError::Size)
        }
    }

    pub const fn head(&self) -> &FrameHead {
        &self.head
    }

    pub(crate) const fn key_id(&self) -> Option<KeyId> {
        match &self.body {
            Body::Plain(_) => None,
            Body::Sealed(envelope) => Some(envelope.key_id()),
        }
    }

    pub const fn bytes(&self) -> &Bytes {
        match &self.body {
            Body::Plain(batch) => batch.bytes(),
            Body::Sealed(envelope) => envelope.bytes(),
        }
    }
}

impl From<Batch> for Frame {
    fn from(batch: Batch) -> Self {
        let header = batch.header();
        let head = FrameHead {
            base_offset: header.base_offset,
            last_offset: header.last_offset,
            max_timestamp: header.max_timestamp,
            size: header.size,
            sealed: false,
        };
        Self {
            head,
            body: Body::Plain(batch),
        }
    }
}

impl From<Envelope> for Frame {
    fn from(envelope: Envelope) -> Self {
        Self {
            head: FrameHead::from(envelope.head()),
            body: Body::Sealed(envelope),
        }
    }
}

impl FrameHead {
    /// Reads the header fields of the frame at the start of `bytes` without verifying its checksum, so that the caller
    /// can skip the frame.
    pub fn peek(bytes: &[u8]) -> Result<Self, FrameError> {
        match magic(bytes)? {
            BATCH_MAGIC => Self::peek_batch(bytes),
            seal::MAGIC => seal::EnvelopeHeader::peek(bytes).map(|head| Self::from(&head)),
            other => Err(FrameError::Magic(other)),
        }
    }

    pub const fn next_offset(&self) -> Offset {
        self.last_offset.saturating_add(1)
    }

    fn peek_batch(bytes: &[u8]) -> Result<Self, FrameError> {
        let base_offset =
            Offset::from_wire(be_i64(bytes, 0)?).ok_or(FrameError::Field("base offset"))?;
        let size = usize::try_from(be_u32(bytes, 8)?)
            .ok()
            .and_then(|length| length.checked_add(12))
            .filter(|size| (wire::batch::HEADER_BYTES..=BATCH_BYTES_MAX).contains(size))
            .ok_or(FrameError::Size)?;
        let last_offset = u64::try_from(i32::from_be_bytes(field(bytes, 23)?))
            .ok()
            .and_then(|delta| base_offset.checked_add(delta))
            .ok_or(FrameError::Field("last offset delta"))?;
        let max_timestamp =
            Timestamp::from_millis(be_i64(bytes, 35)?).ok_or(FrameError::Field("timestamp"))?;
        Ok(Self {
            base_offset,
            last_offset,
            max_timestamp,
            size,
            sealed: false,
        })
    }
}

impl From<&seal::EnvelopeHeader> for FrameHead {
    fn from(head: &seal::EnvelopeHeader) -> Self {
        Self {
            base_offset: head.base_offset,
            last_offset: head.last_offset,
            max_timestamp: head.max_timestamp,
            size: head.size,
            sealed: true,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FrameError {
    #[error("the bytes end inside a frame")]
    Short,
    #[error("magic byte {0:#04x} is neither a batch nor an encrypted one")]
    Magic(u8),
    #[error("invalid frame length")]
    Size,
    #[error("impossible {0}")]
    Field(&'static str),
    #[error("wrong checksum")]
    Checksum,
    #[error(transparent)]
    Batch(BatchError),
}

fn magic(bytes: &[u8]) -> Result<u8, FrameError> {
    bytes.get(MAGIC_AT).copied().ok_or(FrameError::Short)
}

pub(crate) fn field<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N], FrameError> {
    let rest = bytes.get(at..).ok_or(FrameError::Short)?;
    rest.first_chunk().copied().ok_or(FrameError::Short)
}

pub(crate) fn be_u32(bytes: &[u8], at: usize) -> Result<u32, FrameError> {
    field(bytes, at).map(u32::from_be_bytes)
}

pub(crate) fn be_i64(bytes: &[u8], at: usize) -> Result<i64, FrameError> {
    field(bytes, at).map(i64::from_be_bytes)
}
