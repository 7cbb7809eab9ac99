//! The reasons why a node cannot start, or must stop.

use std::path::PathBuf;
use std::{fmt, io};

use broker::OpenError;
use catalog::Refusal;
use control::ControlError;
use model::{ClusterId, NodeId, Site};
use peer::{Rejection, SecurityError};
use seglog::StoreError;
use thiserror::Error;

use crate::listen::ListenError;
use crate::{ListenAddress, PeerAddress};

pub(crate) type Result<T = (), E = StartError> = std::result::Result<T, E>;

/// The reason why a node cannot start. A running node can also stop with this error, for example after it was removed
/// from the cluster.
#[derive(Debug, Error)]
pub enum StartError {
    /// `option` is the setting that names the address, such as `http`.
    #[error("{}", cause.describe(option, address))]
    Listen {
        option: &'static str,
        address: ListenAddress,
        cause: ListenError,
    },
    /// `entry` describes the address, and its place in the peers file.
    #[error("{entry}: {}", cause.reason(address))]
    ListenAtEntry {
        entry: String,
        address: ListenAddress,
        cause: ListenError,
    },
    /// `other` describes an address, and the setting that it comes from.
    #[error("{one} and {other} use the same port; {advice}")]
    SamePort {
        one: String,
        other: String,
        advice: String,
    },
    #[error(
        "{0} can be reached from other machines, and connections between nodes would not be protected; run \
         `hark init` once and give its file to each node with --join, or give this one a --cluster-dir, or use 127.0.0.1"
    )]
    UnprotectedPeerPort(String),
    #[error("advertise '{0}': not a host name or IP address")]
    InvalidAdvertisedHost(String),
    #[error(transparent)]
    PeerPort(#[from] peer::StartError),

    #[error("cluster-dir: {0}")]
    ClusterDirectory(#[from] SecurityError),
    #[error(
        "the certificate is that of node {certified}, which is not in site {site}; leave out --site, or name another --cluster-dir"
    )]
    CertificateOutsideSite { certified: NodeId, site: Site },
    #[error(
        "the certificate in {} is that of node {certified}, not that of node {id}; start the node with \
         --cluster-dir and the directory of its own certificate (`hark init --dir DIR --ids {}` makes one, where DIR \
         has the ca.key of the cluster)",
        directory.display(),
        id.argument()
    )]
    CertificateOfOtherNode {
        directory: PathBuf,
        certified: NodeId,
        id: NodeId,
    },
    /// The cluster has assigned an id to this node's name in the peers file, but the loaded certificate is for a
    /// different id.
    #[error(
        "'{name}' has id {id} in this cluster, and --cluster-dir has no certificate for it; start the node with \
         --cluster-dir DIR/node-{id} (`hark init --dir DIR --ids {}` makes it, where DIR has the ca.key of the cluster)",
        id.argument()
    )]
    NeedsCertificate { name: String, id: NodeId },
    #[error(
        "this data directory belongs to node {id}, which is '{owner}' in the peers file; start it with --id {owner}, or \
         give '{name}' its own directory with --data"
    )]
    DirectoryOfOtherName {
        id: NodeId,
        owner: String,
        name: String,
    },

    #[error("{0}; choose another with --data DIR")]
    DataDirectory(StoreError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(
        "{} holds records of the engine '{found}': start with --store {found}, or choose another --data directory",
        data.display()
    )]
    OtherEngine { data: PathBuf, found: String },
    #[error("{} names an unknown storage engine; start the release that wrote it, or choose another --data directory", .0.display())]
    UnknownEngine(PathBuf),
    /// `hark.db` cannot be opened, or does not match `control.db`.
    #[error(transparent)]
    BrokerDatabase(OpenError),
    #[error(transparent)]
    Broker(OpenError),
    #[error("{0}")]
    Control(String),

    /// Registration failed for a reason other than a refusal by the catalog.
    #[error(transparent)]
    Registration(ControlError),
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The handshake with a member showed that this process cannot take part in the cluster.
    #[error("{}", .0.reason)]
    Rejected(Rejection),
    #[error("this node was away while its cluster was restored, and {}", rejoin_advice(*.0))]
    LostHistory(ClusterId),
    #[error(
        "the hubs were restored to a time before this edge node joined; start it again, and it joins as a new node and uploads its messages"
    )]
    Forgotten,
    #[error(
        "{} was deleted or replaced while the node ran, so it cannot keep messages; to start afresh, stop a node before you delete its data directory",
        .0.display()
    )]
    DataRemoved(PathBuf),
    #[error(transparent)]
    Unencrypted(#[from] catalog::EncryptionRefusal),
    /// A member permanently denied the join request, with this message.
    #[error("{0}")]
    JoinDenied(String),
    #[error(
        "this data directory belongs to cluster {0}, and the peers belong to another one; \
         name the peers of its own cluster with --peers, or choose an empty directory with --data"
    )]
    PeersOfOtherCluster(ClusterId),
    #[error("{0} and {1} belong to different clusters; name the peers of one of them only")]
    PeersOfSeveralClusters(PeerAddress, PeerAddress),
    #[error(
        "this data directory belongs to an edge node: start it with --edge. To make the machine a hub, drain and \
         remove the node, and start one with an empty directory"
    )]
    DirectoryOfEdgeNode,
    #[error("the node is not registered; start it again")]
    NotRegistered,

    /// A system call failed or a task panicked. `action` is a verb phrase, such as `open hark.db`.
    #[error("cannot {action}: {source}")]
    System { action: String, source: io::Error },
}

pub(crate) fn rejoin_advice(cluster: ClusterId) -> String {
    format!(
        "knows changes that the cluster has lost; stop it, run `hark node recover --rejoin {cluster} --yes` with its \
         --data, and start it again. It keeps its messages"
    )
}

impl StartError {
    pub(crate) fn during<E: Into<io::Error>>(action: impl fmt::Display) -> impl FnOnce(E) -> Self {
        move |source| Self::System {
            action: action.to_string(),
            source: source.into(),
        }
    }

    pub(crate) fn control(error: impl fmt::Display) -> Self {
        Self::Control(error.to_string())
    }
}

impl From<ControlError> for StartError {
    fn from(error: ControlError) -> Self {
        match error {
            ControlError::Refused(refusal) => Self::Refused(refusal),
            error => Self::Registration(error),
        }
    }
}
