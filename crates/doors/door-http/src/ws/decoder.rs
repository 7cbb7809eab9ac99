//! Reassembles a client's WebSocket frames into messages (RFC 6455, section 5), without I/O. Allocates only for
//! received bytes, never for a length that the client declares.

use bytes::{Buf as _, Bytes, BytesMut};
use listener::BlockBuffer;
use listener_http::websocket::frame::{
    BINARY, CLOSE, CONTINUATION, Frame, FrameError, PING, PONG, TEXT, head, unmask,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    /// A text message, which has been validated as UTF-8.
    Text(Bytes),
    Binary,
    Ping(Bytes),
    Pong(Bytes),
    Close(Option<u16>),
    /// A message that was discarded for lack of memory.
    Dropped,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MessageKind {
    Text,
    Binary,
    Dropped,
}

#[derive(Debug)]
pub(crate) struct Decoder {
    message_bytes_max: usize,
    frame: Option<Frame>,
    message: Option<(MessageKind, BlockBuffer)>,
}

impl Decoder {
    pub(crate) const fn new(message_bytes_max: usize) -> Self {
        Self {
            message_bytes_max,
            frame: None,
            message: None,
        }
    }

    pub(crate) fn held(&self) -> usize {
        self.message.as_ref().map_or(0, |(_, text)| text.held())
    }

    /// Frees the partly received message, and discards the rest of it as it arrives.
    pub(crate) fn drop_message(&mut self) {
        if let Some(message) = &mut self.message {
            *message = (MessageKind::Dropped, BlockBuffer::default());
        }
    }

    /// Consumes input up to the end of the next message. Returns `None` if more input is needed. After an error, the
    /// caller must close the connection.
    pub(crate) fn next(&mut self, input: &mut BytesMut) -> Result<Option<Message>, FrameError> {
        loop {
            let frame = match self.frame {
                Some(frame) => frame,
                None => match self.begin(input)? {
                    Some(frame) => frame,
                    None => return Ok(None),
                },
            };
            let here =
                usize::try_from(frame.left).map_or(input.len(), |left| left.min(input.len()));
            let is_whole = here as u64 == frame.left;

            if frame.opcode >= CLOSE {
                if !is_whole {
                    return Ok(None);
                }
                self.frame = None;
                let mut payload = input.split_to(here);
                unmask(&mut payload, frame.mask);
                return control(frame.opcode, payload.freeze()).map(Some);
            }

            let is_single_frame = is_whole && frame.is_final && self.message.is_none();
            if is_single_frame {
                // Fast path: a message that is a single frame, and has arrived completely, is not copied.
                self.frame = None;
                let mut payload = input.split_to(here);
                unmask(&mut payload, frame.mask);
                return data(content(frame.opcode), payload.freeze()).map(Some);
            }

            self.gather(frame, here, input);
            if !is_whole {
                return Ok(None);
            }
            if frame.is_final
                && let Some((content, message)) = self.message.take()
            {
                return data(content, message.into_bytes()).map(Some);
            }
        }
    }

    /// Consumes and validates the next frame header. Returns `None` if it is incomplete.
    fn begin(&mut self, input: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
        let Some((frame, head)) = head(input)? else {
            return Ok(None);
        };
        match (frame.opcode, &self.message) {
            (CONTINUATION, None) => {
                return Err(FrameError::Protocol(
                    "a continuation frame has no message to continue",
                ));
            }
            (TEXT | BINARY, Some(_)) => {
                return Err(FrameError::Protocol(
                    "a new message began before the previous one ended",
                ));
            }
            _ => {}
        }
        let so_far = self.message.as_ref().map_or(0, |(_, text)| text.len());
        let room = self.message_bytes_max.saturating_sub(so_far) as u64;
        if frame.opcode < CLOSE && frame.left > room {
            return Err(FrameError::TooLarge);
        }
        input.advance(head);
        self.frame = Some(frame);
        Ok(Some(frame))
    }

    /// Unmasks `here` payload bytes from `input` into the message buffer.
    fn gather(&mut self, frame: Frame, here: usize, input: &mut BytesMut) {
        let begin = || (content(frame.opcode), BlockBuffer::default());
        let (content, text) = self.message.get_or_insert_with(begin);
        let mut mask = frame.mask;
        if *content != MessageKind::Dropped {
            text.push(input.get(..here).unwrap_or_default(), |part| {
                unmask(part, mask);
                mask.rotate_left(part.len() % 4);
            });
        }
        input.advance(here);
        let mut mask = frame.mask;
        mask.rotate_left(here % 4);
        let left = frame.left - here as u64;
        self.frame = (left > 0).then_some(Frame {
            mask,
            left,
            ..frame
        });
    }
}

fn content(opcode: u8) -> MessageKind {
    match opcode {
        TEXT => MessageKind::Text,
        _ => MessageKind::Binary,
    }
}

fn data(content: MessageKind, payload: Bytes) -> Result<Message, FrameError> {
    match content {
        MessageKind::Text if std::str::from_utf8(&payload).is_err() => Err(FrameError::NotUtf8),
        MessageKind::Text => Ok(Message::Text(payload)),
        MessageKind::Binary => Ok(Message::Binary),
        MessageKind::Dropped => Ok(Message::Dropped),
    }
}

fn control(opcode: u8, payload: Bytes) -> Result<Message, FrameError> {
    match (opcode, payload.split_first_chunk::<2>()) {
        (PING, _) => Ok(Message::Ping(payload)),
        (PONG, _) => Ok(Message::Pong(payload)),
        (_, Some((code, reason))) => close(u16::from_be_bytes(*code), reason),
        (_, None) if payload.is_empty() => Ok(Message::Close(None)),
        (_, None) => Err(FrameError::Protocol(
            "a close frame has a code of two bytes",
        )),
    }
}

/// Validates a close frame. Only the codes of RFC 6455, section 7.4, and of the IANA registry are allowed: 1004 is
/// reserved, and 1005, 1006 and 1015 exist only in APIs.
fn close(code: u16, reason: &[u8]) -> Result<Message, FrameError> {
    if !matches!(code, 1000..=1003 | 1007..=1014 | 3000..=4999) {
        return Err(FrameError::Protocol("the close code is invalid"));
    }
    std::str::from_utf8(reason).map_err(|_| FrameError::NotUtf8)?;
    Ok(Message::Close(Some(code)))
}

#[cfg(test)]
mod tests {
    use listener_http::websocket::frame::{FrameKind, write};
    use proptest::prelude::*;

    use super::*;

    const MAX: usize = 300_000;

    fn masked(first: u8, mask: [u8; 4], payload: &[u8]) -> Vec<u8> {
        let mut plain = BytesMut::new();
        write(&mut plain, FrameKind::Text, true, payload);
        let head = plain.len() - payload.len();
        let mut frame = plain[..head].to_vec();
        (frame[0], frame[1]) = (first, frame[1] | 0x80);
        frame.extend(mask);
        let mut payload = payload.to_vec();
        unmask(&mut payload, mask);
        [frame, payload].concat()
    }

    fn read(bytes: &[u8], sizes: &[usize]) -> (Vec<Message>, Option<FrameError>) {
        let mut decoder = Decoder::new(MAX);
        let mut input = BytesMut::new();
        let mut messages = Vec::new();
        let mut rest = bytes;
        for size in sizes.iter().cycle() {
            let (piece, after) = rest.split_at(*size.min(&rest.len()));
            input.extend_from_slice(piece);
            rest = after;
            loop {
                match decoder.next(&mut input) {
                    Ok(Some(message)) => messages.push(message),
                    Ok(None) => break,
                    Err(fault) => return (messages, Some(fault)),
                }
            }
            if rest.is_empty() {
                break;
            }
        }
        (messages, None)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

        #[test]
        fn messages_are_reassembled_from_any_fragments(
            texts in prop::collection::vec(("[a-zé]{0,9}", 0..MAX / 18, 1..5_usize), 1..5),
            mask in any::<[u8; 4]>(),
            sizes in prop::collection::vec(1..9_000_usize, 1..5),
        ) {
            let mut bytes = Vec::new();
            let mut expected = Vec::new();
            for (text, repeat, frames) in texts {
                let text = text.repeat(repeat).into_bytes();
                let size = text.len().div_ceil(frames).max(1);
                let parts: Vec<&[u8]> = if text.is_empty() { vec![&[]] } else { text.chunks(size).collect() };
                for (at, part) in parts.iter().enumerate() {
                    let opcode = if at == 0 { TEXT } else { CONTINUATION };
                    let last = if at + 1 == parts.len() { 0x80 } else { 0 };
                    bytes.extend(masked(opcode | last, mask, part));
                    if last == 0 {
                        // A control frame may come between the fragments of a message.
                        bytes.extend(masked(0x80 | PING, mask, b"?"));
                        expected.push(Message::Ping(Bytes::from_static(b"?")));
                    }
                }
                expected.push(Message::Text(text.into()));
            }
            let (messages, fault) = read(&bytes, &sizes);
            prop_assert_eq!(fault, None);
            prop_assert!(messages == expected);
        }
    }

    #[test]
    fn invalid_frames_are_refused() {
        let whole = |opcode, payload: &[u8]| masked(0x80 | opcode, [1, 2, 3, 4], payload);
        let part = |opcode, payload: &[u8]| masked(opcode, [1, 2, 3, 4], payload);
        let rule = |rule| FrameError::Protocol(rule);
        let rows = [
            (whole(TEXT, &[b' '; MAX + 1]), FrameError::TooLarge),
            (
                [part(TEXT, &[b' '; MAX]), whole(CONTINUATION, b" ")].concat(),
                FrameError::TooLarge,
            ),
            (whole(TEXT, b"\xff"), FrameError::NotUtf8),
            (whole(CLOSE, b"\x03\xe8\xff"), FrameError::NotUtf8),
            (
                whole(CLOSE, b"\x03"),
                rule("a close frame has a code of two bytes"),
            ),
            (
                whole(CONTINUATION, b""),
                rule("a continuation frame has no message to continue"),
            ),
            (
                [part(TEXT, b"a"), whole(TEXT, b"b")].concat(),
                rule("a new message began before the previous one ended"),
            ),
            (
                part(PING, b""),
                rule("a control frame is fragmented or too long"),
            ),
            (
                whole(PING, &[0; 126]),
                rule("a control frame is fragmented or too long"),
            ),
            (whole(3, b""), rule("a frame has an unknown type")),
            (
                whole(0x40 | TEXT, b""),
                rule("a frame uses an extension that was not agreed on"),
            ),
            (vec![0x81, 0], rule("a client frame is not masked")),
        ];
        for (bytes, fault) in rows {
            assert_eq!(read(&bytes, &[1_000_000]).1, Some(fault));
        }
        // A message that is dropped halfway is reported once, at its end.
        let mut decoder = Decoder::new(MAX);
        let bytes = [
            part(TEXT, b"ab"),
            whole(CONTINUATION, b"c"),
            whole(TEXT, b"d"),
        ]
        .concat();
        let (begin, rest) = bytes.split_at(7);
        let mut input = BytesMut::from(begin);
        assert_eq!(decoder.next(&mut input), Ok(None));
        decoder.drop_message();
        input.extend_from_slice(rest);
        assert_eq!(decoder.next(&mut input), Ok(Some(Message::Dropped)));
        let next = Message::Text(Bytes::from_static(b"d"));
        assert_eq!(decoder.next(&mut input), Ok(Some(next)));
        assert_eq!(
            read(&whole(CLOSE, b"\x03\xe8bye"), &[1]).0,
            [Message::Close(Some(1000))]
        );
    }

    #[test]
    fn only_registered_and_private_close_codes_are_valid() {
        let close = |code: u16| read(&masked(0x80 | CLOSE, [7; 4], &code.to_be_bytes()), &[99]);
        for code in [1000, 1003, 1007, 1011, 1012, 1014, 3000, 3999, 4000, 4999] {
            assert_eq!(close(code), (vec![Message::Close(Some(code))], None));
        }
        for code in [
            0, 999, 1004, 1005, 1006, 1015, 1016, 1100, 2000, 2999, 5000, 65535,
        ] {
            let invalid = FrameError::Protocol("the close code is invalid");
            assert_eq!(close(code), (vec![], Some(invalid)), "{code}");
        }
    }

    #[test]
    fn a_ping_does_not_count_towards_the_size_of_a_message() {
        let frames = [
            masked(TEXT, [7; 4], &[b' '; MAX]),
            masked(0x80 | PING, [7; 4], b"?"),
            masked(0x80 | CONTINUATION, [7; 4], b""),
        ];
        let (messages, fault) = read(&frames.concat(), &[1000]);
        assert_eq!((messages.len(), fault), (2, None));
    }

    #[test]
    fn a_declared_length_allocates_no_memory() {
        let mut decoder = Decoder::new(usize::MAX);
        let mut input = BytesMut::from(&[0x81, 0xff, 0, 0, 0, 0xff, 0, 0, 0, 0, 1, 2, 3, 4, 5][..]);
        assert_eq!(decoder.next(&mut input), Ok(None));
        assert!(decoder.held() < 10_000, "{}", decoder.held());
    }
}
