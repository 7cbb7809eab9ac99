//! Passes a client's frames (RFC 9113, section 4.1) on to the HTTP/2 library, with two changes that the library has no
//! setting for. Empty DATA frames are dropped: it ends a connection after 100 of them. An invalid `:authority` is repaired.

use bytes::{Buf as _, BufMut, BytesMut};

use super::authority;
use crate::protocol::HTTP2_PREFACE;

const HEAD_BYTES: usize = 9;
/// The library refuses larger frames.
const PAYLOAD_BYTES_MAX: usize = 16_384;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The position in the input of one connection of HTTP/2, from its preface on.
#[derive(Debug)]
pub struct FrameFilter {
    /// Bytes of the current frame that have yet to be passed on.
    left: usize,
}

impl Default for FrameFilter {
    fn default() -> Self {
        let left = HTTP2_PREFACE.len();
        Self { left }
    }
}

impl FrameFilter {
    /// Moves bytes from `input` to `output`, until either is exhausted or `frames_left` further frames were begun.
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

/// Applies the changes to the frame at the start of `input`, and returns its size. `None` if more input is needed.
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

/// Returns the payload of a HEADERS frame with a repaired `:authority`; `None` if it stays as it is.
fn repair_headers(payload: &[u8], flags: u8) -> Option<Vec<u8>> {
    let (mut start, mut end) = (0, payload.len());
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

    /// Filters frames that arrive in pieces of this size, one frame in each turn.
    fn filtered(frames: &[u8], piece_bytes: usize) -> Vec<u8> {
        let (mut filter, mut input) = (FrameFilter::default(), BytesMut::from(HTTP2_PREFACE));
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
        fn the_output_does_not_depend_on_the_pieces(value: Vec<u8>, flags: u8, piece_bytes in 1..30_usize) {
            let block = [&[0x41, 0x80 | value.len() as u8], &value[..]].concat();
            let frames = [frame(HEADERS, 4, &block), frame(HEADERS, flags, &value)].concat();
            prop_assert_eq!(filtered(&frames, piece_bytes), filtered(&frames, frames.len()));
        }
    }
}
