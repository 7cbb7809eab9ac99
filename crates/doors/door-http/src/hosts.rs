//! The names by which a node is called.
//!
//! A page of another site can give its own name the address of a node (DNS rebinding); a browser then takes the node for
//! that site, and the requests of the page look like those of the node's own pages. Only the name gives it away: so a
//! node refuses names that strangers can register, unless it was told that they are its own. An IP address is never a
//! stranger's name, and neither is a name without a dot.

use std::net::IpAddr;
use std::str::FromStr;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderValue, Version, header};
use model::ErrorCode;
use serde::Deserialize;

use crate::error::HttpError;

/// The names with a dot that are the node's own.
#[derive(Debug, Clone)]
pub(crate) struct Hosts(Vec<HostName>);

/// A name that clients may use, or several: `*.example.com` stands for all names below `example.com`, and `*` for every
/// name.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct HostName(Name);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Name {
    Any,
    /// All names that end like this, from a dot on.
    Below(String),
    Whole(String),
}

impl FromStr for HostName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = plain(text);
        let end = name.strip_prefix('*').filter(|end| end.starts_with('.'));
        let in_names = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let letters = end.unwrap_or(&name);
        let is_name = !letters.trim_matches('.').is_empty() && letters.bytes().all(in_names);
        match (name.as_str(), end) {
            ("*", _) => Ok(Self(Name::Any)),
            (_, Some(end)) if is_name => Ok(Self(Name::Below(end.to_owned()))),
            _ if is_name || name.parse::<IpAddr>().is_ok() => Ok(Self(Name::Whole(name))),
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

impl Hosts {
    pub(crate) fn new(names: &[HostName]) -> Self {
        Self(names.to_vec())
    }

    /// Refuses a request that calls the node by a foreign name, or leaves open by which. Clients of HTTP/1.0 give no name,
    /// and are no browsers.
    pub(crate) fn check(&self, request: &Parts) -> Result<(), HttpError> {
        let count = request.headers.get_all(header::HOST).iter().count();
        if count > 1 || count == 0 && request.version > Version::HTTP_10 {
            let message = format!("a request has one 'host' header, and this one has {count}");
            return Err(HttpError::new(ErrorCode::InvalidHost, message));
        }
        let in_headers = request.headers.get_all(header::HOST).iter().map(host_of);
        let in_uri = request.uri.host().map(|host| Some(plain(host)));
        let mut hosts = in_headers.chain(in_uri);
        match hosts.find(|host| !host.as_ref().is_some_and(|host| self.is_known(host))) {
            None => Ok(()),
            Some(host) => Err(foreign(host.as_deref().unwrap_or_default())),
        }
    }

    fn is_known(&self, host: &str) -> bool {
        let is_own = |HostName(name): &HostName| match name {
            Name::Any => true,
            Name::Below(end) => host.ends_with(end),
            Name::Whole(name) => name == host,
        };
        is_never_foreign(host) || self.0.iter().any(is_own)
    }
}

/// Addresses, and names that nobody can register.
fn is_never_foreign(host: &str) -> bool {
    let is_local_name = !host.is_empty() && !host.contains('.');
    is_local_name || host.ends_with(".localhost") || host.parse::<IpAddr>().is_ok()
}

fn foreign(host: &str) -> HttpError {
    if host.is_empty() {
        return HttpError::new(ErrorCode::InvalidHost, "the 'host' header is no host name");
    }
    let why = format!(
        "the node does not know the name '{host}' as its own: use its IP address, or start it with --allow-host {host}"
    );
    HttpError::new(ErrorCode::ForbiddenHost, why)
}

/// The host of a `host` header, without its port.
fn host_of(value: &HeaderValue) -> Option<String> {
    let authority: Authority = value.to_str().ok()?.parse().ok()?;
    Some(plain(authority.host()))
}

/// As names are compared: in lower case, without the dot of the root and the brackets of IPv6.
fn plain(host: &str) -> String {
    let host = host.trim();
    let host = host.strip_suffix('.').unwrap_or(host);
    let inner = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    inner.unwrap_or(host).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    fn is_taken(hosts: &Hosts, uri: &str, headers: &[&[u8]]) -> bool {
        is_taken_by(Version::HTTP_11, hosts, uri, headers)
    }

    fn is_taken_by(version: Version, hosts: &Hosts, uri: &str, headers: &[&[u8]]) -> bool {
        let mut request = Request::builder().uri(uri).version(version);
        for host in headers {
            request = request.header(header::HOST, *host);
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        hosts.check(&parts).is_ok()
    }

    #[test]
    fn a_node_is_called_by_addresses_and_its_own_names() {
        let names = ["Node-3.example", "*.cluster.local"];
        let hosts = Hosts::new(&names.map(|name| name.parse().unwrap()));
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
            // Browsers make an address of such a name before they send it.
            (b"0x7f.1", false),
            (b"", false),
            (b".", false),
            (b":7070", false),
            (b"\xff", false),
        ];
        for (host, expected) in cases {
            let text = String::from_utf8_lossy(host);
            assert_eq!(is_taken(&hosts, "/status", &[host]), expected, "{text}");
        }
        assert!(is_taken_by(Version::HTTP_10, &hosts, "/status", &[]));
        assert!(!is_taken(&hosts, "/status", &[]), "only HTTP/1.0 has none");
        assert!(!is_taken(&hosts, "/", &[b"localhost", b"localhost"]));
        assert!(!is_taken(&hosts, "/", &[b"localhost", b"evil.example"]));
        assert!(!is_taken(&hosts, "http://evil.example/", &[b"localhost"]));
        assert!(is_taken(&hosts, "http://localhost:1/", &[b"localhost:1"]));
    }

    #[test]
    fn the_check_can_be_given_up() {
        let hosts = Hosts::new(&["*".parse().unwrap()]);
        assert!(is_taken(&hosts, "/", &[b"evil.example"]));
    }

    #[test]
    fn what_no_client_can_send_is_no_name() {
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
