//! The messages of administration: statistics, histories, connections, the progress of replicas, and the deletion of
//! records.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, PermissionError};
use broker_api::{ClientConnection, Lag, MetricSample, MetricScope, NodeStats, PartitionExtent};
use broker_read::rpc::DESCRIBE_TIMEOUT;
use broker_remote::codec::RpcFormat;
use broker_remote::{
    Destination, EdgeRefusal, EdgeRights, PartitionEpoch, Rejection, Reply, RpcCall, RpcClient,
    RpcError, RpcHandler, RpcRequest,
};
use broker_topics::log_extent::LogExtent;
use model::{Mode, NodeId, Offset, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName};
use tasks::join_all;
use tokio::time::timeout;

use super::Admin;

#[derive(Debug, Clone)]
pub(crate) enum Request {
    DeleteRecords {
        topic: TopicId,
        partition: PartitionEpoch,
        before: Offset,
    },
    Lags {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
    },
    Stats,
    /// Lists the receiver's replicas of a leader-mode topic, and the followers of those that it leads.
    Replicas {
        topic: TopicId,
    },
    History(MetricScope),
    TopicSamples(Timestamp),
    Connections,
    /// Deletes the local records that a topic had when it was last emptied.
    TrimEmptied {
        topic: TopicId,
    },
}

#[derive(Debug)]
pub(crate) enum Response {
    /// The partition's bounds after the deletion.
    Deleted(PartitionExtent),
    FetchFailed(FetchError),
    Lags(Vec<(PartitionIndex, Vec<Lag>)>),
    Stats(Box<NodeStats>),
    Replicas(Vec<LogExtent>, Vec<FollowerEnd>),
    History(Vec<MetricSample>),
    TopicSamples(Vec<(TopicName, MetricSample)>),
    Connections(Vec<ClientConnection>),
    Trimmed,
}

/// A follower's end offset, as last reported to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FollowerEnd {
    pub(crate) partition: PartitionIndex,
    pub(crate) node: NodeId,
    pub(crate) end: Offset,
    /// The time since the report.
    pub(crate) age: Duration,
}

/// One node's replicas of a topic, and the followers of those that it leads.
pub(crate) type NodeReplicas = (Vec<LogExtent>, Vec<FollowerEnd>);

wire::coded! { RpcFormat:
    enum Request {
        6 => DeleteRecords { topic, partition, before },
        12 => Lags { topic, partitions },
        82 => Stats,
        83 => Replicas { topic },
        170 => TrimEmptied { topic },
        171 => History(subject),
        172 => TopicSamples(time),
        173 => Connections,
    }
    enum Response {
        8 => Deleted(left),
        9 => FetchFailed(error),
        17 => Lags(lags),
        82 => Stats(stats),
        83 => Replicas(logs, followers),
        170 => Trimmed,
        171 => History(samples),
        172 => TopicSamples(samples),
        173 => Connections(connections),
    }
    struct FollowerEnd { partition, node, end, age }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }

    fn destination(&self) -> Destination {
        match self {
            Self::DeleteRecords {
                topic, partition, ..
            } => Destination::Leader(*topic, vec![*partition]),
            Self::Lags { topic, partitions } => Destination::Leader(*topic, partitions.clone()),
            _ => Destination::Node,
        }
    }
}

impl RpcHandler for Admin {
    type Request = Request;

    fn check_edge(&self, _: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        match request {
            Request::Lags { .. }
            | Request::Stats
            | Request::Replicas { .. }
            | Request::History(_)
            | Request::TopicSamples(_)
            | Request::Connections => Ok(()),
            Request::DeleteRecords { .. } | Request::TrimEmptied { .. } => {
                Err(EdgeRefusal::HubOnly)
            }
        }
    }

    fn denial(request: &Request, why: PermissionError) -> Option<Response> {
        let is_deletion = matches!(request, Request::DeleteRecords { .. });
        is_deletion.then_some(Response::FetchFailed(FetchError::Denied(why)))
    }

    fn handle<'a>(self: &'a Arc<Self>, _: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        Box::pin(async move {
            Ok(match request {
                Request::DeleteRecords {
                    topic,
                    partition,
                    before,
                } => {
                    let topic = self.topics.led_topic(topic, &[partition])?;
                    let led = topic
                        .led(partition.index)
                        .ok_or_else(|| Rejection::not_leader(&self.node, None))?;
                    let deleted = self.delete_local_records(&topic, led, before).await;
                    deleted.map_or_else(Response::FetchFailed, Response::Deleted)
                }
                Request::Lags { topic, partitions } => {
                    let topic = self.topics.led_topic(topic, &partitions)?;
                    Response::Lags(self.local_lags(&topic, PartitionEpoch::indexes(&partitions)))
                }
                Request::TrimEmptied { topic } => {
                    self.trimmer.trim_emptied(topic).await;
                    Response::Trimmed
                }
                Request::History(subject) => Response::History(self.history.of(&subject)),
                Request::TopicSamples(time) => Response::TopicSamples(self.history.topics_at(time)),
                Request::Connections => Response::Connections(self.local_connections()),
                Request::Stats => Response::Stats(Box::new(self.local_stats())),
                Request::Replicas { topic } => {
                    let (logs, followers) = self.local_replicas(topic);
                    Response::Replicas(logs, followers)
                }
            })
        })
    }
}

impl Admin {
    /// Returns the response of each other hub. Edge nodes are not asked, because an open web console would keep their
    /// uplinks busy.
    pub(super) async fn ask_hubs(
        &self,
        request: Request,
    ) -> Vec<(NodeId, Result<Response, RpcError>)> {
        let hubs = self.node.other_hubs();
        let limit = self.remote.report_timeout();
        let ask = |node: NodeId| self.remote.request_report(node, request.clone(), limit);
        let responses = join_all(hubs.iter().copied().map(ask)).await;
        hubs.into_iter().zip(responses).collect()
    }
}

pub(super) async fn delete_records(
    remote: &RpcClient,
    of: PartitionId,
    before: Offset,
) -> Result<PartitionExtent, FetchError> {
    let request = |partition| Request::DeleteRecords {
        topic: of.topic,
        partition,
        before,
    };
    let read = |response| match response {
        Response::Deleted(left) => Some(Ok(left)),
        Response::FetchFailed(error) => Some(Err(error)),
        _ => None,
    };
    remote.request_leader(of, request, read).await?
}

/// Asks a node to delete the records of an emptied topic now. Errors are ignored, because the node also does so in the
/// background when it sees the change in the catalog.
pub(super) async fn trim_emptied(remote: &RpcClient, node: NodeId, revision: u64, topic: TopicId) {
    let request = Request::TrimEmptied { topic };
    let trimmed = remote.request(node, revision, request, DESCRIBE_TIMEOUT);
    let _ = trimmed.await;
}

/// Returns the lags of the followers of those partitions whose leaders respond.
pub(super) async fn lags(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
) -> Vec<(PartitionIndex, Vec<Lag>)> {
    let request = |partitions| Request::Lags { topic, partitions };
    let read = |response| match response {
        Response::Lags(lags) => Some(lags),
        _ => None,
    };
    let results = remote.request_leaders(topic, partitions, Some(DESCRIBE_TIMEOUT), request, read);
    let lags = results.await.into_iter().filter_map(|(_, it)| it.ok());
    lags.flatten().collect()
}

/// Returns a node's replicas of a topic, or `None` if it does not respond within `limit`.
pub(super) async fn replicas(
    remote: &RpcClient,
    node: NodeId,
    topic: TopicId,
    mode: Mode,
    limit: Duration,
) -> Option<NodeReplicas> {
    if mode == Mode::Gossip {
        let logs = broker_gossip::rpc::logs(remote, node, topic, 0);
        return Some((timeout(limit, logs).await.ok()??, Vec::new()));
    }
    let request = Request::Replicas { topic };
    match remote.request_report(node, request, limit).await {
        Ok(Response::Replicas(logs, followers)) => Some((logs, followers)),
        _ => None,
    }
}
