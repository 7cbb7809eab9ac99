//! Certificates for the port of clients, signed by the cluster's authority. None has the name that nodes demand of each other.

use std::path::{Path, PathBuf};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rustls_pki_types::ServerName;

use super::files::{self, Readers};
use super::{AUTHORITY_CERTIFICATE, Authority, Identity, make_dirs, open_authority, years};
use crate::security::SecurityError;

/// So that commands on a node's own machine reach it.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// How the names in the certificates of nodes end.
const OF_NODES: &str = "hark.internal";

/// Whom a certificate for the port of clients is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientSide {
    /// A node that clients reach by these host names or addresses.
    Server(Vec<String>),
    /// The user of this name.
    User(String),
}

impl ClientSide {
    /// The stem of its two files.
    #[must_use]
    pub const fn stem(&self) -> &'static str {
        match self {
            Self::Server(_) => "server",
            Self::User(_) => "client",
        }
    }

    /// Its directory in `dir`; an error if it cannot be made.
    pub fn place(&self, dir: &Path) -> Result<PathBuf, SecurityError> {
        if let Self::Server(hosts) = self {
            hosts.iter().try_for_each(|host| check_host(host))?;
        }
        let is_plain = |c: char| c.is_alphanumeric() || "._-@".contains(c);
        let name = self.name().replace(|c| !is_plain(c), "_");
        match dir.join(format!("{}-{name}", self.stem())) {
            taken if taken.exists() => Err(SecurityError::Exists(taken)),
            path => Ok(path),
        }
    }

    fn name(&self) -> &str {
        match self {
            Self::Server(hosts) => hosts.first().map_or(LOOPBACK[0], String::as_str),
            Self::User(name) => name,
        }
    }
}

impl Authority {
    /// A certificate that is valid from the first day of one year to that of another.
    pub fn issue_for(
        &self,
        side: &ClientSide,
        years: (i32, i32),
    ) -> Result<Identity, SecurityError> {
        let (names, purpose) = match side {
            ClientSide::Server(hosts) => {
                let own = LOOPBACK.map(str::to_owned).into_iter();
                let own = own.filter(|name| !hosts.contains(name));
                (hosts.iter().cloned().chain(own).collect(), ServerAuth)
            }
            ClientSide::User(_) => (Vec::new(), ClientAuth),
        };
        self.sign(side.name(), names, vec![purpose], years)
    }
}

/// Makes a directory for each, and the authority in `dir` unless it is there.
pub fn make_for_clients(dir: &Path, sides: &[(ClientSide, PathBuf)]) -> Result<(), SecurityError> {
    let (authority, ..) = open_authority(dir)?;
    make_dirs(sides, |side, draft| {
        let (identity, stem) = (authority.issue_for(side, years())?, side.stem());
        files::make_dir(draft)?;
        let write = |name: &str, text, readers| files::write(&draft.join(name), text, readers);
        write(AUTHORITY_CERTIFICATE, &authority.certificate, Readers::All)?;
        write(&format!("{stem}.crt"), &identity.certificate, Readers::All)?;
        write(&format!("{stem}.key"), &identity.key, Readers::Owner)
    })
}

fn check_host(host: &str) -> Result<(), SecurityError> {
    let why = match host.strip_prefix("*.").unwrap_or(host) {
        name if name
            .to_ascii_lowercase()
            .trim_end_matches('.')
            .ends_with(OF_NODES) =>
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
