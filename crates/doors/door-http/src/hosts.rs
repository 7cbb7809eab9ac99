//! Checks the `host` header, as a defence against DNS rebinding.
//!
//! An attacker's page can resolve its own domain to a node's address, and the browser then treats the node as
//! same-origin. Only the host name reveals this. So a node rejects names that anyone could register, unless they are
//! allowed with `--allow-host`. IP addresses, names without a dot and names under `.localhost` cannot be registered,
//! and are always accepted.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderValue, Version, header};
use model::ErrorCode;
use serde::Deserialize;

use crate::error::HttpError;

#[derive(Debug, Clone)]
pub(crate) struct AllowedHosts(Vec<HostName>);

/// An allowed host name or pattern: `*.example.com` matches its subdomains, and `*` matches every name.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct HostName(HostPattern);

#[derive(Debug, Clone, PartialEq, Eq)]
enum HostPattern {
    Any,
    /// All names with this suffix, which starts with a dot.
    Suffix(String),
    Exact(String),
}

impl FromStr for HostName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = normalized(text);
        let end = name.strip_prefix('*').filter(|end| end.starts_with('.'));
        let in_names = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let letters = end.unwrap_or(&name);
        let is_name = !letters.trim_matches('.').is_empty() && letters.bytes().all(in_names);
        match (name.as_str(), end) {
            ("*", _) => Ok(Self(HostPattern::Any)),
            (_, Some(end)) if is_name => Ok(Self(HostPattern::Suffix(end.to_owned()))),
            _ if is_name || name.parse::<IpAddr>().is_ok() => Ok(Self(HostPattern::Exact(name))),
            _ => Err(format!(
                "'{text}' is no host name: write it without a port, as in hark.example.com or *.example.com"
            )),
        }
    }
}

impl TryFrom<String> for HostName {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            HostPattern::Any => f.write_str("*"),
            HostPattern::Suffix(end) => write!(f, "*{end}"),
            HostPattern::Exact(name) => f.write_str(name),
        }
    }
}

impl AllowedHosts {
    pub(crate) fn new(names: &[HostName]) -> Self {
        Self(names.to_vec())
    }

    /// Rejects a request whose host is not allowed, missing or repeated. An HTTP/1.0 request may omit the host, because
    /// no browser uses HTTP/1.0.
    pub(crate) fn check(&self, request: &Parts) -> Result<(), HttpError> {
        let values = request.headers.get_all(header::HOST);
        let count = values.iter().count();
        if count > 1 || count == 0 && request.version > Version::HTTP_10 {
            let message = format!("a request has one 'host' header, and this one has {count}");
            return Err(HttpError::new(ErrorCode::InvalidHost, message));
        }
        let in_headers = values.iter().map(host_of);
        let in_uri = request.uri.host().map(|host| Some(normalized(host)));
        let mut hosts = in_headers.chain(in_uri);
        match hosts.find(|host| !host.as_ref().is_some_and(|host| self.is_known(host))) {
            None => Ok(()),
            Some(host) => Err(foreign(host.as_deref().unwrap_or_default())),
        }
    }

    fn is_known(&self, host: &str) -> bool {
        let is_own = |HostName(name): &HostName| match name {
            HostPattern::Any => true,
            HostPattern::Suffix(end) => host.ends_with(end),
            HostPattern::Exact(name) => name == host,
        };
        is_always_allowed(host) || self.0.iter().any(is_own)
    }
}

fn is_always_allowed(host: &str) -> bool {
    let is_local_name = !host.is_empty() && !host.contains('.');
    is_local_name || host.ends_with(".localhost") || host.parse::<IpAddr>().is_ok()
}

fn foreign(host: &str) -> HttpError {
    if host.is_empty() {
        return HttpError::new(
            ErrorCode::InvalidHost,
            "the 'host' header is not a valid host name",
        );
    }
    let why = format!(
        "the node does not know the name '{host}' as its own: use its IP address, or start it with --allow-host {host}"
    );
    HttpError::new(ErrorCode::ForbiddenHost, why)
}

fn host_of(value: &HeaderValue) -> Option<String> {
    let authority: Authority = value.to_str().ok()?.parse().ok()?;
    Some(normalized(authority.host()))
}

/// Normalizes a host for comparison: lower case, no trailing dot, no IPv6 brackets.
fn normalized(host: &str) -> String {
    let host = host.trim();
    let host = host.strip_suffix('.').unwrap_or(host);
    let inner = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    inner.unwrap_or(host).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    fn is_accepted(hosts: &AllowedHosts, uri: &str, headers: &[&[u8]]) -> bool {
        is_accepted_with(Version::HTTP_11, hosts, uri, headers)
    }

    fn is_accepted_with(
        version: Version,
        hosts: &AllowedHosts,
        uri: &str,
        headers: &[&[u8]],
    ) -> bool {
        let mut request = Request::builder().uri(uri).version(version);
        for host in headers {
            request = request.header(header::HOST, *host);
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        hosts.check(&parts).is_ok()
    }

    #[test]
    fn addresses_and_allowed_names_are_accepted() {
        let names = ["Node-3.example", "*.cluster.local"];
        let hosts = AllowedHosts::new(&names.map(|name| name.parse().unwrap()));
        let cases: [(&[u8], bool); 22] = [
            (b"localhost", true),
            (b"LocalHost.:7070", true),
            (b"app.localhost:7070", true),
            (b"127.0.0.1", true),
            (b"192.0.2.7:1", true),
            (b"[::1]:7070", true),
            (b"[2001:db8::7]", true),
            (b"hark-1:7070", true),
            (b"node-3.EXAMPLE:80", true),
            (b"hark-0.hark.default.svc.cluster.local:7070", true),
            (b"cluster.local", false),
            (b"evilcluster.local", false),
            (b"evil.example", false),
            (b"localhost.evil.example", false),
            (b"127.0.0.1.evil.example", false),
            (b"evil.example:7070", false),
            (b"node-3.example.evil", false),
            // Browsers convert such a name to an IP address before they send it.
            (b"0x7f.1", false),
            (b"", false),
            (b".", false),
            (b":7070", false),
            (b"\xff", false),
        ];
        for (host, expected) in cases {
            let text = String::from_utf8_lossy(host);
            assert_eq!(is_accepted(&hosts, "/status", &[host]), expected, "{text}");
        }
        // Only HTTP/1.0 may omit the host.
        assert!(is_accepted_with(Version::HTTP_10, &hosts, "/status", &[]));
        assert!(!is_accepted(&hosts, "/status", &[]));
        assert!(!is_accepted(&hosts, "/", &[b"localhost", b"localhost"]));
        assert!(!is_accepted(&hosts, "/", &[b"localhost", b"evil.example"]));
        for (uri, host, expected) in [
            ("http://evil.example/", "localhost", false),
            ("http://localhost:1/", "localhost:1", true),
        ] {
            assert_eq!(is_accepted(&hosts, uri, &[host.as_bytes()]), expected);
        }
    }

    #[test]
    fn a_wildcard_allows_every_host() {
        let hosts = AllowedHosts::new(&["*".parse().unwrap()]);
        assert!(is_accepted(&hosts, "/", &[b"evil.example"]));
    }

    #[test]
    fn invalid_host_names_are_rejected() {
        for text in ["a.b:80", "http://a.b", "a*.b", "*a.b", "", ".", "a b"] {
            assert!(text.parse::<HostName>().is_err(), "{text:?}");
        }
        for text in [
            "a.b", "A.b.", "*.a.b", "*", "10.0.0.1", "::1", "[::1]", "a_b-c.d",
        ] {
            assert!(text.parse::<HostName>().is_ok(), "{text:?}");
        }
    }
}
