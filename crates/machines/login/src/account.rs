//! The credential that the catalog stores for a user. Values are encoded as in [`wire::codec`].
//!
//! ```text
//! account    01 · is admin: bool · password: option keys · tokens: list of token
//!            02 · is admin: bool · list of credential, sorted by mechanism and not empty · tokens: list of token
//! keys       salt: 16 bytes · iterations: u32 · stored and server key of SHA-256: 32 bytes each · of SHA-512: 64 each
//! credential mechanism: 0 SHA-256, 1 SHA-512 · salt: bytes · iterations: u32 · stored and server key
//! token      name: text · SHA-256 of its bytes · created: timestamp · expires: option timestamp
//! ```
//!
//! In a credential, an iteration count of 0 means a single digest of the password and the salt.
//!
//! The account's creation time is stored as the first entry of the token list, disguised as an expired token without a
//! name. A separate field would make release 0.3.0 reject the account.

use catalog::VERSION_OF_IMPORTS;
use model::Timestamp;
use model::limits::TOKENS_PER_USER_MAX;
use wire::codec::{Coded, DecodeError, Format, Reader, Writer};
use wire::coded;

use crate::scram::{SALT_BYTES, SINGLE_DIGEST};
use crate::{Hash, PasswordKeys, ScramCredential, ScramMechanism};

const VERSION: u8 = 1;
/// The encoding version that is used only for keys that version 1 cannot represent.
const VERSION_OF_IMPORTED_KEYS: u8 = 2;

/// A user's password keys, tokens and administrator flag.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Account {
    /// True for an administrator, who may perform every operation regardless of the rules.
    pub is_admin: bool,
    /// The password keys, or `None` for a user that logs in only with tokens or certificates.
    pub password: Option<PasswordKeys>,
    /// The user's API tokens, oldest first.
    pub tokens: Vec<TokenEntry>,
    /// The creation time, which distinguishes the account from earlier accounts of the same name. `None` if release
    /// 0.3.0 created the account, or if its token list was ever full, because the time is stored as an entry of that
    /// list.
    pub created: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenEntry {
    /// Unique among the user's tokens.
    pub name: String,
    pub hash: Hash,
    pub created: Timestamp,
    /// The time from which the token is rejected.
    pub expires: Option<Timestamp>,
}

#[derive(Debug)]
struct CredentialFormat;

impl Format for CredentialFormat {
    const NAME: &str = "the format of credentials";
    const LIST_MAX: usize = TOKENS_PER_USER_MAX;
}

coded! { CredentialFormat:
    enum ScramMechanism { 0 => Sha256, 1 => Sha512 }
    struct TokenEntry { name, hash, created, expires }
}

/// Returns the cluster version that all nodes must support before this user is stored, or 0 if release 0.3.0 can read
/// the user's name and keys.
pub fn version_for_user(name: &str, account: &Account) -> u8 {
    let mut credentials = account.password.iter().flat_map(PasswordKeys::credentials);
    if name.contains(':') || credentials.any(|it| it.iterations == SINGLE_DIGEST) {
        VERSION_OF_IMPORTS
    } else {
        0
    }
}

impl Account {
    pub fn encode(&self) -> Vec<u8> {
        let mut to = Writer::<CredentialFormat>::default();
        let version = if self.has_imported_keys() {
            VERSION_OF_IMPORTED_KEYS
        } else {
            VERSION
        };
        to.u8(version).put(&self.is_admin);
        match &self.password {
            Some(keys) if keys.is_imported => to.put(&keys.credentials),
            keys => to.put(keys),
        };
        let created = (self.created).filter(|_| self.tokens.len() < TOKENS_PER_USER_MAX);
        let marker = created.map(TokenEntry::marker);
        let tokens = Vec::from_iter(marker.into_iter().chain(self.tokens.iter().cloned()));
        to.put(&tokens).finish()
    }

    pub fn decode(credential: &[u8]) -> Result<Self, DecodeError> {
        let is_imported = credential.first() == Some(&VERSION_OF_IMPORTED_KEYS);
        let mut from = Reader::<CredentialFormat>::new(credential).version(if is_imported {
            VERSION_OF_IMPORTED_KEYS
        } else {
            VERSION
        })?;
        let is_admin = from.get()?;
        let password = if is_imported {
            Some(read_imported_keys(&mut from)?)
        } else {
            from.get()?
        };
        let mut tokens: Vec<TokenEntry> = from.last()?;
        let has_marker = (tokens.first()).is_some_and(|it| *it == TokenEntry::marker(it.created));
        Ok(Self {
            is_admin,
            password,
            created: has_marker.then(|| tokens.remove(0).created),
            tokens,
        })
    }

    /// Returns whether the account has imported keys (see [`PasswordKeys::is_imported()`]), and is therefore encoded as
    /// version 2.
    ///
    /// Releases that predate the Kafka door read version 2 as an empty account.
    pub fn has_imported_keys(&self) -> bool {
        self.password.as_ref().is_some_and(|keys| keys.is_imported)
    }

    /// Returns the token with this hash, even if it has expired.
    pub fn token(&self, hash: &Hash) -> Option<&TokenEntry> {
        self.tokens.iter().find(|token| token.hash == *hash)
    }
}

impl TokenEntry {
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|end| end <= now)
    }

    const fn marker(created: Timestamp) -> Self {
        Self {
            name: String::new(),
            hash: [0; _],
            created,
            expires: Some(created),
        }
    }
}

/// Encodes the keys as in version 1 of the format, in which both mechanisms share one salt and iteration count.
impl Coded<CredentialFormat> for PasswordKeys {
    fn write(&self, to: &mut Writer<CredentialFormat>) {
        if let Some(first) = self.credentials.first() {
            to.raw(&first.salt).put(&first.iterations);
        }
        for credential in &self.credentials {
            to.raw(&credential.stored_key).raw(&credential.server_key);
        }
    }

    fn read(from: &mut Reader<'_, CredentialFormat>) -> Result<Self, DecodeError> {
        let salt = from.raw(SALT_BYTES)?;
        let iterations = from.get()?;
        from.check(iterations != SINGLE_DIGEST, "iteration count")?;
        let read = |mechanism| read_credential(from, mechanism, salt, iterations);
        let credentials = ScramMechanism::ALL.into_iter().map(read);
        Ok(Self {
            credentials: credentials.collect::<Result<_, _>>()?,
            is_imported: false,
        })
    }
}

impl Coded<CredentialFormat> for ScramCredential {
    fn write(&self, to: &mut Writer<CredentialFormat>) {
        to.put(&self.mechanism).sized(&self.salt);
        to.put(&self.iterations);
        to.raw(&self.stored_key).raw(&self.server_key);
    }

    fn read(from: &mut Reader<'_, CredentialFormat>) -> Result<Self, DecodeError> {
        let mechanism = from.get()?;
        let salt = from.sized()?;
        let iterations = from.get()?;
        read_credential(from, mechanism, salt, iterations)
    }
}

fn read_imported_keys(
    from: &mut Reader<'_, CredentialFormat>,
) -> Result<PasswordKeys, DecodeError> {
    let credentials: Vec<ScramCredential> = from.get()?;
    let is_sorted = credentials.is_sorted_by(|a, b| a.mechanism < b.mechanism);
    from.check(is_sorted && !credentials.is_empty(), "list of credentials")?;
    Ok(PasswordKeys {
        credentials,
        is_imported: true,
    })
}

fn read_credential(
    from: &mut Reader<'_, CredentialFormat>,
    mechanism: ScramMechanism,
    salt: &[u8],
    iterations: u32,
) -> Result<ScramCredential, DecodeError> {
    Ok(ScramCredential {
        mechanism,
        salt: salt.to_vec(),
        iterations,
        stored_key: from.raw(mechanism.key_bytes())?.to_vec(),
        server_key: from.raw(mechanism.key_bytes())?.to_vec(),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use model::limits::{CREDENTIAL_BYTES_MAX, TOKEN_NAME_BYTES_MAX};
    use proptest::prelude::*;

    use super::*;
    use crate::CountingEntropy;
    use crate::scram::SALT_BYTES_MAX;

    fn fullest() -> Account {
        let token = TokenEntry {
            name: "n".repeat(TOKEN_NAME_BYTES_MAX),
            hash: [7; 32],
            created: Timestamp::default(),
            expires: Timestamp::from_millis(i64::MAX),
        };
        Account {
            is_admin: true,
            password: Some(PasswordKeys::new("secret", &CountingEntropy::default())),
            tokens: vec![token; TOKENS_PER_USER_MAX],
            created: None,
        }
    }

    fn with_imported_keys(mut account: Account, salt_bytes: usize) -> Account {
        for mechanism in ScramMechanism::ALL {
            let credential = ScramCredential::import(mechanism, &vec![1; salt_bytes], 4096, b"key");
            let keys = PasswordKeys::with_imported(account.password.take(), credential.unwrap());
            account.password = Some(keys);
        }
        account
    }

    #[test]
    fn the_fullest_account_fits_the_catalog() {
        for account in [fullest(), with_imported_keys(fullest(), SALT_BYTES_MAX)] {
            let bytes = account.encode();
            assert!(bytes.len() <= CREDENTIAL_BYTES_MAX, "{}", bytes.len());
            assert_eq!(Account::decode(&bytes), Ok(account));
            assert!((0..bytes.len()).all(|end| Account::decode(&bytes[..end]).is_err()));
        }
    }

    #[test]
    fn the_creation_time_yields_to_the_last_token() {
        let mut account = fullest();
        account.created = Timestamp::from_millis(5);
        assert_eq!(Account::decode(&account.encode()).unwrap().created, None);
        account.tokens.pop();
        assert_eq!(Account::decode(&account.encode()), Ok(account));
    }

    #[test]
    fn released_accounts_keep_their_meaning() {
        test_support::check_golden("account", |password, bytes| {
            let account = Account::decode(&bytes).unwrap();
            let is_accepted = PasswordKeys::accept(account.password.as_ref(), password).is_some();
            assert_eq!(is_accepted, password != "-");
            (account.encode(), format!("{account:?}"))
        });
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_encoding_is_canonical(at in 0..330_usize, byte: u8, is_imported: bool) {
            // Deriving the keys of a password is slow.
            static ENCODED: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
                let mut account = fullest();
                account.tokens.truncate(1);
                [account.encode(), with_imported_keys(account, 2).encode()]
            });
            let mut bytes = ENCODED[usize::from(is_imported)].clone();
            bytes[at] = byte;
            if let Ok(read) = Account::decode(&bytes) {
                prop_assert_eq!(read.encode(), bytes);
            }
        }
    }
}
