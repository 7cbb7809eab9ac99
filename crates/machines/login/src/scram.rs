//! Password storage as SCRAM keys (RFC 5802, section 3). As in Kafka, passwords are not normalised.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use model::Entropy;
use ring::{digest, hmac, pbkdf2};
use sorted::Order as _;
use zeroize::Zeroizing;

use crate::{Hash, ValidationError, sha256};

/// The PBKDF2 iteration count for a new password. Kafka clients run these iterations for each connection.
const ITERATIONS: u32 = 8192;
/// The iteration counts that Kafka's clients and brokers accept.
const ITERATIONS_ALLOWED: RangeInclusive<u32> = 4096..=16384;
/// The iteration count that marks a hash of Mosquitto 1, which is a single digest of the password and the salt instead
/// of PBKDF2.
pub(crate) const SINGLE_DIGEST: u32 = 0;
/// The maximum iteration count that is considered cheap: it takes about as long as starting a thread. Mosquitto 2.0
/// uses 101.
const CHEAP_ITERATIONS_MAX: u32 = 128;
pub(crate) const SALT_BYTES: usize = 16;
pub(crate) const SALT_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScramMechanism {
    Sha256,
    Sha512,
}

/// The keys that verify a password for one SCRAM mechanism.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub(crate) mechanism: ScramMechanism,
    pub(crate) salt: Vec<u8>,
    /// Rounds of PBKDF2, or [`SINGLE_DIGEST`].
    pub(crate) iterations: u32,
    /// `StoredKey`, which verifies the client's proof.
    pub(crate) stored_key: Vec<u8>,
    /// `ServerKey`, which authenticates the server to the client.
    pub(crate) server_key: Vec<u8>,
}

/// The keys that verify a user's password for HTTP Basic, SASL PLAIN and SCRAM.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordKeys {
    /// The credentials, sorted by mechanism. Never empty.
    pub(crate) credentials: Vec<ScramCredential>,
    /// False if the credentials are as [`Self::new`] created them: one per mechanism, all with the same password, salt
    /// and iteration count.
    ///
    /// Otherwise a mechanism may be missing, or have a password of its own.
    pub(crate) is_imported: bool,
}

impl ScramMechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the SASL name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    pub(crate) fn key_bytes(self) -> usize {
        self.hmac().digest_algorithm().output_len()
    }

    pub(crate) fn sign(self, key: &[u8], message: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.hmac(), key), message)
    }

    pub(crate) fn digest(self, bytes: &[u8]) -> digest::Digest {
        digest::digest(self.hmac().digest_algorithm(), bytes)
    }

    /// Computes `SaltedPassword`. Takes a few milliseconds.
    pub fn salt_password(self, password: &str, salt: &[u8], iterations: u32) -> Zeroizing<Vec<u8>> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let Some(rounds) = NonZeroU32::new(iterations) else {
            let text = Zeroizing::new([password.as_bytes(), salt].concat());
            return Zeroizing::new(self.digest(&text).as_ref().to_vec());
        };
        let mut salted = Zeroizing::new(vec![0; self.key_bytes()]);
        pbkdf2::derive(algorithm, rounds, salt, password.as_bytes(), &mut salted);
        salted
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

impl ScramCredential {
    /// Creates a credential from a password that the client has already salted (KIP-554).
    pub fn import(
        mechanism: ScramMechanism,
        salt: &[u8],
        iterations: u32,
        salted_password: &[u8],
    ) -> Result<Self, ValidationError> {
        let (least, most) = ITERATIONS_ALLOWED.into_inner();
        let why = if !ITERATIONS_ALLOWED.contains(&iterations) {
            format!("a SCRAM credential has {least} to {most} iterations")
        } else if !(1..=SALT_BYTES_MAX).contains(&salt.len()) {
            format!("a salt has 1 to {SALT_BYTES_MAX} bytes")
        } else if salted_password.is_empty() {
            "the salted password is empty".to_owned()
        } else {
            return Ok(Self::of_salted(
                mechanism,
                salt,
                iterations,
                salted_password,
            ));
        };
        Err(ValidationError(why))
    }

    /// Returns a credential that no password matches, for a user who has none. Its salt depends only on `secret` and
    /// `user`, so that repeated logins do not reveal which users exist.
    pub fn decoy(mechanism: ScramMechanism, user: &str, secret: &[u8]) -> Self {
        let salt = ScramMechanism::Sha256.sign(secret, user.as_bytes());
        Self {
            mechanism,
            salt: salt.as_ref().iter().copied().take(SALT_BYTES).collect(),
            iterations: ITERATIONS,
            stored_key: vec![0; mechanism.key_bytes()],
            server_key: vec![0; mechanism.key_bytes()],
        }
    }

    pub const fn mechanism(&self) -> ScramMechanism {
        self.mechanism
    }

    pub const fn iterations(&self) -> u32 {
        self.iterations
    }

    /// Returns true if the credential has fewer iterations than SCRAM clients accept. Only an imported hash can be this
    /// weak.
    pub const fn is_weak(&self) -> bool {
        self.iterations < *ITERATIONS_ALLOWED.start()
    }

    /// Returns a value that changes with the password, even if a client reuses the salt.
    pub fn fingerprint(&self) -> Hash {
        sha256(&self.stored_key)
    }

    fn derive(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: u32) -> Self {
        let salted = mechanism.salt_password(password, salt, iterations);
        Self::of_salted(mechanism, salt, iterations, &salted)
    }

    pub(crate) fn of_salted(
        mechanism: ScramMechanism,
        salt: &[u8],
        iterations: u32,
        salted: &[u8],
    ) -> Self {
        let client_key = mechanism.sign(salted, b"Client Key");
        Self {
            mechanism,
            salt: salt.to_vec(),
            iterations,
            stored_key: mechanism.digest(client_key.as_ref()).as_ref().to_vec(),
            server_key: mechanism.sign(salted, b"Server Key").as_ref().to_vec(),
        }
    }

    fn accepts(&self, password: &str) -> bool {
        // The client cannot choose the compared bytes, so the comparison need not be constant-time.
        Self::derive(self.mechanism, password, &self.salt, self.iterations) == *self
    }
}

impl PasswordKeys {
    /// Derives the keys of a new password. Takes a few milliseconds.
    pub fn new(password: &str, entropy: &dyn Entropy) -> Self {
        let salt: [u8; SALT_BYTES] = entropy.id();
        let derive = |mechanism| ScramCredential::derive(mechanism, password, &salt, ITERATIONS);
        Self {
            credentials: ScramMechanism::ALL.map(derive).into(),
            is_imported: false,
        }
    }

    /// Adds a credential that was derived elsewhere, and replaces any for the same mechanism.
    ///
    /// Also removes all weak credentials, and all that [`new`](Self::new) derived from a password. Otherwise the old
    /// password would still work through the other mechanism.
    pub fn with_imported(keys: Option<Self>, credential: ScramCredential) -> Self {
        let imported = keys.filter(|keys| keys.is_imported);
        let mut credentials = imported.map_or_else(Vec::new, |keys| keys.credentials);
        credentials.retain(|it| it.mechanism != credential.mechanism && !it.is_weak());
        credentials.push(credential);
        credentials.order_by_key(|it| it.mechanism);
        Self {
            credentials,
            is_imported: true,
        }
    }

    /// Removes the credential of one mechanism. Returns `None` if no other remains.
    pub fn without(mut self, mechanism: ScramMechanism) -> Option<Self> {
        self.credentials.retain(|it| it.mechanism != mechanism);
        self.is_imported = true;
        (!self.credentials.is_empty()).then_some(self)
    }

    pub fn credentials(&self) -> &[ScramCredential] {
        &self.credentials
    }

    /// Returns true if a credential was imported from a Kafka client or from Mosquitto, or if one was removed. Returns
    /// false for keys that are unchanged since [`Self::new`].
    pub const fn is_imported(&self) -> bool {
        self.is_imported
    }

    /// Returns the credential for a SCRAM login. Skips a weak credential, because the server's challenge contains the
    /// iteration count, and an unusual count would reveal that the user exists.
    pub fn credential(&self, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        let mut credentials = self.credentials.iter();
        credentials.find(|it| it.mechanism == mechanism && !it.is_weak())
    }

    /// Like [`Self::accept`], but checks only the credentials that have few enough iterations to be cheap.
    pub fn accept_cheaply(&self, password: &str) -> Option<&ScramCredential> {
        let mut credentials = self.credentials.iter();
        credentials.find(|it| it.iterations <= CHEAP_ITERATIONS_MAX && it.accepts(password))
    }

    /// Returns the credential that `password` matches. If there are no keys, or only weak ones, a failure still takes
    /// as long as a normal check, so that timing does not reveal which users exist.
    #[must_use]
    pub fn accept<'a>(keys: Option<&'a Self>, password: &str) -> Option<&'a ScramCredential> {
        let credentials = keys.map_or(&[][..], Self::credentials);
        let passwords = if keys.is_some_and(Self::is_imported) {
            usize::MAX
        } else {
            1
        };
        let mut candidates = credentials.iter().take(passwords);
        let accepted = candidates.find(|it| it.accepts(password));
        if accepted.is_none() && credentials.iter().all(ScramCredential::is_weak) {
            let decoy = ScramCredential::decoy(ScramMechanism::Sha256, "", &[]);
            std::hint::black_box(decoy.accepts(password));
        }
        accepted
    }
}

/// Omits the keys, which would allow offline guessing.
impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.mechanism.name();
        let iterations = self.iterations;
        write!(f, "{name} with {iterations} iterations")
    }
}

impl fmt::Debug for PasswordKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.credentials.first().filter(|_| !self.is_imported) {
            Some(first) => write!(f, "PasswordKeys({} iterations)", first.iterations),
            None => write!(f, "PasswordKeys({:?})", self.credentials),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ScramMechanism::{Sha256, Sha512};
    use super::*;
    use crate::CountingEntropy;

    fn imported(mechanism: ScramMechanism, password: &str) -> ScramCredential {
        ScramCredential::derive(mechanism, password, b"salt", 4096)
    }

    fn accepted(keys: &PasswordKeys) -> Vec<&'static str> {
        let is_accepted = |it: &&str| PasswordKeys::accept(Some(keys), it).is_some();
        ["old", "a", "b"].into_iter().filter(is_accepted).collect()
    }

    #[test]
    fn only_the_password_is_accepted() {
        let entropy = CountingEntropy::default();
        let keys = PasswordKeys::new("pässword", &entropy);
        assert!(PasswordKeys::accept(Some(&keys), "pässword").is_some());
        for other in ["", "password", "pässword ", "PÄSSWORD"] {
            assert_eq!(PasswordKeys::accept(Some(&keys), other), None, "{other:?}");
        }
        assert_eq!(PasswordKeys::accept(None, ""), None);
        assert_ne!(PasswordKeys::new("pässword", &entropy), keys);
    }

    #[test]
    fn an_imported_credential_replaces_a_password_but_not_another_mechanism() {
        let keys = PasswordKeys::new("old", &CountingEntropy::default());
        let keys = PasswordKeys::with_imported(Some(keys), imported(Sha512, "a"));
        assert_eq!(accepted(&keys), ["a"]);
        let keys = PasswordKeys::with_imported(Some(keys), imported(Sha256, "b"));
        assert_eq!(accepted(&keys), ["a", "b"]);
        let keys = keys.without(Sha512).unwrap();
        assert_eq!(accepted(&keys), ["b"]);
        assert_eq!(keys.without(Sha256), None);
    }

    #[test]
    fn weak_or_oversized_credentials_are_refused() {
        let rows = [
            (1, 4096, 1, true),
            (SALT_BYTES_MAX, 16384, 32, true),
            (1, 4095, 32, false),
            (1, 16385, 32, false),
            (0, 4096, 32, false),
            (SALT_BYTES_MAX + 1, 4096, 32, false),
            (1, 4096, 0, false),
        ];
        for (salt, iterations, salted, is_valid) in rows {
            let made =
                ScramCredential::import(Sha256, &vec![1; salt], iterations, &vec![2; salted]);
            assert_eq!(made.is_ok(), is_valid, "{salt} {iterations} {salted}");
        }
    }
}
