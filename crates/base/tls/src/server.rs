//! The TLS configuration of a node's port for clients. Its files can be replaced while the node runs; open connections
//! are not affected.

use std::path::PathBuf;
use std::sync::Arc;

use model::Timestamp;
use parking_lot::{Mutex, RwLock};
use rustls::ServerConfig;
use rustls::server::WebPkiClientVerifier;

use crate::chain::Chain;
use crate::files::about;
use crate::{Authorities, CertificateReport, Fingerprint, Identity, TlsError, TlsRole, provider};

const REMEDY: &str =
    "replace the file; `hark init --hosts HOST --renew` renews a certificate that it has made";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerFiles {
    pub identity: Identity,
    /// The authorities that sign client certificates. Client certificates stay optional.
    pub client_authorities: Option<PathBuf>,
}

/// The current configuration. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ServerTls(Arc<ReloadableConfig>);

#[derive(Debug)]
struct ReloadableConfig {
    files: ServerFiles,
    current: RwLock<LoadedConfig>,
    last_read: Mutex<ReloadState>,
}

#[derive(Debug)]
struct ReloadState {
    fingerprint: Fingerprint,
    /// A configuration from changed files that was not applied because fewer clients would accept it, for example
    /// because its certificate is not valid yet. It is applied once it becomes valid, or once the current one expires.
    pending: Option<LoadedConfig>,
}

#[derive(Debug)]
struct LoadedConfig {
    config: Arc<ServerConfig>,
    chain: Chain,
    report: Arc<CertificateReport>,
}

/// How many clients would accept a certificate chain, ordered from none to all.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ChainUsability {
    InvalidLeaf,
    /// An intermediate certificate has expired or is not valid yet. Only clients that know another path to their root
    /// accept the chain.
    InvalidIssuer,
    Valid,
}

impl ServerTls {
    /// Reads the files. A certificate that clients will refuse is loaded too, and appears in the [`CertificateReport`].
    pub fn load(files: ServerFiles) -> Result<Self, TlsError> {
        let last_read = ReloadState {
            fingerprint: files.fingerprint(),
            pending: None,
        };
        Ok(Self(Arc::new(ReloadableConfig {
            last_read: Mutex::new(last_read),
            current: RwLock::new(files.load()?),
            files,
        })))
    }

    /// Reloads the files if they have changed, and returns true if the configuration was replaced.
    ///
    /// The current configuration is kept if the files cannot be loaded, for example because only one of them has been
    /// replaced so far. It is also kept if fewer clients would accept the new one at `now`. The error is returned once
    /// per change of the files.
    pub fn reload(&self, now: Timestamp) -> Result<bool, TlsError> {
        let fingerprint = self.0.files.fingerprint();
        let mut last = self.0.last_read.lock();
        let has_changed = last.fingerprint != fingerprint;
        if has_changed {
            last.fingerprint = fingerprint;
            last.pending = None;
            last.pending = Some(self.0.files.load()?);
        }
        let current = self.0.current.read().usability(now);
        if let Some(next) = last.pending.take_if(|next| next.usability(now) >= current) {
            *self.0.current.write() = next;
            return Ok(true);
        }
        match &last.pending {
            Some(held) if has_changed => Err(TlsError(held.report.problems(now).join(". "))),
            _ => Ok(false),
        }
    }

    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.current.read().config)
    }

    pub fn report(&self) -> Arc<CertificateReport> {
        Arc::clone(&self.0.current.read().report)
    }
}

impl LoadedConfig {
    fn usability(&self, now: Timestamp) -> ChainUsability {
        let Chain { leaf, issuers, .. } = &self.chain;
        if !leaf.is_valid_at(now) || !leaf.allows(TlsRole::Server) {
            ChainUsability::InvalidLeaf
        } else if issuers
            .iter()
            .any(|it| !it.is_valid_at(now) && !it.is_self_issued())
        {
            ChainUsability::InvalidIssuer
        } else {
            ChainUsability::Valid
        }
    }
}

impl ServerFiles {
    fn load(&self) -> Result<LoadedConfig, TlsError> {
        let own = self.identity.read()?;
        let mut report = CertificateReport::default();
        report.add_chain("--tls-cert", &own, &[TlsRole::Server], REMEDY);

        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError(error.to_string()))?;
        let builder = match &self.client_authorities {
            None => builder.with_no_client_auth(),
            Some(path) => {
                let authorities = Authorities::read(path, TlsRole::Client)?;
                report.add_authorities("--tls-client-ca", &authorities);
                let roots = Arc::new(authorities.roots()?);
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
                    .allow_unauthenticated()
                    .build();
                builder.with_client_cert_verifier(verifier.map_err(about(path))?)
            }
        };

        let mut config = builder
            .with_single_cert(own.certificates(), own.key)
            .map_err(about(&self.identity.certificate))?;
        // Firmware that was written for AWS IoT offers only `x-amzn-mqtt-ca`.
        config.alpn_protocols = ["h2", "http/1.1", "http/1.0", "mqtt", "x-amzn-mqtt-ca"]
            .map(Vec::from)
            .into();

        Ok(LoadedConfig {
            config: Arc::new(config),
            chain: own.chain,
            report: Arc::new(report),
        })
    }

    fn fingerprint(&self) -> Fingerprint {
        let Identity { certificate, key } = &self.identity;
        Fingerprint::of(
            [certificate, key]
                .into_iter()
                .chain(&self.client_authorities),
        )
    }
}
