//! What the security of a cluster rests on: an authority, a certificate for each node, a shared key.
//!
//! ```text
//! ca.crt  ca.key  cluster.key     the authority and the cluster's secret; ca.key is needed only here
//! node-3/                         all that node 3 needs, to be copied to it
//!     ca.crt  node.crt  node.key  cluster.key
//! node-any/                       the same, good for any id
//! server-HOST/                    what a node shows to clients
//!     ca.crt  server.crt  server.key
//! client-NAME/                    what the user of this name logs in with
//!     ca.crt  client.crt  client.key
//! ```
//!
//! Files that hold a secret are readable by their owner alone, and so is a new or empty directory. Only a
//! renewal overwrites a file. What a full disk has stopped can be done again.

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

pub use self::clients::{ClientSide, make_for_clients, renew_server};
use self::files::Readers;

use crate::ClusterKey;
use crate::security::{self, SecurityError};

pub(crate) const AUTHORITY_CERTIFICATE: &str = "ca.crt";
pub(crate) const AUTHORITY_KEY: &str = "ca.key";
pub(crate) const NODE_CERTIFICATE: &str = "node.crt";
pub(crate) const NODE_KEY: &str = "node.key";
pub(crate) const CLUSTER_KEY: &str = "cluster.key";

const AUTHORITY_NAME: &str = "Hark cluster authority";

/// The validity of the authority, and of certificates for nodes and users.
const VALID_YEARS: i32 = 20;

/// Whom a certificate is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    /// The node with this id.
    Node(NodeId),
    /// Whichever node has it. Easier to hand out, and a node that is broken into can be any other.
    Any,
}

impl Holder {
    /// The name of its directory.
    pub fn dir_name(self) -> String {
        match self {
            Self::Node(id) => format!("node-{id}"),
            Self::Any => "node-any".to_owned(),
        }
    }

    fn dns_name(self) -> String {
        match self {
            Self::Node(id) => security::id_name(id),
            Self::Any => security::ANY_ID_NAME.to_owned(),
        }
    }
}

/// What [`make`] did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Made {
    /// Whether the authority is new. If not, the one that was there has signed.
    pub authority_is_new: bool,
    /// The directory of each holder, in the order asked for.
    pub nodes: Vec<(Holder, PathBuf)>,
    /// Other users can look into the directory: it was there before, and not empty.
    pub is_open: Option<OpenDirectory>,
}

/// Makes the authority and the cluster key in `dir`, unless they are there, and a directory for each of
/// the holders. One that is there already is refused before anything is written.
pub fn make(dir: &Path, holders: &[Holder]) -> Result<Made, SecurityError> {
    let nodes: Vec<_> = holders
        .iter()
        .map(|holder| (*holder, dir.join(holder.dir_name())))
        .collect();
    if let Some((_, taken)) = nodes.iter().find(|(_, path)| path.exists()) {
        return Err(SecurityError::Exists(taken.clone()));
    }
    let (authority, authority_is_new, is_open) = open_authority(dir)?;
    let keys = files::read_secret(&dir.join(CLUSTER_KEY))?;
    make_dirs(&nodes, |holder, draft| {
        make_node(&authority, &keys, *holder, draft)
    })?;
    Ok(Made {
        authority_is_new,
        nodes,
        is_open,
    })
}

/// The authority in `dir`, whether it is new, and whether other users can look into the directory.
fn open_authority(dir: &Path) -> Result<(Authority, bool, Option<OpenDirectory>), SecurityError> {
    let authority_is_new = !files::is_there(&dir.join(AUTHORITY_KEY));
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

/// Fills the directories of all holders, or of none.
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
        // An earlier run may have ended in the middle.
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

fn make_node(
    authority: &Authority,
    keys: &str,
    holder: Holder,
    dir: &Path,
) -> Result<(), SecurityError> {
    let node = authority.issue(holder)?;
    files::make_dir(dir)?;
    let write = |name, text, readers| files::write(&dir.join(name), text, readers);
    write(AUTHORITY_CERTIFICATE, &authority.certificate, Readers::All)?;
    write(NODE_CERTIFICATE, &node.certificate, Readers::All)?;
    write(NODE_KEY, &node.key, Readers::Owner)?;
    write(CLUSTER_KEY, keys, Readers::Owner)
}

/// Signs certificates.
#[derive(Debug)]
pub struct Authority {
    certificate: String,
    key: KeyPair,
}

/// The certificate of a node and its key, as PEM.
#[derive(Clone)]
pub struct Identity {
    /// Public.
    pub certificate: String,
    /// Secret.
    pub key: zeroize::Zeroizing<String>,
}

/// Never the key.
impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity")
            .field("certificate", &self.certificate)
            .finish_non_exhaustive()
    }
}

impl Authority {
    /// A new one.
    pub fn generate() -> Result<Self, SecurityError> {
        let key = KeyPair::generate().map_err(making)?;
        let certificate = authority_params().self_signed(&key).map_err(making)?;
        Ok(Self {
            certificate: certificate.pem(),
            key,
        })
    }

    /// The one that is kept in this directory.
    pub fn load(dir: &Path) -> Result<Self, SecurityError> {
        let path = dir.join(AUTHORITY_CERTIFICATE);
        // New certificates name their issuer so, and would not be accepted under another authority.
        let is_ours = |it: &tls::Certificate| it.subject.name.as_deref() == Some(AUTHORITY_NAME);
        let authorities = tls::Authorities::read(&path, tls::Purpose::Server)?;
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

    /// Its certificate as PEM: whom all nodes trust.
    #[must_use]
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// A certificate for a node, good for dialling and for answering.
    pub fn issue(&self, holder: Holder) -> Result<Identity, SecurityError> {
        self.issue_between(holder, years())
    }

    /// The same, valid from the first day of one year to that of another.
    pub fn issue_between(
        &self,
        holder: Holder,
        years: (i32, i32),
    ) -> Result<Identity, SecurityError> {
        let names = vec![security::NODE_NAME.to_owned(), holder.dns_name()];
        let purposes = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let mut params = leaf_params(&holder.dns_name(), names, purposes)?;
        set_validity(&mut params, years);
        self.sign_new_key(&params)
    }

    fn sign_new_key(&self, params: &CertificateParams) -> Result<Identity, SecurityError> {
        let key = KeyPair::generate().map_err(making)?;
        Ok(Identity {
            certificate: self.sign(params, &key)?,
            key: key.serialize_pem().into(),
        })
    }

    /// Returns the certificate as PEM.
    fn sign(&self, params: &CertificateParams, key: &KeyPair) -> Result<String, SecurityError> {
        let authority = authority_params();
        let issuer = Issuer::from_params(&authority, &self.key);
        Ok(params.signed_by(key, &issuer).map_err(making)?.pem())
    }
}

fn leaf_params(
    common_name: &str,
    names: Vec<String>,
    purposes: Vec<ExtendedKeyUsagePurpose>,
) -> Result<CertificateParams, SecurityError> {
    let mut params = CertificateParams::new(names).map_err(making)?;
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = purposes;
    Ok(params)
}

/// The directory with the certificate of the node: `dir` itself, or one in it.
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
    let holders = id.map(Holder::Node).into_iter().chain([Holder::Any]);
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

/// A certificate without its key is that of an authority whose key was taken away. Where the key is there and empty, an
/// earlier release met a full disk, and nobody has used either.
fn check_no_other_authority(dir: &Path) -> Result<(), SecurityError> {
    let path = dir.join(AUTHORITY_CERTIFICATE);
    if !files::is_there(&path) || dir.join(AUTHORITY_KEY).exists() {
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
    if !files::is_there(&dir.join(CLUSTER_KEY)) {
        files::create(&dir.join(CLUSTER_KEY), &text, Readers::Owner)?;
    }
    // What is left of an authority that nobody can have used.
    files::remove(&dir.join(AUTHORITY_CERTIFICATE))?;
    let key = KeyPair::generate().map_err(making)?;
    let secret = zeroize::Zeroizing::new(key.serialize_pem());
    files::create(&dir.join(AUTHORITY_KEY), &secret, Readers::Owner)?;
    finish_authority(dir)?;
    Authority::load(dir)
}

/// Makes the certificate of an authority whose key is there: its last file.
fn finish_authority(dir: &Path) -> Result<(), SecurityError> {
    let path = dir.join(AUTHORITY_CERTIFICATE);
    if files::is_there(&path) {
        return Ok(());
    }
    let key = read_authority_key(dir)?;
    let certificate = authority_params().self_signed(&key).map_err(making)?;
    files::create(&path, &certificate.pem(), Readers::All)
}

fn read_authority_key(dir: &Path) -> Result<KeyPair, SecurityError> {
    let path = dir.join(AUTHORITY_KEY);
    let key = files::read_secret(&path)?;
    KeyPair::from_pem(&key).map_err(|error| SecurityError::Content {
        path,
        reason: format!("not a private key: {error}"),
    })
}

/// The same for every authority but for the key, so that one is known again by its key alone.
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

/// From a year ago, because clocks differ, until the end of the year in which the time is over.
fn years() -> (i32, i32) {
    let year = year(SystemTime::now());
    (year - 1, year + VALID_YEARS + 1)
}

fn set_validity(params: &mut CertificateParams, (from, until): (i32, i32)) {
    params.not_before = date_time_ymd(from, 1, 1);
    params.not_after = date_time_ymd(until, 1, 1);
}

/// The year, to a day or so.
fn year(now: SystemTime) -> i32 {
    const YEAR: Duration = Duration::from_secs(31_556_952);
    let since_1970 = now.duration_since(SystemTime::UNIX_EPOCH);
    let years = since_1970.map_or(0, |passed| passed.as_secs() / YEAR.as_secs());
    1970 + i32::try_from(years.min(2000)).unwrap_or(0)
}

fn making(error: rcgen::Error) -> SecurityError {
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
        // It ends on the first day of a year, and begins on any.
        assert!(until > now + VALID_YEARS);
    }
}
