//! Detects and decodes text encodings.
//!
//! Some editors start UTF-8 with a byte order mark (BOM), and some Windows programs write UTF-16, with or without a
//! BOM.

use thiserror::Error;
use zeroize::Zeroizing;

const BYTE_ORDER_MARK: char = '\u{feff}';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Utf16ByteOrder {
    Little,
    Big,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Utf16Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TextEncodingError {
    /// The file probably uses a legacy code page such as Latin-1.
    #[error("byte {0} is not UTF-8: save the file as UTF-8")]
    Utf8(usize),
    #[error("the file looks like UTF-16 and is not: save it as UTF-8")]
    Utf16,
}

pub fn without_byte_order_mark(text: &str) -> &str {
    text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
}

/// Strips a UTF-8 byte order mark, and rejects UTF-16. Does not check that the bytes are valid UTF-8.
pub fn utf_8_text(bytes: &[u8]) -> Result<&[u8], Utf16Error> {
    match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => Ok(text),
        text if Utf16ByteOrder::of(text).is_some() => Err(Utf16Error),
        text => Ok(text),
    }
}

/// Decodes UTF-8 or UTF-16 into a single allocation that never grows.
pub fn decoded(bytes: &[u8]) -> Result<String, TextEncodingError> {
    let Some(order) = Utf16ByteOrder::of(bytes) else {
        let text = std::str::from_utf8(bytes);
        let text = text.map_err(|error| TextEncodingError::Utf8(error.valid_up_to() + 1))?;
        return Ok(without_byte_order_mark(text).into());
    };
    let (pairs, []) = bytes.as_chunks::<2>() else {
        return Err(TextEncodingError::Utf16);
    };
    let units = pairs.iter().map(|pair| order.unit(pair));
    // Two bytes of UTF-16 become at most three bytes of UTF-8.
    let mut text = String::with_capacity(bytes.len() / 2 * 3);
    for character in char::decode_utf16(units) {
        text.push(character.map_err(|_| TextEncodingError::Utf16)?);
    }
    if text.starts_with(BYTE_ORDER_MARK) {
        text.remove(0);
    }
    Ok(text)
}

/// Returns the ASCII characters of a text in any encoding, and drops all others.
///
/// This is for formats such as PEM, whose files are concatenated from parts in UTF-8, UTF-16 and Latin-1.
pub fn ascii(bytes: &[u8]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(bytes.len()));
    let kept = bytes.iter().filter(|byte| matches!(byte, 1..0x80));
    text.extend(kept.copied().map(char::from));
    text
}

impl Utf16ByteOrder {
    /// Detects UTF-16 by its byte order mark, or by the zero bytes in its first two characters, which are Latin in
    /// settings, keys and JSON (RFC 4627, section 3).
    pub(crate) const fn of(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0xff, 0xfe, ..] => Some(Self::Little),
            [0xfe, 0xff, ..] => Some(Self::Big),
            [1..=255, 0, 1..=255, 0, ..] => Some(Self::Little),
            [0, 1..=255, 0, 1..=255, ..] => Some(Self::Big),
            _ => None,
        }
    }

    pub(crate) const fn unit(self, pair: &[u8; 2]) -> u16 {
        match self {
            Self::Little => u16::from_le_bytes(*pair),
            Self::Big => u16::from_be_bytes(*pair),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_leading_bom_is_stripped() {
        let cases = [
            ("", ""),
            ("a", "a"),
            ("\u{feff}", ""),
            ("\u{feff}a\u{feff}", "a\u{feff}"),
            ("\u{feff}\u{feff}a", "\u{feff}a"),
        ];
        for (text, expected) in cases {
            assert_eq!(without_byte_order_mark(text), expected, "{text:?}");
            assert_eq!(decoded(text.as_bytes()).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn the_encoding_is_detected_from_the_first_bytes() {
        assert_eq!(
            utf_8_text("\u{feff}a\u{feff}".as_bytes()),
            Ok("a\u{feff}".as_bytes())
        );
        for text in [b"\xffa".as_slice(), b"a\0\0\0", b"a\0", b"a\0bc"] {
            assert_eq!(utf_8_text(text), Ok(text), "{text:?}");
        }
        for text in [
            b"\xff\xfea\0".as_slice(),
            b"\xfe\xff\0a",
            b"{\0}\0",
            b"\0{\0}",
        ] {
            assert_eq!(utf_8_text(text), Err(Utf16Error), "{text:?}");
        }
    }

    #[test]
    fn utf_16_is_decoded_with_and_without_its_mark() {
        let text = "a = '\u{fc}\u{1f980}'\r\n";
        for marked in [text.into(), format!("\u{feff}{text}")] {
            let units: Vec<u16> = marked.encode_utf16().collect();
            let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
            let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
            assert_eq!(decoded(&little).as_deref(), Ok(text));
            assert_eq!(decoded(&big).as_deref(), Ok(text));
            assert_eq!(
                decoded(&little[..little.len() - 1]),
                Err(TextEncodingError::Utf16)
            );
        }
    }

    #[test]
    fn invalid_text_is_reported_with_its_position() {
        assert_eq!(decoded(b"ab\xfc"), Err(TextEncodingError::Utf8(3)));
        assert_eq!(decoded(b"\xff\xfe\0\xd8"), Err(TextEncodingError::Utf16));
    }
}
