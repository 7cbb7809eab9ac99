//! Refusals for what a log lacks, which only its present leader may give.
//!
//! A leader that was replaced and has not heard of it lacks what the next one took. To a client that has
//! moved on, its log looks too short: the next offset is out of range.
//! So before somebody is told so, the cluster is asked who leads.

use std::sync::Arc;

use catalog::Catalog;
use model::{PartitionId, TopicName};

use super::Reading;
use crate::error::{FetchError, Outage};

impl Reading {
    /// What a reader is told whose position is behind the end. `before` is what this node knew when it was
    /// asked.
    pub(crate) async fn confirm_range(
        &self,
        before: &Arc<Catalog>,
        topic: &TopicName,
        error: FetchError,
    ) -> FetchError {
        let FetchError::OutOfRange {
            partition: index,
            wanted,
            end,
            ..
        } = error
        else {
            return error;
        };
        let known = before.topic(topic).and_then(|topic| {
            let state = topic.partition(index)?;
            let id = PartitionId {
                topic: topic.id,
                index,
            };
            Some((id, state.leader_epoch, state.replicas.len()))
        });
        match known {
            Some((id, epoch, 2..)) if wanted > end && !self.node.is_epoch_now(id, epoch).await => {
                FetchError::LeaderUnavailable(Outage::EpochUnconfirmed)
            }
            _ => error,
        }
    }
}
