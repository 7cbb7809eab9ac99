//! Addresses of servers, which may hold the login of a proxy in front of them. They show its name and never its password,
//! in messages as in debugging output, and only the HTTP client sees the whole.

use std::borrow::Cow;
use std::fmt;

use reqwest::Url;
use serde::Deserialize;

/// Stands where a password was.
const HIDDEN: &str = "***";

/// One address or several, separated by commas, as a person wrote them: they may be invalid.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct UrlText(String);

/// The address of one server.
#[derive(Clone, PartialEq, Eq)]
pub struct ServerUrl(Url);

impl UrlText {
    /// The text with its password, for parsing only.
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
        f.write_str(&masked(&self.0))
    }
}

impl fmt::Debug for UrlText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&masked(&self.0), f)
    }
}

impl ServerUrl {
    /// The URL with its password, for requests only.
    pub const fn exposed(&self) -> &Url {
        &self.0
    }

    /// Whether it holds a name or a password.
    pub(crate) fn has_login(&self) -> bool {
        !self.0.username().is_empty() || self.0.password().is_some()
    }

    pub(crate) fn without_login(&self) -> Self {
        let mut url = self.0.clone();
        // These fail only for URLs without a host.
        let _ = (url.set_username(""), url.set_password(None));
        Self(url)
    }

    /// Its host and port.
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
        f.write_str(&masked(self.0.as_str()))
    }
}

impl fmt::Debug for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&masked(self.0.as_str()), f)
    }
}

/// A text of others, such as an error of a parser that repeats its input, without the passwords of the URLs in it.
pub fn without_passwords(text: &str) -> Cow<'_, str> {
    if !(text.contains("://") && text.contains('@')) {
        return Cow::Borrowed(text);
    }
    let (mut safe, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(colon) = rest.find("://") {
        let is_scheme = |letter: char| letter.is_ascii_alphanumeric() || "+-.".contains(letter);
        let scheme = rest.split_at(colon).0;
        let begin = scheme.trim_end_matches(is_scheme);
        let (before, from) = rest.split_at(begin.len());
        let quote = before.chars().next_back().filter(|it| "'\"`".contains(*it));
        let end = match quote {
            Some(quote) => from.find([quote, '\n']),
            None => from.find(char::is_whitespace),
        };
        let (url, after) = from.split_at(end.unwrap_or(from.len()));
        safe.push_str(before);
        safe.push_str(&masked(url));
        rest = after;
    }
    safe.push_str(rest);
    Cow::Owned(safe)
}

/// Addresses without their passwords. They may be invalid because of a password with characters that a URL has other uses
/// for, so everything up to the last `@` counts as login.
fn masked(urls: &str) -> String {
    if !urls.contains('@') {
        return urls.to_owned();
    }
    let each: Vec<String> = urls.split(',').map(masked_one).collect();
    each.join(",")
}

fn masked_one(url: &str) -> String {
    let (scheme, rest) = match url.find("://") {
        Some(colon) => url.split_at(colon + "://".len()),
        None => ("", url),
    };
    match rest.rsplit_once('@') {
        Some((login, place)) => match login.split_once(':') {
            Some((name, _)) => format!("{scheme}{name}:{HIDDEN}@{place}"),
            // A login of one word is a token, or the end of a password with a comma.
            None => format!("{scheme}{HIDDEN}@{place}"),
        },
        None => match rest.split_once(':') {
            // The beginning of a password with a comma.
            Some((name, port)) if !is_port(port) => format!("{scheme}{name}:{HIDDEN}"),
            _ => url.to_owned(),
        },
    }
}

/// Whether a port, and perhaps a path, or the rest of an IPv6 address, follows the first colon.
fn is_port(text: &str) -> bool {
    let port = text.split('/').next().unwrap_or_default();
    port.contains(':') || port.bytes().all(|byte| byte.is_ascii_digit())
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

    #[test]
    fn texts_of_others_lose_the_passwords_in_them() {
        let cases = [
            ("mail ann@example.org", "mail ann@example.org"),
            (
                "http://h:1/ by ann@example.org",
                "http://h:1/ by ann@example.org",
            ),
            (
                "(http://ann:secret@h:1/): refused",
                "(http://ann:***@h:1/): refused",
            ),
            (
                "1 | server = 'http://ann:sec ret@h'\n  | ^",
                "1 | server = 'http://ann:***@h'\n  | ^",
            ),
            (
                "'http://a:x@h' and \"ftp://b:y@h\"",
                "'http://a:***@h' and \"ftp://b:***@h\"",
            ),
            (
                "the server's http://a:x@h it's",
                "the server's http://a:***@h it's",
            ),
            ("://a:x@h ü://b:y@h", "://a:***@h ü://b:***@h"),
        ];
        for (text, expected) in cases {
            assert_eq!(without_passwords(text), expected);
        }
    }
}
