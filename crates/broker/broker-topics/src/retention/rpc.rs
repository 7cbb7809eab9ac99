//! The RPC messages for retention: the ages of replicated records, and the message ids of deleted records.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::Outage;
use broker_nodes::watchdog::rpc::TIME_TIMEOUT;
use broker_partitions::metadata::MessageIdEntry;
use broker_remote::codec::RpcFormat;
use broker_remote::{
    CALL_TIMEOUT, EdgeRefusal, EdgeRights, Reply, RpcCall, RpcClient, RpcHandler, RpcRequest,
    unexpected,
};
use model::{NodeId, Offset, PartitionId};

use super::Retention;

#[derive(Debug)]
pub enum Request {
    /// Returns the ages of the records in the receiver's replicas of these logs.
    Ages { logs: Vec<PartitionId> },
    /// Returns the first page of the message ids that the receiver remembers in `from..to`. The caller's replica starts
    /// at `to`, so it cannot rebuild these ids from its own log.
    Ids {
        log: PartitionId,
        from: Offset,
        to: Offset,
    },
}

#[derive(Debug)]
pub enum Response {
    /// For each log, pairs of an offset and the minimum age of all records before it.
    Ages(Vec<Vec<(Offset, Duration)>>),
    /// In the order of their offsets. Empty only if the range has none.
    Ids(Vec<MessageIdEntry>),
}

wire::coded! { RpcFormat:
    enum Request {
        31 => Ages { logs },
        164 => Ids { log, from, to },
    }
    enum Response {
        31 => Ages(ages),
        164 => Ids(ids),
    }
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
        match request {
            Request::Ages { .. } => Ok(()),
            Request::Ids { .. } => Err(EdgeRefusal::HubOnly),
        }
    }

    fn handle<'a>(self: &'a Arc<Self>, _: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        Box::pin(async move {
            Ok(match request {
                Request::Ages { logs } => Response::Ages(self.ages_for_peer(&logs)),
                Request::Ids { log, from, to } => {
                    let replica = self.topics.replica(log);
                    let ids = replica
                        .into_iter()
                        .flat_map(|it| it.page_of_ids(&(from..to)));
                    Response::Ids(ids.collect())
                }
            })
        })
    }
}

pub(super) async fn ages(
    remote: &RpcClient,
    node: NodeId,
    logs: Vec<PartitionId>,
) -> Result<Vec<Vec<(Offset, Duration)>>, Outage> {
    let response = remote.request(node, 0, Request::Ages { logs }, TIME_TIMEOUT);
    match response.await {
        Ok(Response::Ages(ages)) => Ok(ages),
        other => Err(unexpected(node, other)),
    }
}

pub(crate) async fn ids(
    remote: &RpcClient,
    node: NodeId,
    log: PartitionId,
    offsets: Range<Offset>,
) -> Result<Vec<MessageIdEntry>, Outage> {
    let request = Request::Ids {
        log,
        from: offsets.start,
        to: offsets.end,
    };
    match remote.request(node, 0, request, CALL_TIMEOUT).await {
        Ok(Response::Ids(ids)) => Ok(ids),
        other => Err(unexpected(node, other)),
    }
}
