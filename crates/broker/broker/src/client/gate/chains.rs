//! Reads of many chains at once. A *chain* is a topic together with its predecessors, which Kafka clients see as one
//! topic. Each topic is authorized separately, and fails separately.

use std::sync::Arc;

use broker_api::error::{FetchError, TopicRef};
use broker_api::{
    ChainReadRequest, ChainReadResult, FoundOffset, Isolation, OffsetQuery, PartitionRoute,
    TopicNameOrId,
};
use broker_topics::chain::Chain;
use broker_topics::lookup::TopicLookup;
use futures_util::future::BoxFuture;
use model::{NodeId, PartitionIndex, TopicId, TopicName};
use sorted::SortedMap;

use super::Client;
use crate::client::Operation::{self, Describe, Read};
use crate::client::Resource::Topic;

impl Client {
    /// Reads stored batches, and returns one result for each position, in order. An error ends the wait.
    pub fn read_chains<'a>(
        &'a self,
        request: &'a ChainReadRequest,
    ) -> BoxFuture<'a, Vec<Result<ChainReadResult, FetchError>>> {
        Box::pin(async move {
            let keys = request.topics.iter().map(|(key, _)| key).collect();
            let chains = Box::pin(self.find_chains(Read, keys)).await;
            let read = &self.services.read;
            let mode = self.caller.read_mode;
            let wait = self.caller.limit(request.wait);
            let mut parts = read.read_chains(request, &chains, wait, mode).await;
            // The caller may have lost a right during the wait.
            let mut rest = parts.iter_mut();
            for ((_, positions), chain) in request.topics.iter().zip(&chains) {
                let check = |it: &Arc<Chain>| self.check(Read, Topic(&it.current().name));
                let checked = chain.as_ref().map(check);
                for part in rest.by_ref().take(positions.len()) {
                    if let Ok(Err(denied)) = &checked {
                        *part = Err(denied.clone().into());
                    }
                }
            }
            parts
        })
    }

    /// Returns one result for each query, in order; `None` if no record matches.
    pub fn find_offsets(
        &self,
        topics: Vec<(TopicName, Vec<(PartitionIndex, OffsetQuery)>)>,
        isolation: Isolation,
    ) -> BoxFuture<'_, Vec<Result<Option<FoundOffset>, FetchError>>> {
        Box::pin(async move {
            let (names, queries): (Vec<_>, Vec<_>) = topics.into_iter().unzip();
            let keys: Vec<_> = names.into_iter().map(TopicNameOrId::Name).collect();
            let chains = self.find_chains(Describe, keys.iter().collect()).await;
            let mut all = Vec::new();
            for (chain, queries) in chains.into_iter().zip(queries) {
                for (index, query) in queries {
                    all.push((chain.clone(), index, query));
                }
            }
            let read = &self.services.read;
            read.find_offsets(all, self.caller.read_mode, isolation)
                .await
        })
    }

    /// Returns the chain id, and the route of each of these partitions that a reader should fetch from another node. A
    /// healthy node serves all partitions of a gossip topic itself.
    pub fn routes_elsewhere(
        &self,
        key: &TopicNameOrId,
        partitions: &[PartitionIndex],
    ) -> Vec<(TopicId, PartitionIndex, PartitionRoute)> {
        let Ok(chain) = self.local_chain(Read, key) else {
            return Vec::new();
        };
        let router = self.services.topics.router();
        let count = chain.partitions();
        let others = partitions.iter().filter(|index| index.0 < count);
        let route = |index: &PartitionIndex| {
            let route = router.elsewhere(chain.current(), *index)?;
            Some((chain.id(), *index, route))
        };
        others.filter_map(route).collect()
    }

    /// Returns the chain id, and a node in `rack` for each of these partitions that has an in-sync replica there.
    pub fn replicas_in_rack(
        &self,
        key: &TopicNameOrId,
        partitions: &[PartitionIndex],
        rack: &str,
    ) -> Option<(TopicId, SortedMap<PartitionIndex, NodeId>)> {
        let chain = self.local_chain(Read, key).ok()?;
        let router = self.services.topics.router();
        let nodes = router.in_rack(chain.current(), partitions, rack);
        Some((chain.id(), nodes))
    }

    /// Returns the partitions that may have a leader that this node cannot discover. That is the case if this node is
    /// cut off both from the majority and from one of the partition's in-sync replicas.
    pub fn cut_off_partitions(
        &self,
        key: &TopicNameOrId,
        partitions: &[PartitionIndex],
    ) -> Vec<PartitionIndex> {
        let Ok(chain) = self.local_chain(Read, key) else {
            return Vec::new();
        };
        let topic = chain.current();
        let node = &self.services.node;
        let is_cut_off = |index: &PartitionIndex| {
            topic.needs_leaders() && node.blocking_replica(topic.partition_id(*index)).is_some()
        };
        partitions.iter().copied().filter(is_cut_off).collect()
    }

    /// Looks up the chains. Refreshes the catalog from the cluster once before it reports any topic as unknown.
    async fn find_chains(
        &self,
        operation: Operation,
        keys: Vec<&TopicNameOrId>,
    ) -> Vec<Result<Arc<Chain>, FetchError>> {
        let mut chains = Vec::with_capacity(keys.len());
        let mut lookup = TopicLookup::default();
        for key in keys {
            let mut chain = self.local_chain(operation, key);
            if matches!(chain, Err(FetchError::UnknownTopic(_))) {
                chain = match lookup.refresh(&self.services.topics).await {
                    Ok(()) => self.local_chain(operation, key),
                    Err(error) => Err(error.into()),
                };
            }
            chains.push(chain.map(Arc::new));
        }
        chains
    }

    fn local_chain(&self, operation: Operation, key: &TopicNameOrId) -> Result<Chain, FetchError> {
        match key {
            TopicNameOrId::Name(name) => {
                let topics = &self.authorize(operation, Topic(name))?.topics;
                Ok(topics.chain(&topics.topic(name)?))
            }
            TopicNameOrId::Id(id) => {
                self.has_all_rights()?;
                let chain = self.services.topics.chain_by_id(*id);
                let chain = chain.ok_or(FetchError::UnknownTopic(TopicRef::Id(*id)))?;
                self.check(operation, Topic(&chain.current().name))?;
                Ok(chain)
            }
        }
    }
}
