//! The credential that the catalog stores for a user. Values are encoded as in [`wire::codec`].
//!
//! ```text
//! account    01 · is admin: bool · password: option keys · tokens: list of token
//! keys       salt: 16 bytes · iterations: u32 · stored and server key of SHA-256: 32 bytes each · of SHA-512: 64 each
//! token      name: text · SHA-256 of its bytes · created: timestamp · expires: option timestamp
//! ```

use model::Timestamp;
use model::limits::TOKENS_PER_USER_MAX;
use wire::codec::{DecodeError, Format, Reader, Writer};
use wire::coded;

use crate::{Hash, PasswordKeys, ScramKeys};

const VERSION: u8 = 1;

/// A user's password keys, tokens and administrator flag.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Account {
    /// An administrator may do everything, whatever the rules say.
    pub is_admin: bool,
    /// None for a user that logs in with tokens or certificates only.
    pub password: Option<PasswordKeys>,
    /// Oldest first.
    pub tokens: Vec<TokenEntry>,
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

type Keys256 = ScramKeys<32>;
type Keys512 = ScramKeys<64>;

coded! { CredentialFormat:
    struct Account { is_admin, password, tokens }
    struct PasswordKeys { salt, iterations, sha256, sha512 => |it| it.iterations > 0 }
    struct Keys256 { stored, server }
    struct Keys512 { stored, server }
    struct TokenEntry { name, hash, created, expires }
}

impl Account {
    pub fn encode(&self) -> Vec<u8> {
        Writer::<CredentialFormat>::default()
            .u8(VERSION)
            .put(self)
            .finish()
    }

    pub fn decode(credential: &[u8]) -> Result<Self, DecodeError> {
        Reader::<CredentialFormat>::new(credential)
            .version(VERSION)?
            .last()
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
}

#[cfg(test)]
mod tests {
    use model::limits::{CREDENTIAL_BYTES_MAX, TOKEN_NAME_BYTES_MAX};
    use proptest::prelude::*;

    use super::*;
    use crate::CountingEntropy;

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
        }
    }

    #[test]
    fn the_fullest_account_fits_the_catalog() {
        let bytes = fullest().encode();
        assert!(bytes.len() <= CREDENTIAL_BYTES_MAX, "{}", bytes.len());
        assert_eq!(Account::decode(&bytes), Ok(fullest()));
        assert!((0..bytes.len()).all(|end| Account::decode(&bytes[..end]).is_err()));
    }

    #[test]
    fn released_accounts_keep_their_meaning() {
        test_support::check_golden("account", |password, bytes| {
            let account = Account::decode(&bytes).unwrap();
            let is_accepted = PasswordKeys::accept(account.password.as_ref(), password);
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
        fn the_encoding_is_canonical(at in 0..330_usize, byte: u8) {
            let mut account = fullest();
            account.tokens.truncate(1);
            let mut bytes = account.encode();
            bytes[at] = byte;
            if let Ok(read) = Account::decode(&bytes) {
                prop_assert_eq!(read.encode(), bytes);
            }
        }
    }
}
