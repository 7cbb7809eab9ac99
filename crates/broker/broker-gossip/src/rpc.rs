//! The RPC messages that replicate origin logs between nodes by gossip, and that change the subscriptions of nodes.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, LimitExceeded, Outage, TopicError};
use broker_api::{FetchedPartition, deadline};
use broker_nodes::directory::NodeProfile;
use broker_remote::codec::RpcFormat;
use broker_remote::message::{batches_size, fetched_size};
use broker_remote::{
    EdgeRefusal, EdgeRights, Rejection, Reply, RpcCall, RpcClient, RpcError, RpcHandler,
    RpcRequest, unexpected,
};
use broker_topics::log_extent::LogExtent;
use futures_util::future::BoxFuture;
use model::{NodeId, Offset, PartitionId, TopicId, TopicName};
use overlay::spread::OriginEnds;
use tokio::time::Instant;
use wire::Batch;

use crate::Gossip;
use crate::edges::check_topic;
use crate::fragments::BatchFragment;
use crate::in_sync::comparing::LogAhead;
use crate::serving::cut_if_oversized;

/// The timeout of calls that wait for the other node's disk.
pub(crate) const PUSH_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub enum Request {
    /// Pushes the next batches of origin logs.
    Push {
        parts: Vec<PushedBatches>,
    },
    /// Reports the caller's end offsets of a topic's origin logs: all of them if `is_all`, otherwise the changed ones.
    AnnounceHeads {
        topic: TopicId,
        heads: OriginEnds,
        is_all: bool,
    },
    Pull {
        log: PartitionId,
        from: Offset,
        max_bytes: u32,
    },
    /// Waits until the receiver has stored an origin log up to the offset `end`.
    AwaitOffset {
        log: PartitionId,
        end: Offset,
        wait: Duration,
    },
    Logs {
        topic: TopicId,
    },
    /// Changes the subscriptions of `node`. If `node` is not the receiver, changes the pending subscriptions that the
    /// receiver holds for it.
    ChangeSubscriptions {
        node: NodeId,
        topics: Vec<TopicName>,
        is_on: bool,
    },
    /// Asks the receiving hub to become the calling edge node's parent for these topics, and so to exchange their
    /// records with it.
    Attach {
        topics: Vec<EdgeTopicAttachment>,
    },
    /// Reports how many messages the calling edge node has not sent.
    ReportUnsent {
        messages: u64,
    },
    /// Pushes a fragment of a log's next batch. `part` identifies the log, and its list of batches is empty.
    PushFragment {
        part: PushedBatches,
        fragment: BatchFragment,
    },
    /// Like `Pull`, but if the next batch exceeds `max_bytes`, the response is that batch's fragment at `position`.
    PullFragment {
        log: PartitionId,
        from: Offset,
        max_bytes: u32,
        position: u32,
    },
    /// Asks for the logs in which the receiver is ahead of the caller. The request lists all of the caller's end
    /// offsets in each topic.
    CompareEnds {
        topics: Vec<(TopicId, OriginEnds)>,
    },
    /// Asks for the topics in which the receiver is not in sync.
    TopicsBehind {
        /// True if the receiver must check all its replicas first, because it has been down since its last answer.
        has_returned: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EdgeTopicAttachment {
    pub topic: TopicId,
    /// The end offsets of all the edge node's logs of the topic, or `None` if the edge node does not want to receive
    /// records.
    pub heads: Option<OriginEnds>,
}

#[derive(Debug)]
pub enum Response {
    Fetched(Vec<FetchedPartition>),
    FetchFailed(FetchError),
    Done,
    /// The durable end offset of each log; `None` for a log that the receiver did not accept.
    EndOffsets(Vec<Option<Offset>>),
    /// The origin logs in which the receiver is ahead, with their end offsets.
    NewerHeads(OriginEnds),
    Logs(Vec<LogExtent>),
    /// The receiver's profile after the change, or the limit that prevented it.
    Profile(Result<NodeProfile, LimitExceeded>),
    /// The byte position at which the next fragment must start, or `None` if the batch must be sent whole.
    NextFragment(Option<u32>),
    /// The bounds of a log, without batches, and a fragment of its next batch.
    Fragment(FetchedPartition, BatchFragment),
    LogsAhead(Vec<LogAhead>),
    TopicsBehind(Vec<TopicId>),
}

#[derive(Debug, Clone, PartialEq)]
pub struct PushedBatches {
    pub log: PartitionId,
    /// The part of the broadcast tree that the receiver is responsible for: it forwards the batches to its subcubes of
    /// the hypercube up to this level.
    pub scope: u8,
    /// The sender's first retained offset.
    pub start: Offset,
    pub batches: Vec<Batch>,
}

wire::coded! { RpcFormat:
    enum Request {
        16 => Push { parts },
        17 => AnnounceHeads { topic, heads, is_all },
        18 => Pull { log, from, max_bytes },
        19 => AwaitOffset { log, end, wait },
        21 => Logs { topic },
        41 => ChangeSubscriptions { node, topics, is_on },
        140 => Attach { topics },
        141 => ReportUnsent { messages },
        142 => PushFragment { part, fragment },
        143 => PullFragment { log, from, max_bytes, position },
        147 => CompareEnds { topics },
        148 => TopicsBehind { has_returned },
    }
    enum Response {
        4 => Fetched(parts),
        9 => FetchFailed(error),
        15 => Done,
        19 => EndOffsets(ends),
        20 => NewerHeads(heads),
        21 => Logs(logs),
        41 => Profile(outcome),
        142 => NextFragment(position),
        143 => Fragment(part, fragment),
        147 => LogsAhead(logs),
        148 => TopicsBehind(topics),
    }
    struct LogAhead { log, stored, known }
    struct EdgeTopicAttachment { topic, heads }
    struct BatchFragment { from, batch_bytes, position, bytes }
    struct PushedBatches { log, scope, start, batches }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }

    fn wait_mut(&mut self) -> Option<&mut Duration> {
        match self {
            Self::AwaitOffset { wait, .. } => Some(wait),
            _ => None,
        }
    }

    fn size_hint(&self) -> usize {
        match self {
            Self::Push { parts } => parts.iter().map(|it| 64 + batches_size(&it.batches)).sum(),
            Self::PushFragment { fragment, .. } => fragment.bytes.len(),
            _ => 0,
        }
    }

    fn response_size_hint(response: &Response) -> usize {
        match response {
            Response::Fetched(parts) => fetched_size(parts),
            Response::Fragment(_, fragment) => fragment.bytes.len(),
            _ => 0,
        }
    }
}

impl RpcHandler for Gossip {
    type Request = Request;

    fn check_edge(&self, edge: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        // The topics of a push or an attachment are not checked here. Such a request covers many topics, so its handler
        // checks each one separately.
        let check_own = |part: &PushedBatches| {
            if edge.is_own_log(part.log.index) {
                Ok(())
            } else {
                Err(EdgeRefusal::HubOnly)
            }
        };
        match request {
            Request::Push { parts } => parts.iter().try_for_each(check_own),
            Request::PushFragment { part, .. } => check_own(part),
            Request::Pull { log, .. } | Request::PullFragment { log, .. } => {
                check_topic(edge, log.topic)
            }
            Request::Attach { .. }
            | Request::AnnounceHeads { .. }
            | Request::AwaitOffset { .. }
            | Request::Logs { .. }
            | Request::ReportUnsent { .. } => Ok(()),
            Request::CompareEnds { .. } | Request::TopicsBehind { .. } => Err(EdgeRefusal::HubOnly),
            // An edge node may send this only for itself, to make the hub cancel the pending subscriptions that it
            // holds for that node.
            Request::ChangeSubscriptions { node, .. } => edge.check_own(*node),
        }
    }

    fn handle<'a>(self: &'a Arc<Self>, call: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        let caller = call.from;
        let memory = call.memory;
        memory.mark_as_replication();

        Box::pin(async move {
            // Large futures are boxed, because every request would otherwise take the memory of the largest arm.
            Ok(match request {
                Request::Push { parts } => Box::pin(self.handle_push(caller, parts)).await,
                Request::AnnounceHeads {
                    topic,
                    heads,
                    is_all,
                } => self.handle_heads(caller, topic, &heads, is_all),
                Request::Pull {
                    log,
                    from,
                    max_bytes,
                } => Box::pin(self.handle_pull(caller, log, from, max_bytes, memory)).await,
                Request::PushFragment { part, fragment } => {
                    Box::pin(self.handle_fragment(caller, part, fragment)).await
                }
                Request::PullFragment {
                    log,
                    from,
                    max_bytes,
                    position,
                } => {
                    let pulled = Box::pin(self.handle_pull(caller, log, from, max_bytes, memory));
                    cut_if_oversized(pulled.await, from, position, max_bytes as usize)
                }
                Request::AwaitOffset { log, end, wait } => {
                    let end = self.handle_await(caller, log, end, deadline(wait)).await;
                    Response::EndOffsets(vec![end])
                }
                Request::Attach { topics } => {
                    Response::EndOffsets(self.handle_attach(caller, topics))
                }
                Request::ReportUnsent { messages } => {
                    self.handle_unsent(caller, messages);
                    Response::Done
                }
                Request::CompareEnds { topics } => self.handle_comparison(caller, &topics)?,
                Request::TopicsBehind { has_returned } => {
                    Box::pin(self.handle_topics_behind(caller, has_returned)).await?
                }
                Request::Logs { topic } => {
                    let topic = self.topics.gossip_by_id(topic);
                    Response::Logs(topic.map(|it| self.local_logs(&it)).unwrap_or_default())
                }
                Request::ChangeSubscriptions {
                    node,
                    topics,
                    is_on,
                } => match Box::pin(self.change_subscriptions(node, &topics, is_on)).await {
                    Ok(()) => Response::Profile(Ok(NodeProfile::clone(&self.directory.own()))),
                    Err(TopicError::TooMany(why)) => Response::Profile(Err(why)),
                    Err(error) => return Err(Rejection::refused(error)),
                },
            })
        })
    }
}

impl Gossip {
    /// Sends a request whose response may wait for the other node's disk.
    pub(crate) async fn call(
        &self,
        to: NodeId,
        revision: u64,
        request: Request,
    ) -> Result<Response, RpcError> {
        self.remote
            .request(to, revision, request, PUSH_TIMEOUT)
            .await
    }
}

/// Reports this node's end offsets, and returns the logs in which the receiver is ahead.
pub fn exchange_heads(
    remote: &RpcClient,
    to: NodeId,
    topic: TopicId,
    revision: u64,
    heads: OriginEnds,
    is_all: bool,
) -> BoxFuture<'_, Result<OriginEnds, Outage>> {
    let request = Request::AnnounceHeads {
        topic,
        heads,
        is_all,
    };
    Box::pin(async move {
        match remote
            .request(to, revision, request, RESPONSE_TIMEOUT)
            .await
        {
            Ok(Response::NewerHeads(heads)) => Ok(heads),
            other => Err(unexpected(to, other)),
        }
    })
}

/// Lists a node's origin logs of a topic, once that node has applied `revision` of the catalog. Returns `None` if it does
/// not respond.
pub fn logs(
    remote: &RpcClient,
    node: NodeId,
    topic: TopicId,
    revision: u64,
) -> BoxFuture<'_, Option<Vec<LogExtent>>> {
    let request = Request::Logs { topic };
    Box::pin(async move {
        match remote
            .request(node, revision, request, RESPONSE_TIMEOUT)
            .await
        {
            Ok(Response::Logs(logs)) => Some(logs),
            _ => None,
        }
    })
}

/// Returns true if `node` has stored a log up to `end` before the deadline.
pub(crate) async fn await_offset(
    remote: &RpcClient,
    node: NodeId,
    log: PartitionId,
    end: Offset,
    until: Instant,
) -> bool {
    let wait = until.saturating_duration_since(Instant::now());
    let request = Request::AwaitOffset { log, end, wait };
    match remote.request(node, 0, request, wait).await {
        Ok(Response::EndOffsets(ends)) => ends.iter().flatten().any(|stored| *stored >= end),
        _ => false,
    }
}
