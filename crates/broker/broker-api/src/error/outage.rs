//! The causes of temporary failures, shared by the errors of all operations.

use catalog::Refusal;
use model::limits::PROVISIONAL_TOPICS_MAX;
use model::{ErrorCode, NodeId, PartitionIndex, TopicName};
use thiserror::Error;
use wire::codec::DecodeError;

use super::{FetchError, PublishError, TopicError};
use crate::environment::{CallError, ClusterError, ProposeError};

const NO_MAJORITY: &str = "no majority of the cluster answers this node now";

/// The reason why a leader, a coordinator or the cluster could not complete a request. A retry may succeed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Outage {
    // The state of this node.
    #[error("the node is stopping")]
    Stopping,
    #[error("this node has not applied the change yet")]
    CatalogBehind,
    #[error("the cluster has made the change, but this node has not applied it yet")]
    ChangeNotApplied,
    #[error("this node has not opened the topic yet")]
    TopicNotOpen,
    #[error(
        "topic '{0}' is being restored; if `hark restore` was interrupted, run it again, or delete the topic"
    )]
    Restoring(Box<TopicName>),
    #[error("the topic has changed its mode, and this node has not applied the change yet")]
    SuccessorUnknown,
    #[error("this node has just started and does not know its subscriptions yet")]
    SubscriptionsNotLoaded,
    #[error("the disk does not answer")]
    DiskTimeout,
    #[error(
        "the JWT's 'kid' names no known key of its issuer, and this node cannot fetch the issuer's keys"
    )]
    IssuerUnreachable,
    #[error("too many logins are waiting for this node to check their passwords")]
    LoginBacklog,

    // The Raft group that replicates the catalog.
    #[error("{NO_MAJORITY}")]
    NoMajority,
    #[error(
        "{NO_MAJORITY}, and a node creates at most {PROVISIONAL_TOPICS_MAX} topics without one"
    )]
    TooManyProvisionalTopics,
    #[error("the cluster did not answer in time")]
    ClusterTimeout,
    /// The opaque reason given by the [`Cluster`](crate::environment::Cluster) implementation.
    #[error("the cluster does not answer: {0}")]
    Cluster(Box<str>),
    /// A failed linearizable read of the catalog, with the opaque reason.
    #[error("{0}")]
    CatalogRead(Box<str>),
    /// A failed catalog read that was needed to authorize a change, with the opaque reason.
    #[error("nothing was changed, because the cluster cannot confirm the client's right: {0}")]
    RightUnconfirmed(Box<str>),
    /// A refusal by the catalog for which the operation has no specific error variant.
    #[error("{0}")]
    Refused(Box<Refusal>),
    #[error("the cluster returned an unexpected result")]
    UnexpectedOutcome,
    #[error("no producer id was given out: {0}")]
    NoProducerId(Box<Self>),
    #[error(
        "all nodes must support this feature, and node {0} last started with an older release; start it with this release, or remove it"
    )]
    OlderRelease(NodeId),

    // Partition leadership and replication.
    /// The node lost leadership, or is transferring it. Nothing was written, so the next leader can be tried.
    #[error("it no longer leads the partition")]
    Deposed,
    /// The leader could not confirm its epoch, so it cannot reject a request based on its own log.
    #[error("it cannot confirm that it is still the leader")]
    EpochUnconfirmed,
    #[error("no node leads it at the moment")]
    NoLeader,
    #[error("partition {partition} of '{topic}' is led by {}", describe_leader(*.leader))]
    LedElsewhere {
        topic: Box<TopicName>,
        partition: PartitionIndex,
        leader: Option<NodeId>,
    },
    #[error("another node leads the partition since it was written here")]
    LeaderChanged,
    #[error("the leader could not write it to its disk, but another copy may have it")]
    WriteFailedOnLeader,
    #[error("the leader was replaced before it answered")]
    OldLeaderSilent,
    #[error("its leader has not answered in time")]
    LeaderTimeout,
    /// The batch expired in the forwarding queue, and was never sent.
    #[error("it has not answered earlier batches")]
    QueueTimeout,
    #[error(
        "only {in_sync} {} in sync, and {needed} are needed; start the nodes that are down, or lower the topic's min_isr (--min-isr)",
        if *.in_sync == 1 { "copy is" } else { "copies are" }
    )]
    BelowMinIsr { in_sync: usize, needed: usize },
    #[error(
        "node {0} has an in-sync copy and is down, and removing it from the in-sync set needs a majority of the voters"
    )]
    IsrCannotShrink(NodeId),
    #[error(
        "node {0} is down, and is the only voter in this cluster of two. To survive the failure of either node, add a \
         third one, or put the topic in gossip mode while both run"
    )]
    PairWithoutVoter(NodeId),
    #[error("too few of the other copies answer")]
    FollowersSilent,
    #[error("the records are deleted on this node, but not yet on every in-sync copy")]
    DeletionNotReplicated,

    // Gossip topics.
    /// The node has just been drained. Nothing was written, so another node can be tried.
    #[error("this node is drained and takes nothing for gossiped topics")]
    Drained,
    #[error("this node is drained, and no other one takes the message: {0}")]
    NoOtherOrigin(Box<Self>),
    #[error("no other node can be reached")]
    Isolated,
    #[error("it is on {disks} of {wanted} disks; the other nodes get it later")]
    NotSpread { disks: u16, wanted: usize },

    // Group coordinators.
    #[error("it is stopping, or another node coordinates the group by now")]
    CoordinatorStopped,
    #[error("another node coordinates the group by now")]
    CoordinatorMoved,
    #[error("this node has not loaded its groups yet, which may need copies on other nodes")]
    CoordinatorLoading,
    #[error("the coordinator is loading its transactions, or has moved to another node")]
    TransactionsLoading,
    #[error("this node has not learned yet which node is the coordinator")]
    CoordinatorUnknown,
    /// A fallback coordinator has stopped serving the group, because the regular coordinator is reachable again.
    #[error("the group's own coordinator can be reached again")]
    CoordinatorRestored,
    #[error(
        "node {0} coordinates the group and is down, and no node that is up has a copy of what it knows"
    )]
    CoordinatorDown(NodeId),
    #[error("{NO_MAJORITY}, and node {0}, which is down, is needed for the group")]
    GroupReplicaDown(NodeId),
    #[error("it sent an unexpected response")]
    UnexpectedGroupResponse,
    #[error("{}", ::groups::Error::NotPersisted)]
    CommitNotStored,

    // Scheduled messages.
    #[error("this node has not loaded its scheduled messages yet")]
    ScheduleLoading,
    #[error("the write failed, or another node has taken over the scheduled messages")]
    ScheduleWrite,
    #[error("this node has reached too few other nodes since it started to check its clock")]
    ClocksUnknown,

    // Calls to other nodes.
    #[error("node {0} is down")]
    Down(NodeId),
    #[error("node {0}: {1}")]
    Call(NodeId, Box<CallError>),
    #[error("node {0}: {1}")]
    Rejected(NodeId, Box<Self>),
    #[error("node {node} says that {} leads", describe_leader(*.leader))]
    NotLeader {
        node: NodeId,
        leader: Option<NodeId>,
    },
    #[error("node {node} is behind, at catalog revision {revision}")]
    Behind { node: NodeId, revision: u64 },
    #[error("node {0} does not answer, and another node has taken over")]
    FailedOver(NodeId),
    #[error("node {0} does not answer")]
    Silent(NodeId),
    #[error("node {0} has not answered yet")]
    Pending(NodeId),
    #[error("the deadline passed before the request was sent")]
    DeadlinePassed,
    #[error("node {0} sent an invalid answer: {1}")]
    InvalidResponse(NodeId, Box<DecodeError>),
    #[error("node {0} sent an unexpected response")]
    UnexpectedResponse(NodeId),
    /// A reason that another node sent as text. The codec sets `advises_retry` if the text already says to retry.
    #[error("{text}")]
    Reported { text: Box<str>, advises_retry: bool },

    // Failures of a step that the operation depends on.
    #[error("{0}")]
    Topic(Box<TopicError>),
    #[error("{0}")]
    Publish(Box<PublishError>),
    #[error("{0}")]
    Fetch(Box<FetchError>),
}

impl Outage {
    /// Returns the message, and appends "try again" unless the message already advises a retry.
    pub(super) fn with_advice(&self) -> String {
        if self.advises_retry() {
            self.to_string()
        } else {
            format!("{self}; try again")
        }
    }

    fn advises_retry(&self) -> bool {
        let code = match self {
            Self::Reported { advises_retry, .. } => return *advises_retry,
            Self::NoProducerId(cause) | Self::NoOtherOrigin(cause) | Self::Rejected(_, cause) => {
                return cause.advises_retry();
            }
            Self::Topic(error) => error.code(),
            Self::Publish(error) => error.code(),
            Self::Fetch(error) => error.code(),
            _ => return false,
        };
        matches!(
            code,
            ErrorCode::ClusterUnavailable
                | ErrorCode::LeaderUnavailable
                | ErrorCode::NotRegistered
                | ErrorCode::DiskFull
        )
    }
}

impl From<ClusterError> for Outage {
    fn from(ClusterError::Unavailable(why): ClusterError) -> Self {
        Self::Cluster(why.into())
    }
}

impl From<ProposeError> for Outage {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(refusal) => Self::Refused(Box::new(refusal)),
            ProposeError::Unavailable(why) => Self::Cluster(why.into()),
        }
    }
}

impl From<TopicError> for Outage {
    fn from(error: TopicError) -> Self {
        Self::Topic(Box::new(error))
    }
}

/// Unwraps an error that is itself an outage, so that its message is not prefixed twice.
impl From<FetchError> for Outage {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::LeaderUnavailable(cause) | FetchError::Unavailable(cause) => cause,
            other => Self::Fetch(Box::new(other)),
        }
    }
}

fn describe_leader(leader: Option<NodeId>) -> String {
    leader.map_or_else(|| "no node".to_owned(), |node| format!("node {node}"))
}
