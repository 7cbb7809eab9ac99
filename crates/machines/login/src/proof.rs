//! The credentials that a client presents.

use std::borrow::Cow;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_PAD_INDIFFERENT, URL_SAFE_NO_PAD};
use catalog::Catalog;
use model::Timestamp;
use model::limits::USER_NAME_BYTES_MAX;
use zeroize::Zeroizing;

use crate::{ScramProof, Token};

/// A password or the text of a token. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<String>);

/// A client's credentials, not yet checked against an account.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum LoginProof {
    #[default]
    None,
    Password {
        user: String,
        password: Secret,
    },
    /// HTTP Basic's `NAME:PASSWORD` with several colons. Both parts may contain colons, so only [`Self::resolved`] can
    /// split it, with the list of users.
    Joined(Secret),
    Scram(Box<ScramProof>),
    Token(Token),
    /// A JSON Web Token.
    Jwt(Secret),
    /// A certificate that TLS has verified.
    Certificate {
        /// The certificate's common name.
        user: String,
        expires: Timestamp,
    },
    /// Credentials that could not be parsed, with the reason.
    Malformed(&'static str),
}

impl LoginProof {
    /// Parses an `authorization` header: `Basic` (RFC 7617) or `Bearer` (RFC 6750).
    pub fn of_header(value: &[u8]) -> Self {
        let text = str::from_utf8(value).unwrap_or_default().trim();
        match text.split_once([' ', '\t']) {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("basic") => {
                let why = "'Basic' is followed by NAME:PASSWORD as base64";
                Self::of_basic(rest.trim()).unwrap_or(Self::Malformed(why))
            }
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("bearer") => {
                Self::of_token(rest.trim())
            }
            _ => Self::Malformed("'authorization' begins with 'Basic' or 'Bearer', and a space"),
        }
    }

    pub fn of_token(text: &str) -> Self {
        if is_jwt(text) {
            return Self::Jwt(text.to_owned().into());
        }
        let why =
            "this is not a whole token: one begins with 'hark_', or is a JWT with three parts";
        Token::parse(text).map_or(Self::Malformed(why), Self::Token)
    }

    /// Creates a proof from a user name and a password. A token is accepted as the password, with any name.
    pub fn of_password(user: &str, password: &str) -> Self {
        match Token::parse(password.trim()) {
            Some(token) => Self::Token(token),
            None => Self::Password {
                user: user.to_owned(),
                password: password.to_owned().into(),
            },
        }
    }

    pub fn user(&self) -> Option<&str> {
        match self {
            Self::Password { user, .. } | Self::Certificate { user, .. } => Some(user),
            Self::Scram(proof) => Some(&proof.user),
            Self::Token(token) => Some(&token.user),
            Self::None | Self::Joined(_) | Self::Jwt(_) | Self::Malformed(_) => None,
        }
    }

    /// Splits a [`Self::Joined`] into name and password. The name is the longest prefix that is an existing user, or
    /// otherwise the text before the first colon.
    pub fn resolved(&self, catalog: &Catalog) -> Cow<'_, Self> {
        let Self::Joined(text) = self else {
            return Cow::Borrowed(self);
        };
        let text = text.exposed();
        let ends = text.match_indices(':').map(|(at, _)| at);
        let ends = ends.take_while(|at| *at <= USER_NAME_BYTES_MAX);
        let logins = ends.filter_map(|at| text.get(..at).zip(text.get(at + 1..)));
        let known = logins
            .filter(|(name, _)| catalog.user(name).is_some())
            .last();
        let (user, password) = known.or_else(|| text.split_once(':')).unwrap_or_default();
        Cow::Owned(Self::of_password(user, password))
    }

    fn of_basic(encoded: &str) -> Option<Self> {
        let bytes = Zeroizing::new(STANDARD_PAD_INDIFFERENT.decode(encoded).ok()?);
        let text = Zeroizing::new(match str::from_utf8(&bytes) {
            Ok(text) => text.to_owned(),
            // RFC 7617 leaves the encoding open. Python's HTTP clients and `btoa` use Latin-1.
            Err(_) => bytes.iter().copied().map(from_windows_1252).collect(),
        });
        let (user, password) = text.split_once(':')?;
        Some(if password.contains(':') {
            Self::Joined(Secret(text))
        } else {
            Self::of_password(user, password)
        })
    }
}

/// Returns true if the text looks like a JWT: it has three parts, and the first is a header that names an algorithm.
pub fn is_jwt(text: &str) -> bool {
    let mut parts = text.split('.');
    let [Some(header), Some(_), Some(_), None] = [(); 4].map(|()| parts.next()) else {
        return false;
    };
    let header = URL_SAFE_NO_PAD.decode(header).unwrap_or_default();
    str::from_utf8(&header).is_ok_and(|it| it.contains("\"alg\""))
}

/// Decodes a byte as Windows-1252. That also decodes Latin-1, because the two differ only where Latin-1 has control
/// characters, which no name or password contains.
fn from_windows_1252(byte: u8) -> char {
    const FROM_0X80: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
    let index = byte.checked_sub(0x80);
    let replaced = index.and_then(|index| FROM_0X80.chars().nth(index.into()));
    replaced.unwrap_or_else(|| byte.into())
}

impl Secret {
    pub fn exposed(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CountingEntropy;

    #[test]
    fn headers_are_read_as_clients_write_them() {
        let (token, text) = Token::generate("ann", &CountingEntropy::default());
        let token = Some(LoginProof::Token(token));
        let text = text.exposed();
        let basic = |login: &str| format!("Basic {}", STANDARD_PAD_INDIFFERENT.encode(login));
        let password = |user, password| Some(LoginProof::of_password(user, password));
        let rows = [
            (basic("ann:a:b ü"), password("ann", "a:b ü")),
            (basic(":"), password("", "")),
            ("bAsIc   YTpiYw".to_owned(), password("a", "bc")),
            (format!("Bearer {text}"), token.clone()),
            (format!(" bearer\t{text} "), token.clone()),
            (basic(&format!("any:{text}")), token),
            (basic("no colon"), None),
            ("Basic !".to_owned(), None),
            ("Bearer hark_".to_owned(), None),
            ("Digest a".to_owned(), None),
            (text.to_owned(), None),
            (String::new(), None),
        ];
        for (header, expected) in rows {
            let read = LoginProof::of_header(header.as_bytes());
            let read = Some(read.resolved(&Catalog::default()).into_owned());
            let read = read.filter(|it| !matches!(it, LoginProof::Malformed(_)));
            assert_eq!(read, expected, "{header}");
        }
    }

    #[test]
    fn the_longest_name_of_a_user_ends_where_the_password_begins() {
        let mut catalog = Catalog::default();
        let cluster = model::ClusterId::from_bytes([1; 16]);
        catalog.apply(&catalog::Command::Found { cluster }).unwrap();
        for name in ["a", "a:b:c"] {
            let user = catalog::User {
                name: name.to_owned(),
                credential: vec![1],
            };
            catalog.apply(&catalog::Command::PutUser(user)).unwrap();
        }
        for (user, password) in [("a:b:c", "d:e"), ("a", "b:c"), ("a", "b:x:d"), ("x", ":y")] {
            let joined = LoginProof::Joined(format!("{user}:{password}").into());
            assert_eq!(
                *joined.resolved(&catalog),
                LoginProof::of_password(user, password)
            );
        }
    }

    #[test]
    fn a_login_that_is_not_utf_8_is_latin_1() {
        let rows: [(&[u8], _, _); 3] = [
            (b"ann:gr\xfcn\xa3", "ann", "grün£"),
            (b"j\xf6rg:\xa0\xff", "jörg", "\u{a0}ÿ"),
            (b"ann:\x80\x8a\x99\x9f", "ann", "€Š™Ÿ"),
        ];
        for (login, user, password) in rows {
            let header = format!("Basic {}", STANDARD_PAD_INDIFFERENT.encode(login));
            let expected = LoginProof::of_password(user, password);
            assert_eq!(LoginProof::of_header(header.as_bytes()), expected);
        }
    }

    #[test]
    fn a_password_is_not_printed() {
        let printed = format!("{:?}", LoginProof::of_password("ann", "secret"));
        assert!(printed.contains("ann") && !printed.contains("secret"));
    }
}
