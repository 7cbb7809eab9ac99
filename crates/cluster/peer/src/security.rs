//! The TLS configuration and cluster key that protect peer connections.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::NodeId;
use rustls::client::{Resumption, verify_server_name};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use thiserror::Error;
use tls::{Authorities, CertificateReport, Identity, LoadedIdentity, TlsError, TlsRole};

use crate::pki::{self, files};
use crate::{ClusterKeys, KeyError};

/// The DNS name in every node certificate, used as the TLS server name.
pub(crate) const NODE_NAME: &str = "peer.hark.internal";
/// The DNS name that makes a certificate valid for any node id.
pub(crate) const ANY_ID_NAME: &str = "node.hark.internal";
/// The DNS name that makes a certificate valid only for an edge node.
pub(crate) const EDGE_NAME: &str = "edge.hark.internal";
const PROTOCOL: &[u8] = b"hark-peer";

#[derive(Clone)]
pub struct PeerSecurity {
    pub(crate) tls: Option<Tls>,
    keys: Option<ClusterKeys>,
    plain_anywhere: bool,
    /// The node id, if the certificate is valid for exactly one.
    node: Option<NodeId>,
    report: Option<Arc<CertificateReport>>,
    /// The fingerprint of the authority, if it was loaded from a file.
    authority: Option<String>,
}

/// The configuration for mutual TLS 1.3.
#[derive(Clone)]
pub(crate) struct Tls {
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) server: Arc<ServerConfig>,
    /// This node's certificate, followed by any intermediates.
    chain: Vec<CertificateDer<'static>>,
    nodes: Arc<dyn ClientCertVerifier>,
}

impl PeerSecurity {
    /// Allows plaintext connections, on loopback addresses only.
    pub const fn loopback() -> Self {
        Self {
            tls: None,
            keys: None,
            plain_anywhere: false,
            node: None,
            report: None,
            authority: None,
        }
    }

    /// Allows plaintext connections on any address. Anyone who reaches the port can then impersonate a node. A cluster
    /// key prevents impersonation, but not eavesdropping or tampering.
    pub const fn plain_anywhere() -> Self {
        Self {
            tls: None,
            keys: None,
            plain_anywhere: true,
            node: None,
            report: None,
            authority: None,
        }
    }

    /// Loads the files that [`pki::make`] wrote. `dir` is either one node's directory (`ca.crt`, `node.crt`,
    /// `node.key`, `cluster.key`), or the parent directory, in which `id` selects the node.
    pub fn load(dir: &Path, id: Option<NodeId>) -> Result<Self, SecurityError> {
        let dir = pki::node_dir(dir, id)?;
        let authorities =
            Authorities::read(&dir.join(pki::AUTHORITY_CERTIFICATE), TlsRole::Server)?;
        let identity = Identity {
            certificate: dir.join(pki::NODE_CERTIFICATE),
            key: dir.join(pki::NODE_KEY),
        };
        let own = identity.read()?;
        let keys = files::read_cluster_keys(&dir.join(pki::CLUSTER_KEY))?;
        let report = Some(Arc::new(report(&own, &authorities)));
        let roots = authorities.certificates().iter().map(|it| it.der.clone());
        Ok(Self {
            report,
            authority: Some(authorities.fingerprint()),
            ..Self::tls(roots.collect(), own.certificates(), own.key)?.with_keys(keys)
        })
    }

    pub fn tls(
        authority: Vec<CertificateDer<'static>>,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Self, SecurityError> {
        let node = chain.first().and_then(only_node);
        let tls = Tls::new(authority, chain, key)
            .map_err(|error| SecurityError::Tls(error.to_string()))?;
        Ok(Self {
            tls: Some(tls),
            keys: None,
            plain_anywhere: false,
            node,
            report: None,
            authority: None,
        })
    }

    #[must_use]
    pub fn with_keys(self, keys: ClusterKeys) -> Self {
        Self {
            keys: Some(keys),
            ..self
        }
    }

    /// Returns the cluster keys, which also encrypt gossip datagrams.
    pub const fn keys(&self) -> Option<&ClusterKeys> {
        self.keys.as_ref()
    }

    pub const fn node(&self) -> Option<NodeId> {
        self.node
    }

    pub fn authority(&self) -> Option<&str> {
        self.authority.as_deref()
    }

    /// Returns the expiry dates and defects of the certificates that were loaded from files.
    pub fn report(&self) -> Arc<CertificateReport> {
        self.report.clone().unwrap_or_default()
    }

    pub(crate) fn allows(&self, address: std::net::IpAddr) -> bool {
        self.tls.is_some() || self.plain_anywhere || address.to_canonical().is_loopback()
    }
}

impl fmt::Debug for PeerSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security")
            .field("tls", &self.tls.is_some())
            .field("keys", &self.keys)
            .field("plain_anywhere", &self.plain_anywhere)
            .finish()
    }
}

impl Tls {
    fn new(
        authority: Vec<CertificateDer<'static>>,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        let provider = ::tls::provider();
        let mut roots = RootCertStore::empty();
        for certificate in authority {
            roots.add(certificate)?;
        }
        let roots = Arc::new(roots);

        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(Arc::clone(&roots))
            .with_client_auth_cert(chain.clone(), key.clone_key())?;
        client.resumption = Resumption::disabled();
        client.alpn_protocols = vec![PROTOCOL.to_vec()];

        let nodes =
            WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider)).build()?;
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::clone(&nodes))
            .with_single_cert(chain.clone(), key)?;
        // Disable session resumption, so that every connection presents its certificate.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        server.alpn_protocols = vec![PROTOCOL.to_vec()];

        Ok(Self {
            client: Arc::new(client),
            server: Arc::new(server),
            chain,
            nodes,
        })
    }

    /// Verifies this node's own certificate as a peer with the same CA and clock would, and returns the error, if any.
    pub(crate) fn own_fault(&self) -> Option<CertificateError> {
        let (own, others) = self.chain.split_first()?;
        let seen = self.nodes.verify_client_cert(own, others, UnixTime::now());
        match seen {
            Err(Error::InvalidCertificate(why)) => Some(why),
            _ => None,
        }
    }
}

fn report(own: &LoadedIdentity, authorities: &Authorities) -> CertificateReport {
    let mut report = CertificateReport::default();
    let remedy = "replace node.crt, and restart the node";
    let purposes = [TlsRole::Server, TlsRole::Client];
    report.add_chain("--cluster-dir", own, &purposes, remedy);
    report.add_authorities("ca.crt of --cluster-dir", authorities);
    let hosts = &own.leaf().hosts;
    let has_id = hosts
        .iter()
        .any(|it| it == ANY_ID_NAME || named_id(it).is_some());
    let has_wildcard = hosts.iter().any(|it| it == "*.hark.internal");
    if !names(&own.leaf().der, None) || !(has_id || has_wildcard) {
        report.add_defect(format!(
            "other nodes will refuse the certificate of --cluster-dir; issue it again with the alternative names \
             {NODE_NAME} and either node-ID.hark.internal or, for any id, {ANY_ID_NAME}"
        ));
    }
    report
}

/// Returns whether a certificate is valid for node `id`. If `id` is `None`, returns whether it is a node certificate at
/// all. TLS must already have verified its signature.
pub(crate) fn names(certificate: &CertificateDer<'_>, id: Option<NodeId>) -> bool {
    let Ok(parsed) = ParsedCertificate::try_from(certificate) else {
        return false;
    };
    let has = |name: &str| {
        ServerName::try_from(name).is_ok_and(|name| verify_server_name(&parsed, &name).is_ok())
    };
    match id {
        None => has(NODE_NAME),
        Some(id) => has(NODE_NAME) && (has(ANY_ID_NAME) || has(&id_name(id))),
    }
}

/// Returns whether a certificate is valid only for an edge node. A wildcard does not count.
pub(crate) fn is_for_edge(certificate: &CertificateDer<'_>) -> bool {
    let parsed = webpki::EndEntityCert::try_from(certificate);
    parsed.is_ok_and(|it| it.valid_dns_names().any(|name| name == EDGE_NAME))
}

/// Returns the DNS name that makes a certificate valid for node `id`.
pub(crate) fn id_name(id: NodeId) -> String {
    format!("node-{id}.hark.internal")
}

fn named_id(name: &str) -> Option<NodeId> {
    let id = name.strip_prefix("node-")?.strip_suffix(".hark.internal")?;
    id.parse().ok().map(NodeId)
}

fn only_node(certificate: &CertificateDer<'_>) -> Option<NodeId> {
    let parsed = webpki::EndEntityCert::try_from(certificate).ok()?;
    let names: Vec<&str> = parsed.valid_dns_names().collect();
    let mut ids = names.iter().filter_map(|name| named_id(name));
    let id = ids.next()?;
    let is_only = ids.next().is_none() && !names.contains(&ANY_ID_NAME);
    is_only.then_some(id)
}

#[derive(Debug, Error)]
pub enum SecurityError {
    #[error("cannot {doing} {}: {source}", path.display())]
    File {
        /// The failed operation, as a verb.
        doing: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{}: {reason}", path.display())]
    Content { path: PathBuf, reason: String },
    #[error(transparent)]
    Certificates(#[from] TlsError),
    #[error("{}: {source}", path.display())]
    Key { path: PathBuf, source: KeyError },
    #[error("{} is there already, and is not written over", .0.display())]
    Exists(PathBuf),
    #[error("{0}")]
    NoCertificate(String),
    #[error("the certificates cannot be used: {0}")]
    Tls(String),
    #[error("cannot make a certificate or a key: {0}")]
    Making(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plaintext_is_limited_to_loopback_by_default() {
        let cases = [
            ("127.0.0.1", true),
            ("127.9.9.9", true),
            ("::1", true),
            ("::ffff:127.0.0.1", true),
            ("0.0.0.0", false),
            ("::", false),
            ("10.0.0.1", false),
            ("::ffff:10.0.0.1", false),
        ];
        for (address, expected) in cases {
            let address = address.parse().unwrap();
            assert_eq!(
                PeerSecurity::loopback().allows(address),
                expected,
                "{address}"
            );
            assert!(PeerSecurity::plain_anywhere().allows(address), "{address}");
        }
    }
}
