//! Reading a gossiped topic on any node. One that does not keep the topic subscribes, and gets what others have before the
//! first read is answered, as far as that is quick.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use model::{NodeId, Offset, PartitionIndex};
use overlay::spread::Input;
use tokio::time::{Instant as Deadline, timeout, timeout_at};

use super::is_quiet;
use crate::gossip::Gossip;
use crate::topic::GossipedTopic;

/// How long other nodes have to say how far their logs are.
const ANSWER_PATIENCE: Duration = Duration::from_millis(500);
/// How long the first reader waits for what other nodes have. The rest comes while it reads.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(2);
/// How long after a failure other nodes are asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How many nodes are asked at once, and how many logs are pulled at once.
const ASKED_AT_ONCE: usize = 4;

impl Gossip {
    /// A topic is about to be read here.
    pub(crate) async fn attend(&self, topic: &GossipedTopic) {
        if is_quiet() {
            return;
        }
        let was_recent = topic.gossip.demand.is_recent(self.node.now());
        topic.gossip.demand.note(self.node.now());
        if !was_recent {
            self.interests.changed.notify_one();
        }
        if !topic.gossip.demand.is_whole() {
            Box::pin(self.get_what_there_is(topic)).await;
        }
    }

    /// Gets what other nodes have of a topic. Without an answer readers find what is here.
    async fn get_what_there_is(&self, topic: &GossipedTopic) {
        let until = Deadline::now() + CATCH_UP_PATIENCE;
        let Ok(mut last) = timeout_at(until, topic.gossip.demand.asking.lock()).await else {
            return;
        };
        let now = self.node.now();
        let is_too_soon = last.is_some_and(|last| now.since(last) < RETRY_INTERVAL);
        if topic.gossip.demand.is_whole() || is_too_soon {
            return;
        }
        *last = Some(now);
        // From now on it gets what is new.
        self.enter_topic(topic);
        let others = self.others_nearest_first(topic);
        if others.is_empty() {
            // A node that is down has what it has; it tells that when it is back.
            topic.gossip.demand.is_whole.store(true, Ordering::Release);
            return;
        }
        let told = self.ask_how_far(topic, others).await;
        let mut furthest: BTreeMap<PartitionIndex, (Offset, NodeId)> = BTreeMap::new();
        for (node, heads) in &told {
            for (index, end) in heads {
                topic.grow(index.0 + 1);
                topic
                    .partition(*index)
                    .into_iter()
                    .for_each(|partition| partition.observe_end(*end));
                let best = furthest.entry(*index).or_insert((*end, *node));
                *best = (*best).max((*end, *node));
            }
        }
        let logs = furthest.into_iter();
        let logs = logs.map(|(index, (end, node))| self.pull_up_to(topic, index, end, node));
        let pulled = stream::iter(logs).buffer_unordered(ASKED_AT_ONCE);
        let is_complete = pulled.all(async |is_done| is_done);
        let is_complete = timeout_at(until, is_complete).await.unwrap_or(false);
        for (node, heads) in told.iter().filter(|_| !is_complete) {
            let (by, topic, heads) = ((*node).into(), topic.id, heads.clone());
            self.tell_machine(Input::Told { by, topic, heads });
        }
        let is_whole = is_complete && !told.is_empty();
        topic
            .gossip
            .demand
            .is_whole
            .store(is_whole, Ordering::Release);
    }

    /// How far the logs of nodes are that are further than here.
    async fn ask_how_far(
        &self,
        topic: &GossipedTopic,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Vec<(NodeId, Vec<(PartitionIndex, Offset)>)> {
        let heads = topic.replicas().map(|log| (log.id.index, log.synced_end()));
        let (heads, revision): (Vec<_>, _) = (heads.collect(), topic.agreed().changed);
        let asked = nodes.into_iter().take(ASKED_AT_ONCE).map(|node| {
            let asked = self
                .remote
                .exchange_heads(node, topic.id, revision, heads.clone(), true);
            let patience = ANSWER_PATIENCE + self.node.round_trip(node) * 2;
            async move { Some((node, timeout(patience, asked).await.ok()?.ok()?)) }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }
}
