//! Batch signatures: 64 bytes after the records. Only nodes see them, never clients.
//!
//! A signature also covers the base offset and leader epoch, so a node that forwards a batch cannot modify it, change
//! its offsets, or drop records. The length and checksum are derived values and are not covered.

use bytes::{BufMut, Bytes, BytesMut};

use super::header::{CRC_COVERS_FROM, PREFIX_BYTES, SIGNATURE_BYTES, SIGNED_BIT};
use super::{Batch, rewritten, with_checksum};

/// The byte ranges of the base offset, and of the leader epoch with the magic byte.
const COVERED_HEAD: [core::ops::Range<usize>; 2] = [0..8, PREFIX_BYTES..17];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signature<'a> {
    /// The signed byte ranges, in order.
    pub covered: [&'a [u8]; 3],
    pub signature: &'a [u8; SIGNATURE_BYTES],
}

impl Batch {
    /// Returns a copy with the signature that `sign` computes over the covered bytes. A signed batch is returned
    /// unchanged.
    #[must_use]
    pub fn signed_by(mut self, sign: impl FnOnce([&[u8]; 3]) -> [u8; SIGNATURE_BYTES]) -> Self {
        if self.header.is_signed {
            return self;
        }
        self.header.is_signed = true;
        let mut bytes = BytesMut::with_capacity(self.bytes.len() + SIGNATURE_BYTES);
        bytes.put_slice(&self.bytes);
        let unsigned = rewritten(bytes.freeze(), |fields| fields.attributes |= SIGNED_BIT);
        let signature = sign(covered(&unsigned));
        let mut bytes = BytesMut::from(unsigned);
        bytes.put_slice(&signature);
        self.resized(bytes.freeze())
    }

    pub fn signature(&self) -> Option<Signature<'_>> {
        let (records, signature) = self.bytes.split_last_chunk()?;
        self.header.is_signed.then(|| Signature {
            covered: covered(records),
            signature,
        })
    }

    /// Removes the signature, which clients do not understand. Copies the batch if it was signed.
    #[must_use]
    pub fn without_signature(mut self) -> Self {
        if !self.header.is_signed {
            return self;
        }
        self.header.is_signed = false;
        let records = self.bytes.len().saturating_sub(SIGNATURE_BYTES);
        let unsigned = rewritten(self.bytes.slice(..records), |fields| {
            fields.attributes &= !SIGNED_BIT;
        });
        self.resized(unsigned)
    }

    fn resized(mut self, bytes: Bytes) -> Self {
        self.header.size = bytes.len();
        let length = i32::try_from(bytes.len().saturating_sub(PREFIX_BYTES)).unwrap_or(i32::MAX);
        self.bytes = with_checksum(rewritten(bytes, |fields| fields.length = length));
        self
    }
}

fn covered(bytes: &[u8]) -> [&[u8]; 3] {
    let [offset, epoch] = COVERED_HEAD.map(|range| bytes.get(range).unwrap_or_default());
    let rest = bytes.get(CRC_COVERS_FROM..).unwrap_or_default();
    [offset, epoch, rest]
}
