//! Server addresses, which may contain a proxy login. `Display` and `Debug` mask the password; only the HTTP client
//! sees it.

use std::fmt;
use std::sync::Arc;

use redact::{MASK, masked_urls};
use reqwest::Url;
use serde::Deserialize;

/// An unparsed, comma-separated list of server addresses.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct UrlText(String);

/// The parsed address of one server.
#[derive(Clone)]
pub struct ServerUrl {
    url: Url,
    /// The text to display instead of the URL. It is set if the URL may really be a fragment of a password that
    /// contains commas.
    alias: Option<Arc<str>>,
}

/// The alias of a server whose host name may itself be a fragment of a password.
pub(crate) const HIDDEN_SERVER: &str =
    "*** (a server, or a part of a password: write its commas as %2C)";

impl UrlText {
    /// Returns the text including passwords. Do not print it.
    pub fn exposed(&self) -> &str {
        &self.0
    }
}

impl From<String> for UrlText {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for UrlText {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Display for UrlText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&masked_urls(&self.0))
    }
}

impl fmt::Debug for UrlText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&masked_urls(&self.0), f)
    }
}

impl ServerUrl {
    /// Returns the URL including its password. Do not print it.
    pub const fn exposed(&self) -> &Url {
        &self.url
    }

    pub(crate) fn has_login(&self) -> bool {
        !self.url.username().is_empty() || self.url.password().is_some()
    }

    pub(crate) fn without_login(&self) -> Self {
        let mut bare = self.clone();
        // These fail only for URLs without a host.
        let _ = (bare.url.set_username(""), bare.url.set_password(None));
        bare
    }

    pub(crate) fn shown_as(self, alias: &str) -> Self {
        let alias = Some(alias.into());
        Self { alias, ..self }
    }

    /// Returns `host:port`, without the port if it is the scheme's default. Returns `***` if the host may be a fragment
    /// of a password.
    pub fn place(&self) -> &str {
        if self.alias.as_deref() == Some(HIDDEN_SERVER) {
            return MASK;
        }
        let authority = self.url.authority();
        authority
            .rsplit_once('@')
            .map_or(authority, |(_, place)| place)
    }
}

impl From<Url> for ServerUrl {
    fn from(url: Url) -> Self {
        Self { url, alias: None }
    }
}

impl PartialEq for ServerUrl {
    fn eq(&self, other: &Self) -> bool {
        self.url == other.url
    }
}

impl Eq for ServerUrl {}

impl fmt::Display for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.alias {
            Some(alias) => f.write_str(alias),
            None => f.write_str(&masked_urls(self.url.as_str())),
        }
    }
}

impl fmt::Debug for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_string(), f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Client;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        /// Only the password contains `qz` or `898`. A parser lower-cases and percent-encodes it, and may take it for a
        /// host or a port.
        #[test]
        fn no_error_and_no_debug_text_shows_a_part_of_a_password(
            before in "(|a,|a:1,|http://a:1,|http://bob:qz@a,)",
            scheme in "(|http://)",
            password in r"(qz|Qz|898|[@,:]|[@,:/?# %\\]){1,8}",
            after in "(|:1|:1/base|,b:1)",
        ) {
            let list = UrlText::from(format!("{before}{scheme}ann:{password}@host{after}"));
            let parsed = match Client::new(&list) {
                Ok(client) => {
                    let shown = |it: &ServerUrl| format!("{it} {} {}", it.place(), it.without_login());
                    format!("{client:?} {:?}", Vec::from_iter(client.named().iter().map(shown)))
                }
                Err(error) => format!("{error} {error:?}"),
            };
            let shown = format!("{list} {list:?} {parsed}").to_lowercase();
            prop_assert!(!shown.contains("qz") && !shown.contains("898"), "{shown}");
        }
    }

    #[test]
    fn addresses_show_no_password_however_they_are_written() {
        let cases = [
            ("http://h:1/base", "http://h:1/base"),
            ("http://ann:secret@h:1/base", "http://ann:***@h:1/base"),
            ("ann:secret@h", "ann:***@h"),
            ("http://secret@h", "http://***@h"),
            ("http://:secret@h", "http://:***@h"),
            ("http://ann:se/cr#e?t@h", "http://ann:***@h"),
            ("http://ann:se@cret@h", "http://ann:***@h"),
            ("http://ann:se:cret@[::1]:7", "http://ann:***@[::1]:7"),
            ("http://ann:secret@h:port", "http://ann:***@h:port"),
            (
                "http://a:1,http://ann:secret@h",
                "http://a:1,http://ann:***@h",
            ),
            ("http://ann:sec,ret@h", "http://ann:***@h"),
            ("http://ann:p@s3cr:et,9@h", "http://ann:***@h"),
            ("ann:secret@a, ann:secret@b", "ann:***@a, ann:***@b"),
            ("secret@a:1,secret@b:1", "***@a:1,***@b:1"),
            ("secret@a:1,other@b:1", "***@b:1"),
            ("[::1]:7,ann:secret@h", "[::1]:7,ann:***@h"),
        ];
        for (url, expected) in cases {
            let text = UrlText::from(url);
            assert_eq!(text.to_string(), expected);
            assert_eq!(format!("{text:?}"), format!("{expected:?}"));
            if let Ok(url) = Url::parse(url) {
                let server = ServerUrl::from(url);
                let shown = format!("{server} {server:?}");
                assert!(!shown.contains("ret") && !shown.contains("cr"), "{shown}");
            }
        }
    }
}
