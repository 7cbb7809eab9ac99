//! Signatures of batches: 64 bytes behind the records, which only nodes see.
//!
//! A signature covers the batch at its place in the log, so that nobody who hands it on can change, move or leave out
//! anything. Length and checksum, which follow from the rest, are not covered.

use bytes::{BufMut, Bytes, BytesMut};

use super::header::{CRC_COVERS_FROM, PREFIX_BYTES, SIGNATURE_BYTES, SIGNED_BIT};
use super::{Batch, rewritten, with_checksum};

/// The offset, and the leader epoch with the version of the format.
const COVERED_HEAD: [core::ops::Range<usize>; 2] = [0..8, PREFIX_BYTES..17];

/// What was signed, piece by piece, and the signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signature<'a> {
    /// In this order.
    pub covered: [&'a [u8]; 3],
    /// Of them.
    pub signature: &'a [u8; SIGNATURE_BYTES],
}

impl Batch {
    /// The same batch with a signature, which `sign` makes of the pieces that it is given. Copies. A batch that has one
    /// already stays as it is.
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

    /// The signature, if there is one.
    #[must_use]
    pub fn signature(&self) -> Option<Signature<'_>> {
        let (records, signature) = self.bytes.split_last_chunk()?;
        self.header.is_signed.then(|| Signature {
            covered: covered(records),
            signature,
        })
    }

    /// The same batch as clients know it. Copies one that was signed.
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
