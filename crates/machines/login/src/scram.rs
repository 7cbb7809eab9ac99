//! Password storage as SCRAM keys (RFC 5802, section 3). As in Kafka, passwords are not normalised.

use std::fmt;
use std::num::NonZeroU32;

use model::Entropy;
use ring::{digest, hmac, pbkdf2};
use zeroize::Zeroizing;

use crate::array;

/// PBKDF2 iterations for a new password. Kafka clients accept 4,096 to 16,384, and compute them for each connection.
const ITERATIONS: u32 = 8192;

/// The keys that verify a password for HTTP Basic, SASL PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordKeys {
    pub salt: [u8; 16],
    /// Rounds of PBKDF2, at least 1.
    pub iterations: u32,
    pub sha256: ScramKeys<32>,
    pub sha512: ScramKeys<64>,
}

/// The SCRAM keys for a hash function with an `N`-byte digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramKeys<const N: usize> {
    /// `StoredKey`, which verifies the client's proof.
    pub stored: [u8; N],
    /// `ServerKey`, which authenticates the server to the client.
    pub server: [u8; N],
}

struct HashFunction(pbkdf2::Algorithm, hmac::Algorithm);

static SHA256: HashFunction = HashFunction(pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256);
static SHA512: HashFunction = HashFunction(pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512);

impl PasswordKeys {
    /// Derives the keys of a new password. Takes a few milliseconds.
    pub fn new(password: &str, entropy: &dyn Entropy) -> Self {
        let salt = entropy.id();
        Self {
            sha256: SHA256.derive(password, &salt, ITERATIONS),
            sha512: SHA512.derive(password, &salt, ITERATIONS),
            iterations: ITERATIONS,
            salt,
        }
    }

    /// Returns true if `password` matches `keys`. Without keys it returns false after the same work, so that timing
    /// does not reveal which users exist.
    #[must_use]
    pub fn accept(keys: Option<&Self>, password: &str) -> bool {
        let (salt, iterations) = keys.map_or(([0; 16], ITERATIONS), |it| (it.salt, it.iterations));
        let derived = SHA256.derive(password, &salt, iterations);
        // The client cannot choose the compared bytes, so the comparison need not be constant-time.
        keys.is_some_and(|keys| keys.sha256 == derived)
    }
}

impl HashFunction {
    fn derive<const N: usize>(&self, password: &str, salt: &[u8], rounds: u32) -> ScramKeys<N> {
        let Self(stretch, mac) = *self;
        let rounds = NonZeroU32::new(rounds).unwrap_or(NonZeroU32::MIN);
        let mut salted = Zeroizing::new([0; N]);
        pbkdf2::derive(stretch, rounds, salt, password.as_bytes(), &mut *salted);
        let key = hmac::Key::new(mac, &*salted);
        let client = hmac::sign(&key, b"Client Key");
        ScramKeys {
            stored: array(digest::digest(mac.digest_algorithm(), client.as_ref())),
            server: array(hmac::sign(&key, b"Server Key")),
        }
    }
}

/// Omits the keys, which would allow offline guessing.
impl fmt::Debug for PasswordKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PasswordKeys({} iterations)", self.iterations)
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;
    use crate::CountingEntropy;

    /// Uses the example exchange in section 3 of RFC 7677.
    #[test]
    fn the_keys_are_those_of_scram() {
        let bytes = |text| STANDARD.decode(text).unwrap();
        let keys: ScramKeys<32> = SHA256.derive("pencil", &bytes("W22ZaJ0SNY7soEsUEjb6gQ=="), 4096);
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let exchange = format!(
            "n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,r={nonce}"
        );
        let sign = |key| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), exchange.as_bytes());
        let of_server = bytes("6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(sign(&keys.server).as_ref(), of_server);

        let proof = bytes("dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        let signature = sign(&keys.stored);
        let client_key = proof.iter().zip(signature.as_ref()).map(|(a, b)| a ^ b);
        assert_eq!(crate::sha256(&Vec::from_iter(client_key)), keys.stored);
    }

    #[test]
    fn only_the_password_is_accepted() {
        let entropy = CountingEntropy::default();
        let keys = PasswordKeys::new("pässword", &entropy);
        assert!(PasswordKeys::accept(Some(&keys), "pässword"));
        for other in ["", "password", "pässword ", "PÄSSWORD"] {
            assert!(!PasswordKeys::accept(Some(&keys), other), "{other:?}");
        }
        assert!(!PasswordKeys::accept(None, ""));
        assert_ne!(PasswordKeys::new("pässword", &entropy).sha256, keys.sha256);
    }
}
