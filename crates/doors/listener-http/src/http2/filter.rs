//! Filters a client's frames (RFC 9113, section 4.1) before `h2` reads them, to work around two behaviours of `h2` that
//! cannot be configured.
//!
//! The filter drops empty DATA frames without flags, because `h2` closes the connection after 100 of them. It also
//! repairs an invalid `:authority`, for which `h2` would reset the stream.

use bytes::{Buf as _, BufMut, BytesMut};

use super::authority;
use crate::protocol::HTTP2_PREFACE;

const HEAD_BYTES: usize = 9;
/// `h2` rejects larger frames.
const PAYLOAD_BYTES_MAX: usize = 16_384;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

#[derive(Debug)]
pub struct FrameFilter {
    left: usize,
}

impl Default for FrameFilter {
    fn default() -> Self {
        let left = HTTP2_PREFACE.len();
        Self { left }
    }
}

impl FrameFilter {
    /// Moves bytes from `input` to `output` until the input is empty, the output is full, or `frames_left` more frames
    /// were passed.
    pub fn pass(
        &mut self,
        input: &mut BytesMut,
        output: &mut impl BufMut,
        frames_left: &mut usize,
    ) {
        loop {
            let count = self.left.min(input.len()).min(output.remaining_mut());
            output.put((&mut *input).take(count));
            self.left -= count;
            if self.left > 0 || *frames_left == 0 {
                return;
            }
            let Some(bytes) = begin_frame(input) else {
                return;
            };
            self.left = bytes;
            *frames_left -= 1;
        }
    }
}

/// Filters the frame at the start of `input`, and returns its new size. Returns `None` if more input is needed.
fn begin_frame(input: &mut BytesMut) -> Option<usize> {
    let [high, middle, low, kind, flags, stream @ ..] = *input.first_chunk::<HEAD_BYTES>()?;
    let length = u32::from_be_bytes([0, high, middle, low]) as usize;
    match kind {
        DATA if length == 0 && flags == 0 && stream != [0; 4] => {
            input.advance(HEAD_BYTES);
            return Some(0);
        }
        HEADERS if length <= PAYLOAD_BYTES_MAX => {
            let (payload, rest) = input.get(HEAD_BYTES..)?.split_at_checked(length)?;
            if let Some(payload) = repair_headers(payload, flags) {
                let [_, high, middle, low] = (payload.len() as u32).to_be_bytes();
                let parts: [&[u8]; 4] =
                    [&[high, middle, low, kind, flags], &stream, &payload, rest];
                *input = BytesMut::from(parts.concat().as_slice());
                return Some(HEAD_BYTES + payload.len());
            }
        }
        _ => {}
    }
    Some(HEAD_BYTES + length)
}

/// Returns the payload of a HEADERS frame with a repaired `:authority`, or `None` if it needs no repair.
fn repair_headers(payload: &[u8], flags: u8) -> Option<Vec<u8>> {
    let mut start = 0;
    let mut end = payload.len();
    if flags & PADDED != 0 {
        start += 1;
        end = end.checked_sub(usize::from(*payload.first()?))?;
    }
    if flags & PRIORITY != 0 {
        start += 5;
    }
    let block = authority::repair(payload.get(start..end)?)?;
    let repaired = [payload.get(..start)?, &block, payload.get(end..)?].concat();
    (repaired.len() <= PAYLOAD_BYTES_MAX).then_some(repaired)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let [_, high, middle, low] = (payload.len() as u32).to_be_bytes();
        [&[high, middle, low, kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// Filters frames that arrive in chunks of this size, one frame per turn.
    fn filtered(frames: &[u8], piece_bytes: usize) -> Vec<u8> {
        let mut filter = FrameFilter::default();
        let mut input = BytesMut::from(HTTP2_PREFACE);
        let mut output = Vec::new();
        for piece in frames.chunks(piece_bytes) {
            input.extend_from_slice(piece);
            let mut frames_left = 0;
            while frames_left == 0 {
                frames_left = 1;
                filter.pass(&mut input, &mut output, &mut frames_left);
            }
        }
        output.split_off(HTTP2_PREFACE.len())
    }

    #[test]
    fn only_empty_data_and_invalid_authorities_change() {
        let same = |frame: Vec<u8>| (frame.clone(), frame);
        let rows = [
            (frame(DATA, 0, b""), Vec::new()),
            same(frame(DATA, 1, b"")),
            same(frame(DATA, 0, b"\x41\x07a:1,b:2")),
            same(frame(HEADERS, 4, b"\x41\x03a:1")),
            same(frame(HEADERS, PADDED, b"\x09\x41\x07a:1,b:2")),
            (
                frame(
                    HEADERS,
                    PADDED | PRIORITY,
                    b"\x01\0\0\0\0\x0f\x41\x07a:1,b:2\0",
                ),
                frame(
                    HEADERS,
                    PADDED | PRIORITY,
                    b"\x01\0\0\0\0\x0f\x41\x07a-1-b-2\0",
                ),
            ),
        ];
        let (input, expected): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        for piece_bytes in [1, 7, 1000] {
            assert_eq!(filtered(&input.concat(), piece_bytes), expected.concat());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_output_does_not_depend_on_chunk_boundaries(value: Vec<u8>, flags: u8, piece_bytes in 1..30_usize) {
            let block = [&[0x41, 0x80 | value.len() as u8], &value[..]].concat();
            let frames = [frame(HEADERS, 4, &block), frame(HEADERS, flags, &value)].concat();
            prop_assert_eq!(filtered(&frames, piece_bytes), filtered(&frames, frames.len()));
        }
    }
}
