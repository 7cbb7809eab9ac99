//! The messages that read from other nodes.

mod calls;

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{
    Delivered, FetchedPartition, Isolation, PartitionExtent, PollRequest, PollResponse,
    ReadRequest, ReadStart, Watermarks,
};
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::partition::extent;
use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use broker_remote::codec::RpcFormat;
use broker_remote::message::fetched_size;
use broker_remote::{
    Destination, EdgeRefusal, EdgeRights, PartitionEpoch, Rejection, Reply, RpcCall, RpcHandler,
    RpcRequest,
};
use broker_topics::log_extent::LogExtent;
use bytes::Bytes;
use futures_util::TryFutureExt as _;
use model::{Offset, PartitionIndex, TopicId};
use wire::cursor::Cursor;

pub use self::calls::{DESCRIBE_TIMEOUT, LogExtents, extents, log_extents, logs};
pub(crate) use self::calls::{
    fetch, has_transactions, last, last_on, log_extents_from, poll, resolve, search_key,
    search_key_on, visible_offsets, watch,
};
use crate::current::barrier::pass_locally;
use crate::{Barrier, FetchSize, ReadService};

#[derive(Debug)]
pub enum Request {
    /// Long-polls for batches at these positions, for at most `wait`. A position before the log start reads from the
    /// start. Offset 2⁶³ − 1 means the current end, and 2⁶³ − 2 the log start. With `max_records`, large batches are
    /// trimmed to that many records per partition.
    Fetch(LogFetch),
    /// Like `Fetch`, with an isolation level, and with the watermarks in the response.
    FetchWithWatermarks(LogFetch, Isolation),
    /// Resolves a start position, which must not be a cursor, to offsets.
    Resolve {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
        start: ReadStart,
    },
    Extents {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
    },
    Last {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
    },
    /// Reads records from the receiver's replicas.
    Poll(PollRequest),
    /// Runs one round of the backward search for a key, starting before `before`.
    SearchKey {
        topic: TopicId,
        partition: PartitionEpoch,
        key: Bytes,
        before: Offset,
    },
    /// Waits up to `wait` for records after any of these positions. Supported from version 14 on.
    Watch {
        cursors: Vec<Cursor>,
        wait: Duration,
    },
    /// Describes the receiver's replicas of a topic, with the offsets that they skip. Supported from version 16 on.
    Logs { topic: TopicId },
    /// Like `Logs` for partitions that the receiver leads, with exact counts from `offsets`. Supported from version 19 on.
    LedLogs {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
        offsets: Vec<(PartitionIndex, Offset)>,
    },
    /// Waits briefly until these partitions have passed the barrier. Supported from version 22 on.
    PassBarrier {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
        barrier: Barrier,
    },
}

#[derive(Debug)]
pub struct LogFetch {
    topic: TopicId,
    positions: Vec<(PartitionEpoch, Offset)>,
    max_bytes: u32,
    max_records: Option<u32>,
    wait: Duration,
}

#[derive(Debug)]
pub enum Response {
    /// One part per requested position, in order.
    Fetched(Vec<FetchedPartition>),
    FetchedWithWatermarks(Vec<(FetchedPartition, Option<Watermarks>)>),
    Resolved(Vec<(PartitionIndex, Result<Offset, FetchError>)>),
    Extents(Vec<(PartitionIndex, PartitionExtent)>),
    /// `None` if there is no matching record.
    Last(Option<Delivered>),
    FetchFailed(FetchError),
    Polled(PollResponse),
    /// The key was not found in this round. The next round searches before this offset.
    SearchBefore(Offset),
    /// The watched topics that have records, or that the node no longer leads.
    ReadyTopics(Vec<TopicId>),
    Logs(Vec<LogExtent>),
    /// The partitions that have not passed a barrier, with the reasons.
    Held(Vec<(PartitionIndex, String)>),
}

wire::coded! { RpcFormat:
    enum Request {
        2 => Fetch(fetch),
        192 => FetchWithWatermarks(fetch, isolation),
        3 => Resolve { topic, partitions, start },
        4 => Extents { topic, partitions },
        5 => Last { topic, partitions },
        13 => Poll(poll),
        22 => SearchKey { topic, partition, key, before },
        130 => Watch { cursors, wait },
        150 => Logs { topic },
        191 => LedLogs { topic, partitions, offsets },
        131 => PassBarrier { topic, partitions, barrier },
    }
    struct LogFetch { topic, positions, max_bytes, max_records, wait }
    enum Response {
        4 => Fetched(parts),
        192 => FetchedWithWatermarks(parts),
        5 => Resolved(positions),
        6 => Extents(extents),
        7 => Last(last),
        9 => FetchFailed(error),
        18 => Polled(polled),
        22 => SearchBefore(before),
        130 => ReadyTopics(topics),
        21 => Logs(logs),
        131 => Held(partitions),
    }
}

impl Response {
    fn with_watermarks(self) -> Self {
        let Self::Fetched(parts) = self else {
            return self;
        };
        let with_own = |part: FetchedPartition| {
            let watermarks = part.watermarks;
            (part, watermarks)
        };
        Self::FetchedWithWatermarks(parts.into_iter().map(with_own).collect())
    }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }

    fn destination(&self) -> Destination {
        match self {
            Self::Fetch(fetch) | Self::FetchWithWatermarks(fetch, _) => Destination::Leader(
                fetch.topic,
                fetch.positions.iter().map(|(led, _)| *led).collect(),
            ),
            Self::Resolve {
                topic, partitions, ..
            }
            | Self::LedLogs {
                topic, partitions, ..
            }
            | Self::PassBarrier {
                topic, partitions, ..
            }
            | Self::Extents { topic, partitions }
            | Self::Last { topic, partitions } => Destination::Leader(*topic, partitions.clone()),
            Self::SearchKey {
                topic, partition, ..
            } => Destination::Leader(*topic, vec![*partition]),
            Self::Poll(_) | Self::Watch { .. } | Self::Logs { .. } => Destination::Node,
        }
    }

    fn wait_mut(&mut self) -> Option<&mut Duration> {
        match self {
            Self::Fetch(LogFetch { wait, .. })
            | Self::FetchWithWatermarks(LogFetch { wait, .. }, _)
            | Self::Watch { wait, .. }
            | Self::Poll(PollRequest { wait, .. }) => Some(wait),
            _ => None,
        }
    }

    fn response_size_hint(response: &Response) -> usize {
        match response {
            Response::Fetched(parts) => fetched_size(parts),
            Response::FetchedWithWatermarks(parts) => {
                let size = |(part, _): &(_, _)| {
                    fetched_size(std::slice::from_ref(part)) + size_of::<Option<Watermarks>>()
                };
                parts.iter().map(size).sum()
            }
            _ => 0,
        }
    }
}

impl RpcHandler for ReadService {
    type Request = Request;

    fn check_edge(&self, edge: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        match request {
            Request::Fetch(LogFetch { topic, .. })
            | Request::FetchWithWatermarks(LogFetch { topic, .. }, _)
            | Request::Last { topic, .. }
            | Request::SearchKey { topic, .. } => edge.check_topic_id(*topic),
            Request::Poll(poll) => edge.check_topic(&poll.topic),
            // These return offsets, but no records.
            Request::Resolve { .. }
            | Request::Extents { .. }
            | Request::Watch { .. }
            | Request::Logs { .. }
            | Request::LedLogs { .. }
            | Request::PassBarrier { .. } => Ok(()),
        }
    }

    /// Boxes each arm separately, because a waiting fetch would otherwise take as much memory as the largest arm's
    /// future.
    fn handle<'a>(self: &'a Arc<Self>, call: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        let memory = call.memory;
        match request {
            Request::Fetch(fetch) => {
                Box::pin(self.serve_fetch(fetch, Isolation::Committed, memory))
            }
            Request::FetchWithWatermarks(fetch, isolation) => Box::pin(
                self.serve_fetch(fetch, isolation, memory)
                    .map_ok(Response::with_watermarks),
            ),
            Request::Resolve {
                topic,
                partitions,
                start,
            } => Box::pin(self.serve_resolve(topic, partitions, start)),
            Request::Extents { topic, partitions } => Box::pin(async move {
                let topic = self.topics.led_topic(topic, &partitions)?;
                let replicas = partitions.iter().filter_map(|it| topic.led(it.index));
                Ok(Response::Extents(
                    replicas.map(|it| (it.id.index, extent(&it))).collect(),
                ))
            }),
            Request::Logs { topic } => Box::pin(async move {
                let topic = self.topics.by_id(topic);
                let replicas = topic.iter().flat_map(|it| it.replicas());
                Ok(Response::Logs(
                    replicas.map(|it| LogExtent::of(&it)).collect(),
                ))
            }),
            Request::LedLogs {
                topic,
                partitions,
                offsets,
            } => Box::pin(async move {
                let topic = self.topics.led_topic(topic, &partitions)?;
                let replicas = partitions
                    .iter()
                    .filter_map(|it| topic.led(it.index))
                    .collect();
                Ok(Response::Logs(self.local_extents(replicas, &offsets).await))
            }),
            Request::PassBarrier {
                topic,
                partitions,
                barrier,
            } => Box::pin(self.serve_barrier(topic, partitions, barrier)),
            Request::Last { topic, partitions } => Box::pin(async move {
                let topic = self.topics.led_topic(topic, &partitions)?;
                let replicas = partitions.iter().map(|it| self.led_replica(&topic, *it));
                let last = self.last_local(&topic, replicas.collect::<Result<_, _>>()?);
                Ok(last
                    .await
                    .map_or_else(Response::FetchFailed, Response::Last))
            }),
            Request::Poll(poll) => Box::pin(async move {
                let request = ReadRequest {
                    copy: Some(self.node.id()),
                    ..poll.into()
                };
                let polled = self.poll(request).await;
                Ok(polled.map_or_else(Response::FetchFailed, Response::Polled))
            }),
            Request::SearchKey {
                topic,
                partition,
                key,
                before,
            } => Box::pin(self.serve_search(topic, partition, key, before)),
            Request::Watch { cursors, wait } => {
                Box::pin(
                    async move { Ok(Response::ReadyTopics(self.serve_watch(cursors, wait).await)) },
                )
            }
        }
    }
}

impl ReadService {
    async fn serve_fetch(
        self: &Arc<Self>,
        fetch: LogFetch,
        isolation: Isolation,
        memory: &mut ResponseMemory,
    ) -> Result<Response, Rejection> {
        let LogFetch {
            topic,
            positions,
            wait,
            ..
        } = fetch;
        let size = FetchSize {
            max_bytes: fetch.max_bytes as usize,
            max_records: fetch.max_records.map(|count| count as usize),
        };

        let led: Vec<PartitionEpoch> = positions.iter().map(|(led, _)| *led).collect();
        let led_topic = || self.topics.led_topic(topic, &led);
        let positions = positions.into_iter().map(|(led, at)| (led.index, at));
        let parts = self.read_for_peer(
            led_topic()?,
            positions.collect(),
            size,
            isolation,
            wait,
            memory,
        );
        let parts = match parts.await {
            Ok(parts) => parts,
            Err(error) => return Ok(Response::FetchFailed(error)),
        };

        if self.node.is_closed() {
            // Fail during shutdown: after an empty response, the caller would fetch again in a tight loop.
            return Err(Rejection::stopping());
        }
        // Leadership may have moved during the wait.
        led_topic()?;
        Ok(Response::Fetched(parts))
    }

    async fn serve_resolve(
        &self,
        topic: TopicId,
        led: Vec<PartitionEpoch>,
        start: ReadStart,
    ) -> Result<Response, Rejection> {
        let topic = self.topics.led_topic(topic, &led)?;
        if matches!(start, ReadStart::Cursor(_)) {
            return Err(Rejection::refused("a cursor says itself where it stands"));
        }
        let indexes = PartitionEpoch::indexes(&led);
        let resolved = self.local_positions(&topic, &indexes, &start).await;
        Ok(resolved.map_or_else(Response::FetchFailed, Response::Resolved))
    }

    async fn serve_barrier(
        &self,
        topic: TopicId,
        led: Vec<PartitionEpoch>,
        barrier: Barrier,
    ) -> Result<Response, Rejection> {
        let topic = self.topics.led_topic(topic, &led)?;
        let held = pass_locally(&topic, &PartitionEpoch::indexes(&led), barrier).await;
        Ok(Response::Held(held))
    }

    async fn serve_search(
        &self,
        topic: TopicId,
        led: PartitionEpoch,
        key: Bytes,
        before: Offset,
    ) -> Result<Response, Rejection> {
        let topic = self.topics.led_topic(topic, &[led])?;
        let replica = self.led_replica(&topic, led)?;
        let result = self
            .seek_local(&topic, replica, &key, Offset::ZERO..before)
            .await;
        Ok(match result.map(|it| (it.found, it.before)) {
            Ok((None, Some(before))) => Response::SearchBefore(before),
            Ok((found, _)) => Response::Last(found),
            Err(error) => Response::FetchFailed(error),
        })
    }

    fn led_replica(&self, topic: &Topic, led: PartitionEpoch) -> Result<Arc<Replica>, Rejection> {
        let replica = topic.led(led.index);
        replica.ok_or_else(|| Rejection::not_leader(&self.node, None))
    }
}
