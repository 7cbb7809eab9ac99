//! X25519 keys, and their text: a prefix, then the key and a checksum in hexadecimal.
//!
//! Any 32 bytes are a key. Without the checksum, one wrong digit in a public key would seal messages for nobody.

use std::fmt;

use hpke::{Deserializable as _, Kem as _, Serializable as _};
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{ID_BYTES, KEY_BYTES, Kem};

const PUBLIC_PREFIX: &str = "hark-public-";
const SECRET_PREFIX: &str = "hark-secret-";
const CHECKSUM_BYTES: usize = 4;

/// What publishers seal for.
#[derive(Clone, PartialEq, Eq)]
pub struct PublicKey(pub(crate) <Kem as hpke::Kem>::PublicKey);

/// What readers open with.
#[derive(Clone)]
pub struct SecretKey(pub(crate) <Kem as hpke::Kem>::PrivateKey);

/// Names a pair of keys: the first bytes of the SHA-256 of the public one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub(crate) [u8; ID_BYTES]);

/// The keys in a text, one on each line. Empty lines and those that begin with `#` do not count.
#[derive(Debug, Default)]
pub struct Keys {
    /// In the order of their lines.
    pub public: Vec<PublicKey>,
    /// In the order of their lines, which is from the newest to the oldest.
    pub secret: Vec<SecretKey>,
}

/// Why a text has no keys. It never repeats the text, which may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum KeyError {
    /// There is nothing but comments.
    #[error("there is no key in it")]
    Empty,
    /// This line, from 1, has neither prefix.
    #[error(
        "line {0} is no key for sealed messages, which begin with hark-public- or hark-secret-"
    )]
    Foreign(usize),
    /// This line has wrong digits.
    #[error("the key in line {0} is incomplete or mistyped")]
    Damaged(usize),
}

impl PublicKey {
    /// The id of its pair.
    pub fn id(&self) -> KeyId {
        KeyId(digest(&self.0.to_bytes()))
    }

    /// Whether a text is meant as a public key, and not as the name of a file.
    pub fn is_meant(text: &str) -> bool {
        digits(text, PUBLIC_PREFIX).is_some_and(is_hexadecimal)
    }
}

impl SecretKey {
    /// A new one, from the randomness of the system.
    pub fn generate() -> Self {
        Self(Kem::gen_keypair().0)
    }

    /// The other half of its pair.
    pub fn public(&self) -> PublicKey {
        PublicKey(Kem::sk_to_pk(&self.0))
    }

    /// Its line in a file.
    pub fn exposed(&self) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new([0; KEY_BYTES]);
        self.0.write_exact(&mut *bytes);
        Zeroizing::new(text(SECRET_PREFIX, &*bytes))
    }

    /// Whether a text has a secret key or a part of one in it, and so must not be shown.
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
                let key = checked(digits).and_then(|key| <_>::from_bytes(&key).ok());
                keys.public.push(PublicKey(key.ok_or(damaged)?));
            } else if let Some(digits) = digits(line, SECRET_PREFIX) {
                let key = checked(digits).and_then(|key| <_>::from_bytes(&key).ok());
                keys.secret.push(SecretKey(key.ok_or(damaged)?));
            } else if !line.is_empty() && !line.starts_with('#') {
                return Err(KeyError::Foreign(number));
            }
        }
        match keys.public.is_empty() && keys.secret.is_empty() {
            true => Err(KeyError::Empty),
            false => Ok(keys),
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

/// The first bytes of the SHA-256.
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

/// What follows the prefix, in whatever case that is.
fn digits<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, digits) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(digits)
}

fn is_hexadecimal(digits: &str) -> bool {
    digits.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// The key, if its checksum is right.
fn checked(digits: &str) -> Option<Zeroizing<Vec<u8>>> {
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
