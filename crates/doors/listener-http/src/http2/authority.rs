//! Repairs an invalid `:authority` in a header block (HPACK, RFC 7541).
//!
//! gRPC clients send their target as the authority, which may be a list such as `10.0.0.1:7070,10.0.0.2:7070`, or a
//! socket's path. gRPC servers accept that, but the HTTP/2 library resets the stream. The repaired value has the same
//! length as the original, so the dynamic tables of both sides evict the same entries, and later references to the
//! entry need no change.

use std::borrow::Cow;

use httlib_huffman::DecoderSpeed;
use hyper::http::uri::Authority;

const NAME: &[u8] = b":authority";
const NAME_INDEX: usize = 1;

/// A string literal (section 5.2).
struct Literal<'a> {
    bytes: &'a [u8],
    is_huffman: bool,
}

/// Returns the header block with each special character of an invalid authority replaced by `-`. Returns `None` if the
/// block has no literal with an invalid authority. Also returns `None` if the block is malformed, which `h2` then
/// reports.
pub(super) fn repair(block: &[u8]) -> Option<Vec<u8>> {
    let mut rest = block;
    while !skip_to_authority(&mut rest)? {}
    let mut repaired = block.get(..block.len() - rest.len())?.to_vec();
    let value = literal(&mut rest)?.decode()?;
    if value.is_empty() || Authority::try_from(&*value).is_ok() {
        return None;
    }
    put_length(&mut repaired, value.len());
    repaired.extend(value.iter().map(|&byte| match byte {
        b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'.' => byte,
        _ => b'-',
    }));
    repaired.extend_from_slice(rest);
    Some(repaired)
}

/// Reads one header field (section 6). If it is the authority, stops before its value and returns true. Otherwise skips
/// the field and returns false.
fn skip_to_authority(rest: &mut &[u8]) -> Option<bool> {
    let (prefix_bits, has_value) = match *rest.first()? {
        0x80.. => (7, false),
        0x40.. => (6, true),
        0x20.. => (5, false),
        _ => (4, true),
    };
    let index = integer(rest, prefix_bits)?;
    if !has_value {
        return Some(false);
    }
    let is_authority = match index {
        0 => {
            let name = literal(rest)?;
            name.bytes.len() <= NAME.len() && name.decode()? == NAME
        }
        _ => index == NAME_INDEX,
    };
    if !is_authority {
        literal(rest)?;
    }
    Some(is_authority)
}

fn literal<'a>(rest: &mut &'a [u8]) -> Option<Literal<'a>> {
    let is_huffman = rest.first()? & 0x80 != 0;
    let length = integer(rest, 7)?;
    let bytes = rest.split_off(..length)?;
    Some(Literal { bytes, is_huffman })
}

impl<'a> Literal<'a> {
    fn decode(self) -> Option<Cow<'a, [u8]>> {
        if !self.is_huffman {
            return Some(self.bytes.into());
        }
        let mut decoded = Vec::new();
        httlib_huffman::decode(self.bytes, &mut decoded, DecoderSpeed::FourBits).ok()?;
        Some(decoded.into())
    }
}

/// Reads an integer (section 5.1) of at most five bytes.
fn integer(rest: &mut &[u8], prefix_bits: u8) -> Option<usize> {
    let prefix_max = (1 << prefix_bits) - 1;
    let mut value = usize::from(*rest.split_off_first()?) & prefix_max;
    if value < prefix_max {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *rest.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Writes the length prefix of a literal without Huffman coding.
fn put_length(output: &mut Vec<u8>, length: usize) {
    output.push(length.min(0x7f) as u8);
    let Some(mut rest) = length.checked_sub(0x7f) else {
        return;
    };
    while rest >= 0x80 {
        output.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    output.push(rest as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(text: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        put_length(&mut bytes, text.len());
        [&bytes, text.as_bytes()].concat()
    }

    fn huffman(text: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut coded = Vec::new();
        httlib_huffman::encode(text.as_bytes(), &mut coded).unwrap();
        put_length(&mut bytes, coded.len());
        bytes[0] |= 0x80;
        [bytes, coded].concat()
    }

    #[test]
    fn every_representation_of_an_invalid_authority_is_repaired() {
        let long = ("a:1,".repeat(100), "a-1-".repeat(100));
        let rows = [
            ("localhost:7070", None),
            ("[::1]:7070", None),
            ("", None),
            ("10.0.0.1:1,10.0.0.2:2", Some("10.0.0.1-1-10.0.0.2-2")),
            ("[::1]:1,[::2]:2", Some("---1--1----2--2")),
            ("run%2Fhark.sock", Some("run-2Fhark.sock")),
            ("/run/hark.sock", Some("-run-hark.sock")),
            (long.0.as_str(), Some(long.1.as_str())),
        ];
        let names = [
            vec![0x41],
            vec![0x01],
            vec![0x11],
            [vec![0x40], plain(":authority")].concat(),
            [vec![0x00], huffman(":authority")].concat(),
        ];
        // A table size update, an indexed field and a path precede the authority.
        let block = |name: &[u8], value: &[u8]| {
            [b"\x3f\xe1\x1f\x83\x44\x02/,", name, value, b"\x86"].concat()
        };
        for (authority, expected) in rows {
            for name in &names {
                let expected = expected.map(|it| block(name, &plain(it)));
                for value in [plain(authority), huffman(authority)] {
                    assert_eq!(repair(&block(name, &value)), expected, "{authority}");
                }
            }
        }
    }

    #[test]
    fn lengths_are_read_as_they_are_written() {
        for length in [0, 126, 127, 128, 254, 255, 16_384, 30_000] {
            let mut bytes = Vec::new();
            put_length(&mut bytes, length);
            assert_eq!(integer(&mut &bytes[..], 7), Some(length));
        }
    }
}
