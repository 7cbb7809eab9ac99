//! The credentials of a client, and the servers to which it may send them.

use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;

use http_api::SecretText;
use reqwest::{ClientBuilder, RequestBuilder, Url};
use tls::{Fingerprint, Identity, TlsError, Trust};

/// A login and certificates. The default has none, and trusts the authorities of the system.
#[derive(Debug, Clone, Default)]
pub struct Access {
    /// Sent with each request.
    pub login: Option<Login>,
    /// The file from which the login was read, if it can be read again.
    pub login_file: Option<Arc<dyn LoginFile>>,
    /// Whether logins in the URLs of servers are ignored. Otherwise they have precedence.
    pub overrides_url_login: bool,
    /// A file with the authorities that sign the servers' certificates.
    pub authorities: Option<PathBuf>,
    /// Whether the servers' certificates go unverified. Only for requests that hold no secret.
    pub accepts_any_certificate: bool,
    /// The client's certificate and key.
    pub identity: Option<Identity>,
}

/// A secret that names a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// A name and a password.
    Password(String, SecretText),
    /// A token.
    Token(SecretText),
}

/// A file with a secret that may be replaced while the client runs.
pub trait LoginFile: Debug + Send + Sync {
    /// Returns the login that the file holds now, if it holds one.
    fn read(&self) -> Option<Login>;
}

impl Access {
    /// The scheme of a server that is named without one.
    pub const fn default_scheme(&self) -> &'static str {
        match self.authorities.is_some() || self.identity.is_some() {
            true => "https",
            false => "http",
        }
    }

    /// Hashes the files of certificates and keys.
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        let own = self.identity.iter();
        let own = own.flat_map(|it| [&it.certificate, &it.key]);
        Fingerprint::of(own.chain(&self.authorities))
    }

    /// Reads certificates only if some server uses TLS.
    pub(crate) fn http(&self, uses_tls: bool) -> Result<ClientBuilder, TlsError> {
        if !uses_tls {
            return Ok(plain_http());
        }
        let trust = match &self.authorities {
            _ if self.accepts_any_certificate => Trust::Anybody,
            Some(file) => Trust::File(file),
            None => Trust::System,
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

/// The start of every HTTP client that needs no TLS. The library's own would look for cryptography that is not built in.
pub fn plain_http() -> ClientBuilder {
    match tls::client_config(Trust::Nobody, None) {
        Ok(config) => builder().tls_backend_preconfigured(config),
        // It reads no file, and so does not fail.
        Err(_) => builder(),
    }
}

#[expect(clippy::disallowed_methods, reason = "its callers configure TLS")]
fn builder() -> ClientBuilder {
    // A node is reached directly; a proxy would hold back long polls.
    reqwest::Client::builder().no_proxy()
}

/// Whether no other machine can read what is sent there.
pub(crate) fn keeps_secrets(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse();
    url.scheme() == "https" || host == "localhost" || address.is_ok_and(is_of_this_machine)
}

/// The system reaches its own addresses from themselves. Nothing is sent to find that out.
fn is_of_this_machine(address: IpAddr) -> bool {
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
            assert_eq!(keeps_secrets(&url.parse().unwrap()), expected, "{url}");
        }
    }
}
