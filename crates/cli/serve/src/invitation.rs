//! Accepts an invitation, and reads its settings again at later starts.
//!
//! An invitation is a file with the certificates that a node needs to join a cluster. A *personal* one, from
//! `hark node invite`, also has the node's id and settings. A *shared* one, from `hark init`, serves all nodes, which
//! take their ids and peers from their options.
//!
//! The file is unpacked into a draft folder and validated as with `--check`. The draft becomes the folder `invitation/`
//! of the data directory only if it is valid, so a refused invitation changes no settings. The key for encryption at
//! rest is never unpacked, because it must not be stored with the records.

mod address;
pub(crate) mod own;
mod stored;

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use control::{Member, SqliteStore, StoppedNode};
use http_api::PeerAddress;
use model::{ClusterId, ClusterLineage, NodeId};
use node::preflight::{self, PreviousProcess};
use node::{ListenAddress, NodePlan};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use tempfile::TempDir;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use terminal::text::quoted;
use user_input::invitation::Invitation;

pub use self::address::address_towards;
use self::stored::{SETTINGS_FILE, SettingsFiles};
pub(crate) use self::stored::{has_accepted_personal, keep_address};
use crate::data_directory::create_directory;
use crate::exit_code::{failure, of_invited_node};
use crate::plan::{KeyVariables, plan};
use crate::{ServeOptions, lock_directory};

/// The folder of the data directory that holds the accepted invitation.
pub const FOLDER: &str = "invitation";
const DRAFT_PREFIX: &str = "invitation.new";
/// The node's certificate. Each invitation has a new one, so this file identifies the invitation.
const CERTIFICATE: &str = "node.crt";
const AUTHORITY: &str = "ca.crt";

/// An unpacked invitation that is not accepted yet. Dropping it deletes its files.
#[derive(Debug)]
pub(crate) struct PendingInvitation(TempDir);

impl ServeOptions {
    /// Adds the settings of the invitation that the data directory has accepted, if any. They have the lowest precedence.
    pub fn with_invitation(self) -> Outcome<Self> {
        let folder = self.data_directory().join(FOLDER);
        if folder.join(SETTINGS_FILE).exists() {
            self.over_folder(&folder)
        } else {
            Ok(Self { join: None, ..self })
        }
    }
}

/// Accepts the invitation of `--join`, unless the data directory has already accepted it.
pub(crate) async fn accept(given: &ServeOptions) -> Outcome {
    let Some((path, invitation)) = unaccepted(given)? else {
        return Ok(());
    };
    let data = given.data_directory();
    create_directory(&data)?;
    if let Some(member) = read_member(&data).await? {
        check_member(&invitation, member, &data)?;
    }
    let draft = PendingInvitation::new(&data, &path, &invitation, given)?;
    draft.check(given, None).await?;
    draft.accept(&data)?;
    let shown = path.display();
    note(&match invitation.storage_key {
        Some(_) => format!(
            "hark: accepted the invitation. Keep {shown}, if possible on another disk than the data: each start reads \
             the encryption key from it"
        ),
        None => format!(
            "hark: accepted the invitation. Once this node has joined, it needs no --join, and you can delete {shown}"
        ),
    });
    Ok(())
}

/// Returns true if the node has a personal invitation, which names its cluster.
pub(crate) fn has_personal(given: &ServeOptions) -> bool {
    match offered(given) {
        Some(invitation) => invitation.id.is_some(),
        None => has_accepted_personal(&given.data_directory()),
    }
}

/// Warns if the node has found another cluster at its peers' addresses than the one that has invited it.
///
/// This is no error, because the invitations of a fleet remain valid when its cluster is founded again.
pub(crate) fn warn_of_other_cluster(given: &ServeOptions, member: Member) {
    let invited_to = offered(given).as_ref().and_then(cluster_of);
    if invited_to.is_some_and(|it| member.cluster.lineage(it) == ClusterLineage::Unrelated) {
        note(
            "hark: warning: the invitation is from another cluster than the one that this node has joined. That cluster \
             was probably created again, so its settings may have changed; `hark node invite --id ID` renews the invitation",
        );
    }
}

/// Returns the invitation of `--join`, if it can be read.
fn offered(given: &ServeOptions) -> Option<Invitation> {
    Invitation::read(given.join.as_deref()?).ok()
}

fn cluster_of(invitation: &Invitation) -> Option<ClusterId> {
    invitation.cluster.as_ref()?.parse().ok()
}

/// Reads the file of `--join`. Returns `None` if the data directory has accepted it before.
pub(crate) fn unaccepted(given: &ServeOptions) -> Outcome<Option<(PathBuf, Invitation)>> {
    let Some(path) = &given.join else {
        return Ok(None);
    };
    let accepted = fs::read_to_string(given.data_directory().join(FOLDER).join(CERTIFICATE)).ok();
    let is_missing = path.try_exists().is_ok_and(|exists| !exists);
    // The user may delete the file once it is accepted, while a service's command line still has `--join`. So a missing
    // file is not an error then.
    if is_missing && accepted.is_some() {
        return Ok(None);
    }
    let invitation = Invitation::read(path).map_err(|why| {
        let advice = if is_missing {
            "; --join takes the file of `hark node invite` or `hark init`, and --peers takes addresses"
        } else {
            ""
        };
        Failure::config(format!("invitation {}: {why}{advice}", path.display()))
    })?;
    let is_new = accepted.is_none() || invitation.files.get(CERTIFICATE) != accepted.as_ref();
    Ok(is_new.then(|| (path.clone(), invitation)))
}

async fn read_member(data: &Path) -> Outcome<Option<Member>> {
    let path = SqliteStore::path_in(data);
    if !path.exists() {
        return Ok(None);
    }
    let _lock = lock_directory(data)?;
    let doing = format!("read {}", path.display());
    let store = SqliteStore::open(&path).while_doing(&doing)?;
    match StoppedNode::read(Arc::new(store)).await {
        Err(control::RecoverError::NeverJoined) => Ok(None),
        node => Ok(Some(node.while_doing(&doing)?.member())),
    }
}

/// Fails unless the invitation fits a data directory that already belongs to a node. A personal invitation must be for
/// that same node. A shared one must not replace a personal one, whose settings would be lost.
fn check_member(invitation: &Invitation, member: Member, data: &Path) -> Outcome {
    let id = member.raft_id.node();
    let lineage = cluster_of(invitation).map(|it| member.cluster.lineage(it));
    let owner = match (invitation.id, lineage) {
        (None, _) if !has_accepted_personal(data) => return check_authority(invitation, data),
        (None, _) => format!("node {id}, which has an invitation of its own"),
        (Some(_), None | Some(ClusterLineage::Unrelated)) => {
            "another cluster than the invitation".to_owned()
        }
        (Some(invited), Some(_)) if id == NodeId(invited) => return Ok(()),
        (Some(invited), Some(_)) => format!("node {id}, and the invitation to node {invited}"),
    };
    Err(Failure::refused(format!(
        "the data directory {} belongs to {owner}; choose an empty one with --data, or delete its messages with \
         `hark node clean --data {}`",
        data.display(),
        quoted(&data.to_string_lossy())
    )))
}

/// Fails if a shared invitation would lock a member out of its cluster, by replacing the certificate authority.
fn check_authority(invitation: &Invitation, data: &Path) -> Outcome {
    let folder = data.join(FOLDER);
    match fs::read_to_string(folder.join(AUTHORITY)) {
        Ok(trusted) if invitation.files.get(AUTHORITY) != Some(&trusted) => {
            Err(Failure::refused(format!(
                "the invitation is from another run of `hark init` than the one with which this node has joined; leave out \
                 --join. To change the secret of all nodes, stop them and delete {} on each",
                folder.display()
            )))
        }
        _ => Ok(()),
    }
}

impl PendingInvitation {
    /// Unpacks `invitation`, which was read from the file `path`, into a new draft folder in `parent`.
    pub(crate) fn new(
        parent: &Path,
        path: &Path,
        invitation: &Invitation,
        given: &ServeOptions,
    ) -> Outcome<Self> {
        let wrong = |why: String| Failure::config(format!("invitation {}: {why}", path.display()));
        let settings = stored::files(path, invitation, given).map_err(wrong)?;
        let draft = Self::write(parent, invitation, &settings);
        let draft = draft.while_doing(format_args!("write to {}", parent.display()))?;
        peer::PeerSecurity::load(draft.0.path(), None).map_err(|_| {
            wrong("a certificate or key is missing or damaged; copy the file again".to_owned())
        })?;
        Ok(draft)
    }

    fn write(parent: &Path, invitation: &Invitation, settings: &SettingsFiles) -> io::Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix(DRAFT_PREFIX)
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        let files = invitation.files.iter().map(|(name, it)| (&**name, it));
        for (name, text) in files.chain(settings.iter().map(|(name, it)| (*name, it))) {
            files::durable::create(&folder.path().join(name), text.as_bytes(), 0o600)?;
        }
        Ok(Self(folder))
    }

    pub(crate) fn plan(&self, given: &ServeOptions) -> Outcome<NodePlan> {
        let options = given.clone().over_folder(self.0.path())?;
        let plan = plan(options, KeyVariables::in_environment())?;
        let cluster = &plan.cluster;
        let advertised = cluster.advertise.as_deref();
        let advertised = advertised.and_then(|host| PeerAddress::new(host, 1));
        let is_reached = cluster.is_edge || !is_loopback(&cluster.bind);
        match advertised.filter(|it| !it.is_loopback() && !is_reached) {
            None => Ok(plan),
            Some(advertised) => Err(Failure::config(format!(
                "--peer-address {} is closed to other machines, which expect this node at {}; leave it out",
                cluster.bind,
                advertised.host()
            ))),
        }
    }

    async fn check(&self, given: &ServeOptions, running: Option<PreviousProcess<'_>>) -> Outcome {
        let checked = preflight::check(&mut self.plan(given)?, running).await;
        checked
            .map(drop)
            .map_err(|it| of_invited_node(&it).unwrap_or_else(|| failure(it)))
    }

    /// Moves the draft into place as the accepted invitation. Deletes the previously accepted invitation, and drafts
    /// that interrupted attempts have left behind.
    fn accept(self, data: &Path) -> Outcome {
        let draft = self.0.path();
        let folder = data.join(FOLDER);
        let accept = || {
            // The atomic exchange fails if the folder does not exist yet, or if the file system does not support it.
            if renameat_with(CWD, draft, CWD, &folder, RenameFlags::EXCHANGE).is_err() {
                if folder.exists() {
                    fs::remove_dir_all(&folder)?;
                }
                fs::rename(draft, &folder)?;
            }
            fs::File::open(data)?.sync_all()?;
            let entries = data.read_dir()?.flatten();
            let mut drafts =
                entries.filter(|it| it.file_name().to_string_lossy().starts_with(DRAFT_PREFIX));
            drafts.try_for_each(|it| fs::remove_dir_all(it.path()))
        };
        accept().while_doing(format_args!("write {}", folder.display()))
    }
}

fn is_loopback(address: &ListenAddress) -> bool {
    match address {
        ListenAddress::Ip(address) => address.ip().is_loopback(),
        ListenAddress::Name(name, _) => name == "localhost",
    }
}
