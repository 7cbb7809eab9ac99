//! An incremental parser for server-sent events, with a limit on line length.

use std::borrow::Cow;

use bytes::{Buf as _, BytesMut};
use memchr::memchr;

/// The longest accepted line: a record of the maximum size, as escaped JSON.
const LINE_BYTES_MAX: usize = 128 << 20;

/// A server-sent event.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Event {
    /// The `event:` field, which is empty for ordinary messages.
    pub kind: String,
    /// The `data:` lines, joined with newlines.
    pub data: String,
    /// The most recent `id:` field, of this event or an earlier one.
    pub id: String,
}

/// The parser state of one event stream.
#[derive(Debug)]
pub struct Parser {
    limit: usize,
    waiting: BytesMut,
    /// The length of the prefix of `waiting` that is known to contain no newline.
    searched: usize,
    /// The incomplete event.
    event: Event,
    has_data: bool,
    last_id: String,
}

/// The error for a line that exceeds the limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TooLong;

impl Default for Parser {
    fn default() -> Self {
        Self::with_limit(LINE_BYTES_MAX)
    }
}

impl Parser {
    fn with_limit(limit: usize) -> Self {
        let event = Event::default();
        Self {
            limit,
            waiting: BytesMut::new(),
            searched: 0,
            event,
            has_data: false,
            last_id: String::new(),
        }
    }

    /// Appends the next chunk of the stream.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), TooLong> {
        if self.waiting.len() + bytes.len() > self.limit {
            return Err(TooLong);
        }
        self.waiting.extend_from_slice(bytes);
        Ok(())
    }

    /// Returns the id from which to resume the stream. An `id:` field counts once its event is complete, even without data.
    pub fn last_id(&self) -> &str {
        &self.last_id
    }

    /// Returns the next complete event.
    pub fn next_event(&mut self) -> Option<Event> {
        while let Some(line) = self.next_line() {
            if !line.is_empty() {
                self.field(&line);
            } else if let Some(event) = self.finish() {
                return Some(event);
            }
        }
        None
    }

    fn next_line(&mut self) -> Option<BytesMut> {
        let unsearched = self.waiting.get(self.searched..)?;
        let Some(found) = memchr(b'\n', unsearched) else {
            self.searched = self.waiting.len();
            return None;
        };
        let mut line = self.waiting.split_to(self.searched + found);
        self.waiting.advance(1);
        self.searched = 0;
        if line.last() == Some(&b'\r') {
            line.truncate(line.len() - 1);
        }
        Some(line)
    }

    fn field(&mut self, line: &[u8]) {
        let colon = memchr(b':', line).unwrap_or(line.len());
        let (name, value) = line.split_at(colon);
        let value = value.strip_prefix(b":").unwrap_or(value);
        let value = text(value.strip_prefix(b" ").unwrap_or(value));
        match name {
            b"event" => (*value).clone_into(&mut self.event.kind),
            b"id" => (*value).clone_into(&mut self.event.id),
            b"data" => {
                if self.has_data {
                    self.event.data.push('\n');
                }
                self.event.data.push_str(&value);
                self.has_data = true;
            }
            // A comment (empty field name) or an unused field.
            _ => {}
        }
    }

    /// Ends the current event at an empty line. An event without data is dropped.
    fn finish(&mut self) -> Option<Event> {
        self.last_id.clone_from(&self.event.id);
        let next = Event {
            id: self.event.id.clone(),
            ..Event::default()
        };
        let event = std::mem::replace(&mut self.event, next);
        std::mem::take(&mut self.has_data).then_some(event)
    }
}

fn text(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => String::from_utf8_lossy(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &str = ": hello\n\nid: 7\ndata: {\"a\":1}\n\nevent: gap\r\ndata: x\r\ndata:y\r\n\r\n\
                          : beat\n\nid: 9\n\ndata\n\ndata: cut";

    fn expected() -> Vec<Event> {
        let event = |kind: &str, data: &str, id: &str| Event {
            kind: kind.into(),
            data: data.into(),
            id: id.into(),
        };
        vec![
            event("", "{\"a\":1}", "7"),
            event("gap", "x\ny", "7"),
            event("", "", "9"),
        ]
    }

    #[test]
    fn events_are_the_same_wherever_the_stream_is_cut() {
        for size in 1..=STREAM.len() {
            let mut parser = Parser::default();
            let mut events = Vec::new();
            for piece in STREAM.as_bytes().chunks(size) {
                parser.push(piece).unwrap();
                events.extend(std::iter::from_fn(|| parser.next_event()));
            }
            assert_eq!(events, expected(), "pieces of {size} bytes");
        }
    }

    #[test]
    fn the_last_id_never_passes_an_incomplete_event() {
        let first = "id: 1\n\n";
        let second = "id: 2\ndata: x\n\n";
        let mut parser = Parser::default();
        parser.push(first.as_bytes()).unwrap();
        for byte in second.bytes() {
            assert_eq!(parser.next_event(), None);
            assert_eq!(parser.last_id(), "1");
            parser.push(&[byte]).unwrap();
        }
        assert_eq!(parser.next_event().unwrap().data, "x");
        assert_eq!(parser.last_id(), "2");
    }

    #[test]
    fn an_unterminated_line_is_refused_at_the_size_limit() {
        let mut parser = Parser::with_limit(400);
        let piece = [b'x'; 100];
        for _ in 0..4 {
            parser.push(&piece).unwrap();
            assert_eq!(parser.next_event(), None);
        }
        assert_eq!(parser.push(b"x"), Err(TooLong));
    }
}
