//! Issues invitations with the cluster's certificate authority.
//!
//! The authority's directory keeps a copy of each invitation. These copies reserve their node ids until the nodes join,
//! and preserve the keys for encryption at rest.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use http_api::{ClusterAnswer, PeerAddress, StatusAnswer};
use model::NodeId;
use peer::pki::{self, Authority, CertHolder, ClientPortHolder, IssuedFile};
use peer::{ClusterKey, SecurityError};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use toml::Table;
use user_input::invitation::Invitation;

use super::settings::NodeSettings;

pub(crate) const AUTHORITY_DIR: &str = "hark-cluster";

/// The node to invite.
#[derive(Debug, Default)]
pub(super) struct Invitee {
    pub id: Option<NodeId>,
    pub name: Option<String>,
    /// The node's host names or addresses. Other nodes connect to the first one.
    pub hosts: Vec<PeerAddress>,
    pub is_edge: bool,
    pub rack: Option<String>,
}

#[derive(Debug)]
pub(super) struct CertificateIssuer {
    pub dir: PathBuf,
    authority: Authority,
    /// The lock that serializes concurrent commands, so that each one sees the ids that the others have reserved.
    _lock: File,
}

impl CertificateIssuer {
    /// Finds the certificate authority of a running cluster. Creates one if the cluster's nodes have no certificates.
    pub(super) fn of_cluster(dir: Option<&Path>, status: &StatusAnswer) -> Outcome<Self> {
        let default = dir.unwrap_or_else(|| Path::new(AUTHORITY_DIR));
        if status.cluster_dir.is_none() {
            return Self::open(default);
        }
        let found = find_authority(dir, status).ok_or_else(|| missing_authority(default))?;
        Self::open(&found)
    }

    /// Opens the authority in `dir`, and creates it if it is missing.
    pub(super) fn open(dir: &Path) -> Outcome<Self> {
        let shown = dir.display();
        let lock = lock(dir).while_doing(format_args!("lock {shown}"))?;
        let made = pki::make(dir, &[]).map_err(failed)?;
        if made.authority_is_new {
            note(&format!(
                "hark: created the cluster's certificate authority in {shown}. Later invitations need it; keep it secret"
            ));
        }
        if let Some(open) = made.is_open {
            note(&format!("warning: {shown}: {open}"));
        }
        Ok(Self {
            dir: dir.to_owned(),
            authority: Authority::load(dir).map_err(failed)?,
            _lock: lock,
        })
    }

    /// Chooses the node id: the requested one, or else that of a pending invitation with the same name, or else the
    /// lowest id that no node or invitation has.
    pub(super) fn choose_id(
        &self,
        invitee: &Invitee,
        cluster: Option<&ClusterAnswer>,
    ) -> Outcome<NodeId> {
        let pending = || self.pending(invitee.name.as_deref()?, cluster);
        let Some(id) = invitee.id.or_else(pending) else {
            let mut ids = (0..=u16::MAX).map(NodeId);
            return ids.find(|id| self.is_free(*id, cluster)).ok_or_else(|| {
                Failure::refused("the cluster has no free id left; invite a node again with --id")
            });
        };

        let is_confined = |it: &ClusterAnswer| it.confinements.iter().any(|it| it.node == id.0);
        let why = match cluster.map(|it| (it, it.node(id.0))) {
            Some((_, Some(node))) if node.edge.is_some() && !invitee.is_edge => {
                "is an edge node; add --edge"
            }
            Some((_, Some(node))) if node.edge.is_none() && invitee.is_edge => {
                "is a hub; leave out --edge, or first restart it with --edge"
            }
            Some((cluster, None)) if is_confined(cluster) && !invitee.is_edge => {
                "is confined, and so reserved for an edge node; add --edge"
            }
            Some((cluster, None)) if !is_confined(cluster) && !cluster.is_unused(id.0) => {
                "was removed, and its id is never used again; leave out --id"
            }
            _ => return Ok(id),
        };
        Err(Failure::refused(format!("node {id} {why}")))
    }

    pub(super) fn is_free(&self, id: NodeId, cluster: Option<&ClusterAnswer>) -> bool {
        let is_open = |it: &ClusterAnswer| {
            it.is_unused(id.0) && it.confinements.iter().all(|it| it.node != id.0)
        };
        let issued = [file_name(id), CertHolder::Node(id).dir_name()];
        cluster.is_none_or(is_open) && !issued.iter().any(|it| self.dir.join(it).exists())
    }

    /// Returns the node id of an earlier invitation for this name, unless a node has already joined with that id.
    pub(super) fn pending(&self, name: &str, cluster: Option<&ClusterAnswer>) -> Option<NodeId> {
        let files = self.dir.read_dir().ok()?.flatten().map(|it| it.path());
        let files = files.filter(|it| it.extension().is_some_and(|it| it == "invite"));
        let invitations = files.filter_map(|it| Invitation::read(&it).ok());
        let named = invitations.filter(|it| it.serve.get("node-name") == Some(&name.into()));
        let ids = named.filter_map(|it| it.id).map(NodeId);
        ids.filter(|id| cluster.is_none_or(|it| it.is_unused(id.0)))
            .max()
    }

    /// Issues and records an invitation. Also returns notes for the operator. `status` is `None` for a new cluster.
    pub(super) fn invite(
        &self,
        id: NodeId,
        invitee: &Invitee,
        peers: &[PeerAddress],
        status: Option<&StatusAnswer>,
    ) -> Outcome<(Invitation, Vec<String>)> {
        let mut settings = NodeSettings::new(id, invitee, peers, status);
        let holder = if invitee.is_edge {
            CertHolder::Edge(id)
        } else {
            CertHolder::Node(id)
        };
        let mut invitation = self.certify(holder, id, settings.serve, status)?;

        if settings.has_tls {
            let hosts = invitee.hosts.iter().map(|it| it.host().to_owned());
            let server = ClientPortHolder::Server(hosts.collect());
            let issued = self.authority.client_port_files(&server).map_err(failed)?;
            invitation.files.extend(issued.iter().map(entry));
        }
        let client_ca = settings.client_ca;
        (invitation.files).extend(client_ca.map(|it| ("client-ca.crt".to_owned(), it)));

        invitation.storage_key = self.recorded_key(id)?;
        if settings.encrypts && invitation.storage_key.is_none() {
            let key = ClusterKey::generate().while_doing("generate a key")?;
            invitation.storage_key = Some(key.to_text());
        }
        let member = status.and_then(|it| it.cluster.node(id.0));
        if member.is_some_and(|it| it.encrypted == Some(true)) && invitation.storage_key.is_none() {
            settings.notes.push(format!(
                "It lacks the key with which node {id} encrypts. If an earlier invitation has that, copy its line \
                 storage-key into this one before you replace it."
            ));
        }

        let record = self.dir.join(file_name(id));
        files::durable::replace(&record, invitation.text().as_bytes(), 0o600)
            .while_doing(format_args!("write {}", record.display()))?;
        Ok((invitation, settings.notes))
    }

    /// Returns the storage key from the node's earlier invitation. The node's records may already be encrypted with
    /// that key.
    pub(super) fn recorded_key(&self, id: NodeId) -> Outcome<Option<String>> {
        let record = self.dir.join(file_name(id));
        let earlier = record.exists().then(|| Invitation::read(&record));
        let earlier = earlier.transpose().map_err(|why| {
            Failure::config(format!(
                "the earlier invitation {}: {why}",
                record.display()
            ))
        })?;
        Ok(earlier.and_then(|it| it.storage_key))
    }

    /// Returns an invitation with these settings and a new certificate.
    pub(super) fn certify(
        &self,
        holder: CertHolder,
        id: NodeId,
        serve: Table,
        status: Option<&StatusAnswer>,
    ) -> Outcome<Invitation> {
        let issued = self.authority.node_files(&self.dir, holder);
        Ok(Invitation {
            id: Some(id.0),
            cluster: status.and_then(|it| it.cluster.cluster.clone()),
            serve,
            files: issued.map_err(failed)?.iter().map(entry).collect(),
            ..Invitation::default()
        })
    }
}

fn lock(dir: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let lock = File::open(dir)?;
    if lock.try_lock().is_err() {
        note(&format!(
            "hark: waiting for another command that uses {}",
            dir.display()
        ));
        lock.lock()?;
    }
    Ok(lock)
}

pub(super) fn file_name(id: NodeId) -> String {
    format!("node-{id}.invite")
}

/// Finds the directory that holds the private key of the certificate authority that the responding node trusts.
///
/// Searches `dir` if it is given. Otherwise searches the default directory, the node's cluster directory and that
/// directory's parent.
pub(crate) fn find_authority(dir: Option<&Path>, status: &StatusAnswer) -> Option<PathBuf> {
    let own = Path::new(status.cluster_dir.as_deref()?);
    // Release 0.3.0 does not report the fingerprint of its certificate authority. If such a node runs on another
    // machine, its files cannot be read either, so any authority is accepted.
    let trusted = status.cluster_authority.clone();
    let trusted = trusted.or_else(|| pki::fingerprint(own).ok());
    let places = match dir {
        Some(_) => [dir, None, None],
        None => [Some(Path::new(AUTHORITY_DIR)), Some(own), own.parent()],
    };
    let is_trusted = |dir: &Path| trusted.is_none() || pki::fingerprint(dir).ok() == trusted;
    let mut places = places.into_iter().flatten();
    let found = places.find(|dir| has_authority(dir) && is_trusted(dir));
    found.map(Path::to_owned)
}

fn missing_authority(dir: &Path) -> Failure {
    let advice = "name the directory that `hark init` or the first invitation created with --dir";
    let why = match File::open(dir.join("ca.key")) {
        Ok(_) => format!("has the authority of another cluster; {advice}"),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            "cannot be read by this user; run this command as its owner, or give it to this user with `chown -R`".to_owned()
        }
        Err(_) => format!("has no certificate authority (ca.key); {advice}"),
    };
    Failure::not_found(format!("{} {why}", dir.display()))
}

pub(super) fn has_authority(dir: &Path) -> bool {
    dir.join("ca.key").is_file()
}

fn entry(file: &IssuedFile) -> (String, String) {
    (file.name.clone(), file.text.to_string())
}

fn failed(error: SecurityError) -> Failure {
    Failure::failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::node::testing::cluster;

    #[test]
    fn the_id_of_a_removed_node_is_never_chosen() {
        let dir = tempfile::tempdir().unwrap();
        let issuer = CertificateIssuer::open(&dir.path().join("authority")).unwrap();
        let mut cluster = cluster(Vec::new());
        cluster.free_id = Some(1);
        cluster.removed_ids = vec![2];
        let choose = |id| {
            let invitee = Invitee {
                id,
                ..Invitee::default()
            };
            issuer.choose_id(&invitee, Some(&cluster)).ok()
        };

        // Node 1 is invited, and has not joined yet.
        File::create(issuer.dir.join(file_name(NodeId(1)))).unwrap();
        assert_eq!(choose(None), Some(NodeId(3)));
        assert_eq!(choose(Some(NodeId(2))), None);
    }
}
