//! Confirms leadership before reporting that an offset is beyond the end of the log.
//!
//! A deposed leader that has not yet learned of the new leader lacks the newer records, so a valid offset looks out of
//! range. The node therefore checks the leader epoch with the cluster first.

use std::sync::Arc;

use broker_api::error::{FetchError, Outage};
use catalog::Catalog;
use futures_util::future::BoxFuture;
use model::{PartitionId, TopicName};

use super::ReadService;

impl ReadService {
    /// Turns an out-of-range error into a retriable one if the leader epoch cannot be confirmed. `before` is the
    /// catalog at the start of the request.
    pub fn confirm_range<'a>(
        &'a self,
        before: &'a Arc<Catalog>,
        topic: &'a TopicName,
        error: FetchError,
    ) -> BoxFuture<'a, FetchError> {
        Box::pin(async move {
            let FetchError::OutOfRange {
                partition: index,
                wanted,
                end,
                ..
            } = error
            else {
                return error;
            };

            let leadership = before.topic(topic).and_then(|topic| {
                let state = topic.partition(index)?;
                let id = PartitionId {
                    topic: topic.id,
                    index,
                };
                Some((id, state.leader_epoch, state.replicas.len()))
            });

            match leadership {
                Some((id, epoch, 2..))
                    if wanted > end && !self.node.is_epoch_now(id, epoch).await =>
                {
                    FetchError::LeaderUnavailable(Outage::EpochUnconfirmed)
                }
                _ => error,
            }
        })
    }
}
