//! Queries other nodes for reports that are requested every second or two, and so must not wait for a slow node.

use std::time::Duration;

use broker_api::environment::CallError;
use broker_api::error::Outage;
use model::NodeId;
use tokio::time::timeout;

use super::{RpcClient, RpcError, RpcRequest};

const REPORT_TIMEOUT: Duration = Duration::from_millis(450);

impl RpcClient {
    /// Returns the time after which a node is reported as not responding.
    pub fn report_timeout(&self) -> Duration {
        REPORT_TIMEOUT + self.cluster.failure_grace()
    }

    /// Sends a request that fails after `limit`, even if its connection is slow or it is resent.
    pub async fn request_report<R: RpcRequest>(
        &self,
        node: NodeId,
        request: R,
        limit: Duration,
    ) -> Result<R::Response, RpcError> {
        // Apply an outer timeout, because the call's own timeout restarts when the call is rerouted.
        let response = timeout(limit, self.request(node, 0, request, limit)).await;
        let timed_out = |_| RpcError::Unknown(Outage::Call(node, Box::new(CallError::TimedOut)));
        response.map_err(timed_out)?
    }
}
