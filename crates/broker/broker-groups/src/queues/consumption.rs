//! Reports the records that queues still need, both in the topics that they read and in their failed topics.

use broker_api::error::GroupError;
use broker_api::is_unresolved;
use broker_topics::chain::Chain;
use model::{Offset, PartitionIndex, TopicId, TopicName};
use queue::{Queue, Verdict};
use sorted::SortedMap;
use tasks::join_all;
use wire::Cursor;

use super::{QueueHost, QueueTable};
use crate::message::survey::ConsumptionProgress;

impl QueueTable {
    /// Adds the queues to the readers of these topics, and waits until their progress is on disk.
    pub(crate) async fn add_consumption(
        &self,
        chains: &SortedMap<TopicId, Chain>,
        found: &mut SortedMap<TopicId, ConsumptionProgress>,
    ) -> Result<(), GroupError> {
        let mut hosts = self.running().ok_or_else(crate::error::stopping)?;
        hosts.retain(|host| host.add_consumption(chains, found));
        let stored = join_all(hosts.iter().map(|host| host.answer(&[], Verdict::Ack))).await;
        stored.into_iter().try_for_each(|it| it.map(drop))
    }

    pub(crate) fn drop_cached_records(&self, topic: &TopicName) {
        for host in self.running().into_iter().flatten() {
            if host.state.lock().queue.topic() == Some(topic) {
                host.update(|state| state.cache.clear());
            }
        }
    }
}

impl QueueHost {
    /// Adds the queue's progress to `found`. Returns true if the queue's topic or its failed topic is among `chains`.
    fn add_consumption(
        &self,
        chains: &SortedMap<TopicId, Chain>,
        found: &mut SortedMap<TopicId, ConsumptionProgress>,
    ) -> bool {
        let queue = &self.state.lock().queue;
        let chain_of =
            |name: Option<&TopicName>| chains.get(&self.services.topics.by_name(name?)?.id);
        let own = chain_of(queue.topic());
        let failed = chain_of(queue.settings().failed_topic.as_ref());
        if let Some(chain) = own {
            let consumption = found.entry(chain.current().id).or_default();
            consumption.add_reader(self.finished_in(queue, chain, queue.cursor()));
        }
        if let Some(chain) = failed {
            let consumption = found.entry(chain.current().id).or_default();
            consumption.is_failed_topic = true;
            let has_open_copies = queue
                .done_before()
                .keys()
                .any(|it| chain.contains(it.topic));
            // Count the queue as a reader of its failed topic only if it has failed messages. Otherwise its cursor
            // there never advances, and would hold back retention.
            if has_open_copies || queue.counts().failed + queue.totals().in_failed_topic > 0 {
                consumption.add_reader(self.finished_in(queue, chain, queue.failed_cursor()));
            }
        }
        own.or(failed).is_some()
    }

    fn finished_in(
        &self,
        queue: &Queue,
        chain: &Chain,
        cursor: &Cursor,
    ) -> SortedMap<PartitionIndex, Offset> {
        if !chain.contains(cursor.topic()) {
            return SortedMap::new();
        }
        let mut positions = self.resolved_positions(cursor);
        for (id, first) in queue.done_before() {
            if let Some(at) = positions
                .get_mut(&id.index)
                .filter(|_| chain.contains(id.topic) && !is_unresolved(first))
            {
                *at = first.min(*at);
            }
        }
        positions
    }
}
