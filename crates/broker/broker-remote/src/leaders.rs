//! Routes requests to the leaders of partitions: one concurrent call per leader.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::{NodeId, PartitionId, PartitionIndex, TopicId};
use sorted::SortedMap;
use tasks::join_all;

use super::{
    ErasedRequest, PartitionEpoch, RpcClient, RpcError, RpcRequest, decode, no_leader,
    unexpected_response,
};

/// Partitions, grouped by their leaders.
#[derive(Debug, Default)]
pub struct PartitionsByLeader {
    /// The catalog revision that the grouping is based on.
    pub revision: u64,
    pub others: SortedMap<NodeId, Vec<PartitionEpoch>>,
    /// The partitions that have no leader, or that this node leads but has not opened yet.
    pub no_leader: Vec<PartitionIndex>,
}

/// The partitions that were requested from one leader, and its result.
pub type LeaderResult<T> = (Vec<PartitionIndex>, Result<T, RpcError>);

type BuildRequest<'a> = dyn Fn(Vec<PartitionEpoch>) -> Box<dyn ErasedRequest> + Sync + 'a;

impl RpcClient {
    pub fn leaders(&self, topic: TopicId, partitions: &[PartitionIndex]) -> PartitionsByLeader {
        let catalog = self.cluster.catalog();
        let me = self.cluster.me();
        let mut leaders = PartitionsByLeader {
            revision: catalog.revision(),
            ..PartitionsByLeader::default()
        };
        let topic = catalog.topic_by_id(topic);
        for &index in partitions {
            let state = topic.and_then(|topic| topic.partition(index));
            match state.and_then(|state| Some((state.leader?, state.leader_epoch))) {
                Some((leader, epoch)) if leader != me => {
                    let led = PartitionEpoch { index, epoch };
                    leaders.others.entry(leader).or_default().push(led);
                }
                _ => leaders.no_leader.push(index),
            }
        }
        leaders
    }

    /// Returns the remote leader of a partition, and the catalog revision that names it.
    pub fn leader(
        &self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Result<(NodeId, PartitionEpoch, u64), RpcError> {
        let leaders = self.leaders(topic, &[index]);
        let (node, led) = leaders.others.into_iter().next().ok_or_else(no_leader)?;
        Ok((node, *led.first().ok_or_else(no_leader)?, leaders.revision))
    }

    /// Calls the leaders of the partitions, and retries once for those that have moved. `limit` shortens the timeout of
    /// each call. `read` returns `None` for a response of the wrong kind.
    pub async fn request_leaders<R: RpcRequest + 'static, T>(
        &self,
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
        limit: Option<Duration>,
        request: impl Fn(Vec<PartitionEpoch>) -> R + Sync,
        read: impl Fn(R::Response) -> Option<T>,
    ) -> Vec<LeaderResult<T>> {
        let build = |led| Box::new(request(led)) as Box<dyn ErasedRequest>;
        let results = self.send_to_leaders(topic, partitions, limit, &build).await;
        let read =
            |(node, bytes)| read(decode(node, &bytes)?).ok_or_else(|| unexpected_response(node));
        let results = results.into_iter();
        results
            .map(|(asked, it)| (asked, it.and_then(read)))
            .collect()
    }

    /// Calls the leader of one partition, and retries once if leadership has moved.
    pub async fn request_leader<R: RpcRequest, T>(
        &self,
        of: PartitionId,
        request: impl Fn(PartitionEpoch) -> R,
        read: impl Fn(R::Response) -> Option<T>,
    ) -> Result<T, RpcError> {
        let mut may_retry = true;
        loop {
            let (node, led, revision) = self.leader(of.topic, of.index)?;
            let limit = self.request_timeout(node);
            match self.request(node, revision, request(led), limit).await {
                Err(RpcError::Moved(_)) if may_retry => may_retry = false,
                response => return read(response?).ok_or_else(|| unexpected_response(node)),
            }
            self.refresh().await;
        }
    }

    fn send_to_leaders<'a>(
        &'a self,
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
        limit: Option<Duration>,
        build: &'a BuildRequest<'a>,
    ) -> BoxFuture<'a, Vec<LeaderResult<(NodeId, Bytes)>>> {
        Box::pin(async move {
            if partitions.is_empty() {
                return Vec::new();
            }
            let mut results = self.send_round(topic, &partitions, limit, build).await;
            let moved = results.extract_if(.., |(_, it)| matches!(it, Err(RpcError::Moved(_))));
            let moved: Vec<_> = moved.flat_map(|(partitions, _)| partitions).collect();
            if !moved.is_empty() {
                self.refresh().await;
                results.extend(self.send_round(topic, &moved, limit, build).await);
            }
            results
        })
    }

    async fn send_round(
        &self,
        topic: TopicId,
        partitions: &[PartitionIndex],
        limit: Option<Duration>,
        build: &BuildRequest<'_>,
    ) -> Vec<LeaderResult<(NodeId, Bytes)>> {
        let leaders = self.leaders(topic, partitions);
        let revision = leaders.revision;
        let calls = leaders.others.into_iter().map(|(node, led)| async move {
            let indexes = PartitionEpoch::indexes(&led);
            let mut request = build(led);
            let limit = self
                .request_timeout(node)
                .min(limit.map_or(Duration::MAX, |it| it + self.cluster.failure_grace()));
            let response = self.send(node, revision, &mut *request, limit).await;
            (indexes, response.map(|bytes| (node, bytes)))
        });
        let mut results = join_all(calls).await;
        if !leaders.no_leader.is_empty() {
            results.push((leaders.no_leader, Err(no_leader())));
        }
        results
    }
}
