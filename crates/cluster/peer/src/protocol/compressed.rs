//! The body of a compressed frame: the length of the payload as a `u32`, then the payload compressed with zstd.

use std::ops::RangeInclusive;

use bytes::Bytes;
use wire::Compression;

use super::FrameError;

const LENGTH_BYTES: usize = 4;
/// The range of payload sizes that may be compressed. Smaller payloads gain too little, and larger ones would occupy a
/// thread for too long.
const PAYLOAD_BYTES: RangeInclusive<usize> = 256..=8 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompressedBody {
    payload_bytes: usize,
    encoded: Bytes,
}

impl CompressedBody {
    /// Compresses a payload. Returns `None` if that is not worthwhile.
    pub(super) fn of(payload: &[u8]) -> Option<Self> {
        let payload_bytes = Some(payload.len()).filter(|it| PAYLOAD_BYTES.contains(it))?;
        let length = u32::try_from(payload_bytes).ok()?.to_be_bytes();
        let packed = compress::compress(Compression::Zstd, payload);
        (LENGTH_BYTES + packed.len() < payload_bytes).then(|| Self {
            payload_bytes,
            encoded: [&length, &*packed].concat().into(),
        })
    }

    pub(super) fn parse(encoded: Bytes) -> Result<Self, FrameError> {
        let length = encoded.first_chunk::<LENGTH_BYTES>();
        let payload_bytes = length.map(|it| u32::from_be_bytes(*it) as usize);
        let payload_bytes = payload_bytes.filter(|it| PAYLOAD_BYTES.contains(it));
        Ok(Self {
            payload_bytes: payload_bytes.ok_or(FrameError::Body)?,
            encoded,
        })
    }

    /// Returns the uncompressed length that the frame declares. Decompression never takes more memory than that.
    pub const fn payload_bytes(&self) -> usize {
        self.payload_bytes
    }

    pub(super) fn wire_bytes(&self) -> usize {
        self.encoded.len()
    }

    pub(super) fn into_bytes(self) -> Bytes {
        self.encoded
    }

    pub(super) fn expand(&self) -> Result<Bytes, FrameError> {
        let packed = self.encoded.slice(LENGTH_BYTES..);
        let payload = compress::decompress(Compression::Zstd, &packed, self.payload_bytes).ok();
        let payload = payload.filter(|it| it.len() == self.payload_bytes);
        payload.ok_or(FrameError::Body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_expands_only_to_its_stated_length() {
        let payload = b"temperature 21; ".repeat(100);
        let encoded = CompressedBody::of(&payload).unwrap().into_bytes();
        assert!(encoded.len() < 100, "{}", encoded.len());
        let stating = |length: u32| {
            let encoded = [&length.to_be_bytes(), &encoded[LENGTH_BYTES..]].concat();
            CompressedBody::parse(encoded.into())?.expand()
        };
        assert_eq!(stating(1600).unwrap(), payload);
        for length in [0, 1599, 1601, u32::MAX] {
            assert_eq!(stating(length), Err(FrameError::Body), "{length}");
        }
    }

    #[test]
    fn small_and_random_payloads_stay_as_they_are() {
        let mut rng = model::Rng::new(1);
        let random: Vec<u8> = (0..4096).map(|_| rng.below(256) as u8).collect();
        assert_eq!(CompressedBody::of(&random), None);
        assert_eq!(CompressedBody::of(&[0; 255]), None);
    }
}
