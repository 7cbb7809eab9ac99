//! Extracts a byte stream from a client's binary frames, in place and without I/O. Frame and message boundaries have no
//! meaning for that stream, so messages are never reassembled.

use super::frame::{self, BINARY, CLOSE, CONTINUATION, Frame, HEAD_BYTES_MAX, PING, TEXT};

#[derive(Debug, Default)]
pub struct BinaryDecoder {
    /// The received part of the next frame header.
    head: [u8; HEAD_BYTES_MAX],
    head_bytes: usize,
    frame: Option<Frame>,
    is_within_message: bool,
    /// The received part of a ping's payload, which has at most 125 bytes.
    partial_ping: Vec<u8>,
    ping: Option<Vec<u8>>,
    end: Option<InputEnd>,
}

/// The reason why a decoder ignores all further input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputEnd {
    CloseFrame,
    TextFrame,
    InvalidFrame,
}

impl BinaryDecoder {
    /// Consumes all of `bytes`, moves the payload bytes of binary frames to the front of the slice, and returns their
    /// number.
    pub fn decode(&mut self, bytes: &mut [u8]) -> usize {
        let mut read = 0;
        let mut decoded = 0;
        while self.end.is_none()
            && let Some(rest) = bytes.get_mut(read..)
        {
            let Some(frame) = self.frame else {
                if rest.is_empty() {
                    break;
                }
                read += self.read_head(rest);
                continue;
            };
            let count = self.read_payload(frame, rest);
            if frame.opcode < CLOSE {
                bytes.copy_within(read..read + count, decoded);
                decoded += count;
            }
            read += count;
            if self.frame.is_some() {
                break;
            }
        }
        decoded
    }

    /// Returns the payload of the latest unanswered ping. Earlier ones need no response (RFC 6455, section 5.5.3).
    pub const fn take_ping(&mut self) -> Option<Vec<u8>> {
        self.ping.take()
    }

    pub const fn end(&self) -> Option<InputEnd> {
        self.end
    }

    /// Continues reading the next frame header from `input`, and returns the number of bytes consumed.
    fn read_head(&mut self, input: &[u8]) -> usize {
        let before = self.head_bytes;
        for (to, from) in self.head.iter_mut().skip(before).zip(input) {
            *to = *from;
            self.head_bytes += 1;
        }
        match frame::head(self.head.get(..self.head_bytes).unwrap_or_default()) {
            Ok(None) => self.head_bytes - before,
            Ok(Some((frame, length))) => {
                self.head_bytes = 0;
                self.begin(frame);
                length - before
            }
            Err(_) => {
                self.end = Some(InputEnd::InvalidFrame);
                0
            }
        }
    }

    fn begin(&mut self, frame: Frame) {
        self.frame = Some(frame);
        match (frame.opcode, self.is_within_message) {
            (CLOSE, _) => self.end = Some(InputEnd::CloseFrame),
            (TEXT, _) => self.end = Some(InputEnd::TextFrame),
            (BINARY, true) | (CONTINUATION, false) => self.end = Some(InputEnd::InvalidFrame),
            (BINARY | CONTINUATION, _) => self.is_within_message = !frame.is_final,
            _ => {}
        }
    }

    /// Unmasks the payload bytes of `frame` that are at the start of `input`, and returns their number.
    fn read_payload(&mut self, mut frame: Frame, input: &mut [u8]) -> usize {
        let count = usize::try_from(frame.left).map_or(input.len(), |left| left.min(input.len()));
        let (payload, _) = input.split_at_mut(count);
        frame::unmask(payload, frame.mask);
        frame.mask.rotate_left(count % 4);
        frame.left -= count as u64;
        self.frame = (frame.left > 0).then_some(frame);
        if frame.opcode == PING {
            self.partial_ping.extend_from_slice(payload);
            if frame.left == 0 {
                self.ping = Some(std::mem::take(&mut self.partial_ping));
            }
        }
        count
    }
}
