//! The messages between followers and leaders: replication fetches, producer state and repairs.

use std::sync::Arc;
use std::time::Duration;

use broker_api::FetchedPartition;
use broker_api::error::FetchError;
use broker_remote::codec::RpcFormat;
use broker_remote::message::{batches_size, fetched_size};
use broker_remote::{
    CALL_TIMEOUT, EdgeRefusal, EdgeRights, PartitionEpoch, Rejection, Reply, RpcCall, RpcError,
    RpcHandler, RpcRequest,
};
use bytes::Bytes;
use model::{NodeId, Offset, PartitionIndex, TopicId};

use crate::Replication;
use crate::message::{
    ChangedReplica, FetchLane, FollowedReplica, FollowerAction, ReplicaUpdate, SessionKind,
};
use crate::serve::FetchLimits;

#[derive(Debug)]
pub enum Request {
    /// A replication fetch, which long-polls for at most `wait`.
    Follow {
        lane: FetchLane,
        session: u64,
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
        kind: SessionKind,
        session: u64,
        first: u32,
        replicas: Vec<FollowedReplica>,
    },
}

#[derive(Debug)]
pub enum Response {
    FetchFailed(FetchError),
    /// One entry for each replica of the session that has an update. An empty list also acknowledges
    /// [`Request::Extend`].
    Updates(Vec<ReplicaUpdate>),
    /// Like `Updates`, but a large update is pending too. The follower then fetches in [`FetchLane::Bulk`] until it gets an
    /// empty response there.
    FetchBulk(Vec<ReplicaUpdate>),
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
    /// The batches for a repair. `part.end` is the last stable offset. `aborted` has the base offsets of the aborted batches,
    /// in order.
    Outcomes {
        part: FetchedPartition,
        aborted: Vec<Offset>,
    },
}

wire::coded! { RpcFormat:
    enum Request {
        9 => Follow { lane, session, replicas, changed, max_bytes, wait },
        190 => Repair { topic, partition, from, to },
        23 => Producers { topic, partition },
        135 => IdWindow { topic, partition },
        144 => HandOver { topic, partitions },
        145 => Extend { kind, session, first, replicas },
    }
    enum Response {
        9 => FetchFailed(error),
        14 => Updates(updates),
        16 => UnknownSession,
        23 => Producers { table, up_to },
        135 => IdWindow(start),
        144 => HandedOver,
        146 => FetchBulk(updates),
        190 => Outcomes { part, aborted },
    }
}

impl RpcRequest for Request {
    type Response = Response;

    /// The transport must not resend a fetch. Instead, the follower retries it in a new session.
    fn is_repeatable(&self) -> bool {
        !matches!(self, Self::Follow { .. })
    }

    fn is_bulk(&self) -> bool {
        let is_bulk = |lane| matches!(lane, FetchLane::Bulk | FetchLane::CatchUp);
        matches!(self, Self::Follow { lane, .. } if is_bulk(*lane))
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
            Response::Updates(updates) | Response::FetchBulk(updates) => {
                updates.iter().map(size).sum()
            }
            _ => 0,
        }
    }
}

impl RpcHandler for Replication {
    type Request = Request;

    fn check_edge(&self, _: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        match request {
            Request::Follow { .. }
            | Request::Extend { .. }
            | Request::Repair { .. }
            | Request::Producers { .. }
            | Request::IdWindow { .. }
            | Request::HandOver { .. } => Err(EdgeRefusal::HubOnly),
        }
    }

    fn handle<'a>(self: &'a Arc<Self>, call: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        let caller = call.from;
        let memory = call.memory;
        memory.mark_as_replication();

        Box::pin(async move {
            let led = |topic, partition| {
                let replica = self.led_in(topic, partition);
                replica.ok_or_else(|| Rejection::not_leader(&self.node, None))
            };

            Ok(match request {
                Request::Follow {
                    lane,
                    session,
                    replicas,
                    changed,
                    max_bytes,
                    wait,
                } => {
                    let fetch = FetchLimits::new(lane, max_bytes, wait);
                    self.serve_follow(caller, session, replicas, &changed, fetch, memory)
                        .await
                }
                Request::Extend {
                    kind,
                    session,
                    first,
                    replicas,
                } => {
                    if self
                        .followers
                        .extend((caller, kind), session, first, replicas)
                    {
                        Response::Updates(Vec::new())
                    } else {
                        Response::UnknownSession
                    }
                }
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

impl Replication {
    /// Sends a request of a fetch session, which long-polls for `wait`.
    pub(crate) async fn call_in_session(
        &self,
        leader: NodeId,
        request: Request,
        wait: Duration,
    ) -> Result<Response, RpcError> {
        let revision = self.node.cluster.catalog().revision();
        let limit = wait + CALL_TIMEOUT;
        self.remote.request(leader, revision, request, limit).await
    }
}
