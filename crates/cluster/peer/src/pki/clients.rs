//! Certificates for the client port, signed by the cluster's CA. They lack the DNS name required of nodes, so they
//! cannot be used on the peer port.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use rustls_pki_types::ServerName;

use super::files::{self, FileAccess};
use super::{
    Authority, Identity, IssuedFile, generation_error, leaf_params, make_dirs, open_authority,
    set_validity, write_dir, years,
};
use crate::security::SecurityError;

/// Added to every server certificate, so that local commands can connect.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// The DNS suffix reserved for node certificates.
const NODE_DOMAIN: &str = "hark.internal";

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Server certificates are backdated by this much to allow for clock skew.
const SERVER_BACKDATED: Duration = DAY.saturating_mul(30);
/// The lifetime of a server certificate. Apple's systems reject a total validity above 825 days.
const SERVER_VALID: Duration = DAY.saturating_mul(790);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientPortHolder {
    /// A node that clients reach by these host names or addresses.
    Server(Vec<String>),
    User(String),
}

impl ClientPortHolder {
    /// Returns the file stem of the certificate and the key.
    pub const fn stem(&self) -> &'static str {
        match self {
            Self::Server(_) => "server",
            Self::User(_) => "client",
        }
    }

    /// Returns the directory to create in `dir`. Fails if it already exists.
    pub fn place(&self, dir: &Path) -> Result<PathBuf, SecurityError> {
        match self.directory(dir)? {
            taken if taken.exists() => Err(SecurityError::Exists(taken)),
            path => Ok(path),
        }
    }

    fn directory(&self, dir: &Path) -> Result<PathBuf, SecurityError> {
        self.check()?;
        let is_plain = |c: char| c.is_alphanumeric() || "._-@".contains(c);
        let name = self.name().replace(|c| !is_plain(c), "_");
        Ok(dir.join(format!("{}-{name}", self.stem())))
    }

    fn check(&self) -> Result<(), SecurityError> {
        match self {
            Self::Server(hosts) => hosts.iter().try_for_each(|host| check_host(host)),
            Self::User(_) => Ok(()),
        }
    }

    fn params(&self) -> Result<CertificateParams, SecurityError> {
        let Self::Server(hosts) = self else {
            let mut params = leaf_params(self.name(), Vec::new(), vec![ClientAuth])?;
            set_validity(&mut params, years());
            return Ok(params);
        };
        let mut names = Vec::new();
        for name in hosts.iter().cloned().chain(LOOPBACK.map(str::to_owned)) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        let mut params = leaf_params(self.name(), names, vec![ServerAuth])?;
        let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let now = date_time_ymd(1970, 1, 1) + since_1970.unwrap_or_default();
        params.not_before = now - SERVER_BACKDATED;
        params.not_after = now + SERVER_VALID;
        // Use a random serial number. The default is derived from the key, so a renewal would repeat it, and Firefox
        // rejects a repeated serial number.
        let serial = getrandom::u64().map_err(|error| SecurityError::Making(error.to_string()))?;
        params.serial_number = Some(serial.into());
        Ok(params)
    }

    fn name(&self) -> &str {
        match self {
            Self::Server(hosts) => hosts.first().map_or(LOOPBACK[0], String::as_str),
            Self::User(name) => name,
        }
    }
}

impl Authority {
    /// Issues a certificate, and returns it with its key and the authority's certificate.
    pub fn client_port_files(
        &self,
        side: &ClientPortHolder,
    ) -> Result<Vec<IssuedFile>, SecurityError> {
        side.check()?;
        Ok(self.files_of(side.stem(), self.sign_new_key(&side.params()?)?))
    }

    /// Issues a certificate that is valid from 1 January of `years.0` to 1 January of `years.1`.
    pub fn issue_for(
        &self,
        side: &ClientPortHolder,
        years: (i32, i32),
    ) -> Result<Identity, SecurityError> {
        let mut params = side.params()?;
        set_validity(&mut params, years);
        self.sign_new_key(&params)
    }
}

/// Creates a directory with a certificate for each subject. Also creates the CA in `dir` if it is missing.
pub fn make_for_clients(
    dir: &Path,
    sides: &[(ClientPortHolder, PathBuf)],
) -> Result<(), SecurityError> {
    let (authority, ..) = open_authority(dir)?;
    make_dirs(sides, |side, draft| {
        write_dir(draft, &authority.client_port_files(side)?)
    })
}

/// Renews the server certificate of the first of `hosts`, and returns its path.
///
/// The new certificate covers the old names and all `hosts`. The private key is kept, so a running node never sees a
/// certificate and a key that do not match.
pub fn renew_server(dir: &Path, hosts: &[String]) -> Result<PathBuf, SecurityError> {
    let own = ClientPortHolder::Server(hosts.to_vec()).directory(dir)?;
    let identity = tls::Identity {
        certificate: own.join("server.crt"),
        key: own.join("server.key"),
    };
    if !own.exists() {
        return Err(SecurityError::NoCertificate(format!(
            "there is no {} to renew; name the same host first as when it was made, or leave out --renew",
            own.display()
        )));
    }
    let old = identity.read()?;
    let authority = Authority::load(dir)?;
    let key = KeyPair::from_pem(&files::read_secret(&identity.key)?).map_err(generation_error)?;
    let params = ClientPortHolder::Server([hosts, &old.leaf().hosts].concat()).params()?;
    let renewed = authority.sign(&params, &key)?;
    files::replace(&identity.certificate, &renewed, FileAccess::All)?;
    Ok(identity.certificate)
}

fn check_host(host: &str) -> Result<(), SecurityError> {
    let why = match host.strip_prefix("*.").unwrap_or(host) {
        name if name
            .to_ascii_lowercase()
            .trim_end_matches('.')
            .ends_with(NODE_DOMAIN) =>
        {
            "such names are reserved for nodes among themselves"
        }
        name if ServerName::try_from(name).is_err() => {
            "write a host name or an IP address, without a scheme or a port"
        }
        _ => return Ok(()),
    };
    Err(SecurityError::Making(format!("'{host}': {why}")))
}
