//! Redirects reads to a topic's successor, or to the node that the client prefers.

use std::future::pending;
use std::sync::Arc;

use broker_api::error::{FetchError, TopicRef};
use broker_api::{PollRequest, PollResponse, ReadPositions, ReadRequest, ReadStart};
use broker_partitions::topic::Topic;
use model::{NodeId, TopicId};
use tokio::time::Instant;

use super::{ActiveRead, ReadService, RecordDecoder};
use crate::rpc;

impl ReadService {
    /// Points a request at the start of a finished topic's successor.
    pub(super) async fn enter_successor(
        &self,
        request: &mut ReadRequest,
        finished: &Topic,
        next: TopicId,
    ) -> Result<Arc<Topic>, FetchError> {
        self.topics.refresh_if_unknown(next).await?;
        // The successor's local replicas may still be opening, and would be reported as unavailable.
        let _ = self.topics.until_applied().await;
        let gone = || FetchError::UnknownTopic(TopicRef::from(&finished.name));
        let next = self.topics.by_id(next).ok_or_else(gone)?;
        if finished.places_keys() && next.places_keys() {
            request.positions.rewind();
        } else {
            // Partition numbers do not carry over to or from a gossip topic.
            request.positions = ReadStart::Earliest.into();
        }
        Ok(self.with_subscription(next, request.mode).await)
    }

    /// Returns true if a read failed because its topic was deleted, and a publish would recreate it.
    pub(super) fn may_be_recreated(&self, topic: &Topic, error: &FetchError) -> bool {
        matches!(error, FetchError::UnknownTopic(_))
            && topic.is_deleted()
            && self.topics.would_create(&topic.name)
    }

    /// Forwards a group member's read to `node`, which serves it from its replicas. Returns false if this node must
    /// still run the read.
    pub async fn read_at(
        &self,
        node: NodeId,
        read: &mut ActiveRead<RecordDecoder>,
    ) -> Result<bool, FetchError> {
        let ActiveRead { scan, .. } = read;
        if node == self.node.id() {
            scan.reads_followers = true;
            return Ok(false);
        }
        // Do not forward the read of a gossip topic. This node has its own replica, and if a retried batch is in
        // several origin logs, a forwarded poll could skip the one copy that groups must deliver.
        if !scan.topic.needs_leaders() || scan.positions.is_empty() {
            return Ok(false);
        }

        let poll = PollRequest {
            topic: scan.topic.name.clone(),
            partitions: Some(scan.positions.iter().map(|(index, _)| *index).collect()),
            start: ReadStart::Cursor(scan.cursor(None)),
            max_records: scan.output.max_records,
            wait: read.deadline.saturating_duration_since(Instant::now()),
        };
        // Ignore a response from the topic's successor: the group must finish this topic first.
        let polled = rpc::poll(&self.remote, node, poll).await.transpose()?;
        let Some(polled) = polled.filter(|polled| polled.cursor.topic() == scan.topic.id) else {
            return Ok(false);
        };

        for (index, next) in &mut scan.positions {
            *next = polled.cursor.position(*index).unwrap_or(*next);
        }
        let found = &mut scan.output.found;
        found.bytes = polled.records.iter().map(|it| it.record.size()).sum();
        found.records = polled.records;
        found.gaps = polled.gaps;
        Ok(true)
    }

    /// Forwards a poll to a node that reads its own replicas. Returns `None` if this node must run the read instead.
    pub(super) async fn forward(
        &self,
        node: NodeId,
        request: &mut ReadRequest,
        until: Instant,
    ) -> Result<Option<PollResponse>, FetchError> {
        let ReadPositions::Start { start, partitions } = &mut request.positions else {
            return Ok(None);
        };
        let Some(topic) = self.expect(&request.topic, start, until, pending()).await? else {
            return Ok(None);
        };

        let catalog_before = self.node.catalog();
        let poll = PollRequest {
            topic: request.topic.clone(),
            partitions: partitions.clone(),
            start: start.clone(),
            max_records: request.max_records,
            wait: until.saturating_duration_since(Instant::now()),
        };

        match rpc::poll(&self.remote, node, poll).await {
            None => Ok(None),
            Some(Ok(polled)) => Ok(Some(self.with_unavailable_on(
                node,
                partitions.take(),
                polled,
            ))),
            Some(Err(error)) if self.may_be_recreated(&topic, &error) => {
                *start = ReadStart::Earliest;
                Ok(None)
            }
            Some(Err(error)) => Err(self
                .confirm_range(&catalog_before, &request.topic, error)
                .await),
        }
    }
}
