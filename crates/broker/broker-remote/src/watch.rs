//! Asks a leader which of many topics have new records.

use std::time::Duration;

use broker_api::error::Outage;
use model::limits::PEER_FETCH_WAIT_MAX;
use model::{NodeId, TopicId};
use wire::cursor::Cursor;

use super::message::{RequestKind, Response};
use super::version::VERSION_OF_QUEUES;
use super::{Remote, RpcError, unexpected_response};

impl Remote {
    /// Waits up to `wait` for records after any of `cursors`, and returns the topics that have some. For a node of an
    /// earlier release it returns all topics, so that the caller polls them.
    pub async fn watch(
        &self,
        leader: NodeId,
        cursors: Vec<Cursor>,
        wait: Duration,
    ) -> Result<Vec<TopicId>, Outage> {
        if self.cluster.is_down(leader) {
            return Err(Outage::Down(leader));
        }
        if !self.has_announced(leader, VERSION_OF_QUEUES) {
            return Ok(cursors.iter().map(Cursor::topic).collect());
        }
        let (revision, wait) = (
            self.cluster.catalog().revision(),
            wait.min(PEER_FETCH_WAIT_MAX),
        );
        let (request, timeout) = (
            RequestKind::Watch { cursors, wait },
            self.request_timeout(leader),
        );
        let answer = self
            .request(leader, revision, request, wait + timeout)
            .await;
        match answer.map_err(RpcError::into_cause)? {
            Response::Ready(topics) => Ok(topics),
            _ => Err(unexpected_response(leader).into_cause()),
        }
    }
}
