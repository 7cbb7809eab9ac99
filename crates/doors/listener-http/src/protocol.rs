//! Detects the protocol of a connection from its first bytes.

use listener::TLS_HANDSHAKE;

/// The HTTP/2 connection preface (RFC 9113, section 3.4).
pub(crate) const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The fatal alert `handshake_failure` (RFC 8446, section 6).
pub(crate) const TLS_REFUSAL: &[u8] = b"\x15\x03\x03\0\x02\x02\x28";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1, or an unknown protocol, which the HTTP/1 parser rejects with status 400.
    Http1,
    Http2,
    Tls,
}

impl Protocol {
    pub const BYTES_MAX: usize = HTTP2_PREFACE.len();

    /// Returns the protocol that starts with these bytes, or `None` if more bytes are needed.
    pub fn of(first: &[u8]) -> Option<Self> {
        match first {
            // The bytes are the type of a TLS handshake record, its version and length, and the message type of a
            // ClientHello.
            [TLS_HANDSHAKE, 3, _, _, _, 1, ..] => Some(Self::Tls),
            [TLS_HANDSHAKE] | [TLS_HANDSHAKE, 3, ..] if first.len() < 6 => None,
            _ => {
                if starts_with_any(first, &[HTTP2_PREFACE])? {
                    Some(Self::Http2)
                } else {
                    Some(Self::Http1)
                }
            }
        }
    }
}

/// Returns whether `first` starts with one of the prefixes, or `None` if more bytes are needed.
pub(crate) fn starts_with_any(first: &[u8], prefixes: &[impl AsRef<[u8]>]) -> Option<bool> {
    let prefixes = || prefixes.iter().map(AsRef::as_ref);
    let does = prefixes().any(|prefix| first.starts_with(prefix));
    let may = prefixes().any(|prefix| prefix.starts_with(first));
    (does || !may).then_some(does)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_protocol_is_detected_as_soon_as_it_is_unambiguous() {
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
