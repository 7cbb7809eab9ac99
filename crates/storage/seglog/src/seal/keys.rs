//! Parses a key ring from a private file or a string.
//!
//! Each line has one key, as `KEYID:64 hexadecimal digits`, with a key id from 1 to 2³² − 1. The first key encrypts;
//! the others only decrypt older data. For a line with only the 64 digits, the id is derived from the key. Empty lines
//! and lines that begin with `#` are ignored.

use std::fmt;
use std::path::Path;

use model::limits::{STORAGE_KEY_TEXT_BYTES_MAX, STORAGE_KEYS_MAX};
use sorted::SortedMap;
use thiserror::Error;
use zeroize::Zeroizing;

use super::Sealer;
use super::xaes::{KEY_BYTES, Xaes};

/// The id by which stored batches refer to their key. It is not secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub u32);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Sealer {
    /// Reads a key ring from a file, which other users must not be able to read (see [`files::text::read_secret`]).
    pub fn from_file(path: &Path) -> Result<Self, KeyRingError> {
        let text = files::text::read_secret(path, STORAGE_KEY_TEXT_BYTES_MAX);
        let text = text.map_err(|error| KeyRingError::File {
            path: path.display().to_string(),
            reason: error.to_string(),
        })?;
        Self::from_text(&text)
    }

    /// Parses a key ring. Commas may be used instead of newlines.
    pub fn from_text(text: &str) -> Result<Self, KeyRingError> {
        if text.len() > STORAGE_KEY_TEXT_BYTES_MAX {
            return Err(KeyRingError::TooMany);
        }
        let text = files::text::without_byte_order_mark(text);
        let mut ring = None;
        for (index, line) in text.split(['\n', ',']).enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (id, key) = parse_line(line).ok_or(KeyRingError::Line { line: index + 1 })?;
            add(&mut ring, id, key)?;
        }
        ring.ok_or(KeyRingError::Empty)
    }
}

fn add(ring: &mut Option<Sealer>, id: KeyId, key: Xaes) -> Result<(), KeyRingError> {
    let ring = ring.get_or_insert_with(|| Sealer {
        current: id,
        keys: SortedMap::new(),
    });
    if ring.keys.len() >= STORAGE_KEYS_MAX {
        return Err(KeyRingError::TooMany);
    }
    match ring.keys.insert(id, key) {
        None => Ok(()),
        Some(_) => Err(KeyRingError::Twice { id }),
    }
}

fn parse_line(line: &str) -> Option<(KeyId, Xaes)> {
    match line.split_once(':') {
        Some((id, digits)) => {
            let id = id.trim().parse().ok().filter(|id| *id > 0)?;
            Some((KeyId(id), parse_key(digits.trim())?))
        }
        None => {
            let key = parse_key(line)?;
            Some((KeyId(key.fingerprint), key))
        }
    }
}

fn parse_key(digits: &str) -> Option<Xaes> {
    let digits = digits.as_bytes();
    if digits.len() != 2 * KEY_BYTES {
        return None;
    }
    let mut key = Zeroizing::new([0; KEY_BYTES]);
    for (byte, pair) in key.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = pair
            .iter()
            .try_fold(0, |byte, digit| Some(byte << 4 | hex(*digit)?))?;
    }
    Some(Xaes::new(&key))
}

fn hex(digit: u8) -> Option<u8> {
    let value = char::from(digit).to_digit(16)?;
    u8::try_from(value).ok()
}

/// An invalid key ring. Messages never contain a key.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeyRingError {
    /// The file cannot be read, or other users can read it.
    #[error("encryption key file {path}: {reason}")]
    File { path: String, reason: String },
    #[error(
        "line {line} of the encryption keys is not KEYID:64 hexadecimal digits; `openssl rand -hex 32` makes the digits of a new key"
    )]
    Line {
        /// The line number, from 1.
        line: usize,
    },
    #[error(
        "two encryption keys have the id {id}; remove a repeated key, or give the new one another id"
    )]
    Twice { id: KeyId },
    #[error("at most {STORAGE_KEYS_MAX} encryption keys can be given")]
    TooMany,
    #[error("no encryption key was given; write one as KEYID:64 hexadecimal digits")]
    Empty,
}
