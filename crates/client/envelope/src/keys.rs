//! X25519 keys and their text format: a prefix, then the key and a checksum in hexadecimal.
//!
//! Any 32 bytes form a valid key, so without the checksum a typo in a public key would make messages unreadable.

use std::fmt;

use hpke::{Deserializable as _, Kem as _, Serializable as _};
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{ID_BYTES, KEY_BYTES, Kem};

const PUBLIC_PREFIX: &str = "hark-public-";
const SECRET_PREFIX: &str = "hark-secret-";
const CHECKSUM_BYTES: usize = 4;

/// The key that publishers encrypt messages for.
#[derive(Clone, PartialEq, Eq)]
pub struct PublicKey(pub(crate) <Kem as hpke::Kem>::PublicKey);

/// The key that consumers decrypt messages with.
#[derive(Clone)]
pub struct SecretKey(pub(crate) <Kem as hpke::Kem>::PrivateKey);

/// The id of a key pair: the first bytes of the public key's SHA-256.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub(crate) [u8; ID_BYTES]);

/// The keys in a key file, one per line. Empty lines and lines that start with `#` are ignored.
#[derive(Debug, Default)]
pub struct Keys {
    pub public: Vec<PublicKey>,
    /// The secret keys in file order, which is newest first.
    pub secret: Vec<SecretKey>,
}

/// A key file parse error. It never quotes the file, which may contain secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum KeyError {
    #[error("there is no key in it")]
    Empty,
    /// The line with this number, counted from 1, starts with the prefix of neither a public nor a secret key.
    #[error(
        "line {0} is no key for sealed messages, which begin with hark-public- or hark-secret-"
    )]
    Foreign(usize),
    #[error("the key in line {0} is incomplete or mistyped; copy it again")]
    Damaged(usize),
}

impl PublicKey {
    pub fn id(&self) -> KeyId {
        KeyId(digest(&self.0.to_bytes()))
    }

    /// Returns whether an argument looks like a public key rather than a file name.
    pub fn looks_like_key(text: &str) -> bool {
        digits(text, PUBLIC_PREFIX).is_some_and(is_hexadecimal)
    }
}

impl SecretKey {
    /// Generates a key from the operating system's random source.
    pub fn generate() -> Self {
        Self(Kem::gen_keypair().0)
    }

    pub fn public(&self) -> PublicKey {
        PublicKey(Kem::sk_to_pk(&self.0))
    }

    /// Returns the key in its text format.
    pub fn exposed(&self) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new([0; KEY_BYTES]);
        self.0.write_exact(&mut *bytes);
        Zeroizing::new(text(SECRET_PREFIX, &*bytes))
    }

    /// Returns whether `text` contains all or part of a secret key, and so must not be printed.
    pub fn appears_in(text: &str) -> bool {
        let text = Zeroizing::new(text.to_ascii_lowercase());
        let mut after_prefixes = text.split(SECRET_PREFIX).skip(1);
        after_prefixes.any(|digits| digits.get(..KEY_BYTES / 2).is_some_and(is_hexadecimal))
    }
}

impl std::str::FromStr for Keys {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let mut keys = Self::default();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            let damaged = KeyError::Damaged(number);
            if let Some(digits) = digits(line, PUBLIC_PREFIX) {
                let key = decode_key(digits).and_then(|key| <_>::from_bytes(&key).ok());
                keys.public.push(PublicKey(key.ok_or(damaged)?));
            } else if let Some(digits) = digits(line, SECRET_PREFIX) {
                let key = decode_key(digits).and_then(|key| <_>::from_bytes(&key).ok());
                keys.secret.push(SecretKey(key.ok_or(damaged)?));
            } else if !line.is_empty() && !line.starts_with('#') {
                return Err(KeyError::Foreign(number));
            }
        }
        if keys.public.is_empty() && keys.secret.is_empty() {
            Err(KeyError::Empty)
        } else {
            Ok(keys)
        }
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text(PUBLIC_PREFIX, &self.0.to_bytes()))
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({})", self.id())
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretKey({})", self.public().id())
    }
}

fn digest<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut hash = Sha256::digest(bytes).into_iter();
    std::array::from_fn(|_| hash.next().unwrap_or_default())
}

fn text(prefix: &str, key: &[u8]) -> String {
    let checksum = digest::<CHECKSUM_BYTES>(key);
    let halves = key
        .iter()
        .chain(&checksum)
        .flat_map(|it| [it >> 4, it & 15]);
    let mut text = String::with_capacity(prefix.len() + 2 * (KEY_BYTES + CHECKSUM_BYTES));
    text.push_str(prefix);
    text.extend(halves.filter_map(|half| char::from_digit(half.into(), 16)));
    text
}

fn digits<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, digits) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(digits)
}

fn is_hexadecimal(digits: &str) -> bool {
    digits.bytes().all(|digit| digit.is_ascii_hexdigit())
}

fn decode_key(digits: &str) -> Option<Zeroizing<Vec<u8>>> {
    if digits.len() != 2 * (KEY_BYTES + CHECKSUM_BYTES) || !is_hexadecimal(digits) {
        return None;
    }
    let mut bytes = Zeroizing::new(Vec::with_capacity(KEY_BYTES + CHECKSUM_BYTES));
    for at in (0..digits.len()).step_by(2) {
        bytes.push(u8::from_str_radix(digits.get(at..at + 2)?, 16).ok()?);
    }
    let checksum = bytes.split_off(KEY_BYTES);
    (checksum == digest::<CHECKSUM_BYTES>(&bytes)).then_some(bytes)
}
