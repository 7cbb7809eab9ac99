//! Maps a node's errors to exit codes and messages.

use std::path::Path;

use broker::OpenError;
use catalog::Refusal;
use control::ControlError;
use files::durable::has_room;
use model::ClusterLineage;
use node::StartError;
use node::listen::ListenError;
use peer::RejectionCode;
use seglog::StoreError;
use terminal::exit::{Exit, Failure};
use terminal::text::quoted;

use crate::invitation::has_accepted_personal;
use crate::plan::with_passphrase_advice;

/// The size of the probe that tells whether a failed start lacked space.
const SPACE_MIN_BYTES: u64 = 1 << 20;

/// Converts a node's error to an exit code and a message. The shipped systemd unit restarts the node after every
/// failure except [`Exit::Config`].
pub(crate) fn failure(error: StartError) -> Failure {
    use StartError::*;
    let exit = match &error {
        Listen { cause, .. } | ListenAtEntry { cause, .. } => match cause {
            ListenError::InUse => Exit::Refused,
            ListenError::PrivilegedPort => Exit::Config,
            ListenError::Resolve(_) | ListenError::NotLocal | ListenError::Bind(_) => Exit::Busy,
        },
        DataDirectory(error) | Store(error) => store_exit(error),
        BrokerDatabase(error) | Broker(error) => match error {
            OpenError::Store(error) => return Failure::new(store_exit(error), error.to_string()),
            OpenError::Foreign(_) => Exit::Refused,
            OpenError::Defaults(_) => Exit::Config,
            _ => Exit::Failed,
        },
        InvalidAdvertisedHost(_)
        | PeerPort(_)
        | SamePort { .. }
        | UnprotectedPeerPort(_)
        | ClusterDirectory(_)
        | CertificateOutsideSite { .. }
        | OtherEngine { .. } => Exit::Config,
        CertificateOfOtherNode { .. }
        | NeedsCertificate { .. }
        | DirectoryOfEdgeNode
        | DirectoryOfOtherName { .. }
        | Registration(ControlError::Abandoned(_))
        | Refused(_)
        | Rejected(_)
        | LostHistory(_)
        | Unencrypted(_)
        | JoinDenied(_)
        | PeersOfOtherCluster(_)
        | PeersOfSeveralClusters(..) => Exit::Refused,
        UnknownEngine(_)
        | DataRemoved(_)
        | Forgotten
        | Control(_)
        | Registration(_)
        | NotRegistered
        | System { .. } => Exit::Failed,
    };
    Failure::new(exit, message(&error))
}

/// Formats an error, and adds the next step to errors of the store. The store cannot do that itself, because it does
/// not know the command's options.
fn message(error: &StartError) -> String {
    match error {
        StartError::Store(StoreError::Key(why)) if why.contains("are encrypted with") => {
            with_passphrase_advice(why)
        }
        StartError::Store(StoreError::Full) => format!("{error}; free some space, and start again"),
        _ => error.to_string(),
    }
}

/// Rewords an error about the node's id for a node that was started with an invitation. Returns `None` for other
/// errors.
///
/// The id of such a node comes from its invitation, so the usual advice about `--id` and `--cluster-dir` would not
/// help.
pub(crate) fn of_invited_node(error: &StartError) -> Option<Failure> {
    let another = "get another invitation with `hark node invite`";
    let message = match error {
        StartError::Refused(Refusal::IdTaken(id, address)) => {
            format!("this invitation is for node {id}, which already runs at {address}; {another}")
        }
        StartError::Refused(Refusal::OtherDisk { id, .. }) => format!(
            "this invitation is for node {id}, which has joined with another data directory; {another}. Only if that \
             directory is lost, run `hark node replace {}` instead",
            id.argument()
        ),
        StartError::Refused(Refusal::Removed(id)) => format!(
            "this invitation is for node {id}, which was removed from the cluster; {another}, and use an empty directory \
             for --data"
        ),
        StartError::CertificateOfOtherNode { certified, id, .. } => {
            format!("this invitation is for node {certified}, not for node {id}; leave out --id")
        }
        _ => return None,
    };
    Some(Failure::refused(message))
}

const fn store_exit(error: &StoreError) -> Exit {
    match error {
        StoreError::Locked(_) => Exit::Refused,
        StoreError::Key(_) => Exit::Config,
        StoreError::Full => Exit::Busy,
        _ => Exit::Failed,
    }
}

/// Like [`failure`], but with advice that depends on the data directory. It names a full disk, and suggests `hark export`
/// if the error might lead the operator to empty a directory that holds records.
pub(crate) fn in_directory(error: StartError, data: &Path, key_file: Option<&Path>) -> Failure {
    if may_lack_space(&error, data) {
        let message = format!(
            "{error}\nThere is too little space for {}; free some, and start again",
            shell_path(data)
        );
        return Failure::new(failure(error).exit, message);
    }

    let is_at_risk = invites_wipe(&error) && data.join("hark.db").is_file();
    let invited = of_invited_node(&error).filter(|_| has_accepted_personal(data));
    let mut failure = invited.unwrap_or_else(|| failure(error));
    if is_at_risk {
        let keys = key_file.map(|file| format!(" --encryption-key-file {}", shell_path(file)));
        let command = format!(
            "hark export --data {}{}",
            shell_path(data),
            keys.unwrap_or_default()
        );
        failure.message = format!(
            "{failure}\nThe messages in this data directory may be nowhere else. Before you empty it, `{command}` prints them"
        );
    }
    failure
}

fn may_lack_space(error: &StartError, data: &Path) -> bool {
    use StartError::*;
    match error {
        DataDirectory(StoreError::Full)
        | Store(StoreError::Full)
        | Broker(OpenError::Store(StoreError::Full)) => true,
        // SQLite reports some of its failures to grow a file as I/O errors.
        BrokerDatabase(OpenError::Control { .. })
        | Broker(OpenError::Control { .. })
        | Control(_)
        | Registration(ControlError::Store(_) | ControlError::Engine(_))
        | System { .. } => !has_room(&data.join("start.probe"), SPACE_MIN_BYTES),
        _ => false,
    }
}

/// Returns true if the error says that the data directory is stale, duplicated or unwanted.
fn invites_wipe(error: &StartError) -> bool {
    use {Refusal::*, StartError::*};
    match error {
        Refused(OtherCluster { theirs, ours }) => {
            matches!(
                ours.lineage(*theirs),
                ClusterLineage::Same | ClusterLineage::Unrelated
            )
        }
        Refused(OldCopy(_) | AlreadyRunning(..) | Removed(_) | DiskForgotten(_))
        | Registration(ControlError::Abandoned(_))
        | BrokerDatabase(OpenError::Foreign(_))
        | PeersOfOtherCluster(_) => true,
        Rejected(rejection) => rejection.code != RejectionCode::Recovered,
        _ => false,
    }
}

fn shell_path(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    quoted(&path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_start_names_its_cause_and_then_a_shell_quoted_export_command() {
        let parent = tempfile::tempdir().unwrap();
        let data = parent.path().join("it's mine");
        std::fs::create_dir(&data).unwrap();
        let copy = || StartError::Refused(Refusal::OldCopy(model::NodeId(1)));
        assert_eq!(
            in_directory(copy(), &data, None),
            failure(copy()),
            "nothing is there"
        );
        std::fs::write(data.join("hark.db"), "").unwrap();
        let advised = in_directory(copy(), &data, Some(Path::new("/keys"))).message;
        let parent = parent.path().display();
        let command =
            format!("`hark export --data '{parent}/it'\\''s mine' --encryption-key-file /keys`");
        let advice = advised.strip_prefix(&failure(copy()).message);
        assert!(advice.is_some_and(|it| it.contains(&command)), "{advised}");
        let other = || StartError::Store(StoreError::Locked("data".to_owned()));
        assert_eq!(in_directory(other(), &data, None), failure(other()));
    }
}
