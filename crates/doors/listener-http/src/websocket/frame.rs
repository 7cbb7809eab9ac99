//! The WebSocket frame format (RFC 6455, section 5.2): parsing headers, unmasking and writing.

use bytes::BufMut;

/// The length of the longest frame header.
pub const HEAD_BYTES_MAX: usize = 14;
const CONTROL_BYTES_MAX: u64 = 125;

pub const CONTINUATION: u8 = 0;
pub const TEXT: u8 = 1;
pub const BINARY: u8 = 2;
pub const CLOSE: u8 = 8;
pub const PING: u8 = 9;
pub const PONG: u8 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameError {
    TooLarge,
    NotUtf8,
    /// Holds the protocol rule that was violated.
    Protocol(&'static str),
}

#[derive(Debug, Clone, Copy)]
pub struct Frame {
    pub is_final: bool,
    pub opcode: u8,
    pub mask: [u8; 4],
    /// The number of payload bytes that have not arrived yet.
    pub left: u64,
}

/// Parses a frame header, and returns it with its length. Returns `None` if it is incomplete.
pub fn head(input: &[u8]) -> Result<Option<(Frame, usize)>, FrameError> {
    let Some(([first, second], rest)) = input.split_first_chunk::<2>() else {
        return Ok(None);
    };

    let is_final = first & 0x80 != 0;
    let opcode = first & 0x0f;
    if first & 0x70 != 0 {
        return Err(FrameError::Protocol(
            "a frame uses an extension that was not agreed on",
        ));
    }
    if second & 0x80 == 0 {
        return Err(FrameError::Protocol("a client frame is not masked"));
    }

    let (length, rest) = match second & 0x7f {
        126 => match rest.split_first_chunk::<2>() {
            Some((length, rest)) => (u64::from(u16::from_be_bytes(*length)), rest),
            None => return Ok(None),
        },
        127 => match rest.split_first_chunk::<8>() {
            Some((length, rest)) => (u64::from_be_bytes(*length), rest),
            None => return Ok(None),
        },
        length => (u64::from(length), rest),
    };

    match opcode {
        CONTINUATION..=BINARY => {}
        CLOSE..=PONG if is_final && length <= CONTROL_BYTES_MAX => {}
        CLOSE..=PONG => {
            return Err(FrameError::Protocol(
                "a control frame is fragmented or too long",
            ));
        }
        _ => return Err(FrameError::Protocol("a frame has an unknown type")),
    }

    let Some((mask, rest)) = rest.split_first_chunk::<4>() else {
        return Ok(None);
    };
    let frame = Frame {
        is_final,
        opcode,
        mask: *mask,
        left: length,
    };
    Ok(Some((frame, input.len() - rest.len())))
}

#[inline]
pub fn unmask(payload: &mut [u8], mask: [u8; 4]) {
    let [a, b, c, d] = mask;
    let wide = u64::from_ne_bytes([a, b, c, d, a, b, c, d]);
    let (words, rest) = payload.as_chunks_mut::<8>();
    for word in words {
        *word = (u64::from_ne_bytes(*word) ^ wide).to_ne_bytes();
    }
    for (byte, mask) in rest.iter_mut().zip(mask.iter().cycle()) {
        *byte ^= mask;
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameKind {
    Text,
    Binary,
    Continuation,
    Ping,
    Pong,
    Close,
}

/// Writes an unmasked frame. `is_final` marks the last frame of a message.
pub fn write(out: &mut impl BufMut, kind: FrameKind, is_final: bool, payload: &[u8]) {
    let opcode = match kind {
        FrameKind::Text => TEXT,
        FrameKind::Binary => BINARY,
        FrameKind::Continuation => CONTINUATION,
        FrameKind::Ping => PING,
        FrameKind::Pong => PONG,
        FrameKind::Close => CLOSE,
    };
    out.put_slice(&[opcode | if is_final { 0x80 } else { 0 }]);
    let length = payload.len() as u64;
    match (u8::try_from(length), u16::try_from(length)) {
        (Ok(short @ ..=125), _) => out.put_slice(&[short]),
        (_, Ok(length)) => {
            out.put_slice(&[126]);
            out.put_slice(&length.to_be_bytes());
        }
        _ => {
            out.put_slice(&[127]);
            out.put_slice(&length.to_be_bytes());
        }
    }
    out.put_slice(payload);
}
