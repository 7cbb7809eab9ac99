//! Reads that continue elsewhere: in the topic that has the name now, or on the node that the client prefers.

use std::future::pending;
use std::sync::Arc;

use model::{NodeId, TopicId};
use tokio::time::Instant;

use super::Reading;
use crate::api::{Poll, Polled, Positions, ReadRequest, Start};
use crate::error::FetchError;
use crate::topic::Topic;

impl Reading {
    /// Points a request at the start of the topic that follows a finished one.
    pub(super) async fn move_on(
        &self,
        request: &mut ReadRequest,
        finished: &Topic,
        next: TopicId,
    ) -> Result<Arc<Topic>, FetchError> {
        self.topics.look_for(next).await?;
        let gone = || FetchError::UnknownTopic(finished.name.to_string());
        let next = self.topics.by_id(next).ok_or_else(gone)?;
        match finished.places_keys() && next.places_keys() {
            true => request.positions.rewind(),
            // Partition numbers mean something else there.
            false => request.positions = Start::Earliest.into(),
        }
        Ok(self.with_subscription(next).await)
    }

    /// Whether a read failed because its topic was deleted, and a publish would create it again.
    pub(super) fn may_return(&self, topic: &Topic, error: &FetchError) -> bool {
        matches!(error, FetchError::UnknownTopic(_))
            && topic.is_deleted()
            && self.topics.would_create(&topic.name)
    }

    /// Lets another node read from its copies. `None` if this node must read instead.
    pub(super) async fn forward(
        &self,
        node: NodeId,
        request: &mut ReadRequest,
        until: Instant,
    ) -> Result<Option<Polled>, FetchError> {
        let Positions::Start { start, partitions } = &mut request.positions else {
            return Ok(None);
        };
        let Some(topic) = self.expect(&request.topic, start, until, pending()).await? else {
            return Ok(None);
        };
        let known = self.node.catalog();
        let poll = Poll {
            topic: request.topic.clone(),
            partitions: partitions.clone(),
            start: start.clone(),
            max_records: request.max_records,
            wait: until.saturating_duration_since(Instant::now()),
        };
        match self.remote.poll(node, poll).await {
            None => Ok(None),
            Some(Ok(polled)) => Ok(Some(self.with_away_from(node, partitions.take(), polled))),
            Some(Err(error)) if self.may_return(&topic, &error) => {
                *start = Start::Earliest;
                Ok(None)
            }
            Some(Err(error)) => Err(self.confirm_range(&known, &request.topic, error).await),
        }
    }
}
