//! The messages of backups between nodes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use archive::LogCut;
use broker_api::error::{BackupError, FetchError, PermissionError, TopicError};
use broker_partitions::node::budget::ResponseMemory;
use broker_remote::codec::RpcFormat;
use broker_remote::{
    EdgeRefusal, EdgeRights, Reply, RpcCall, RpcError, RpcHandler, RpcRequest, unexpected_response,
};
use bytes::Bytes;
use model::{NodeId, Offset, PartitionId, PartitionIndex, ProducerId, TopicId};

use crate::Backups;

/// Added to the usual timeout, because a call may wait for a commit, a repair, or a coordinator that is loading.
const WAIT_MAX: Duration = Duration::from_secs(20);

type OpenTransactions = Vec<(ProducerId, Offset)>;

#[derive(Debug)]
pub enum Request {
    /// An encoded [`archive::Request`] for the receiver's replica or coordinator.
    Forward(Bytes),
    /// Returns the bounds of partitions that the receiver leads, once their acknowledged records are committed.
    Bounds {
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
    },
    /// Asks whether the receiver's data directory is known to be current, and not a rolled-back copy.
    IsCurrent,
    /// Like `Bounds`, but the bounds extend past open transactions, and the response lists those transactions.
    Cuts(Vec<PartitionId>),
}

#[derive(Debug)]
pub enum Response {
    /// An encoded [`archive::Response`].
    Forwarded(Bytes),
    Bounds(Vec<(Offset, Offset)>),
    IsCurrent(bool),
    Failed(BackupError),
    /// The start, the end and the open transactions of each log.
    Cuts(Vec<((Offset, Offset), OpenTransactions)>),
}

wire::coded! { RpcFormat:
    enum Request { 151 => Forward(call), 152 => Bounds { topic, partitions }, 153 => IsCurrent, 194 => Cuts(logs) }
    enum Response { 151 => Forwarded(answer), 152 => Bounds(bounds), 153 => IsCurrent(is_current), 154 => Failed(error), 194 => Cuts(cuts) }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }
}

impl RpcHandler for Backups {
    type Request = Request;

    fn check_edge(&self, _: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        match request {
            Request::IsCurrent => Ok(()),
            Request::Forward(_) | Request::Bounds { .. } | Request::Cuts(_) => {
                Err(EdgeRefusal::HubOnly)
            }
        }
    }

    fn denial(_: &Request, why: PermissionError) -> Option<Response> {
        Some(Response::Failed(TopicError::Denied(why).into()))
    }

    fn handle<'a>(self: &'a Arc<Self>, call: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        let memory = call.memory;
        Box::pin(async move {
            let response = match request {
                Request::Forward(call) => match archive::decode(&call) {
                    Ok(call) => self
                        .serve(call, memory)
                        .await
                        .map(|it| Response::Forwarded(archive::encode(&it).into())),
                    Err(error) => Err(BackupError::Invalid(error.to_string())),
                },
                Request::Bounds { topic, partitions } => {
                    let bounds = self.led_bounds(topic, &partitions).await;
                    let pair = |it: Range<Offset>| (it.start, it.end);
                    bounds.map(|all| Response::Bounds(all.into_iter().map(pair).collect()))
                }
                Request::Cuts(logs) => {
                    let cuts = self.led_cuts(&logs).await;
                    let parts = |it: LogCut| ((it.start, it.end), it.open);
                    cuts.map(|all| Response::Cuts(all.into_iter().map(parts).collect()))
                }
                Request::IsCurrent => Ok(Response::IsCurrent(self.is_current())),
            };
            Ok(response.unwrap_or_else(Response::Failed))
        })
    }
}

impl Backups {
    /// Sends a call to a node, which may be this one, to be [served](Self::serve) there.
    pub(crate) async fn at_node(
        &self,
        node: NodeId,
        call: archive::Request,
    ) -> Result<archive::Response, BackupError> {
        if node == self.node.id() {
            return Box::pin(self.serve(call, &mut ResponseMemory::default())).await;
        }
        let request = Request::Forward(archive::encode(&call).into());
        drop(call);
        match self.request(node, request, WAIT_MAX).await? {
            Response::Forwarded(answer) => {
                archive::decode(&answer).map_err(|_| failed(unexpected_response(node)))
            }
            _ => Err(failed(unexpected_response(node))),
        }
    }

    pub(crate) async fn bounds_at(
        &self,
        node: NodeId,
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
    ) -> Result<Vec<Range<Offset>>, BackupError> {
        if node == self.node.id() {
            return self.led_bounds(topic, &partitions).await;
        }
        let count = partitions.len();
        let request = Request::Bounds { topic, partitions };
        match self.request(node, request, WAIT_MAX).await? {
            Response::Bounds(bounds) if bounds.len() == count => {
                Ok(bounds.into_iter().map(|(start, end)| start..end).collect())
            }
            _ => Err(failed(unexpected_response(node))),
        }
    }

    pub(crate) async fn cuts_at(
        &self,
        node: NodeId,
        logs: Vec<PartitionId>,
    ) -> Result<Vec<LogCut>, BackupError> {
        if node == self.node.id() {
            return self.led_cuts(&logs).await;
        }
        let cut = |(log, ((start, end), open))| LogCut {
            log,
            start,
            end,
            open,
        };
        let request = Request::Cuts(logs.clone());
        match self.request(node, request, WAIT_MAX).await? {
            Response::Cuts(cuts) if cuts.len() == logs.len() => {
                Ok(logs.into_iter().zip(cuts).map(cut).collect())
            }
            _ => Err(failed(unexpected_response(node))),
        }
    }

    /// Asks a node whether its data directory is known to be current. Returns `None` if the node does not answer.
    pub(crate) async fn is_current_at(&self, node: NodeId) -> Option<bool> {
        match self.request(node, Request::IsCurrent, Duration::ZERO).await {
            Ok(Response::IsCurrent(is_current)) => Some(is_current),
            _ => None,
        }
    }

    async fn request(
        &self,
        node: NodeId,
        request: Request,
        wait: Duration,
    ) -> Result<Response, BackupError> {
        let revision = self.node.catalog().revision();
        let timeout = self.remote.request_timeout(node) + wait;
        let response = self.remote.request(node, revision, request, timeout);
        match response.await.map_err(failed)? {
            Response::Failed(error) => Err(error),
            response => Ok(response),
        }
    }
}

pub(crate) fn failed(error: RpcError) -> BackupError {
    FetchError::from(error).into()
}
