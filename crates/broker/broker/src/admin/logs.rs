//! Trims and measures the logs of a topic together with those of its predecessors.

use std::sync::Arc;

use broker_api::ReplicaSizes;
use broker_api::error::{FetchError, TrimError};
use broker_partitions::topic::Topic;
use broker_topics::chain::Chain;
use links::prelude::*;
use model::{Offset, PartitionIndex, TopicName};
use sorted::SortedMap;
use tasks::join_all;

use super::Admin;

pub(super) const TRIMMED_AT_ONCE: usize = 32;

impl Admin {
    /// Deletes each partition's records before an offset, or all of them. Returns the new start offsets.
    pub(crate) async fn trim(
        &self,
        name: &TopicName,
        partitions: &[(PartitionIndex, Option<Offset>)],
    ) -> Result<Vec<Result<Offset, FetchError>>, TrimError> {
        let found = self.topics.find_topic(name).await;
        let topic = found.map_err(FetchError::from)?;
        if !topic.needs_leaders() {
            return Err(TrimError::Gossip);
        }
        let configured = self.topics.configured(&topic).map_err(FetchError::from)?;
        if !configured.deletes_old_records() {
            return Err(TrimError::Compacted);
        }
        let chain = self.topics.chain(&topic);
        let mut starts = Vec::new();
        for chunk in partitions.chunks(TRIMMED_AT_ONCE) {
            let mut running = Vec::new();
            for (index, before) in chunk {
                running.push(self.trim_partition(&chain, *index, *before));
            }
            starts.extend(join_all(running).await);
        }
        // Record the deletion in the catalog only if the topic has retention, because a backup could then mistake it
        // for expiry. This spares the catalog the deletions that Kafka Streams makes every few seconds in topics
        // without retention.
        if self.topics.has_retention(&topic) {
            self.note_deletion(&topic).await;
        }
        Ok(starts)
    }

    async fn trim_partition(
        &self,
        chain: &Chain,
        index: PartitionIndex,
        before: Option<Offset>,
    ) -> Result<Offset, FetchError> {
        // Find all end offsets before the first deletion, so that nothing is deleted if the offset is out of range.
        let mut ends = Vec::new();
        for link in chain.links() {
            if index.0 < chain.partitions_in(link) {
                ends.push((link, self.end_in(link, index).await?));
            }
        }

        let Some(end) = ends.iter().map(|(_, end)| *end).max() else {
            let topic = chain.current().name.to_string();
            return Err(FetchError::Partition {
                topic,
                partition: index,
            });
        };

        let wanted = before.unwrap_or(end);
        if wanted > end {
            let partition = index;
            let start = Offset::ZERO;
            return Err(FetchError::OutOfRange {
                partition,
                wanted,
                start,
                end,
            });
        }

        for (link, end) in ends {
            // In a predecessor in gossip mode, this deletes only from the local replica of the origin log, if there is
            // one.
            let is_elsewhere = !link.needs_leaders() && link.replica(index).is_none();
            if is_elsewhere || end == Offset::ZERO || self.topics.span(link, index).is_empty() {
                continue;
            }

            let local_end = link.replica(index).filter(|_| !link.needs_leaders());
            let before = wanted.min(local_end.map_or(end, |replica| replica.end()));
            let left = self.delete_records_of(link, index, before).await?.held;
            if let Some(left) = left.filter(|left| left.start < end) {
                return Ok(left.start);
            }
        }
        Ok(end)
    }

    async fn end_in(&self, link: &Arc<Topic>, index: PartitionIndex) -> Result<Offset, FetchError> {
        if let Some(end) = self.topics.span(link, index).end() {
            return Ok(end);
        }
        let found = self.read.high_watermarks(link, &[index]).await?;
        Ok(found.first().map_or(Offset::ZERO, |(_, end)| *end))
    }

    pub(crate) fn replica_sizes(&self, is_visible: impl Fn(&TopicName) -> bool) -> ReplicaSizes {
        let mut topics = Vec::new();
        for topic in self.topics.all().iter().filter(|it| is_visible(&it.name)) {
            let mut sizes = SortedMap::new();
            for replica in self.topics.chain(topic).replicas() {
                *sizes.entry(replica.id.index).or_insert(0) += replica.bytes();
            }
            if !sizes.is_empty() {
                topics.push((topic.name.clone(), sizes.into_iter().collect()));
            }
        }
        let space = self.node.store.space();
        ReplicaSizes { space, topics }
    }
}
