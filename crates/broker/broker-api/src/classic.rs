//! The types for *classic* group members, which join, sync and commit in separate requests, and fetch records directly
//! instead of through the coordinator.
//!
//! They address a topic and its predecessors as one topic. Most of their requests are those of the `groups` crate.

use std::sync::Arc;

use model::{LeaderEpoch, Offset, PartitionIndex, TopicName};
use sorted::SortedMap;
use thiserror::Error;

use crate::error::{AccessDenied, GroupError};

/// A value for each of some partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMap<T>(pub SortedMap<TopicName, SortedMap<PartitionIndex, T>>);

pub type PartitionSet = PartitionMap<()>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the next record to read.
    pub offset: Offset,
    /// Stored for the client, and not interpreted.
    pub leader_epoch: Option<LeaderEpoch>,
    pub metadata: Arc<str>,
}

/// The failure of a whole request.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ClassicGroupError {
    /// The request was not allowed, or did not reach a working coordinator.
    #[error(transparent)]
    Failed(#[from] GroupError),
    #[error(transparent)]
    Refused(#[from] groups::Error),
}

/// The failure of one partition in a request about committed offsets.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OffsetError {
    #[error("the client lacks the right on the topic")]
    Denied,
    #[error("the topic or partition does not exist")]
    UnknownPartition,
    #[error("a member of the group subscribes to the topic")]
    Subscribed,
    #[error("an open transaction may change the commit")]
    Unstable,
    #[error(transparent)]
    Refused(groups::Error),
}

impl From<AccessDenied> for ClassicGroupError {
    fn from(denied: AccessDenied) -> Self {
        Self::Failed(denied.into())
    }
}

impl<T> Default for PartitionMap<T> {
    fn default() -> Self {
        Self(SortedMap::new())
    }
}

impl<T> PartitionMap<T> {
    pub fn get(&self, topic: &TopicName, partition: PartitionIndex) -> Option<&T> {
        self.0.get(topic)?.get(&partition)
    }

    pub fn insert(&mut self, topic: &TopicName, partition: PartitionIndex, value: T) {
        match self.0.get_mut(topic) {
            Some(partitions) => drop(partitions.insert(partition, value)),
            None => drop(
                self.0
                    .insert(topic.clone(), SortedMap::from_iter([(partition, value)])),
            ),
        }
    }
}
