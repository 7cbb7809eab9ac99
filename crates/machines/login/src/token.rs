//! API tokens: `hark_`, followed by 32 random bytes and the user name in unpadded base64url.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::Entropy;
use zeroize::Zeroizing;

use crate::{Hash, Secret, sha256};

/// The token prefix. It lets secret scanners find leaked tokens, and lets a node distinguish tokens from passwords.
const PREFIX: &str = "hark_";
const RANDOM_BYTES: usize = 32;

/// A parsed token. The secret text cannot be recovered from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The claimed user. Empty for the token in a node's data directory.
    pub user: String,
    /// The SHA-256 of the random bytes and the user name.
    pub hash: Hash,
}

impl Token {
    pub fn generate(user: &str, entropy: &dyn Entropy) -> (Self, Secret) {
        let mut bytes = Zeroizing::new(vec![0; RANDOM_BYTES]);
        entropy.fill(&mut bytes);
        bytes.extend_from_slice(user.as_bytes());
        let token = Self {
            user: user.to_owned(),
            hash: sha256(&bytes),
        };
        let text = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(&*bytes));
        (token, text.into())
    }

    pub fn parse(text: &str) -> Option<Self> {
        let bytes = Zeroizing::new(URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?);
        Some(Self {
            user: str::from_utf8(bytes.get(RANDOM_BYTES..)?).ok()?.to_owned(),
            hash: sha256(&bytes),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CountingEntropy;

    #[test]
    fn a_token_matches_only_its_complete_text() {
        let (token, text) = Token::generate("änn", &CountingEntropy::default());
        let text = text.exposed();
        assert_eq!(Token::parse(text), Some(token.clone()));
        for at in 0..text.len() {
            let mut changed = text.to_owned();
            changed.replace_range(at..=at, if &text[at..=at] == "A" { "B" } else { "A" });
            let hash = |text| Token::parse(text).map(|it| it.hash);
            assert_ne!(hash(&changed), Some(token.hash), "{changed}");
            assert_ne!(hash(&text[..at]), Some(token.hash), "{at}");
        }
    }
}
