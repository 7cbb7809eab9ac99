//! Creates a cluster's certificate authority (CA), node certificates and cluster key.
//!
//! ```text
//! ca.crt  ca.key  cluster.key     the CA and the cluster key; ca.key never leaves this directory
//! node-3/                         the files to copy to node 3
//!     ca.crt  node.crt  node.key  cluster.key
//! node-any/                       the same files, valid for any node id
//! server-HOST/                    the certificate that a node presents to clients
//!     ca.crt  server.crt  server.key
//! client-NAME/                    the login certificate of the user NAME
//!     ca.crt  client.crt  client.key
//! ```
//!
//! Secret files, and new or empty directories, are accessible only to their owner. Only a renewal overwrites a file. A
//! run that failed on a full disk can be repeated.

mod clients;
pub(crate) mod files;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use model::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};

use ::files::text::OpenDirectory;

pub use self::clients::{ClientPortHolder, make_for_clients, renew_server};
use self::files::FileAccess;

use crate::ClusterKey;
use crate::security::{self, SecurityError};

pub(crate) const AUTHORITY_CERTIFICATE: &str = "ca.crt";
pub(crate) const AUTHORITY_KEY: &str = "ca.key";
pub(crate) const NODE_CERTIFICATE: &str = "node.crt";
pub(crate) const NODE_KEY: &str = "node.key";
pub(crate) const CLUSTER_KEY: &str = "cluster.key";

const AUTHORITY_NAME: &str = "Hark cluster authority";

/// The lifetime of the CA, node and user certificates.
const VALID_YEARS: i32 = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertHolder {
    Node(NodeId),
    /// A certificate that is valid only for an edge node. Such a node gets a separate key instead of the cluster key.
    Edge(NodeId),
    /// Valid for any node id. Easier to distribute, but a compromised node can impersonate any other.
    Any,
}

impl CertHolder {
    pub fn dir_name(self) -> String {
        match self {
            Self::Node(id) | Self::Edge(id) => format!("node-{id}"),
            Self::Any => "node-any".to_owned(),
        }
    }

    fn dns_name(self) -> String {
        match self {
            Self::Node(id) | Self::Edge(id) => security::id_name(id),
            Self::Any => security::ANY_ID_NAME.to_owned(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuedCertificates {
    /// False if an existing CA signed the certificates.
    pub authority_is_new: bool,
    pub nodes: Vec<(CertHolder, PathBuf)>,
    /// Set if the directory already existed, was not empty, and is accessible to other users.
    pub is_open: Option<OpenDirectory>,
}

/// Creates the CA and cluster key in `dir` if they are missing, and a directory for each holder. Fails before writing
/// anything if a holder's directory exists.
pub fn make(dir: &Path, holders: &[CertHolder]) -> Result<IssuedCertificates, SecurityError> {
    let nodes: Vec<_> = holders
        .iter()
        .map(|holder| (*holder, dir.join(holder.dir_name())))
        .collect();
    if let Some((_, taken)) = nodes.iter().find(|(_, path)| path.exists()) {
        return Err(SecurityError::Exists(taken.clone()));
    }
    let (authority, authority_is_new, is_open) = open_authority(dir)?;
    make_dirs(&nodes, |holder, draft| {
        write_dir(draft, &authority.node_files(dir, *holder)?)
    })?;
    Ok(IssuedCertificates {
        authority_is_new,
        nodes,
        is_open,
    })
}

fn edge_keys_text(dir: &Path) -> Result<zeroize::Zeroizing<String>, SecurityError> {
    let keys = files::read_cluster_keys(&dir.join(CLUSTER_KEY))?.for_edge_nodes();
    let lines = keys.iter().map(|it| it.to_text() + "\n");
    Ok(lines.collect::<String>().into())
}

/// Loads or creates the CA in `dir`. Also returns whether it is new, and whether other users can access `dir`.
fn open_authority(dir: &Path) -> Result<(Authority, bool, Option<OpenDirectory>), SecurityError> {
    let authority_is_new = !files::exists_nonempty(&dir.join(AUTHORITY_KEY));
    if authority_is_new {
        check_no_other_authority(dir)?;
    }
    files::make_dir(dir)?;
    let is_open = files::close(dir)?;
    let authority = if authority_is_new {
        make_authority(dir)?
    } else {
        finish_authority(dir)?;
        Authority::load(dir)?
    };
    Ok((authority, authority_is_new, is_open))
}

/// Creates the directories of all holders, or none of them on failure.
fn make_dirs<H>(
    nodes: &[(H, PathBuf)],
    fill: impl Fn(&H, &Path) -> Result<(), SecurityError>,
) -> Result<(), SecurityError> {
    let drafts = nodes.iter().map(|(_, path)| {
        let mut draft = path.clone();
        draft.add_extension("new");
        (draft, path.clone())
    });
    let drafts: Vec<(PathBuf, PathBuf)> = drafts.collect();
    let mut holders = nodes.iter().zip(&drafts);
    let made = holders.try_for_each(|((holder, _), (draft, _))| {
        // An interrupted run may have left the temporary directory behind.
        files::remove_dir(draft);
        fill(holder, draft)
    });
    let made = made.and_then(|()| files::name_dirs(&drafts));
    if made.is_err() {
        drafts
            .iter()
            .for_each(|(draft, _)| files::remove_dir(draft));
    }
    made
}

fn write_dir(dir: &Path, issued: &[IssuedFile]) -> Result<(), SecurityError> {
    files::make_dir(dir)?;
    issued.iter().try_for_each(|IssuedFile { name, text }| {
        let readers = match name.rsplit('.').next() {
            Some("crt") => FileAccess::All,
            _ => FileAccess::Owner,
        };
        files::write(&dir.join(name), text, readers)
    })
}

/// Returns the fingerprint of the CA in `dir`, as [`crate::PeerSecurity::authority`] reports it.
pub fn fingerprint(dir: &Path) -> Result<String, SecurityError> {
    let path = dir.join(AUTHORITY_CERTIFICATE);
    Ok(tls::Authorities::read(&path, tls::TlsRole::Server)?.fingerprint())
}

/// A file for the holder of a certificate.
#[expect(missing_debug_implementations, reason = "the text may be a key")]
pub struct IssuedFile {
    pub name: String,
    pub text: zeroize::Zeroizing<String>,
}

#[derive(Debug)]
pub struct Authority {
    certificate: String,
    key: KeyPair,
}

/// A certificate and its private key, in PEM.
#[derive(Clone)]
pub struct Identity {
    pub certificate: String,
    pub key: zeroize::Zeroizing<String>,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity")
            .field("certificate", &self.certificate)
            .finish_non_exhaustive()
    }
}

impl Authority {
    pub fn generate() -> Result<Self, SecurityError> {
        let key = KeyPair::generate().map_err(generation_error)?;
        let certificate = authority_params()
            .self_signed(&key)
            .map_err(generation_error)?;
        Ok(Self {
            certificate: certificate.pem(),
            key,
        })
    }

    pub fn load(dir: &Path) -> Result<Self, SecurityError> {
        let path = dir.join(AUTHORITY_CERTIFICATE);
        // New certificates name `AUTHORITY_NAME` as their issuer, so they would not verify under a CA that has another
        // name.
        let is_ours = |it: &tls::Certificate| it.subject.name.as_deref() == Some(AUTHORITY_NAME);
        let authorities = tls::Authorities::read(&path, tls::TlsRole::Server)?;
        if !authorities.certificates().iter().any(is_ours) {
            let reason = "`hark init` signs only with an authority that it has made; use another directory, or issue the \
                          certificates with the tool that made this one";
            let reason = reason.to_owned();
            return Err(SecurityError::Content { path, reason });
        }
        let certificate = files::read_text(&path)?;
        Ok(Self {
            certificate: certificate.to_string(),
            key: read_authority_key(dir)?,
        })
    }

    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Issues a certificate, and returns all files of its node's `--cluster-dir`. `dir` is this authority's directory.
    pub fn node_files(
        &self,
        dir: &Path,
        holder: CertHolder,
    ) -> Result<Vec<IssuedFile>, SecurityError> {
        let keys = match holder {
            CertHolder::Edge(_) => edge_keys_text(dir)?,
            CertHolder::Node(_) | CertHolder::Any => files::read_secret(&dir.join(CLUSTER_KEY))?,
        };
        let mut issued = self.files_of("node", self.issue(holder)?);
        issued.push(IssuedFile {
            name: CLUSTER_KEY.to_owned(),
            text: keys,
        });
        Ok(issued)
    }

    fn files_of(&self, stem: &str, identity: Identity) -> Vec<IssuedFile> {
        let files = [
            (
                AUTHORITY_CERTIFICATE.to_owned(),
                self.certificate.clone().into(),
            ),
            (format!("{stem}.crt"), identity.certificate.into()),
            (format!("{stem}.key"), identity.key),
        ];
        files.map(|(name, text)| IssuedFile { name, text }).into()
    }

    /// Issues a node certificate for both client and server authentication.
    pub fn issue(&self, holder: CertHolder) -> Result<Identity, SecurityError> {
        self.issue_between(holder, years())
    }

    /// Issues a node certificate that is valid from 1 January of `years.0` to 1 January of `years.1`.
    pub fn issue_between(
        &self,
        holder: CertHolder,
        years: (i32, i32),
    ) -> Result<Identity, SecurityError> {
        let mut names = vec![security::NODE_NAME.to_owned(), holder.dns_name()];
        if matches!(holder, CertHolder::Edge(_)) {
            names.push(security::EDGE_NAME.to_owned());
        }
        let purposes = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let mut params = leaf_params(&holder.dns_name(), names, purposes)?;
        set_validity(&mut params, years);
        self.sign_new_key(&params)
    }

    fn sign_new_key(&self, params: &CertificateParams) -> Result<Identity, SecurityError> {
        let key = KeyPair::generate().map_err(generation_error)?;
        Ok(Identity {
            certificate: self.sign(params, &key)?,
            key: key.serialize_pem().into(),
        })
    }

    fn sign(&self, params: &CertificateParams, key: &KeyPair) -> Result<String, SecurityError> {
        let authority = authority_params();
        let issuer = Issuer::from_params(&authority, &self.key);
        Ok(params
            .signed_by(key, &issuer)
            .map_err(generation_error)?
            .pem())
    }
}

fn leaf_params(
    common_name: &str,
    names: Vec<String>,
    purposes: Vec<ExtendedKeyUsagePurpose>,
) -> Result<CertificateParams, SecurityError> {
    let mut params = CertificateParams::new(names).map_err(generation_error)?;
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = purposes;
    Ok(params)
}

/// Finds the directory with the node's certificate: `dir` itself, `node-ID`, or `node-any`.
pub(crate) fn node_dir(dir: &Path, id: Option<NodeId>) -> Result<PathBuf, SecurityError> {
    let own = dir.join(NODE_CERTIFICATE);
    let is_there = own.try_exists().map_err(|source| SecurityError::File {
        doing: "read",
        path: own,
        source,
    })?;
    if is_there {
        return Ok(dir.to_owned());
    }

    let holders = id
        .map(CertHolder::Node)
        .into_iter()
        .chain([CertHolder::Any]);
    let mut found = holders
        .map(|holder| dir.join(holder.dir_name()))
        .filter(|path| path.join(NODE_CERTIFICATE).exists());
    found.next().ok_or_else(|| {
        let whose = id.map_or_else(
            || "; say which node this is with --id".to_owned(),
            |id| format!(", nor node-{id}/{NODE_CERTIFICATE} in it"),
        );
        SecurityError::NoCertificate(format!(
            "there is no {NODE_CERTIFICATE} in {}{whose}; `hark init` makes certificates",
            dir.display()
        ))
    })
}

/// Fails if `ca.crt` exists without `ca.key`, because that CA may be in use. An empty `ca.key` is accepted: an earlier
/// release could leave such a file behind on a full disk, and that CA never signed anything.
fn check_no_other_authority(dir: &Path) -> Result<(), SecurityError> {
    let path = dir.join(AUTHORITY_CERTIFICATE);
    if !files::exists_nonempty(&path) || dir.join(AUTHORITY_KEY).exists() {
        return Ok(());
    }
    let reason = format!(
        "the key of this authority, {AUTHORITY_KEY}, is not beside it; bring it back, or begin with an empty directory"
    );
    Err(SecurityError::Content { path, reason })
}

fn make_authority(dir: &Path) -> Result<Authority, SecurityError> {
    let key = ClusterKey::generate().map_err(|error| SecurityError::Making(error.to_string()))?;
    let text = zeroize::Zeroizing::new(key.to_text() + "\n");
    if !files::exists_nonempty(&dir.join(CLUSTER_KEY)) {
        files::create(&dir.join(CLUSTER_KEY), &text, FileAccess::Owner)?;
    }
    // Remove the certificate of an incomplete, unused CA.
    files::remove(&dir.join(AUTHORITY_CERTIFICATE))?;
    let key = KeyPair::generate().map_err(generation_error)?;
    let secret = zeroize::Zeroizing::new(key.serialize_pem());
    files::create(&dir.join(AUTHORITY_KEY), &secret, FileAccess::Owner)?;
    finish_authority(dir)?;
    Authority::load(dir)
}

/// Creates `ca.crt` from `ca.key` if `ca.crt` is missing. Of a CA's files, `ca.crt` is written last.
fn finish_authority(dir: &Path) -> Result<(), SecurityError> {
    let path = dir.join(AUTHORITY_CERTIFICATE);
    if files::exists_nonempty(&path) {
        return Ok(());
    }
    let key = read_authority_key(dir)?;
    let certificate = authority_params()
        .self_signed(&key)
        .map_err(generation_error)?;
    files::create(&path, &certificate.pem(), FileAccess::All)
}

fn read_authority_key(dir: &Path) -> Result<KeyPair, SecurityError> {
    let path = dir.join(AUTHORITY_KEY);
    let key = files::read_secret(&path)?;
    KeyPair::from_pem(&key).map_err(|error| SecurityError::Content {
        path,
        reason: format!("not a private key: {error}"),
    })
}

/// Returns the CA's parameters. They are the same for every cluster, so the issuer can be rebuilt from its key alone.
fn authority_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    set_validity(&mut params, years());
    params.distinguished_name = rcgen::DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, AUTHORITY_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Returns the years of validity: from last year, to allow for clock skew, until at least `VALID_YEARS` from now.
fn years() -> (i32, i32) {
    let year = year(SystemTime::now());
    (year - 1, year + VALID_YEARS + 1)
}

fn set_validity(params: &mut CertificateParams, years: (i32, i32)) {
    let (from, until) = years;
    params.not_before = date_time_ymd(from, 1, 1);
    params.not_after = date_time_ymd(until, 1, 1);
}

/// Returns the calendar year, accurate to about a day.
fn year(now: SystemTime) -> i32 {
    const YEAR: Duration = Duration::from_secs(31_556_952);
    let since_1970 = now.duration_since(SystemTime::UNIX_EPOCH);
    let years = since_1970.map_or(0, |passed| passed.as_secs() / YEAR.as_secs());
    1970 + i32::try_from(years.min(2000)).unwrap_or(0)
}

fn generation_error(error: rcgen::Error) -> SecurityError {
    SecurityError::Making(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_lasts_for_all_its_years() {
        let (from, until) = years();
        let now = year(SystemTime::now());
        assert!(from < now);
        // Validity ends on 1 January, but the certificate may be issued on any day of the year.
        assert!(until > now + VALID_YEARS);
    }
}
