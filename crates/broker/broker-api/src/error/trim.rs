//! The errors of deleting records from the start of a topic's partitions.

use thiserror::Error;

use super::FetchError;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TrimError {
    #[error("the cleanup policy of this topic does not include 'delete'")]
    Compacted,
    #[error("every node keeps its own copy of a gossip topic; shorten its retention instead")]
    Gossip,
    #[error(transparent)]
    Fetch(#[from] FetchError),
}
codes!(TrimError, Self::Fetch(inner) => inner {
    Self::Compacted | Self::Gossip => InvalidRequest;
});
