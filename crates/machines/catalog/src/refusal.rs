//! Why a command was not taken.

use alloc::string::String;

use model::{ClusterId, NodeId, Site, StorageId};
use thiserror::Error;

/// Why a command was not taken. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The cluster was founded before, or not yet.
    #[error("the cluster was founded already, or not yet")]
    Founding,
    /// A node of another cluster, or of this one before or after a recovery.
    #[error("{}", crate::recovery::other_cluster(*theirs, *ours))]
    OtherCluster {
        /// Its cluster.
        theirs: ClusterId,
        /// This one.
        ours: ClusterId,
    },
    /// The id is held by a live process on another disk.
    #[error(
        "node id {0} is taken by a node that is alive at {1}; choose another --id, or leave it out to get the lowest free one. With the certificate of node {0}, choose another --cluster-dir instead"
    )]
    IdTaken(NodeId, String),
    /// The id belongs to another disk.
    #[error(
        "node id {id} belongs to the data directory {registered}, and this one is {given}; start it with its own directory (--data), or, if that is lost, run `hark node replace {}` first",
        .id.argument()
    )]
    OtherDisk {
        /// The id.
        id: NodeId,
        /// The disk that is registered.
        registered: StorageId,
        /// The disk it came with.
        given: StorageId,
    },
    /// The data directory is registered under another id.
    #[error(
        "this data directory belongs to node {registered}; start it with --id {}, or without --id",
        .registered.argument()
    )]
    OtherId {
        /// The id of this disk.
        registered: NodeId,
    },
    /// The directory is a copy, or was restored from a backup: its original has been started since.
    #[error(
        "the data directory of node {0} is an old copy: the node has run elsewhere since; use the newer directory, or run `hark node replace {arg}`, empty this one and start it with --id {arg}",
        arg = .0.argument()
    )]
    OldCopy(NodeId),
    /// The same directory is in use by a live process.
    #[error(
        "node {0} is running already, at {1}; two processes must not share a data directory or copies of it"
    )]
    AlreadyRunning(NodeId, String),
    /// The id was removed.
    #[error(
        "node id {0} was removed from the cluster permanently; choose another --id and an empty directory for --data, and another --cluster-dir if its certificate names the id"
    )]
    Removed(NodeId),
    /// The data directory was given up: another one takes its place.
    #[error(
        "this data directory of node {0} was given up with `hark node replace {arg}`; start the node with an empty one (--data) and --id {arg}",
        arg = .0.argument()
    )]
    DiskForgotten(NodeId),
    /// The node is up.
    #[error("node {0} is running; stop it first")]
    Running(NodeId),
    /// Somebody must be left.
    #[error("node {0} is the last one of its cluster and cannot be removed")]
    LastNode(NodeId),
    /// No free id.
    #[error("all ids of site {0} are taken")]
    SiteFull(Site),
    /// No such node.
    #[error("there is no node {0}; list them with `hark node list`")]
    UnknownNode(NodeId),
    /// What was observed is not so any more.
    #[error("the state has changed meanwhile; look again")]
    Stale,
    /// The node holds partitions of topics that can be deleted.
    #[error(
        "{partitions} partitions have a copy only on node {id}; their records would be lost. Delete those topics, or accept the loss with --lose-partitions"
    )]
    HoldsPartitions {
        /// Which.
        id: NodeId,
        /// How many.
        partitions: usize,
    },
    /// The node holds nothing but how far consumer groups have read.
    #[error(
        "only node {0} has the commits of some consumer groups, which would start again without it. Accept that with --lose-partitions"
    )]
    HoldsGroups(NodeId),
    /// Without users the cluster is open to everybody.
    #[error("this is the last user, and without users every client may do everything")]
    LastUser,
    /// The guard of a command does not hold. The proposer must authorize its client again.
    #[error("the users or rules that authorized the change have changed since")]
    AccessChanged,
    /// One of that name, or of that identity, is there.
    #[error("topic '{0}' exists already")]
    TopicExists(String),
    /// No such topic.
    #[error("the topic does not exist")]
    UnknownTopic,
    /// Not a number of partitions that a topic can have.
    #[error("a topic has 1 to {max} partitions, not {0}", max = model::limits::PARTITIONS_PER_TOPIC_MAX)]
    Partitions(u32),
    /// More copies than can be kept.
    #[error("replication factor {0} is not possible: each copy needs its own available node")]
    Replication(u16),
    /// A promise that some nodes do not know yet.
    #[error("mode 'gossip' needs a newer release on all nodes; use 'leader'")]
    Mode,
    /// No node may hold new partitions.
    #[error("no node can take new partitions: all are draining or down")]
    NoPlace,
    /// The change does not fit the partition.
    #[error("the leader must be one of the ISR, and the ISR a part of the replicas")]
    InvalidPartition,
    /// A setting of a topic, a name or a rule that cannot be.
    #[error("{0}")]
    Invalid(String),
    /// A limit.
    #[error("{0}")]
    Limit(String),
}

impl Refusal {
    /// Whether the cluster has as many topics as it can. Commands have the same answer on all nodes, also on those of
    /// earlier releases, which say it in words only.
    #[must_use]
    pub fn is_of_too_many_topics(&self) -> bool {
        match self {
            Self::Limit(why) => {
                let limit = why.split_once(';').map_or(why.as_str(), |(limit, _)| limit);
                limit.ends_with(" topics") || limit.contains(" topics in its life")
            }
            _ => false,
        }
    }
}
