//! Details that the errors of several operations share.
//!
//! Nodes send these causes to each other as text, so each type has a variant that holds the text reported by another
//! node.

use model::limits::{
    BATCH_BYTES_MAX, COMMIT_METADATA_BYTES_MAX, GROUP_BYTES_MAX, GROUP_COMMITS_MAX,
    GROUP_MEMBER_BYTES_MAX, GROUP_MEMBERS_MAX, GROUP_TOPICS_PER_MEMBER_MAX, GROUPS_MAX,
    MESSAGE_BYTES_LIMIT_MIN, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN, TOKENS_PER_USER_MAX,
    TOPICS_AWAITED_MAX,
};
use model::{Offset, PartitionId, TopicId, TopicName};
use thiserror::Error;

/// The topic that an error refers to: by name, unless the request carried only an id.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TopicRef {
    #[error("{0}")]
    Name(TopicName),
    #[error("{0}")]
    Id(TopicId),
    #[error("{0}")]
    Partition(Box<PartitionId>),
    /// Text from another node that is not a valid topic name.
    #[error("{0}")]
    Reported(Box<str>),
}

impl From<&TopicName> for TopicRef {
    fn from(name: &TopicName) -> Self {
        Self::Name(name.clone())
    }
}

impl From<&str> for TopicRef {
    fn from(text: &str) -> Self {
        text.parse()
            .map_or_else(|_| Self::Reported(text.into()), Self::Name)
    }
}

/// A topic setting or request option that is out of range, or conflicts with another one.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidSetting {
    #[error("retention must be at least one millisecond")]
    Retention,
    #[error("segment_bytes must lie between {SEGMENT_BYTES_MIN} and {SEGMENT_BYTES_MAX}")]
    SegmentBytes,
    #[error("max_message_bytes must lie between {MESSAGE_BYTES_LIMIT_MIN} and {BATCH_BYTES_MAX}")]
    MaxMessageBytes,
    #[error("min_isr must lie between 1 and {max}")]
    MinIsr { max: usize },
    #[error(
        "'min_isr' is {min_isr}, but the topic would have only {replicas} {}: every publish would fail",
        if *.replicas == 1 { "copy" } else { "copies" }
    )]
    MinIsrAboveReplicas { min_isr: u16, replicas: usize },
    #[error("a gossip topic has no 'min_isr': publishers choose the number of copies with 'acks'")]
    MinIsrWithGossip,
    #[error(
        "a gossip topic has one log for each publishing node: leave out the number of partitions"
    )]
    PartitionsWithGossip,
    #[error("{0}")]
    Growth(InvalidPartitionIncrease),
    #[error("only gossip topics can be signed")]
    SignedWithoutGossip,
    #[error("a topic cannot be both signed and compacted: a compacted batch has no signature")]
    SignedAndCompacted,
    #[error("a topic for retained MQTT messages is always compacted")]
    CompanionNotCompacted,
    #[error(
        "a topic for retained MQTT messages has the mode of its topic; change the mode of '{0}'"
    )]
    CompanionMode(Box<TopicName>),
    #[error(
        "the retained MQTT messages would go to '{0}', which is an ordinary topic; delete it, make it compacted, or choose another name"
    )]
    CompanionNameTaken(Box<TopicName>),
    #[error(
        "'acks=copies=N' works only with gossip topics: use 'acks=all' and the setting 'min_isr'"
    )]
    CopiesWithoutGossip,
    #[error("acks=copies={wanted}: only {nodes} nodes keep '{topic}'")]
    CopiesAboveNodes {
        topic: Box<TopicName>,
        wanted: u16,
        nodes: u16,
    },
    #[error("{0}")]
    UnknownNode(Box<super::NodeNameError>),
    /// A topic name that contains a credential.
    #[error("{0}")]
    Name(Box<login::ValidationError>),
    /// A refusal by the catalog or by another node, which is only available as text.
    #[error("{0}")]
    Reported(Box<str>),
}

/// A partition count that a topic cannot reach by adding partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum InvalidPartitionIncrease {
    #[error("the topic already has {present} partitions, and their number can only be increased")]
    NoIncrease { present: u32 },
    #[error("a gossip topic has one partition for each node that has joined the cluster: {logs}")]
    Gossip { logs: u32 },
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LimitExceeded {
    #[error("a user has at most {TOKENS_PER_USER_MAX} tokens; revoke some")]
    Tokens,
    #[error(
        "a node holds at most {TOPICS_AWAITED_MAX} subscriptions for topics that do not exist or for nodes that are down (the limit is fixed); create the topic or start the node first"
    )]
    AwaitedSubscriptions,
    #[error(
        "a node coordinates at most {GROUPS_MAX} groups; delete those that are no longer needed"
    )]
    Groups,
    #[error(
        "the node's memory for the commits and members of groups is full; delete groups that are no longer needed, shorten --commit-retention, or give the node more memory"
    )]
    GroupMemory,
    #[error(
        "a group has at most {GROUP_MEMBERS_MAX} members, and {GROUP_BYTES_MAX} bytes of subscriptions; use several groups"
    )]
    GroupMembers,
    #[error(
        "a member subscribes to at most {GROUP_TOPICS_PER_MEMBER_MAX} topics, with {GROUP_MEMBER_BYTES_MAX} bytes of names; use several members"
    )]
    MemberTopics,
    #[error(
        "one read follows at most {topics} topics with {partitions} partitions in all; use narrower patterns"
    )]
    Followed { topics: usize, partitions: usize },
    #[error("a group keeps commits of at most {GROUP_COMMITS_MAX} partitions; use several groups")]
    GroupCommits,
    #[error("the note of a commit has at most {COMMIT_METADATA_BYTES_MAX} bytes; shorten it")]
    CommitMetadata,
    #[error(
        "the group's Kafka members use their own assignor, as Kafka Streams and Kafka Connect do; use another group"
    )]
    AssignmentProtocols,
    /// A limit of the catalog, the store or another node, which is only available as text.
    #[error("{0}")]
    Reported(Box<str>),
}

impl LimitExceeded {
    /// Returns the error for a limit on topics that is not configurable.
    pub fn fixed(why: impl std::fmt::Display) -> Self {
        Self::Reported(format!("{why} (the limit is fixed)").into())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StoreFailure {
    #[error("the node is stopping")]
    Stopping,
    /// The store dropped an append without calling its completion callback.
    #[error("the store is gone")]
    Gone,
    #[error("no epoch can begin")]
    EpochStart,
    #[error("a batch at {given} met a partition that ends at {expected}")]
    Misplaced { given: Offset, expected: Offset },
    #[error("the store has no batch at offset {0}")]
    MissingBatch(Offset),
    /// Opaque text from the operating system, SQLite, the store or another node.
    #[error("{0}")]
    Reported(Box<str>),
}

impl StoreFailure {
    pub fn reported(error: impl std::fmt::Display) -> Self {
        Self::Reported(error.to_string().into())
    }
}

/// The reason why the cluster has not registered the node since its process started. The message continues "waiting for
/// …".
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RegistrationBlocker {
    #[error("this node, whose place another process has taken")]
    Replaced,
    /// The pending step, as text from [`Cluster::waits_for`](crate::environment::Cluster::waits_for) or from another
    /// node.
    #[error("{0}")]
    Reported(Box<str>),
}

impl RegistrationBlocker {
    pub(super) fn with_advice(&self) -> String {
        format!(
            "this node only reads until its cluster has registered it: it waits for {self}; try again"
        )
    }
}
