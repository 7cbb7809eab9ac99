//! Server-sent events in a chunked HTTP/1.1 response (RFC 9112, section 7.1), and WebSocket frames (RFC 6455, section 5).

use std::sync::LazyLock;

use anyhow::{Result, bail, ensure};
use memchr::memmem::{self, Finder};

use super::{Output, Reassembly, excerpt, line};
use crate::hark::TOPIC;

const FIN: u8 = 0x80;
const MASKED: u8 = 0x80;
const CONTINUATION: u8 = 0;
const TEXT: u8 = 1;
const PING: u8 = 9;
const PONG: u8 = 10;

#[derive(Debug, Default)]
pub(super) struct EventStream {
    has_head: bool,
    lines: Reassembly,
}

#[derive(Debug, Default)]
pub(super) struct WebSocket {
    has_head: bool,
    fragments: Reassembly,
}

impl EventStream {
    pub(super) fn request() -> Vec<u8> {
        format!("GET /topics/{TOPIC}/stream?from=latest HTTP/1.1\r\nhost: localhost\r\n\r\n").into()
    }

    /// Parses the response head or one chunk.
    pub(super) fn parse(&mut self, input: &[u8], output: &mut Output) -> Result<Option<usize>> {
        if !self.has_head {
            let length = head(input, b"HTTP/1.1 200")?;
            self.has_head = length.is_some();
            return Ok(length);
        }
        let Some((size, rest)) = line(input) else {
            return Ok(None);
        };
        let size = usize::from_str_radix(std::str::from_utf8(size)?, 16)?;
        ensure!(size > 0, "the stream has ended");
        let Some((chunk, [b'\r', b'\n', rest @ ..])) = rest.split_at_checked(size) else {
            return Ok(None);
        };
        output.is_subscribed = true;
        self.lines.feed(chunk, |text| {
            let end = memchr::memrchr(b'\n', text);
            end.map(|end| records(text.split_at(end + 1).0, output))
                .transpose()
        })?;
        Ok(Some(input.len() - rest.len()))
    }
}

impl WebSocket {
    pub(super) fn request() -> Vec<u8> {
        format!(
            "GET /topics/{TOPIC}/ws?from=latest HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\n\
             upgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        )
        .into()
    }

    /// Parses the response head or one frame.
    pub(super) fn parse(&mut self, input: &[u8], output: &mut Output) -> Result<Option<usize>> {
        if !self.has_head {
            let length = head(input, b"HTTP/1.1 101")?;
            self.has_head = length.is_some();
            output.is_subscribed |= self.has_head;
            return Ok(length);
        }
        let Some((first, payload, rest)) = frame(input) else {
            return Ok(None);
        };
        match first & 0x0f {
            TEXT | CONTINUATION => self.fragments.feed(payload, |text| {
                let is_complete = first & FIN != 0;
                is_complete.then(|| records(text, output)).transpose()
            })?,
            PING => {
                // A masking key of zero leaves the payload unchanged.
                let length = MASKED | u8::try_from(payload.len())?;
                output.reply.extend([FIN | PONG, length, 0, 0, 0, 0]);
                output.reply.extend(payload);
            }
            opcode => bail!("frame with opcode {opcode}: {}", excerpt(payload)),
        }
        Ok(Some(input.len() - rest.len()))
    }
}

/// Returns the length of a complete response head. Fails unless it starts with `status`.
fn head(input: &[u8], status: &[u8]) -> Result<Option<usize>> {
    let Some(end) = memmem::find(input, b"\r\n\r\n") else {
        return Ok(None);
    };
    ensure!(input.starts_with(status), "refused: {}", excerpt(input));
    Ok(Some(end + 4))
}

/// Splits an unmasked frame into its first byte, its payload and the following input.
fn frame(input: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[first, length], rest) = input.split_first_chunk()?;
    let (length, rest) = match length {
        126 => {
            (rest.split_first_chunk()).map(|(it, rest)| (u16::from_be_bytes(*it).into(), rest))?
        }
        127 => (rest.split_first_chunk()).map(|(it, rest)| (u64::from_be_bytes(*it), rest))?,
        _ => (length.into(), rest),
    };
    let (payload, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
    Some((first, payload, rest))
}

/// Delivers the records in JSON text, and returns its length. An error event fails, since its message has no number.
fn records(text: &[u8], output: &mut Output) -> Result<usize> {
    static FIELD: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new(br#""message":""#));
    for position in FIELD.find_iter(text) {
        output.deliver(text.split_at(position + FIELD.needle().len()).1)?;
    }
    Ok(text.len())
}

#[cfg(test)]
mod tests {
    use super::super::check;
    use crate::run::Kind;

    fn record(number: u64) -> String {
        format!(r#"{{"message":"{number:016}{}"}}"#, "x".repeat(120))
    }

    #[test]
    fn events_may_span_chunks() {
        let response = |chunks: &[&str]| {
            let chunks = chunks
                .iter()
                .map(|it| format!("{:X}\r\n{it}\r\n", it.len()));
            format!("HTTP/1.1 200 OK\r\n\r\n{}", String::from_iter(chunks)).into_bytes()
        };
        let events = format!("id: A\ndata: {}\n\ndata: {}\n\n", record(7), record(8));
        let (start, end) = events.split_at(30);
        let input = response(&[":\n\n", start, end]);
        check(Kind::Hark, &input, Some((&[7, 8], b"")));
        let error = "event: error\ndata: {\"message\":\"the topic was deleted\"}\n\n";
        check(Kind::Hark, &response(&[error]), None);
        check(Kind::Hark, &response(&[""]), None);
        check(Kind::Hark, b"HTTP/1.1 503 Busy\r\n\r\n", None);
    }

    #[test]
    fn a_ping_between_fragments_is_answered() {
        let head = b"HTTP/1.1 101 Switching Protocols\r\n\r\n";
        let whole = record(7).into_bytes();
        let split = record(8).into_bytes();
        let input = [
            &head[..],
            &[0x81, 126, 0, 150],
            &whole,
            &[0x01, 20],
            &split[..20],
            b"\x89\x02hi",
            &[0x80, 127, 0, 0, 0, 0, 0, 0, 0, 130],
            &split[20..],
        ];
        let expected = (&[7, 8][..], &b"\x8a\x82\0\0\0\0hi"[..]);
        check(Kind::HarkSocket, &input.concat(), Some(expected));
        check(Kind::HarkSocket, &[&head[..], &[0x88, 0]].concat(), None);
    }
}
