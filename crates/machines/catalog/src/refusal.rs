//! The errors of catalog commands.

use alloc::string::String;

use model::{ClusterId, NodeId, Site, StorageId};
use thiserror::Error;

/// The reason why a command was refused. A refused command changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    #[error("the cluster was founded already, or not yet")]
    Founding,
    /// The node belongs to another cluster, or to this cluster before or after a recovery.
    #[error("{}", crate::recovery::other_cluster(*theirs, *ours))]
    OtherCluster { theirs: ClusterId, ours: ClusterId },
    /// A live node with another data directory has this id.
    #[error(
        "node id {0} is taken by a node that is alive at {1}; choose another --id, or leave it out to get the lowest free one. With the certificate of node {0}, choose another --cluster-dir instead"
    )]
    IdTaken(NodeId, String),
    /// The id is registered with another data directory.
    #[error(
        "node id {id} belongs to the data directory {registered}, and this one is {given}; start it with its own directory (--data), or, if that is lost, run `hark node replace {}` first",
        .id.argument()
    )]
    OtherDisk {
        id: NodeId,
        registered: StorageId,
        given: StorageId,
    },
    #[error(
        "this data directory belongs to node {registered}; start it with --id {}, or without --id",
        .registered.argument()
    )]
    OtherId { registered: NodeId },
    /// The data directory is a copy or a restored backup, and the original has booted since.
    #[error(
        "the data directory of node {0} is an old copy: the node has run elsewhere since; a further machine needs an empty directory and an id of its own. Otherwise use the newer directory, or run `hark node replace {arg}`, empty this one and start it with --id {arg}",
        arg = .0.argument()
    )]
    OldCopy(NodeId),
    /// A live node uses the same data directory.
    #[error(
        "node {0} is running already, at {1}; two processes must not share a data directory or copies of it"
    )]
    AlreadyRunning(NodeId, String),
    #[error(
        "node id {0} was removed from the cluster permanently; choose another --id and an empty directory for --data, and another --cluster-dir if its certificate names the id"
    )]
    Removed(NodeId),
    #[error(
        "this data directory of node {0} was given up with `hark node replace {arg}`; start the node with an empty one (--data) and --id {arg}",
        arg = .0.argument()
    )]
    DiskForgotten(NodeId),
    #[error("node {0} is running; stop it first")]
    Running(NodeId),
    #[error("node {0} is the last one of its cluster and cannot be removed")]
    LastNode(NodeId),
    #[error("all ids of site {0} are taken; choose another --site")]
    SiteFull(Site),
    #[error("there is no node {0}; list them with `hark node list`")]
    UnknownNode(NodeId),
    #[error("the state was changed concurrently; check it and repeat the request")]
    Stale,
    /// The node is the only in-sync replica of partitions of users' topics.
    #[error(
        "node {id} has the only copy of {partitions} of the partitions; their records would be lost. Delete those topics, or accept the loss with --lose-partitions"
    )]
    HoldsPartitions { id: NodeId, partitions: usize },
    /// The node is the only in-sync replica of some consumer groups' committed offsets.
    #[error(
        "only node {0} has the commits of some consumer groups, which would start again without it. Accept that with --lose-partitions"
    )]
    HoldsGroups(NodeId),
    #[error("this is the last user, and without users every client may do everything")]
    LastUser,
    /// The users or rules that authorized a [`crate::Command::Guarded`] have changed. The proposer must authorize its
    /// client again.
    #[error("the users or rules that authorized the change have changed since")]
    AccessChanged,
    #[error("topic '{0}' exists already")]
    TopicExists(String),
    #[error("the topic does not exist")]
    UnknownTopic,
    #[error("a topic has 1 to {max} partitions, not {0}", max = model::limits::PARTITIONS_PER_TOPIC_MAX)]
    Partitions(u32),
    #[error("replication factor {0} is not possible: each copy needs its own available node")]
    Replication(u16),
    /// The cluster's protocol version does not support the mode, or switching to it.
    #[error("mode 'gossip' needs a newer release on all nodes; use 'leader'")]
    Mode,
    #[error(
        "no node can take new partitions: all are draining or down; `hark node list` shows which"
    )]
    NoPlace,
    #[error("the leader must be one of the ISR, and the ISR a part of the replicas")]
    InvalidPartition,
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Limit(ExceededLimit),
}

/// A limit that a command would exceed, with the message for the user.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ExceededLimit {
    /// The limit on existing topics, or on topics ever created.
    #[error("{0}")]
    Topics(String),
    #[error("{0}")]
    Other(String),
}

impl Refusal {
    pub const fn is_topic_limit(&self) -> bool {
        matches!(self, Self::Limit(ExceededLimit::Topics(_)))
    }
}
