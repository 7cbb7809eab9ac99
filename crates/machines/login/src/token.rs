//! Tokens: `hark_`, then in base64url without padding 32 random bytes and the name of the user.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::Entropy;
use zeroize::Zeroizing;

use crate::{Hash, Secret, sha256};

/// Lets scanners for leaked secrets find tokens, and a node tell them from passwords.
const PREFIX: &str = "hark_";
const RANDOM_BYTES: usize = 32;

/// What a node needs of a token. The token cannot be derived from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// Whose it claims to be; empty for the token in a data directory.
    pub user: String,
    /// Of all its bytes.
    pub hash: Hash,
}

impl Token {
    /// A new token, and its text.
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

    /// The token that this text is, if it has the form of one.
    #[must_use]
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
    use crate::Counting;

    #[test]
    fn a_token_is_known_by_its_whole_text() {
        let (token, text) = Token::generate("änn", &Counting::default());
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
