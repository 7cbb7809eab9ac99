//! The values of `--allow-origin`: origins (RFC 6454) of web pages, apps and browser extensions, with optional wildcards.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use axum::http::HeaderValue;
use serde::Deserialize;

/// An allowed origin. The host may be `*.DOMAIN`, or `*` for schemes other than HTTP(S). The port may be `*`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Origin {
    scheme: String,
    host: String,
    port: PortPattern,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PortPattern {
    /// No port, or the scheme's default port, which browsers omit.
    Default,
    Number(u16),
    Any,
}

impl Origin {
    pub(crate) fn matches(&self, header: &HeaderValue) -> bool {
        let Some(sent) = header.to_str().ok().and_then(|it| Self::split(it).ok()) else {
            return false;
        };
        let is_host = match self.host.strip_prefix('*') {
            Some(end) => sent.host.len() > end.len() && sent.host.ends_with(end),
            None => sent.host == self.host,
        };
        is_host && sent.scheme == self.scheme && [sent.port, PortPattern::Any].contains(&self.port)
    }

    fn split(text: &str) -> Result<Self, &'static str> {
        let text = text.to_ascii_lowercase();
        let (scheme, authority) = text.split_once("://").ok_or("it has no scheme")?;
        let is_scheme_char = |it: char| it.is_ascii_alphanumeric() || "+-.".contains(it);
        if scheme.is_empty() || !scheme.chars().all(is_scheme_char) {
            return Err("its scheme is invalid");
        }

        let authority = authority.strip_suffix('/').unwrap_or(authority);
        if authority.contains(['/', '?', '#', '@']) {
            return Err("an origin has no path, query or login");
        }

        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => (host, port),
            _ => (authority, ""),
        };
        let port = match (scheme, port) {
            (_, "") | ("http", "80") | ("https", "443") => PortPattern::Default,
            (_, "*") => PortPattern::Any,
            _ => PortPattern::Number(port.parse().map_err(|_| "its port is invalid")?),
        };

        check_host(scheme, host)?;
        Ok(Self {
            scheme: scheme.to_owned(),
            host: host.to_owned(),
            port,
        })
    }
}

impl FromStr for Origin {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let origin = match text.trim() {
            "*" | "null" => Err("it would allow every site"),
            text => Self::split(text),
        };
        let origin = origin.and_then(|it| match it.scheme.as_str() {
            "ws" | "wss" | "ftp" => Err("name the address of the page, not that of its connection"),
            "http" | "https" if it.host == "*" => Err("it would allow every site"),
            _ => Ok(it),
        });
        origin.map_err(|why| {
            format!(
                "'{text}' is no origin: {why}; write one such as http://localhost:3000, https://*.example.com or \
                 capacitor://localhost"
            )
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme, self.host)?;
        match self.port {
            PortPattern::Default => Ok(()),
            PortPattern::Number(port) => write!(f, ":{port}"),
            PortPattern::Any => f.write_str(":*"),
        }
    }
}

impl TryFrom<String> for Origin {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

fn check_host(scheme: &str, host: &str) -> Result<(), &'static str> {
    let ip = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let is_ipv6 = ip.is_some_and(|it| it.parse::<Ipv6Addr>().is_ok());
    // The WebSockets of Electron and Cordova have the origin `file://`.
    if is_ipv6 || host == "*" || scheme == "file" && host.is_empty() {
        return Ok(());
    }
    let name = host.strip_prefix("*.").unwrap_or(host);
    let in_names = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    match name {
        _ if name.contains('*') => Err("a '*' stands only for the first part of a name"),
        _ if !name.is_ascii() => Err("browsers send such a name in Punycode (xn--)"),
        _ if name.is_empty() || !name.chars().all(in_names) => Err("its host is invalid"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_match_as_browsers_send_them() {
        let rows = [
            ("http://localhost:3000", "http://localhost:3000", true),
            ("http://localhost:3000", "http://localhost", false),
            ("http://localhost:*", "http://localhost:5173", true),
            ("http://localhost:*", "http://localhost.example", false),
            ("HTTPS://App.Example:443/", "https://app.example", true),
            ("https://app.example", "http://app.example", false),
            ("https://app.example", "https://*.example", false),
            ("https://app.example", "null", false),
            ("http://[::1]:8080", "http://[::1]:8080", true),
            ("http://[::1]", "http://[::1]", true),
            ("capacitor://localhost", "capacitor://localhost", true),
            ("tauri://localhost", "http://localhost", false),
            ("http://tauri.localhost", "http://tauri.localhost", true),
            ("chrome-extension://abc", "chrome-extension://abc", true),
            ("chrome-extension://abc", "chrome-extension://abd", false),
            (
                "safari-web-extension://A1-B2",
                "safari-web-extension://A1-B2",
                true,
            ),
            ("moz-extension://*", "moz-extension://a1-b2", true),
            ("app://.", "app://.", true),
            ("file://", "file://", true),
            ("https://*.example.com", "https://app.example.com", true),
            ("https://*.example.com", "https://a.b.example.com", true),
            ("https://*.example.com", "https://example.com", false),
            ("https://*.example.com", "https://evilexample.com", false),
            ("https://*.example.com", "https://a.example.com.evil", false),
            ("https://*.example.com", "https://evil/.example.com", false),
            ("https://*.example.com", "https://a.example.com:8443", false),
            ("https://*.example.com", "http://app.example.com", false),
        ];
        for (allowed, sent, expected) in rows {
            let origin: Origin = allowed.parse().unwrap();
            let is_match = origin.matches(&HeaderValue::from_static(sent));
            assert_eq!(is_match, expected, "{allowed} {sent}");
        }
    }

    #[test]
    fn an_origin_that_matches_nothing_or_everything_is_refused() {
        let rows = [
            ("*", "every site"),
            ("null", "every site"),
            ("https://*", "every site"),
            ("app.example", "no scheme"),
            ("*://app.example", "scheme"),
            ("https://", "host"),
            ("https://app.example/page", "path"),
            ("https://user@app.example", "login"),
            ("https://app.example:99999", "port"),
            ("https://app-*.example", "first part"),
            ("https://*example.com", "first part"),
            ("https://bücher.example", "Punycode"),
            ("wss://app.example", "the page"),
        ];
        for (text, expected) in rows {
            let error = text.parse::<Origin>().unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
