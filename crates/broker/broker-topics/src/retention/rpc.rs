//! The messages of retention: the ages of replicated records.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::Outage;
use broker_nodes::watchdog::rpc::TIME_TIMEOUT;
use broker_remote::codec::RpcFormat;
use broker_remote::{
    EdgeRefusal, EdgeRights, Reply, RpcCall, RpcClient, RpcError, RpcHandler, RpcRequest,
};
use model::{NodeId, Offset, PartitionId};

use super::Retention;

#[derive(Debug)]
pub enum Request {
    /// Returns the ages of the records in the receiver's replicas of these logs.
    Ages { logs: Vec<PartitionId> },
}

#[derive(Debug)]
pub enum Response {
    /// For each log, pairs of an offset and the minimum age of all records before it.
    Ages(Vec<Vec<(Offset, Duration)>>),
}

wire::coded! { RpcFormat:
    enum Request { 31 => Ages { logs } }
    enum Response { 31 => Ages(ages) }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }
}

impl RpcHandler for Retention {
    type Request = Request;

    fn check_edge(&self, _: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        let Request::Ages { .. } = request;
        Ok(())
    }

    fn handle<'a>(self: &'a Arc<Self>, _: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        Box::pin(async move {
            let Request::Ages { logs } = request;
            Ok(Response::Ages(self.ages_for_peer(&logs)))
        })
    }
}

pub(super) async fn ages(
    remote: &RpcClient,
    node: NodeId,
    logs: Vec<PartitionId>,
) -> Result<Vec<Vec<(Offset, Duration)>>, Outage> {
    let response = remote.request(node, 0, Request::Ages { logs }, TIME_TIMEOUT);
    let Response::Ages(ages) = response.await.map_err(RpcError::into_cause)?;
    Ok(ages)
}
