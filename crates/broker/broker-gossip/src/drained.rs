//! Drains a node's gossip topics, so that removing the node loses no acknowledged message.
//!
//! A draining node forwards publishes to another node. Once active nodes store all of its logs, the draining node
//! writes a handoff marker to `__subscriptions`. Only then may it be removed.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_api::error::NodeError;
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use broker_topics::internal::{PROGRESS_ID, SUBSCRIPTIONS_ID};
use catalog::NodeState;
use futures_util::{StreamExt, stream};
use model::{Mode, NodeId, Offset, TopicId};
use sorted::{Order as _, SortedMap};
use tasks::ConcurrentStreamExt as _;
use tokio::time::{Instant, sleep};

use super::Gossip;
use crate::rpc;

const CONFIRM_TIMEOUT: Duration = Duration::from_millis(500);
const CONCURRENT_CHECKS_MAX: usize = 16;
/// Maximum time that a node's removal waits for the node's handoff marker.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
const FAILURE_MEMORY: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Gossip {
    /// Returns whether publishes go to another node's log, because this node is drained or its disk hangs.
    pub fn forwards_publishes(&self, topic: TopicId) -> bool {
        // Never forward publishes to a provisional topic: other nodes do not know the topic, and would refuse its
        // messages.
        let steps_aside = self.node.steps_aside() && !self.topics.is_provisional(topic);
        // Once the disk is no longer stalled, write locally rather than forward to nodes that may be unreachable.
        let steps_aside =
            steps_aside && (self.node.is_disk_stalled() || self.unreliable_peers().is_empty());
        // The handoff marker promises that this node appends no more records, so keep forwarding publishes until the
        // marker is withdrawn.
        !is_internal(topic)
            && (steps_aside || self.is_leaving_cluster() || self.interests.is_handed_off())
    }

    /// Returns the nodes to which publishes can be forwarded, the most promising first.
    pub fn forwarding_targets(&self, topic: &GossipTopic) -> Vec<NodeId> {
        let mut nodes = self.active_peers(topic);
        let failures = self.unreliable_peers();
        nodes.order_by_key(|node| failures.get(node));
        nodes
    }

    pub fn note_failed_forward(&self, to: NodeId) {
        self.failed_forwards.lock().insert(to, self.node.now());
    }

    fn unreliable_peers(&self) -> SortedMap<NodeId, model::Instant> {
        let mut failures = self.failed_forwards.lock();
        let now = self.node.now();
        failures.retain(|_, at| now.since(*at) < FAILURE_MEMORY);
        failures.clone()
    }

    /// Returns whether this node is drained or removed while another node remains active.
    pub fn is_leaving_cluster(&self) -> bool {
        let me = self.node.id();
        let catalog = self.node.catalog();
        let is_drained = match catalog.node(me) {
            Some(node) => node.state == NodeState::Draining,
            None => catalog.is_removed(me),
        };
        is_drained && active_nodes(&catalog).next().is_some()
    }

    /// Returns the other active, live nodes, beginning with those that store the topic.
    pub fn active_peers(&self, topic: &GossipTopic) -> Vec<NodeId> {
        let me = self.node.id();
        let catalog = self.node.catalog();
        let mut nodes: Vec<NodeId> = self.others_nearest_first(topic).into();
        let rest = active_nodes(&catalog).filter(|id| !nodes.contains(id));
        let rest: Vec<NodeId> = rest.collect();
        nodes.extend(rest);
        nodes.retain(|id| {
            *id != me && self.node.is_up(*id) && active_nodes(&catalog).any(|it| it == *id)
        });
        nodes
    }

    pub(crate) async fn is_fully_replicated(&self) -> bool {
        if self.holds_scheduled.load(Ordering::SeqCst) {
            return false;
        }
        let mut topics = self.topics.gossip_topics();
        // Skip `__subscriptions`, because a node's subscriptions are no longer needed once it is removed.
        topics.retain(|topic| topic.id != SUBSCRIPTIONS_ID);
        let mut logs = Vec::new();
        for topic in topics {
            if let Some(partition) = topic.gossip.own().and_then(|own| topic.partition(own)) {
                // Wait for publishes that took the append lock before they could see that the node is drained.
                drop(partition.lock_appends().await);
            }
            let active_peers = self.active_peers(&topic);
            if active_peers.is_empty() {
                return false;
            }
            logs.extend(topic.replicas().map(|log| (log, active_peers.clone())));
        }
        let checks = logs.into_iter().map(|(log, nodes)| async move {
            log.synced_end() == Offset::ZERO || self.is_on_one_of(&log, &nodes).await
        });
        let checks = stream::iter(checks).run_unordered(CONCURRENT_CHECKS_MAX);
        checks.all(async |has_it| has_it).await
    }

    async fn is_on_one_of(&self, log: &Replica, nodes: &[NodeId]) -> bool {
        if !log.is_written() {
            return false;
        }
        let end = log.synced_end();
        for node in nodes {
            let until = Instant::now() + CONFIRM_TIMEOUT;
            if rpc::await_offset(&self.remote, *node, log.id, end, until).await {
                return true;
            }
        }
        false
    }

    /// Fails if removing the node `id`, or forgetting its disk, could lose gossip messages that no other node has.
    ///
    /// `is_lost` declares that the node's disk is gone anyway. The check then succeeds without a handoff marker,
    /// provided that the node's process has exited.
    pub async fn check_handed_off(&self, id: NodeId, is_lost: bool) -> Result<(), NodeError> {
        let until = Instant::now() + REMOVAL_TIMEOUT;
        loop {
            let catalog = self.node.catalog();
            let is_gossip = |it: &catalog::Topic| it.mode == Mode::Gossip && !is_internal(it.id);
            let Some(node) = catalog.node(id) else {
                return Ok(());
            };

            let is_drained = node.state == NodeState::Draining;
            let is_handed_off = self.interests.has_handoff_marker(node);
            let has_gossip_topics = catalog.topics().any(|topic| is_gossip(topic));
            if !has_gossip_topics || (is_drained && is_handed_off) {
                return Ok(());
            }

            let is_up = self.node.is_up(id);
            if is_drained && is_up && Instant::now() < until {
                sleep(POLL_INTERVAL).await;
                continue;
            }

            return if is_up {
                Err(NodeError::HandsOn(id))
            } else if (is_handed_off || is_lost) && self.node.cluster.has_ended(id).await {
                // Require proof that the process has exited, because an unreachable node may have restarted and accepted more
                // records.
                Ok(())
            } else {
                Err(NodeError::Silent(id))
            };
        }
    }
}

fn is_internal(topic: TopicId) -> bool {
    [SUBSCRIPTIONS_ID, PROGRESS_ID].contains(&topic)
}

fn active_nodes(catalog: &catalog::Catalog) -> impl Iterator<Item = NodeId> {
    let nodes = catalog.hubs();
    let stay = nodes.filter(|node| node.state == NodeState::Active && !node.awaits_disk);
    stay.map(|node| node.id)
}
