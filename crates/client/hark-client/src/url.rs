//! Server addresses, which may contain a proxy login. `Display` and `Debug` mask the password; only the HTTP client
//! sees it.

use std::fmt;

use redact::masked_urls;
use reqwest::Url;
use serde::Deserialize;

/// An unparsed, comma-separated list of server addresses.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct UrlText(String);

/// The parsed address of one server.
#[derive(Clone, PartialEq, Eq)]
pub struct ServerUrl(Url);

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
        &self.0
    }

    pub(crate) fn has_login(&self) -> bool {
        !self.0.username().is_empty() || self.0.password().is_some()
    }

    pub(crate) fn without_login(&self) -> Self {
        let mut url = self.0.clone();
        // These fail only for URLs without a host.
        let _ = (url.set_username(""), url.set_password(None));
        Self(url)
    }

    /// Returns `host:port`.
    pub fn place(&self) -> &str {
        let authority = self.0.authority();
        authority
            .rsplit_once('@')
            .map_or(authority, |(_, place)| place)
    }
}

impl From<Url> for ServerUrl {
    fn from(url: Url) -> Self {
        Self(url)
    }
}

impl fmt::Display for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&masked_urls(self.0.as_str()))
    }
}

impl fmt::Debug for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&masked_urls(self.0.as_str()), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            ("http://ann:sec,ret@h", "http://ann:***,***@h"),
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
