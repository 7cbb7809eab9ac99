//! Subscribes a node on demand when a client reads a gossip topic there. The first read waits briefly while the node
//! pulls the existing records from other nodes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_partitions::topic::GossipTopic;
use futures_util::{StreamExt, stream};
use model::{NodeId, Offset, PartitionIndex};
use overlay::spread::Input;
use sorted::SortedMap;
use tasks::{ConcurrentStreamExt as _, join_all};
use tokio::time::{Instant as Deadline, timeout, timeout_at};

use crate::{Gossip, rpc};

/// Maximum time that the first read waits for the catch-up. Remaining records arrive in the background.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of nodes that are queried, and of logs that are pulled concurrently.
const CONCURRENT_REQUESTS_MAX: usize = 4;

impl Gossip {
    /// Returns true if a read does not need to subscribe this node, because the node already stores the topic or the
    /// name is not that of a gossip topic.
    pub fn can_read_passively(&self, name: &model::TopicName) -> bool {
        let topic = self.topics.gossip_by_name(name);
        topic.is_none_or(|it| self.is_stored_here(&it))
    }

    /// Returns true if a read has subscribed this node to the topic, and the earlier records may not all have arrived
    /// yet.
    pub(crate) fn is_catching_up(&self, topic: &GossipTopic) -> bool {
        let demand = &topic.gossip.demand;
        demand.is_recent(self.node.now())
            && !demand.is_whole()
            && !self
                .topics
                .assigned_replicas(topic)
                .contains(&self.node.id())
    }

    /// Records a read of the topic on this node, and catches up first if the local logs may be incomplete.
    pub async fn prepare_read(&self, topic: &GossipTopic) {
        let was_recent = topic.gossip.demand.is_recent(self.node.now());
        topic.gossip.demand.note(self.node.now());
        if !was_recent {
            self.interests.changed.notify_one();
        }
        if !topic.gossip.demand.is_whole() {
            Box::pin(self.catch_up(topic)).await;
        }
    }

    /// Pulls the records that other nodes have. If they do not respond, consumers get only the local records.
    async fn catch_up(&self, topic: &GossipTopic) {
        let until = Deadline::now() + CATCH_UP_TIMEOUT;
        let demand = &topic.gossip.demand;
        let Ok(mut last) = timeout_at(until, demand.asking.lock()).await else {
            return;
        };

        let now = self.node.now();
        let is_too_soon = last.is_some_and(|last| now.since(last) < RETRY_INTERVAL);
        if demand.is_whole() || is_too_soon {
            return;
        }
        *last = Some(now);

        // Join the topic first, so that new records are pushed to this node.
        self.register_topic(topic);
        let others = self.others_nearest_first(topic);
        if others.is_empty() {
            // No other live node stores the topic, so there is nothing to pull.
            demand.is_whole.store(true, Ordering::Release);
            return;
        }

        let responses = self.fetch_heads(topic, others).await;
        let mut furthest: SortedMap<PartitionIndex, (Offset, NodeId)> = SortedMap::new();
        for (node, heads) in &responses {
            for (index, end) in heads {
                topic.grow(index.0 + 1);
                self.observe_end(topic, *index, *end, *node);
                let best = furthest.entry(*index).or_insert((*end, *node));
                *best = (*best).max((*end, *node));
            }
        }

        let logs = furthest
            .into_iter()
            .map(|(index, (end, node))| self.receive_up_to(topic, index, end, node, until));
        let pulled = stream::iter(logs).run_unordered(CONCURRENT_REQUESTS_MAX);
        let is_complete = pulled.all(async |is_done| is_done);
        let is_complete = timeout_at(until, is_complete).await.unwrap_or(false);

        // If some pull did not finish, pass the other nodes' end offsets to the state machine, which schedules further
        // pulls.
        for (node, heads) in responses.iter().filter(|_| !is_complete) {
            let by = (*node).into();
            let topic = topic.id;
            let heads = heads.clone();
            self.feed_machine(Input::AnnounceResponse { by, topic, heads });
        }

        let is_whole = is_complete && !responses.is_empty();
        demand.is_whole.store(is_whole, Ordering::Release);
    }

    async fn receive_up_to(
        &self,
        topic: &GossipTopic,
        index: PartitionIndex,
        end: Offset,
        from: NodeId,
        until: Deadline,
    ) -> bool {
        if !self.is_edge {
            return self.pull_up_to(topic, index, end, from).await;
        }
        // An edge node only needs to wait, because its parent pushes the records without a request.
        let log = topic.partition_id(index);
        self.until_stored(log, end, until).await.is_some()
    }

    /// Queries a few nodes for the end offsets of the logs in which they are ahead of this node.
    pub(crate) async fn fetch_heads(
        &self,
        topic: &GossipTopic,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Vec<(NodeId, Vec<(PartitionIndex, Offset)>)> {
        let heads = topic.synced_ends();
        let revision = topic.agreed().changed;
        // An edge node asks only its parent, because it receives records from no other hub.
        let count = if self.is_edge {
            1
        } else {
            CONCURRENT_REQUESTS_MAX
        };
        let request = nodes.into_iter().take(count).map(|node| {
            let request =
                rpc::exchange_heads(&self.remote, node, topic.id, revision, heads.clone(), true);
            let max_wait = self.comparison_timeout(node);
            async move { Some((node, timeout(max_wait, request).await.ok()?.ok()?)) }
        });
        join_all(request).await.into_iter().flatten().collect()
    }
}
