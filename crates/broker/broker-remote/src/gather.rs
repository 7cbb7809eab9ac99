//! Scatter-gather requests for many partitions: one concurrent call per leader.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{Delivered, Extent, Lag, Poll, Polled, Start};
use broker_partitions::topic::lookup::SearchResult;
use bytes::Bytes;
use futures_util::future::join_all;
use model::limits::POLL_TIMEOUT_MAX;
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};

use super::message::{PartitionEpoch, RequestKind, Response};
use super::{Remote, RpcError, no_leader, unexpected_response};

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

type Positions = Vec<(PartitionIndex, Result<Offset, FetchError>)>;

type LeaderResult<T> = (Vec<PartitionIndex>, Result<T, RpcError>);

impl Remote {
    /// Resolves a start position, which must not be a cursor, to an offset in each partition.
    pub async fn resolve(
        &self,
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
        start: &Start,
    ) -> BTreeMap<PartitionIndex, Result<Offset, FetchError>> {
        let request = |partitions| RequestKind::Resolve {
            topic,
            partitions,
            start: start.clone(),
        };
        let read = |answer| match answer {
            Response::Resolved(positions) => Some(Ok(positions)),
            Response::FetchFailed(error) => Some(Err(error)),
            _ => None,
        };
        let results = self.request_leaders(topic, partitions, request, read).await;
        by_partition(results)
    }

    /// Returns the log bounds of each partition, or the reason why its leader did not report them.
    pub async fn extents(
        &self,
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
    ) -> BTreeMap<PartitionIndex, Result<Extent, String>> {
        let request = |partitions| RequestKind::Extents { topic, partitions };
        let read = |answer| match answer {
            Response::Extents(extents) => Some(extents),
            _ => None,
        };
        let mut all = BTreeMap::new();
        for (asked, results) in self.request_leaders(topic, partitions, request, read).await {
            match results.map_err(RpcError::into_text) {
                Ok(extents) => all.extend(extents.into_iter().map(|(index, it)| (index, Ok(it)))),
                Err(why) => all.extend(asked.into_iter().map(|index| (index, Err(why.clone())))),
            }
        }
        all
    }

    /// Forwards a poll to a node that reads its own replicas. Returns `None` if the node does not respond.
    pub async fn poll(&self, node: NodeId, poll: Poll) -> Option<Result<Polled, FetchError>> {
        let revision = self.cluster.catalog().revision();
        let request_timeout = poll.wait.min(POLL_TIMEOUT_MAX) + self.request_timeout(node);
        match self
            .request(node, revision, RequestKind::Poll(poll), request_timeout)
            .await
        {
            Ok(Response::Polled(polled)) => Some(Ok(polled)),
            Ok(Response::FetchFailed(error)) => Some(Err(error)),
            Ok(_) | Err(_) => None,
        }
    }

    pub async fn lags(
        &self,
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
    ) -> BTreeMap<PartitionIndex, Vec<Lag>> {
        let request = |partitions| RequestKind::Lags { topic, partitions };
        let read = |answer| match answer {
            Response::Lags(lags) => Some(lags),
            _ => None,
        };
        let results = self.request_leaders(topic, partitions, request, read).await;
        let lags = results.into_iter().filter_map(|(_, results)| results.ok());
        lags.flatten().collect()
    }

    pub async fn last(
        &self,
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
    ) -> Result<Vec<Delivered>, FetchError> {
        let request = |partitions| RequestKind::Last { topic, partitions };
        let read = |answer| match answer {
            Response::Last(last) => Some(Ok(last)),
            Response::FetchFailed(error) => Some(Err(error)),
            _ => None,
        };
        let results = self.request_leaders(topic, partitions, request, read).await;
        let last = results.into_iter().map(|(_, results)| match results {
            Ok(last) => last,
            Err(error) => Err(silent(error)),
        });
        Ok(last
            .collect::<Result<Vec<_>, _>>()?
            .into_iter()
            .flatten()
            .collect())
    }

    /// Deletes the records of a partition before an offset. Idempotent.
    pub async fn delete_records(
        &self,
        of: PartitionId,
        before: Offset,
    ) -> Result<Extent, FetchError> {
        let request = |partition| RequestKind::DeleteRecords {
            topic: of.topic,
            partition,
            before,
        };
        match self.request_leader(of, request).await? {
            (_, Response::Deleted(left)) => Ok(left),
            (leader, _) => Err(silent(unexpected_response(leader))),
        }
    }

    pub async fn seek(
        &self,
        of: PartitionId,
        key: &Bytes,
        before: Offset,
    ) -> Result<SearchResult, FetchError> {
        let request = |partition| RequestKind::Seek {
            topic: of.topic,
            partition,
            key: key.clone(),
            before,
        };
        match self.request_leader(of, request).await? {
            (_, Response::Last(found)) => Ok(SearchResult {
                found,
                before: None,
            }),
            (_, Response::Further(before)) => Ok(SearchResult {
                found: None,
                before: Some(before),
            }),
            (leader, _) => Err(silent(unexpected_response(leader))),
        }
    }

    /// Calls the leader of one partition, and retries once if leadership has moved.
    async fn request_leader(
        &self,
        of: PartitionId,
        request: impl Fn(PartitionEpoch) -> RequestKind,
    ) -> Result<(NodeId, Response), FetchError> {
        let mut answer = self.request_leader_once(of, &request).await;
        if let Err(RpcError::Moved(_)) = answer {
            self.refresh().await;
            answer = self.request_leader_once(of, &request).await;
        }
        match answer.map_err(silent)? {
            (_, Response::FetchFailed(error)) => Err(error),
            answer => Ok(answer),
        }
    }

    async fn request_leader_once(
        &self,
        of: PartitionId,
        request: impl Fn(PartitionEpoch) -> RequestKind,
    ) -> Result<(NodeId, Response), RpcError> {
        let (leader, partition, revision) = self.leader(of.topic, of.index)?;
        let request_timeout = self.request_timeout(leader);
        let answer = self
            .request(leader, revision, request(partition), request_timeout)
            .await?;
        Ok((leader, answer))
    }

    /// Calls the leaders of the partitions, and retries once for those that have moved. `read` returns `None` for a
    /// response of the wrong type.
    async fn request_leaders<T>(
        &self,
        topic: TopicId,
        mut partitions: Vec<PartitionIndex>,
        request: impl Fn(Vec<PartitionEpoch>) -> RequestKind,
        read: impl Fn(Response) -> Option<T>,
    ) -> Vec<LeaderResult<T>> {
        let mut results = Vec::new();
        if !partitions.is_empty() {
            results = self
                .request_round(topic, &partitions, &request, &read)
                .await;
            let moved = results.extract_if(.., |(_, results)| {
                matches!(results, Err(RpcError::Moved(_)))
            });
            partitions = moved.flat_map(|(partitions, _)| partitions).collect();
        }
        if !partitions.is_empty() {
            self.refresh().await;
            results.extend(
                self.request_round(topic, &partitions, &request, &read)
                    .await,
            );
        }
        results
    }

    async fn request_round<T>(
        &self,
        topic: TopicId,
        partitions: &[PartitionIndex],
        request: &impl Fn(Vec<PartitionEpoch>) -> RequestKind,
        read: &impl Fn(Response) -> Option<T>,
    ) -> Vec<LeaderResult<T>> {
        let leaders = self.leaders(topic, partitions);
        let asked = leaders.others.into_iter().map(|(node, led)| {
            let indexes = led.iter().map(|led| led.index).collect();
            let request = request(led);
            let request_timeout = match request.describes() {
                true => self.request_timeout(node).min(DESCRIBE_TIMEOUT),
                false => self.request_timeout(node),
            };
            let asking = self.request(node, leaders.revision, request, request_timeout);
            async move {
                (
                    indexes,
                    asking.await.and_then(|answer| fitting(node, read(answer))),
                )
            }
        });
        let mut results: Vec<LeaderResult<T>> = join_all(asked).await;
        if !leaders.no_leader.is_empty() {
            results.push((leaders.no_leader, Err(no_leader())));
        }
        results
    }
}

fn fitting<T>(node: NodeId, read: Option<T>) -> Result<T, RpcError> {
    read.ok_or_else(|| unexpected_response(node))
}

/// Flattens the leaders' results by partition. A leader's error applies to all partitions requested from it.
fn by_partition(
    results: Vec<LeaderResult<Result<Positions, FetchError>>>,
) -> BTreeMap<PartitionIndex, Result<Offset, FetchError>> {
    let mut all = BTreeMap::new();
    for (asked, results) in results {
        match results.unwrap_or_else(|error| Err(silent(error))) {
            Ok(positions) => all.extend(positions),
            Err(error) => all.extend(asked.into_iter().map(|index| (index, Err(error.clone())))),
        }
    }
    all
}

fn silent(error: RpcError) -> FetchError {
    FetchError::LeaderUnavailable(error.into_cause())
}
