//! Client credentials, and the rule for which servers may receive them.

use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;

use http_api::SecretText;
use reqwest::{ClientBuilder, RequestBuilder, Url};
use tls::{Fingerprint, Identity, TlsError, TrustRoots};

/// A login and TLS settings. The default has no login and trusts the system's certificate authorities.
#[derive(Debug, Clone, Default)]
pub struct Access {
    /// The login sent with each request.
    pub login: Option<Login>,
    /// The file that `login` was read from, if any. It is read again when a server rejects the login.
    pub login_file: Option<Arc<dyn LoginFile>>,
    /// If true, logins in server URLs are ignored. If false, they take precedence over `login`.
    pub overrides_url_login: bool,
    /// A PEM file with the certificate authorities to trust.
    pub authorities: Option<PathBuf>,
    /// Disables server certificate verification. Use it only for requests without secrets.
    pub accepts_any_certificate: bool,
    /// The client's certificate and key.
    pub identity: Option<Identity>,
}

/// The credentials of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// A user name and a password.
    Password(String, SecretText),
    /// A bearer token.
    Token(SecretText),
}

/// A file with a secret that may be replaced while the client runs.
pub trait LoginFile: Debug + Send + Sync {
    /// Reads the current login from the file. Returns `None` if the file is missing or invalid.
    fn read(&self) -> Option<Login>;
}

impl Access {
    /// Returns the URL scheme to use for a server address that does not specify one.
    pub const fn default_scheme(&self) -> &'static str {
        if self.authorities.is_some() || self.identity.is_some() {
            "https"
        } else {
            "http"
        }
    }

    /// Hashes the certificate and key files, to detect changes.
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        let own = self.identity.iter();
        let own = own.flat_map(|it| [&it.certificate, &it.key]);
        Fingerprint::of(own.chain(&self.authorities))
    }

    pub(crate) fn http(&self, uses_tls: bool) -> Result<ClientBuilder, TlsError> {
        if !uses_tls {
            return Ok(plain_http());
        }
        let trust = match &self.authorities {
            _ if self.accepts_any_certificate => TrustRoots::Anybody,
            Some(file) => TrustRoots::File(file),
            None => TrustRoots::System,
        };
        let config = tls::client_config(trust, self.identity.as_ref())?;
        Ok(builder().tls_backend_preconfigured(config))
    }
}

impl Login {
    pub(crate) fn add_to(&self, request: RequestBuilder) -> RequestBuilder {
        match self {
            Self::Password(user, SecretText(password)) => request.basic_auth(user, Some(password)),
            Self::Token(SecretText(token)) => request.bearer_auth(token),
        }
    }
}

/// Returns a builder for an HTTP client without TLS. reqwest's default builder needs a crypto provider that is not
/// installed.
pub fn plain_http() -> ClientBuilder {
    match tls::client_config(TrustRoots::Empty, None) {
        Ok(config) => builder().tls_backend_preconfigured(config),
        // Not reached: this configuration reads no files.
        Err(_) => builder(),
    }
}

#[expect(clippy::disallowed_methods, reason = "its callers configure TLS")]
fn builder() -> ClientBuilder {
    // Ignores proxy environment variables, because a forward proxy would delay long polls.
    let builder = reqwest::Client::builder().no_proxy();
    // Resolve `localhost` without the system resolver. If `/etc/hosts` is missing, the resolver would ask DNS, and
    // secrets could leave the machine. IPv4 comes last, because only the error of the last address is reported, and
    // IPv6 may be disabled.
    let loopback: [IpAddr; 2] = [Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()];
    builder.resolve_to_addrs("localhost", &loopback.map(|ip| (ip, 0).into()))
}

/// Returns whether a secret sent to `url` is protected by TLS or stays on this machine.
pub(crate) fn is_safe_for_secrets(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse();
    url.scheme() == "https" || host == "localhost" || address.is_ok_and(is_local_address)
}

/// Returns whether an address belongs to this machine. For such an address, the kernel selects that same address as the
/// source of a connected UDP socket. Connecting the socket sends no packet.
fn is_local_address(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let source = || {
        let any: IpAddr = match address {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect((address, 9))?;
        socket.local_addr()
    };
    address.is_loopback() || address.is_unspecified() || source().is_ok_and(|it| it.ip() == address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_go_over_tls_or_stay_on_this_machine() {
        let rows = [
            ("https://node.example", true),
            ("http://LOCALHOST:1", true),
            ("http://127.0.0.9:1", true),
            ("http://[::1]:1", true),
            ("http://[::ffff:127.0.0.1]:1", true),
            ("http://node.example", false),
            ("http://localhost.example", false),
            ("http://127.0.0.1.example", false),
            ("http://localhost@node.example", false),
        ];
        for (url, expected) in rows {
            assert_eq!(
                is_safe_for_secrets(&url.parse().unwrap()),
                expected,
                "{url}"
            );
        }
    }
}
