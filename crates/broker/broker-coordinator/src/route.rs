//! Sends requests to their coordinator, which may move at any time.

use std::time::Duration;

use broker_partitions::node::{Node, until_catalog_change};
use broker_remote::{PartitionEpoch, RpcClient, RpcError, RpcRequest};
use futures_util::future::BoxFuture;
use model::NodeId;
use tokio::time::Instant;

/// The longest wait for a catalog change before a retry. A coordinator can also become ready without such a change.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The address of a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoordinatorLocation {
    pub node: NodeId,
    pub partition: PartitionEpoch,
    /// The revision of the catalog that names this leader.
    pub revision: u64,
}

/// The period in which a request is repeated because its coordinator is unavailable.
#[derive(Debug, Clone, Copy)]
pub struct FailoverDeadline {
    until: Instant,
}

impl CoordinatorLocation {
    /// Sends a request to a coordinator on another node. If the coordinator has moved, refreshes the catalog for the
    /// next attempt.
    pub async fn request<R: RpcRequest>(
        self,
        remote: &RpcClient,
        request: R,
        limit: Duration,
    ) -> Result<R::Response, RpcError> {
        let response = remote
            .request(self.node, self.revision, request, limit)
            .await;
        if matches!(response, Err(RpcError::Moved(_))) {
            remote.refresh().await;
        }
        response
    }
}

impl FailoverDeadline {
    pub fn lasting(limit: Duration) -> Self {
        Self {
            until: Instant::now() + limit,
        }
    }

    /// Waits until another attempt may succeed. Returns false at once if the failover period is over or the node is
    /// stopping.
    pub fn wait(self, node: &Node) -> BoxFuture<'_, bool> {
        self.wait_after(Instant::now(), node)
    }

    /// Like [`Self::wait`], for a long poll. The poll is retried if `started`, the start of its last attempt, lies
    /// within the failover period, even if that period has ended since.
    pub fn wait_after(self, started: Instant, node: &Node) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let may_repeat = started < self.until && !node.is_closed();
            if may_repeat {
                until_catalog_change(&*node.cluster, RETRY_INTERVAL).await;
            }
            may_repeat
        })
    }
}
