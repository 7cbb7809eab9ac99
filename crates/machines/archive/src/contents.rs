//! The types that describe the cluster state that a backup contains.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use catalog::{AclEntry, Issuer, ReplicationSettings, TopicSettings, User};
use model::{
    Mode, NodeId, Offset, PartitionId, PartitionIndex, Record, Timestamp, TopicId, TopicName,
};
use queue::SavedQueue;

/// A topic's configuration, and the offset ranges of its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedTopic {
    pub name: TopicName,
    pub settings: TopicSettings,
    pub replication: ReplicationSettings,
    pub is_compacted: bool,
    pub is_signed: bool,
    pub properties: Vec<(String, String)>,
    /// The topic's history, oldest first and ending with the current topic. Never empty.
    pub links: Vec<SavedChainLink>,
}

/// One period of a topic's history. A change of mode, a repartitioning or a restore creates a successor, which has its
/// own id and logs. The topic and its predecessors are the links of a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedChainLink {
    pub id: TopicId,
    pub mode: Mode,
    /// The link's creation time. If the link is a successor, its first offsets may be derived from this time.
    pub created: Timestamp,
    /// The partition count at creation, if partitions were later added without creating a successor.
    pub initial_partitions: Option<u32>,
    /// The partitions or origin logs, by index. Never empty.
    pub logs: Vec<SavedLog>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedLog {
    pub start: Offset,
    pub end: Offset,
    /// The nodes from which to read the log, in order of preference. An origin log of a gossip topic always has them.
    /// In leader mode the list is empty, unless the leader did not respond.
    pub holders: Vec<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedGroup {
    pub name: String,
    pub state: GroupState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupState {
    Commits(Vec<SavedCommit>),
    Queue(Box<SavedQueue>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedCommit {
    pub partition: PartitionId,
    pub offset: Offset,
    /// The commit's metadata: either text that a Kafka client supplied, or a durable subscription.
    pub metadata: String,
}

impl SavedCommit {
    pub fn is_subscription(&self) -> bool {
        self.partition.topic == wire::DURABLE_SUBSCRIPTIONS
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelayedMessage {
    pub id: String,
    pub deliver_at: Timestamp,
    pub partition: Option<PartitionIndex>,
    pub record: Record,
}

/// A persistent MQTT session with its client id, as `mqtt::StoredSession::encode` writes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedSession(pub Bytes);

/// The users, with the hashes of their passwords and tokens, the rules, the issuers, the quotas, and the confinements.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedAccess {
    pub users: Vec<User>,
    pub rules: Vec<AclEntry>,
    pub issuers: Vec<Issuer>,
    /// The quotas, each with the name of its user.
    pub quotas: Vec<(String, quota::Quotas)>,
    pub confinements: Vec<SavedConfinement>,
}

/// The limits of one edge node: patterns for the only topics and users that it may access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedConfinement {
    pub node: NodeId,
    pub topics: Vec<String>,
    pub users: Vec<String>,
}

impl SavedTopic {
    /// Returns the id of the first link. That id stays the same when the topic changes its mode or partition count.
    pub fn id(&self) -> Option<TopicId> {
        Some(self.links.first()?.id)
    }

    pub fn logs(&self) -> impl Iterator<Item = (PartitionId, &SavedLog)> {
        self.links.iter().flat_map(|link| {
            let id = |index| PartitionId {
                topic: link.id,
                index: PartitionIndex(index),
            };
            (0..).map(id).zip(&link.logs)
        })
    }
}
