//! The calls of a read.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{
    Delivered, FetchedPartition, Isolation, PartitionExtent, PollRequest, PollResponse, ReadStart,
    Watermarks,
};
use broker_partitions::topic::lookup::SearchResult;
use broker_remote::version::{
    VERSION_OF_BACKUPS, VERSION_OF_OUTCOMES, VERSION_OF_QUEUES, VERSION_OF_TRANSACTIONS,
};
use broker_remote::{PartitionEpoch, RpcClient, RpcError, unexpected, unexpected_response};
use broker_topics::log_extent::LogExtent;
use bytes::Bytes;
use futures_util::future::{BoxFuture, join};
use model::limits::{PEER_FETCH_WAIT_MAX, POLL_TIMEOUT_MAX};
use model::{NodeId, OFFSETS_PER_EPOCH, Offset, PartitionId, PartitionIndex, TopicId};
use sorted::SortedMap;
use wire::cursor::Cursor;

use super::{LogFetch, Request, Response};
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
    let request = match fetch.isolation {
        _ if !has_transactions(remote) => Request::Fetch(request),
        isolation if remote.has_announced(leader, VERSION_OF_OUTCOMES) => {
            Request::FetchWithWatermarks(request, isolation)
        }
        Isolation::Committed => Request::Fetch(request),
        Isolation::Uncommitted => Request::FetchUncommitted(request),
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

/// Returns the offsets that a read can get of each partition, and its watermarks if a transaction is open.
pub(crate) async fn visible_offsets(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
    isolation: Isolation,
) -> SortedMap<PartitionIndex, Result<(Range<Offset>, Option<Watermarks>), String>> {
    let has_transactions = has_transactions(remote);
    let mut held = SortedMap::new();
    let extents =
        if has_transactions && remote.cluster.catalog().all_understand(VERSION_OF_OUTCOMES) {
            let logs = log_extents(remote, topic, partitions).await;
            held.extend(
                logs.values()
                    .flatten()
                    .filter_map(|it| Some((it.index, Ok(it.held_from()?)))),
            );
            logs.into_iter()
                .map(|(index, log)| (index, log.map(|it| it.extent)))
                .collect()
        } else if has_transactions && isolation == Isolation::Committed {
            let stable = resolve(remote, topic, partitions.clone(), &ReadStart::Latest);
            let extents;
            (extents, held) = join(self::extents(remote, topic, partitions), stable).await;
            extents
        } else {
            extents(remote, topic, partitions).await
        };
    let mut visible = |index, PartitionExtent { start, end, .. }| {
        let stable = held
            .remove(&index)
            .transpose()
            .map_err(|_| Outage::LeaderTimeout.to_string())?;
        let watermarks = stable.map(|it| Watermarks {
            stable: it.max(start),
            high: it.max(end),
        });
        let stable = watermarks.filter(|_| isolation == Isolation::Committed);
        Ok((start..stable.map_or(end, |it| it.stable), watermarks))
    };
    extents
        .into_iter()
        .map(|(index, extent)| (index, extent.and_then(|it| visible(index, it))))
        .collect()
}

/// Returns true if any log may hold a transaction.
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

/// Like [`log_extents`], with exact counts from these offsets.
pub(crate) fn log_extents_from<'a>(
    remote: &'a RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
    offsets: &'a [(PartitionIndex, Offset)],
) -> BoxFuture<'a, LogExtents> {
    if partitions.is_empty() || !remote.cluster.catalog().all_understand(VERSION_OF_OUTCOMES) {
        return log_extents_of_older_nodes(remote, topic, partitions);
    }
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

/// Makes another call to the leaders of logs that may contain a jump or a transaction.
fn log_extents_of_older_nodes(
    remote: &RpcClient,
    topic: TopicId,
    partitions: Vec<PartitionIndex>,
) -> BoxFuture<'_, LogExtents> {
    Box::pin(async move {
        let extents = extents(remote, topic, partitions).await;
        let block = |offset: Offset| offset.get().div_ceil(OFFSETS_PER_EPOCH);
        let is_wide = |it: &PartitionExtent| {
            has_transactions(remote) || block(it.start).max(1) < block(it.end)
        };
        let wide = extents
            .iter()
            .filter(|(_, it)| it.as_ref().is_ok_and(is_wide));
        let wide = Vec::from_iter(wide.map(|(index, _)| *index));
        let mut skipped = SortedMap::new();
        for (node, led) in remote.leaders(topic, &wide).others {
            let logs = logs(remote, node, topic).await.into_iter().flatten();
            let logs = logs.filter(|log| led.iter().any(|it| it.index == log.index));
            skipped.extend(logs.map(|log| (log.index, log.skipped)));
        }
        let logs = extents.into_iter().map(|(index, extent)| {
            let skipped = skipped.remove(&index).unwrap_or_default();
            (
                index,
                extent.map(|extent| LogExtent {
                    index,
                    extent,
                    skipped,
                }),
            )
        });
        logs.collect()
    })
}

/// Describes a node's replicas of a topic.
pub async fn logs(
    remote: &RpcClient,
    node: NodeId,
    topic: TopicId,
) -> Result<Vec<LogExtent>, RpcError> {
    remote.check_announced(node, VERSION_OF_BACKUPS)?;
    let (revision, timeout) = (
        remote.cluster.catalog().revision(),
        remote.request_timeout(node),
    );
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

/// Returns the last record of each leader of these partitions.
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
    let read = |response| match response {
        Response::Last(found) => Some(Ok((found, None))),
        Response::SearchBefore(before) => Some(Ok((None, Some(before)))),
        Response::FetchFailed(error) => Some(Err(error)),
        _ => None,
    };
    let (found, before) = remote.request_leader(of, request, read).await??;
    Ok(SearchResult { found, before })
}

/// Forwards a poll to a node that reads its own replicas. Returns `None` if the node does not respond.
pub(crate) async fn poll(
    remote: &RpcClient,
    node: NodeId,
    poll: PollRequest,
) -> Option<Result<PollResponse, FetchError>> {
    let limit = poll.wait.min(POLL_TIMEOUT_MAX) + remote.request_timeout(node);
    let (revision, request) = (remote.cluster.catalog().revision(), Request::Poll(poll));
    match remote.request(node, revision, request, limit).await {
        Ok(Response::Polled(polled)) => Some(Ok(polled)),
        Ok(Response::FetchFailed(error)) => Some(Err(error)),
        _ => None,
    }
}

/// Waits up to `wait` for records after any of `cursors`, and returns the topics that have some. For a node of an
/// earlier release it returns all topics, so that the caller polls them.
pub(crate) async fn watch(
    remote: &RpcClient,
    leader: NodeId,
    cursors: Vec<Cursor>,
    wait: Duration,
) -> Result<Vec<TopicId>, Outage> {
    if remote.cluster.is_down(leader) {
        return Err(Outage::Down(leader));
    }
    if !remote.has_announced(leader, VERSION_OF_QUEUES) {
        return Ok(cursors.iter().map(Cursor::topic).collect());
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
