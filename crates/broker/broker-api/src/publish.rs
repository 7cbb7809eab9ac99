//! A publish, and its receipts.

use model::{
    LeaderEpoch, Mode, Offset, PartitionIndex, ProducerEpoch, ProducerId, Record, Timestamp,
    TopicName,
};
pub use wire::{Condition, KeyVersion, ValueDigest};

use crate::NodeSet;
use crate::error::PublishError;

#[derive(Debug, Clone)]
pub struct Publish {
    pub topic: TopicName,
    /// The partition for all records. With `None`, each record is partitioned by its key. A record without a key is
    /// partitioned by its [id](crate::ID_HEADER), and one without either by the sticky partitioner.
    pub partition: Option<PartitionIndex>,
    pub records: Vec<Record>,
}

impl Publish {
    pub fn new(topic: &TopicName, records: Vec<Record>) -> Self {
        Self {
            topic: topic.clone(),
            partition: None,
            records,
        }
    }

    #[must_use]
    pub const fn to(mut self, partition: PartitionIndex) -> Self {
        self.partition = Some(partition);
        self
    }
}

/// The durability that a publish waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// Returns once the records are accepted, before their outcome is known. There are no receipts.
    None,
    /// Waits for the leader's disk. A failover may lose the records.
    Leader,
    /// Waits for the disks of all in-sync replicas. In a gossip topic, waits for the live hubs that store the topic,
    /// except substitutes for lost replicas and hubs with unhealthy disks.
    All,
    /// The topic's default: the receiving node's disk in a gossip topic, otherwise `All`.
    #[default]
    Usual,
    /// Waits for this many disks. For gossip topics only.
    Copies(u16),
}

impl std::str::FromStr for Acks {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Ok(match name {
            "0" => Self::None,
            "1" | "local" => Self::Leader,
            "all" | "-1" => Self::All,
            _ => {
                let count = name.strip_prefix("copies=").and_then(|it| it.parse().ok());
                let count = count.filter(|count| *count > 0);
                Self::Copies(count.ok_or("acks is 'all', 'local', 'copies=N', 1 or 0")?)
            }
        })
    }
}

/// The acknowledgement of one record of a [`Publish`], or of one batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    pub mode: Mode,
    pub partition: PartitionIndex,
    /// For a batch, the offset of its first record.
    pub offset: Offset,
    /// The leader epoch in which the record was accepted.
    pub leader_epoch: LeaderEpoch,
    /// The number of disks that have the record.
    pub copies: u16,
    /// The nodes whose disks have the record. Empty in the stored receipts of some transactions.
    pub nodes: NodeSet,
    pub timestamp: Timestamp,
    /// True for a retry that was recognised by its message id or its producer's sequence number, and not stored again.
    pub duplicate: bool,
}

impl Receipt {
    /// Returns the version of the acknowledged record, given its digest.
    pub fn version(&self, digest: ValueDigest) -> KeyVersion {
        digest.stored_at(self.partition, self.offset, self.timestamp)
    }

    /// Records that these nodes have the record on disk too.
    pub fn add_nodes(&mut self, nodes: &NodeSet) {
        if !nodes.is_empty() {
            self.nodes = self.nodes.union(nodes);
            self.copies = self.nodes.copies();
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishOutcome {
    /// One entry per record, in request order. Empty with [`Acks::None`].
    pub receipts: Vec<Option<Receipt>>,
    /// The reason why some records have no receipt. It is [`PublishError::IdReused`] only if all of those records
    /// failed for that reason.
    pub refusal: Option<PublishError>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerGrant {
    /// Unique in the cluster, and never reused.
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}
