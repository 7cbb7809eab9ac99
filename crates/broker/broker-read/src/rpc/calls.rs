//! The client side of the calls that read from other nodes.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{
    Delivered, FetchedPartition, Isolation, PartitionExtent, PollRequest, PollResponse, ReadStart,
    Watermarks,
};
use broker_partitions::topic::lookup::SearchResult;
use broker_remote::version::VERSION_OF_TRANSACTIONS;
use broker_remote::{PartitionEpoch, RpcClient, RpcError, unexpected, unexpected_response};
use broker_topics::log_extent::LogExtent;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::limits::{PEER_FETCH_WAIT_MAX, POLL_TIMEOUT_MAX};
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use sorted::SortedMap;
use wire::cursor::Cursor;

use super::{LogFetch, Request, Response};
use crate::full_disk::origin_log;
use crate::shared::{FetchResult, LeaderFetch};

/// The timeout of requests that only describe a topic, where a partial result is acceptable.
pub const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The log of each partition, or the reason why its leader did not describe it.
pub type LogExtents = SortedMap<PartitionIndex, Result<LogExtent, String>>;

pub(crate) async fn fetch(remote: &RpcClient, fetch: LeaderFetch) -> FetchResult {
    let LeaderFetch { leader, size, .. } = fetch;
    let link_bytes = remote.cluster.link_speed(leader).receive_bytes;
    let request = LogFetch {
        topic: fetch.topic,
        positions: fetch.positions,
        max_bytes: u32::try_from(size.max_bytes.min(link_bytes)).unwrap_or(u32::MAX),
        max_records: size.max_records.and_then(|it| u32::try_from(it).ok()),
        wait: fetch.wait,
    };
    let request = if has_transactions(remote) {
        Request::FetchWithWatermarks(request, fetch.isolation)
    } else {
        Request::Fetch(request)
    };

    let timeout = fetch.wait + remote.request_timeout(leader);
    match remote
        .request(leader, fetch.revision, request, timeout)
        .await?
    {
        Response::Fetched(parts) => Ok(parts),
        Response::FetchedWithWatermarks(parts) => Ok(parts
            .into_iter()
            .map(|(part, watermarks)| FetchedPartition { watermarks, ..part })
            .collect()),
        Response::FetchFailed(error) => Err(RpcError::Unavailable(error.into())),
        _ => Err(unexpected_response(leader)),
    }
}

/// Returns the log bounds of each partition, or the reason why its leader did not report them.
pub fn extents(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
) -> BoxFuture<'_, SortedMap<PartitionIndex, Result<PartitionExtent, String>>> {
    let request = move |partitions| Request::Extents { topic, partitions };
    let read = |response| match response {
        Response::Extents(extents) => Some(extents),
        _ => None,
    };
    Box::pin(describe(remote, topic, partitions, request, read))
}

/// Returns the readable offsets of each partition, and its watermarks if a transaction is open.
pub(crate) async fn visible_offsets(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
    isolation: Isolation,
) -> SortedMap<PartitionIndex, Result<(Range<Offset>, Option<Watermarks>), String>> {
    let visible = |log: LogExtent| {
        let PartitionExtent { start, end, .. } = log.extent;
        let watermarks = log.held_from().map(|it| Watermarks {
            stable: it.max(start),
            high: it.max(end),
        });
        let stable = watermarks.filter(|_| isolation == Isolation::Committed);
        (start..stable.map_or(end, |it| it.stable), watermarks)
    };
    let logs = log_extents(remote, topic, partitions).await.into_iter();
    logs.map(|(index, log)| (index, log.map(visible))).collect()
}

/// Returns true if any log may contain a transaction.
pub(crate) fn has_transactions(remote: &RpcClient) -> bool {
    remote.cluster.catalog().version() >= VERSION_OF_TRANSACTIONS
}

/// Like [`extents`], with the offsets that each log skips.
pub fn log_extents(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
) -> BoxFuture<'_, LogExtents> {
    log_extents_from(remote, topic, partitions, &[])
}

/// Like [`log_extents`], with exact record counts from each of `offsets` on.
pub(crate) fn log_extents_from<'a>(
    remote: &'a RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
    offsets: &'a [(PartitionIndex, Offset)],
) -> BoxFuture<'a, LogExtents> {
    let request = move |partitions: Vec<PartitionEpoch>| {
        let led = HashSet::<_>::from_iter(partitions.iter().map(|it| it.index));
        let offsets = offsets.iter().filter(|(index, _)| led.contains(index));
        Request::LedLogs {
            topic,
            offsets: offsets.copied().collect(),
            partitions,
        }
    };
    let read = |response| match response {
        Response::Logs(logs) => Some(logs.into_iter().map(|it| (it.index, it)).collect()),
        _ => None,
    };
    Box::pin(describe(remote, topic, partitions, request, read))
}

/// Asks the leaders of these partitions. Returns each partition's description, or the reason why its leader sent none.
async fn describe<T>(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
    request: impl Fn(Vec<PartitionEpoch>) -> Request + Sync,
    read: impl Fn(Response) -> Option<Vec<(PartitionIndex, T)>>,
) -> SortedMap<PartitionIndex, Result<T, String>> {
    let results = remote.request_leaders(topic, partitions, Some(DESCRIBE_TIMEOUT), request, read);
    let mut all = SortedMap::new();
    for (asked, result) in results.await {
        match result.map_err(RpcError::into_text) {
            Ok(described) => all.extend(described.into_iter().map(|(index, it)| (index, Ok(it)))),
            Err(why) => all.extend(asked.into_iter().map(|index| (index, Err(why.clone())))),
        }
    }
    all
}

/// Describes a node's replicas of a topic.
pub async fn logs(
    remote: &RpcClient,
    node: NodeId,
    topic: TopicId,
) -> Result<Vec<LogExtent>, RpcError> {
    let revision = remote.cluster.catalog().revision();
    let timeout = remote.request_timeout(node);
    match remote
        .request(node, revision, Request::Logs { topic }, timeout)
        .await?
    {
        Response::Logs(logs) => Ok(logs),
        _ => Err(unexpected_response(node)),
    }
}

/// Resolves a start position, which must not be a cursor, to an offset in each partition.
pub(crate) fn resolve<'a>(
    remote: &'a RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
    start: &'a ReadStart,
) -> BoxFuture<'a, SortedMap<PartitionIndex, Result<Offset, FetchError>>> {
    let request = move |partitions| Request::Resolve {
        topic,
        partitions,
        start: start.clone(),
    };
    let read = |response| match response {
        Response::Resolved(positions) => Some(Ok(positions)),
        Response::FetchFailed(error) => Some(Err(error)),
        _ => None,
    };
    Box::pin(async move {
        let results = remote.request_leaders(topic, partitions, None, request, read);
        let mut all = SortedMap::new();
        for (asked, result) in results.await {
            match result.unwrap_or_else(|error| Err(error.into())) {
                Ok(positions) => all.extend(positions),
                Err(why) => all.extend(asked.into_iter().map(|index| (index, Err(why.clone())))),
            }
        }
        all
    })
}

/// Returns one record per leader: the last record among the given partitions that it leads.
pub(crate) async fn last(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
) -> Result<Vec<Delivered>, FetchError> {
    let request = |partitions| Request::Last { topic, partitions };
    let read = |response| match response {
        Response::Last(last) => Some(Ok(last)),
        Response::FetchFailed(error) => Some(Err(error)),
        _ => None,
    };
    let results = remote.request_leaders(topic, partitions, None, request, read);
    let mut all = Vec::new();
    for (_, result) in results.await {
        all.extend(result??);
    }
    Ok(all)
}

pub(crate) async fn search_key(
    remote: &RpcClient,
    of: PartitionId,
    key: &Bytes,
    before: Offset,
) -> Result<SearchResult, FetchError> {
    let request = |partition| Request::SearchKey {
        topic: of.topic,
        partition,
        key: key.clone(),
        before,
    };
    remote.request_leader(of, request, search_result).await?
}

/// Like [`search_key`], in another node's replica of an origin log.
pub(crate) async fn search_key_on(
    remote: &RpcClient,
    node: NodeId,
    of: PartitionId,
    key: &Bytes,
    before: Offset,
) -> Result<SearchResult, FetchError> {
    let request = Request::SearchKey {
        topic: of.topic,
        partition: origin_log(of.index),
        key: key.clone(),
        before,
    };
    search_on(remote, node, request).await
}

/// Returns the last record in another node's replica of an origin log.
pub(crate) async fn last_on(
    remote: &RpcClient,
    node: NodeId,
    of: PartitionId,
) -> Result<Option<Delivered>, FetchError> {
    let request = Request::Last {
        topic: of.topic,
        partitions: vec![origin_log(of.index)],
    };
    Ok(search_on(remote, node, request).await?.found)
}

async fn search_on(
    remote: &RpcClient,
    node: NodeId,
    request: Request,
) -> Result<SearchResult, FetchError> {
    let response = remote.request(node, 0, request, remote.request_timeout(node));
    search_result(response.await?).ok_or_else(|| unexpected_response(node))?
}

fn search_result(response: Response) -> Option<Result<SearchResult, FetchError>> {
    Some(match response {
        Response::Last(found) => Ok(SearchResult {
            found,
            before: None,
        }),
        Response::SearchBefore(before) => Ok(SearchResult {
            found: None,
            before: Some(before),
        }),
        Response::FetchFailed(error) => Err(error),
        _ => return None,
    })
}

/// Forwards a poll to a node that reads its own replicas. Returns `None` if the node does not respond.
pub(crate) async fn poll(
    remote: &RpcClient,
    node: NodeId,
    poll: PollRequest,
) -> Option<Result<PollResponse, FetchError>> {
    let limit = poll.wait.min(POLL_TIMEOUT_MAX) + remote.request_timeout(node);
    let revision = remote.cluster.catalog().revision();
    let request = Request::Poll(poll);
    match remote.request(node, revision, request, limit).await {
        Ok(Response::Polled(polled)) => Some(Ok(polled)),
        Ok(Response::FetchFailed(error)) => Some(Err(error)),
        _ => None,
    }
}

/// Waits up to `wait` for records after any of `cursors`, and returns the topics that have some.
pub(crate) async fn watch(
    remote: &RpcClient,
    leader: NodeId,
    cursors: Vec<Cursor>,
    wait: Duration,
) -> Result<Vec<TopicId>, Outage> {
    if remote.cluster.is_down(leader) {
        return Err(Outage::Down(leader));
    }
    let revision = remote.cluster.catalog().revision();
    let wait = wait.min(PEER_FETCH_WAIT_MAX);
    let limit = wait + remote.request_timeout(leader);
    let request = Request::Watch { cursors, wait };
    match remote.request(leader, revision, request, limit).await {
        Ok(Response::ReadyTopics(topics)) => Ok(topics),
        other => Err(unexpected(leader, other)),
    }
}
