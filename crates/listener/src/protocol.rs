//! Recognises the protocol of a connection by its first bytes.

/// How an HTTP/2 client begins (RFC 9113, section 3.4).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// An empty SETTINGS frame, then GOAWAY with last stream 0 and `HTTP_1_1_REQUIRED` (sections 6.5, 6.8 and 7).
const HTTP2_REFUSAL: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0d";
/// The fatal alert `handshake_failure` (RFC 8446, section 6).
const TLS_REFUSAL: &[u8] = b"\x15\x03\x03\0\x02\x02\x28";

/// What a client speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1, or anything unknown: its parser answers that with status 400.
    Http1,
    /// HTTP/2 without TLS.
    Http2,
    /// TLS.
    Tls,
}

impl Protocol {
    /// This many bytes always decide.
    pub const BYTES_MAX: usize = HTTP2_PREFACE.len();

    /// The protocol that begins with these bytes; `None` if more are needed.
    pub fn of(first: &[u8]) -> Option<Self> {
        match first {
            // A handshake record, its version and length, and the type of a ClientHello.
            [0x16, 3, _, _, _, 1, ..] => Some(Self::Tls),
            [0x16] | [0x16, 3, ..] if first.len() < 6 => None,
            _ => match starts_with_any(first, &[HTTP2_PREFACE])? {
                true => Some(Self::Http2),
                false => Some(Self::Http1),
            },
        }
    }

    /// The answer, in its own terms, to a protocol that is not served.
    pub(crate) const fn refusal(self) -> Option<&'static [u8]> {
        match self {
            Self::Http1 => None,
            Self::Http2 => Some(HTTP2_REFUSAL),
            Self::Tls => Some(TLS_REFUSAL),
        }
    }
}

/// Whether a connection begins with one of the prefixes; `None` if more bytes are needed.
pub(crate) fn starts_with_any(first: &[u8], prefixes: &[&[u8]]) -> Option<bool> {
    let does = prefixes.iter().any(|prefix| first.starts_with(prefix));
    let may = prefixes.iter().any(|prefix| prefix.starts_with(first));
    (does || !may).then_some(does)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_byte_of_each_row_decides() {
        let rows: [(&[u8], _); 7] = [
            (b"G", Protocol::Http1),
            (b"PO", Protocol::Http1),
            (b"PRI * HTTP/1", Protocol::Http1),
            (HTTP2_PREFACE, Protocol::Http2),
            (b"\x16\x03\x01\x02\0\x01", Protocol::Tls),
            (b"\x16\x03\x01 he", Protocol::Http1),
            (b"\x16\x02", Protocol::Http1),
        ];
        for (first, expected) in rows {
            assert!((0..first.len()).all(|end| Protocol::of(&first[..end]).is_none()));
            assert_eq!(Protocol::of(first), Some(expected));
            assert_eq!(Protocol::of(&[first, b"more"].concat()), Some(expected));
        }
    }
}
