//! Reads of many chains at once. Each topic is authorized by itself, and fails by itself.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::{PartitionIndex, TopicId, TopicName};

use super::Client;
use crate::api::{ChainPart, ChainRead, FoundOffset, OffsetQuery, PartitionRoute, TopicKey};
use crate::client::Operation::{self, Describe, Read};
use crate::client::Resource::Topic;
use crate::error::{FetchError, TopicRef};
use crate::topics::chain::Chain;

impl Client {
    /// Reads stored batches, and returns one result for each position, in order. An error ends the wait.
    pub fn read_chains<'a>(
        &'a self,
        request: &'a ChainRead,
    ) -> BoxFuture<'a, Vec<Result<ChainPart, FetchError>>> {
        Box::pin(async move {
            let keys = request.topics.iter().map(|(key, _)| key).collect();
            let chains = Box::pin(self.find_chains(Read, keys)).await;
            let (read, mode) = (&self.services.read, self.caller.read_mode);
            let wait = self.caller.limit(request.wait);
            let mut parts = read.read_chains(request, &chains, wait, mode).await;
            // The caller may have lost a right during the wait.
            let mut rest = parts.iter_mut();
            for ((_, positions), chain) in request.topics.iter().zip(&chains) {
                let checked = chain
                    .as_ref()
                    .ok()
                    .map(|it| self.check(Read, Topic(&it.current().name)));
                for part in rest.by_ref().take(positions.len()) {
                    if let Some(Err(denied)) = &checked {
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
    ) -> BoxFuture<'_, Vec<Result<Option<FoundOffset>, FetchError>>> {
        Box::pin(async move {
            let (names, queries): (Vec<_>, Vec<_>) = topics.into_iter().unzip();
            let keys: Vec<_> = names.into_iter().map(TopicKey::Name).collect();
            let chains = self.find_chains(Describe, keys.iter().collect()).await;
            let mut all = Vec::new();
            for (chain, queries) in chains.into_iter().zip(queries) {
                all.extend(
                    queries
                        .into_iter()
                        .map(|(index, query)| (chain.clone(), index, query)),
                );
            }
            let read = &self.services.read;
            read.find_offsets(all, self.caller.read_mode).await
        })
    }

    /// Returns the chain id and the route of each of these partitions that a reader should fetch from another node.
    /// Every node serves a gossip topic itself.
    pub fn routes_elsewhere(
        &self,
        key: &TopicKey,
        partitions: &[PartitionIndex],
    ) -> Vec<(TopicId, PartitionIndex, PartitionRoute)> {
        let chain = self.local_chain(Read, key).ok();
        let Some(chain) = chain.filter(|it| it.current().needs_leaders()) else {
            return Vec::new();
        };
        let (router, count) = (self.services.topics.router(), chain.partitions());
        let others = partitions.iter();
        let others = others.filter(|index| index.0 < count && !chain.current().is_local(**index));
        let route = |index: &PartitionIndex| {
            Some((chain.id(), *index, router.led(chain.current(), *index)?))
        };
        others.filter_map(route).collect()
    }

    /// Asks the cluster once before it reports topics as unknown.
    async fn find_chains(
        &self,
        operation: Operation,
        keys: Vec<&TopicKey>,
    ) -> Vec<Result<Arc<Chain>, FetchError>> {
        let mut refreshed = None;
        let mut chains = Vec::with_capacity(keys.len());
        for key in keys {
            let mut chain = self.local_chain(operation, key);
            if refreshed.is_none() && matches!(chain, Err(FetchError::UnknownTopic(_))) {
                refreshed = Some(self.services.topics.refresh().await);
                chain = self.local_chain(operation, key);
            }
            chains.push(match (chain, &refreshed) {
                (Err(FetchError::UnknownTopic(_)), Some(Err(error))) => Err(error.clone().into()),
                (chain, _) => chain.map(Arc::new),
            });
        }
        chains
    }

    fn local_chain(&self, operation: Operation, key: &TopicKey) -> Result<Chain, FetchError> {
        match key {
            TopicKey::Name(name) => {
                let topics = &self.authorize(operation, Topic(name))?.topics;
                Ok(topics.chain(&topics.topic(name)?))
            }
            TopicKey::Id(id) => {
                self.has_all_rights()?;
                let chain = self.services.topics.chain_by_id(*id);
                let chain = chain.ok_or(FetchError::UnknownTopic(TopicRef::Id(*id)))?;
                self.check(operation, Topic(&chain.current().name))?;
                Ok(chain)
            }
        }
    }
}
