//! A record as JSON, written piece by piece: a text may be six times as long as the message in it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker::Delivered;
use bytes::Bytes;
use http_api::{Encoding, Headers, RecordAnswer, by_name, is_text, record_answer};
use model::Header;
use serde::Serialize;

/// A record up to this size is written at once.
pub(crate) const WHOLE_BYTES_MAX: usize = 16 * 1024;
/// Bytes of a text that are written at once, a multiple of what base64 takes together.
const STEP_BYTES: usize = 3 * 1024;

/// What is written of a record, in parts.
#[derive(Debug)]
pub(crate) struct RecordText(Vec<Part>);

#[derive(Debug)]
enum Part {
    /// As it is.
    Made(Bytes),
    /// UTF-8, with escapes where JSON wants them.
    Text(Bytes),
    Base64(Bytes),
}

/// How the key and the message of a record are written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Kinds {
    key: Encoding,
    message: Encoding,
}

/// Where to continue. The same record has the same places each time that it is read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TextPosition {
    part: usize,
    at: usize,
}

impl RecordText {
    /// Bytes that are written as they are.
    pub(crate) fn of_bytes(bytes: Bytes) -> Self {
        Self(vec![Part::Made(bytes)])
    }

    /// A record. It takes time to see whether a large one is text, so that is remembered in `kinds`.
    pub(crate) fn new(delivered: &Delivered, kinds: &mut Option<Kinds>) -> Self {
        let record = &delivered.record;
        if record.size() <= WHOLE_BYTES_MAX {
            let text = json(&record_answer(delivered));
            return Self(vec![Part::Made(text.into())]);
        }
        let kinds = kinds.get_or_insert_with(|| Kinds {
            key: encoding(record.key.as_ref()),
            message: encoding(record.value.as_ref()),
        });
        // Without any text of a publisher, so that each place is found where it is.
        let frame = json(&RecordAnswer {
            partition: delivered.partition.0,
            offset: delivered.offset.get(),
            timestamp: record.timestamp.unwrap_or_default().as_millis(),
            key: None,
            message: None,
            headers: Headers::default(),
            key_encoding: kinds.key,
            message_encoding: kinds.message,
        });
        let mut parts = Parts {
            parts: Vec::new(),
            rest: frame.into(),
        };
        parts.up_to(b"\"key\":", b"null");
        parts.text_or_null(record.key.as_ref(), kinds.key);
        parts.up_to(b"\"message\":", b"null");
        parts.text_or_null(record.value.as_ref(), kinds.message);
        parts.up_to(b"\"headers\":", b"{}");
        parts.headers(&record.headers);
        let Parts { mut parts, rest } = parts;
        parts.push(Part::Made(rest));
        Self(parts)
    }

    /// Writes from a place on until the piece has `max` bytes or a little more. Gives the place to go on, or `None` when all is
    /// written.
    pub(crate) fn write(
        &self,
        mut from: TextPosition,
        piece: &mut Vec<u8>,
        max: usize,
    ) -> Option<TextPosition> {
        while let Some(part) = self.0.get(from.part) {
            if piece.len() >= max {
                return Some(from);
            }
            from = match part.write(from.at, piece, max) {
                Some(at) => TextPosition { at, ..from },
                None => TextPosition {
                    part: from.part + 1,
                    at: 0,
                },
            };
        }
        None
    }
}

impl Part {
    /// Writes the next step; gives where the one after it begins.
    fn write(&self, at: usize, piece: &mut Vec<u8>, max: usize) -> Option<usize> {
        let (Self::Made(all) | Self::Text(all) | Self::Base64(all)) = self;
        let rest = all.get(at..).unwrap_or_default();
        let step = match self {
            Self::Made(_) => max - piece.len(),
            _ => STEP_BYTES,
        };
        let mut end = step.min(rest.len());
        if matches!(self, Self::Text(_)) {
            while rest.get(end).is_some_and(|byte| byte & 0xc0 == 0x80) {
                end -= 1;
            }
        }
        let step = rest.get(..end).unwrap_or_default();
        match self {
            Self::Made(_) => piece.extend_from_slice(step),
            Self::Text(_) => {
                let quoted = json(&std::str::from_utf8(step).unwrap_or_default());
                piece.extend_from_slice(quoted.get(1..quoted.len() - 1).unwrap_or_default());
            }
            Self::Base64(_) => piece.extend_from_slice(STANDARD.encode(step).as_bytes()),
        }
        (end < rest.len()).then_some(at + end)
    }
}

/// Parts of a record that are being put together.
struct Parts {
    parts: Vec<Part>,
    /// What comes behind them.
    rest: Bytes,
}

impl Parts {
    /// Goes on behind a name, and leaves out what stands there for the value.
    fn up_to(&mut self, name: &[u8], value: &[u8]) {
        let found = memchr::memmem::find(&self.rest, name);
        let end = found.map_or(self.rest.len(), |at| at + name.len());
        self.parts.push(Part::Made(self.rest.split_to(end)));
        let _ = self.rest.split_to(value.len().min(self.rest.len()));
    }

    fn made(&mut self, text: impl Into<Bytes>) {
        self.parts.push(Part::Made(text.into()));
    }

    fn text_or_null(&mut self, value: Option<&Bytes>, encoding: Encoding) {
        match value {
            None => self.made("null"),
            Some(value) => {
                self.made("\"");
                self.parts.push(match encoding {
                    Encoding::Utf8 => Part::Text(value.clone()),
                    Encoding::Base64 => Part::Base64(value.clone()),
                });
                self.made("\"");
            }
        }
    }

    fn headers(&mut self, headers: &[Header]) {
        self.made("{");
        for (index, (name, values)) in by_name(headers).into_iter().enumerate() {
            self.made(if index == 0 { "" } else { "," });
            self.made(json(&name));
            self.made(":");
            match values.as_slice() {
                [value] => self.header(*value),
                values => {
                    for (index, value) in values.iter().enumerate() {
                        self.made(if index == 0 { "[" } else { "," });
                        self.header(*value);
                    }
                    self.made("]");
                }
            }
        }
        self.made("}");
    }

    fn header(&mut self, value: Option<&Bytes>) {
        let encoding = encoding(value);
        let is_text = encoding.is_utf8();
        self.made(if is_text { "" } else { "{\"base64\":" });
        self.text_or_null(value, encoding);
        self.made(if is_text { "" } else { "}" });
    }
}

fn encoding(bytes: Option<&Bytes>) -> Encoding {
    match bytes {
        Some(bytes) if !is_text(bytes) => Encoding::Base64,
        _ => Encoding::Utf8,
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_else(|error| {
        tracing::error!(%error, "a record cannot be written as JSON");
        Vec::new()
    })
}

#[cfg(test)]
mod tests {
    use model::{Offset, PartitionIndex, Record, Timestamp};
    use proptest::prelude::*;

    use super::*;

    /// Bytes that JSON has to escape, that have several in UTF-8, and that are none.
    fn bytes(max: usize) -> impl Strategy<Value = Bytes> {
        const TEXTS: &[&str] = &[
            "a",
            "\"",
            "\\",
            "\0",
            "\n",
            "é",
            "\u{2028}",
            "🦀",
            "\"key\":null",
        ];
        const OTHERS: &[&[u8]] = &[b"\xff", b"a"];
        let text = prop::sample::select(TEXTS).prop_map(str::as_bytes);
        let other = prop::sample::select(OTHERS);
        let pattern = prop_oneof![9 => prop::collection::vec(text, 1..6), 1 => prop::collection::vec(other, 1..6)];
        (pattern, 0..max).prop_map(|(pattern, length)| {
            let pattern = pattern.concat();
            pattern.repeat(length / pattern.len()).into()
        })
    }

    fn header() -> impl Strategy<Value = Header> {
        let value = prop::option::of(bytes(20_000));
        (bytes(3), value).prop_map(|(name, value)| Header { name, value })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

        #[test]
        fn the_pieces_are_what_is_written_at_once(
            key in prop::option::of(bytes(30_000)),
            value in prop::option::of(bytes(60_000)),
            headers in prop::collection::vec(header(), 0..4),
            max in 1..70_000_usize,
        ) {
            let delivered = Delivered {
                partition: PartitionIndex(3),
                offset: Offset::new(7).unwrap(),
                record: Record { key, value, headers, timestamp: Timestamp::from_millis(5) },
            };
            let text = RecordText::new(&delivered, &mut None);
            let (mut written, mut next) = (Vec::new(), Some(TextPosition::default()));
            while let Some(from) = next {
                let mut piece = Vec::new();
                next = text.write(from, &mut piece, max);
                prop_assert!(piece.len() <= max + 6 * STEP_BYTES);
                written.extend(piece);
            }
            prop_assert!(written == json(&record_answer(&delivered)));
        }
    }
}
