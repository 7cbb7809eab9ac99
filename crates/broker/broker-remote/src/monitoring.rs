//! Queries other nodes for reports that are requested every second or two, and so must not wait for a slow node.

use std::time::Duration;

use broker_api::NodeStats;
use broker_api::environment::CallError;
use broker_api::error::Outage;
use model::{Mode, NodeId, TopicId};
use tokio::time::timeout;

use super::message::monitoring::FollowerEnd;
use super::message::origin::LogExtent;
use super::message::{RequestKind, Response};
use super::version::VERSION_OF_MONITORING;
use super::{Remote, RpcError, unexpected};

/// A node that takes longer is reported as not responding.
pub const REPORT_TIMEOUT: Duration = Duration::from_millis(450);

/// One node's replicas of a topic, and the followers of those that it leads.
pub type NodeReplicas = (Vec<LogExtent>, Vec<FollowerEnd>);

impl Remote {
    pub async fn stats(&self, node: NodeId) -> Result<NodeStats, Outage> {
        match self
            .request_report(node, RequestKind::Stats, REPORT_TIMEOUT)
            .await
        {
            Ok(Response::Stats(stats)) if stats.id == node => Ok(*stats),
            other => Err(unexpected(node, other)),
        }
    }

    /// Returns a node's replicas of a topic, or `None` if it does not respond within `limit`.
    pub async fn replicas(
        &self,
        node: NodeId,
        (topic, mode): (TopicId, Mode),
        limit: Duration,
    ) -> Option<NodeReplicas> {
        if mode == Mode::Gossip {
            // Earlier releases support this request too.
            let logs = timeout(limit, self.logs(node, topic)).await.ok()??;
            return Some((logs, Vec::new()));
        }
        match self
            .request_report(node, RequestKind::Replicas { topic }, limit)
            .await
        {
            Ok(Response::Replicas(logs, followers)) => Some((logs, followers)),
            _ => None,
        }
    }

    /// Fails if a node runs a release without reports and surveys, which would log a warning for each request.
    pub fn check_monitoring(&self, node: NodeId) -> Result<(), RpcError> {
        let version = VERSION_OF_MONITORING;
        if self.cluster.is_down(node) || self.has_announced(node, version) {
            return Ok(());
        }
        Err(RpcError::Unavailable(Outage::UnknownVersion {
            node,
            version,
        }))
    }

    async fn request_report(
        &self,
        node: NodeId,
        request: RequestKind,
        limit: Duration,
    ) -> Result<Response, RpcError> {
        self.check_monitoring(node)?;
        // The call's own timeout starts again when it is rerouted.
        let response = timeout(limit, self.request(node, 0, request, limit)).await;
        response.unwrap_or_else(|_| {
            Err(RpcError::Unknown(Outage::Call(
                node,
                Box::new(CallError::TimedOut),
            )))
        })
    }
}
