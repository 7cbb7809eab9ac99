//! Describes the logs of a topic in leader mode, for counting records and finding open transactions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_api::ReadStart;
use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use broker_topics::log_extent::LogExtent;
use links::prelude::*;
use model::{Offset, PartitionIndex};
use sorted::Order as _;

use crate::ReadService;
use crate::rpc::{self, LogExtents};

impl ReadService {
    /// Describes the logs listed in `offsets`, with exact record counts from those offsets on.
    pub async fn exact_extents(
        &self,
        topic: &Topic,
        mut offsets: Vec<(PartitionIndex, Offset)>,
    ) -> LogExtents {
        offsets.order();
        offsets.dedup();
        let mut local = Vec::new();
        let mut remote = Vec::new();
        for (index, _) in offsets.chunk_by(|a, b| a.0 == b.0).filter_map(<[_]>::first) {
            match topic.complete_replica(*index) {
                Some(replica) => local.push(replica),
                None => remote.push(*index),
            }
        }
        let mut logs = rpc::log_extents_from(&self.remote, topic.id, remote, &offsets).await;
        let local = self.local_extents(local, &offsets).await;
        logs.extend(local.into_iter().map(|it| (it.index, Ok(it))));
        logs
    }

    /// Returns the predecessor in which `start` lies, or `None` if it lies in `topic` itself.
    ///
    /// Even the latest position may lie in a predecessor, because it is the position just before the oldest open
    /// transaction.
    pub(crate) async fn predecessor_at(
        &self,
        topic: &Topic,
        start: &ReadStart,
        partitions: Option<&[PartitionIndex]>,
    ) -> Option<Arc<Topic>> {
        if *start != ReadStart::Latest || !rpc::has_transactions(&self.remote) {
            return self.predecessor_with(topic, start, partitions);
        }
        for link in self.topics.predecessors_of(topic).into_iter().rev() {
            let may_be_held =
                link.needs_leaders() && !link.state.is_decided.load(Ordering::Relaxed);
            if may_be_held && Box::pin(self.holds_readers(&link, partitions)).await {
                return Some(link);
            }
        }
        None
    }

    /// Finds the predecessor in which `start` lies. An offset lies in the first predecessor that has it in one of `partitions`,
    /// or in any partition if none are given.
    fn predecessor_with(
        &self,
        topic: &Topic,
        start: &ReadStart,
        partitions: Option<&[PartitionIndex]>,
    ) -> Option<Arc<Topic>> {
        let catalog = self.node.catalog();
        catalog.successions().next()?;
        let mut before = catalog.before(topic.id).into_iter();
        let id = match start {
            ReadStart::Cursor(cursor) => before.find(|id| *id == cursor.topic()),
            ReadStart::Earliest => before.next(),
            ReadStart::Time(time) => before.find(|id| {
                let after = catalog.succession(*id);
                after.is_some_and(|after| after.since > *time)
            }),
            ReadStart::Offset(at) => before.find(|id| {
                let after = catalog.succession(*id);
                let has_it = |(index, end): &(_, Offset)| {
                    at < end && partitions.is_none_or(|it| it.contains(index))
                };
                after.is_some_and(|after| after.ends.iter().any(has_it))
            }),
            ReadStart::Latest => None,
        };
        self.topics.by_id(id?)
    }

    /// Returns true if a leader reports an open transaction in one of these partitions of a predecessor.
    async fn holds_readers(&self, link: &Topic, partitions: Option<&[PartitionIndex]>) -> bool {
        let is_final = self.topics.is_final(link);
        let logs = self
            .exact_extents(
                link,
                link.indexes().map(|index| (index, Offset::ZERO)).collect(),
            )
            .await;
        let is_decided = |index| match logs.get(&index) {
            Some(Ok(log)) if is_final => {
                let span = self.topics.span(link, index);
                log.held_from().is_none() && span.is_finished_at(log.extent.end)
            }
            _ => false,
        };
        link.state
            .is_decided
            .fetch_or(link.indexes().all(is_decided), Ordering::Relaxed);
        let mut held = logs
            .values()
            .flatten()
            .filter(|it| it.held_from().is_some());
        held.any(|log| partitions.is_none_or(|it| it.contains(&log.index)))
    }

    /// Describes local replicas, with exact counts from `offsets`, which must be sorted.
    pub(crate) async fn local_extents(
        &self,
        replicas: Vec<Arc<Replica>>,
        offsets: &[(PartitionIndex, Offset)],
    ) -> Vec<LogExtent> {
        let mut logs = Vec::with_capacity(replicas.len());
        for replica in replicas {
            let index = replica.id.index;
            let own = offsets
                .iter()
                .skip(offsets.partition_point(|it| it.0 < index));
            let own = own
                .take_while(|it| it.0 == index)
                .map(|(_, at)| *at)
                .collect();
            logs.push(self.topics.exact_extent(&replica, own).await);
        }
        logs
    }
}
