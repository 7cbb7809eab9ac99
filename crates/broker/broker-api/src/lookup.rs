//! The result of a lookup, and the reasons why a read may be outdated.

use model::{Delivered, NodeId, TopicId};
use thiserror::Error;

use crate::PartitionOutage;
use crate::error::{FetchError, Outage};

/// The newest record of a topic, or of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lookup {
    pub topic: TopicId,
    pub record: Option<Delivered>,
    /// The partitions that may have a newer record. If there are none, the lookup has seen every record that was
    /// acknowledged before it began.
    pub unavailable: Vec<PartitionOutage>,
}

/// The reason why a read may lack acknowledged records of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Staleness {
    #[error("this node cannot confirm which node leads it now: {0}")]
    Unconfirmed(Outage),
    #[error("its newest messages have not reached all in-sync replicas yet")]
    Uncommitted,
    #[error("an open transaction holds back its newest messages")]
    OpenTransaction,
    #[error("this node is isolated, and may lack messages that other nodes have accepted")]
    Isolated,
    #[error("node {0} does not answer, and may have accepted messages that this node lacks")]
    SilentOrigin(NodeId),
    #[error("node {0} has messages that have not reached this node yet")]
    NotReceived(NodeId),
    #[error("node {0} has messages that this node cannot store, because its disk is full")]
    DiskFull(NodeId),
    #[error("messages from before the topic's change of mode have not reached this node yet")]
    PredecessorNotReceived,
    #[error(
        "node {0} was away at the topic's change of mode, and may still have messages from then"
    )]
    LateMessages(NodeId),
}

impl Lookup {
    /// Fails with a transient error if the record may be outdated.
    pub fn unless_outdated(self) -> Result<Self, FetchError> {
        let Some(first) = self.unavailable.first() else {
            return Ok(self);
        };
        let text = format!(
            "the newest message may be outdated; partition {}: {}",
            first.partition, first.reason
        );
        Err(FetchError::Unavailable(Outage::Reported {
            text: text.into(),
            advises_retry: false,
        }))
    }
}
