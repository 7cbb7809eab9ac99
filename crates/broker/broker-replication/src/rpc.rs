//! The messages between followers and leaders: replication fetches, producer state and repairs.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_api::FetchedPartition;
use broker_api::error::FetchError;
use broker_partitions::node::budget::ResponseMemory;
use broker_remote::codec::RpcFormat;
use broker_remote::message::{batches_size, fetched_size};
use broker_remote::version::VERSION_OF_QUEUES;
use broker_remote::{
    CALL_TIMEOUT, PartitionEpoch, Rejection, Reply, RpcClient, RpcHandler, RpcRequest, unexpected,
};
use bytes::Bytes;
use model::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use wire::Batch;

use crate::Replication;
use crate::message::{
    ChangedReplica, FetchSessionId, FollowedReplica, FollowerAction, ReplicaUpdate,
};

#[derive(Debug)]
pub enum Request {
    /// A replication fetch, which long-polls for at most `wait`.
    Follow {
        session: FetchSessionId,
        /// All replicas of the session in its first request, and empty afterwards.
        replicas: Vec<FollowedReplica>,
        changed: Vec<ChangedReplica>,
        max_bytes: u32,
        wait: Duration,
    },
    /// Fetches `from..to` from the receiver's replica, to repair damaged records. The whole range must be committed.
    Repair {
        topic: TopicId,
        partition: PartitionIndex,
        from: Offset,
        to: Offset,
    },
    /// Returns a partition's producer table, for a follower that cannot rebuild it because records were deleted or
    /// compacted.
    Producers {
        topic: TopicId,
        partition: PartitionEpoch,
    },
    /// Returns the start of a partition's window of message ids, for a follower that catches up.
    IdWindow {
        topic: TopicId,
        partition: PartitionEpoch,
    },
    /// Transfers these partitions to their preferred leaders.
    HandOver {
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
    },
    /// Adds replicas to a session, from the index `first` on. Their updates arrive with the session's fetches.
    Extend {
        session: FetchSessionId,
        first: u32,
        replicas: Vec<FollowedReplica>,
    },
}

#[derive(Debug)]
pub enum Response {
    FetchFailed(FetchError),
    /// One part for each replica of the session that has an update.
    Updates(Vec<ReplicaUpdate>),
    /// The session is unknown, so the follower must start a new one.
    UnknownSession,
    /// A producer table, encoded as in `hark.db`, and the offset that it covers.
    Producers {
        table: Bytes,
        up_to: Offset,
    },
    /// The offset before which all message ids have expired.
    IdWindow(Offset),
    HandedOver,
    /// The part ends at the last stable offset. `aborted` has the base offsets of its aborted batches, in order.
    Outcomes {
        part: FetchedPartition,
        aborted: Vec<Offset>,
    },
}

wire::coded! { RpcFormat:
    enum Request {
        9 => Follow { session, replicas, changed, max_bytes, wait },
        190 => Repair { topic, partition, from, to },
        23 => Producers { topic, partition },
        135 => IdWindow { topic, partition },
        144 => HandOver { topic, partitions },
        145 => Extend { session, first, replicas },
    }
    enum Response {
        9 => FetchFailed(error),
        14 => Updates(updates),
        16 => UnknownSession,
        23 => Producers { table, up_to },
        135 => IdWindow(start),
        144 => HandedOver,
        190 => Outcomes { part, aborted },
    }
}

/// Another replica's batches for a damaged range.
#[derive(Debug)]
pub(crate) struct Replacements {
    pub(crate) batches: Vec<Batch>,
    /// The offset before which `aborted` is complete.
    pub(crate) decided_until: Offset,
    pub(crate) aborted: Vec<Offset>,
}

impl RpcRequest for Request {
    type Response = Response;

    /// A follower repeats its fetch itself, in a new session.
    fn is_repeatable(&self) -> bool {
        !matches!(self, Self::Follow { .. })
    }

    /// Followers are served during shutdown, so that accepted batches can still be committed.
    fn is_served_during_shutdown(&self) -> bool {
        !matches!(self, Self::Repair { .. })
    }

    fn response_size_hint(response: &Response) -> usize {
        let size = |update: &ReplicaUpdate| match &update.next {
            FollowerAction::Batches(batches) => 40 + batches_size(batches),
            _ => 40,
        };
        match response {
            Response::Outcomes { part, .. } => fetched_size(std::slice::from_ref(part)),
            Response::Updates(updates) => updates.iter().map(size).sum(),
            _ => 0,
        }
    }
}

impl RpcHandler for Replication {
    type Request = Request;

    fn handle<'a>(
        self: &'a Arc<Self>,
        caller: NodeId,
        request: Request,
        memory: &'a mut ResponseMemory,
    ) -> Reply<'a, Request> {
        memory.mark_as_replication();
        Box::pin(async move {
            let led = |topic, partition| {
                let replica = self.led_in(topic, partition);
                replica.ok_or_else(|| Rejection::not_leader(&self.node, None))
            };
            Ok(match request {
                Request::Follow {
                    session,
                    replicas,
                    changed,
                    max_bytes,
                    wait,
                } => {
                    let listing = (replicas, changed.as_slice());
                    let updates =
                        self.serve_follow(caller, session, listing, max_bytes, wait, memory);
                    updates
                        .await
                        .map_or(Response::UnknownSession, Response::Updates)
                }
                Request::Extend {
                    session,
                    first,
                    replicas,
                } => match self.followers.extend(caller, session, first, replicas) {
                    true => Response::Updates(Vec::new()),
                    false => Response::UnknownSession,
                },
                Request::Repair {
                    topic,
                    partition,
                    from,
                    to,
                } => {
                    self.serve_repair(topic, partition, from..to, memory)
                        .await?
                }
                Request::Producers { topic, partition } => {
                    let (table, up_to) = led(topic, partition)?.producers_for_follower();
                    let table = table.into();
                    Response::Producers { table, up_to }
                }
                Request::HandOver { topic, partitions } => {
                    self.hand_over(topic, &partitions).await;
                    Response::HandedOver
                }
                Request::IdWindow { topic, partition } => {
                    Response::IdWindow(led(topic, partition)?.id_window_start())
                }
            })
        })
    }
}

/// Adds replicas to a session. Returns false if the leader does not know the session.
pub(crate) async fn extend(
    remote: &RpcClient,
    leader: NodeId,
    session: FetchSessionId,
    first: u32,
    replicas: Vec<FollowedReplica>,
) -> Result<bool, String> {
    let (revision, request) = (
        remote.cluster.catalog().revision(),
        Request::Extend {
            session,
            first,
            replicas,
        },
    );
    match remote
        .request(leader, revision, request, CALL_TIMEOUT)
        .await
    {
        Ok(Response::Updates(_)) => Ok(true),
        Ok(Response::UnknownSession) => Ok(false),
        other => Err(unexpected(leader, other).to_string()),
    }
}

/// Sends a replication fetch. Returns `None` if the leader does not know the session.
pub(crate) async fn follow(
    remote: &RpcClient,
    leader: NodeId,
    session: FetchSessionId,
    (replicas, changed): (Vec<FollowedReplica>, Vec<ChangedReplica>),
    max_bytes: u32,
    wait: Duration,
) -> Result<Option<Vec<ReplicaUpdate>>, String> {
    let (revision, limit) = (remote.cluster.catalog().revision(), wait + CALL_TIMEOUT);
    let request = Request::Follow {
        session,
        replicas,
        changed,
        max_bytes,
        wait,
    };
    match remote.request(leader, revision, request, limit).await {
        Ok(Response::Updates(updates)) => Ok(Some(updates)),
        Ok(Response::UnknownSession) => Ok(None),
        other => Err(unexpected(leader, other).to_string()),
    }
}

/// Returns the leader's encoded producer table and the offset that it covers. Returns `None` if the leader refuses the
/// request.
pub(crate) async fn producers(
    remote: &RpcClient,
    leader: NodeId,
    PartitionId { topic, index }: PartitionId,
    epoch: LeaderEpoch,
) -> Result<Option<(Bytes, Offset)>, String> {
    let partition = PartitionEpoch { index, epoch };
    let request = Request::Producers { topic, partition };
    match remote.request(leader, 0, request, CALL_TIMEOUT).await {
        Ok(Response::Producers { table, up_to }) => Ok(Some((table, up_to))),
        Err(error) if error.is_refusal() => Ok(None),
        other => Err(unexpected(leader, other).to_string()),
    }
}

/// Returns the offset before which the leader's message ids have expired.
pub(crate) async fn id_window_start(
    remote: &RpcClient,
    leader: NodeId,
    PartitionId { topic, index }: PartitionId,
    epoch: LeaderEpoch,
) -> Result<Offset, String> {
    if remote.cluster.catalog().version() < VERSION_OF_QUEUES {
        return Ok(Offset::ZERO);
    }
    let partition = PartitionEpoch { index, epoch };
    let request = Request::IdWindow { topic, partition };
    match remote.request(leader, 0, request, CALL_TIMEOUT).await {
        Ok(Response::IdWindow(start)) => Ok(start),
        other => Err(unexpected(leader, other).to_string()),
    }
}

/// Fetches committed batches from another node's replica, as many as fit in one response.
pub(crate) async fn committed_batches(
    remote: &RpcClient,
    node: NodeId,
    of: PartitionId,
    wanted: Range<Offset>,
) -> Result<Replacements, String> {
    let (topic, partition, from, to) = (of.topic, of.index, wanted.start, wanted.end);
    let request = Request::Repair {
        topic,
        partition,
        from,
        to,
    };
    let limit = remote.request_timeout(node);
    let (part, aborted) = match remote.request(node, 0, request, limit).await {
        Ok(Response::Outcomes { part, aborted }) => (part, aborted),
        other => return Err(unexpected(node, other).to_string()),
    };
    let (decided_until, batches) = (part.end, part.batches.map_err(|it| it.to_string())?);
    Ok(Replacements {
        batches,
        decided_until,
        aborted,
    })
}
