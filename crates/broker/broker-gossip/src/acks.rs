//! Waits until records of this node's origin log are stored on other nodes, for acknowledgements and at shutdown.

use std::collections::VecDeque;
use std::time::Duration;

use broker_api::NodeSet;
use broker_api::error::{InvalidSetting, Outage, PublishError, TopicError, TopicRef};
use broker_partitions::topic::GossipTopic;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use model::{NodeId, Offset, PartitionId};
use overlay::Peer;
use sorted::{Order as _, SortedSet};
use tasks::join_all;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Gossip;
use crate::rpc;

/// Maximum wait at shutdown for other nodes to store this node's records.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(1);
const PUSH_WAIT: Duration = Duration::from_millis(50);
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The number of disks that must store a publisher's records before they are acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequiredDisks {
    /// Only this node's disk.
    Own,
    AtLeast(u16),
    /// The disks of all live hubs that store the topic, except substitutes and unhealthy hubs.
    All,
}

impl Gossip {
    pub fn check_disks(&self, topic: &GossipTopic, wanted: u16) -> Result<(), PublishError> {
        let mut nodes = self.storing_nodes(topic);
        let catalog = self.node.catalog();
        nodes.retain(|node| !catalog.is_edge(*node));
        nodes.insert(self.node.id());
        if usize::from(wanted) <= nodes.len() {
            return Ok(());
        }
        let why = InvalidSetting::CopiesAboveNodes {
            topic: Box::new(topic.name.clone()),
            wanted,
            nodes: nodes.len() as u16,
        };
        Err(TopicError::Setting(why).into())
    }

    /// Waits until enough nodes have this node's origin log on disk up to `end`. Returns those nodes, including this
    /// one.
    pub async fn until_on_disks(
        &self,
        log: PartitionId,
        end: Offset,
        disks: RequiredDisks,
        until: Instant,
    ) -> Result<NodeSet, PublishError> {
        if disks == RequiredDisks::Own {
            return Ok(NodeSet::of(self.node.id()));
        }
        let Some(topic) = self.topics.gossip_by_id(log.topic) else {
            return Err(TopicError::Unknown(TopicRef::Id(log.topic)).into());
        };

        let mut confirmed = SortedSet::new();
        let mut failed = SortedSet::new();
        let mut asked = SortedSet::new();
        let mut pending = FuturesUnordered::new();
        loop {
            // Chosen again in each round, because nodes may fail or become unhealthy during the wait.
            let mut others = self.nodes_to_await(&topic, disks);
            others.retain(|node| !confirmed.contains(node));
            others.order_by_key(|node| failed.contains(node));
            let missing = match disks {
                RequiredDisks::AtLeast(count) => {
                    usize::from(count).saturating_sub(confirmed.len() + 1)
                }
                _ => others.len(),
            };

            let is_over = Instant::now() >= until || self.node.is_closed() && !failed.is_empty();
            if missing == 0 || others.len() < missing || is_over {
                let nodes: NodeSet = confirmed.into_iter().chain([self.node.id()]).collect();
                if missing == 0 {
                    return Ok(nodes);
                }
                let disks = nodes.copies();
                let wanted = nodes.len() + missing;
                let why = Outage::NotSpread { disks, wanted };
                return Err(PublishError::OutcomeUnknown(why));
            }

            others.truncate(missing);
            for node in others.into_iter().filter(|it| asked.insert(*it)) {
                let has = rpc::await_offset(&self.remote, node, log, end, until);
                pending.push(has.map(move |is_stored| (node, is_stored)));
            }

            tokio::select! {
                biased;
                Some((node, is_stored)) = pending.next() => {
                    let nodes = if is_stored { &mut confirmed } else { &mut failed };
                    nodes.insert(node);
                }
                () = sleep_until(until.min(Instant::now() + RECHECK_INTERVAL)) => {
                    asked.retain(|node| !failed.remove(node));
                }
            }
        }
    }

    /// Returns the other nodes whose disks count towards the acknowledgement, best first. `All` omits substitutes. Like
    /// an in-sync set, it also omits unhealthy nodes, unless there are no healthy ones.
    fn nodes_to_await(&self, topic: &GossipTopic, disks: RequiredDisks) -> Vec<NodeId> {
        let mut others = Vec::from(self.others_nearest_first(topic));
        if disks == RequiredDisks::All {
            let substitutes = self.substitutes(topic);
            let sick = self.node.sick_nodes();
            others.retain(|node| !substitutes.contains(node));
            if others.iter().any(|node| !sick.contains(node)) {
                others.retain(|node| !sick.contains(node));
            }
        }
        others
    }

    /// Waits briefly at shutdown until this node's records are on another node too, in case it never restarts.
    pub async fn hand_off_logs(&self) {
        if self.node.other_hubs().is_empty() {
            return;
        }

        let until = Instant::now() + HANDOFF_TIMEOUT;
        let topics = self.topics.gossip_topics();
        let own = Vec::from_iter(
            topics
                .iter()
                .filter_map(|it| Some((&it.name, it.own_log()?))),
        );
        let handed_off = own.iter().map(|(_, log)| {
            let another = RequiredDisks::AtLeast(2);
            self.until_on_disks(log.id, log.synced_end(), another, until)
        });

        let mut is_all = true;
        for ((topic, _), outcome) in own.iter().zip(join_all(handed_off).await) {
            is_all &= outcome.is_ok();
            if outcome.is_err() && !self.is_edge && !topic.is_internal() {
                tracing::warn!(%topic, "the last records of a gossip topic may be on this node only; the others get them when it runs again");
            }
        }

        if self.is_edge
            && let messages @ 1.. = self.unsent_messages()
        {
            tracing::info!(
                messages,
                "unsent messages stay on this node until it runs and is connected"
            );
        }

        if is_all && let Some((log, end)) = self.write_handoff_marker().await {
            let another = RequiredDisks::AtLeast(2);
            // If the handoff marker is not replicated, this node cannot be removed until it has restarted.
            let _ = self.until_on_disks(log, end, another, until).await;
        }
    }

    /// Returns the other live hubs that store a topic, beginning with those to which this node pushes its own records.
    /// Substitutes and unhealthy nodes come last.
    pub fn others_nearest_first(&self, topic: &GossipTopic) -> VecDeque<NodeId> {
        let me = Peer::from(self.node.id());
        let members = self.members(topic);
        let levels = 1..=members.levels(me);
        let children = levels.filter_map(|level| members.subcube(me, level).next());
        let mut others: Vec<Peer> = match self.parent_of(topic.id).map(Peer::from) {
            Some(parent) => members.iter().filter(|it| *it == parent).collect(),
            None => children.collect(),
        };
        let rest: Vec<Peer> = members.iter().filter(|it| !others.contains(it)).collect();
        others.extend(rest.into_iter().filter(|peer| *peer != me));
        let mut others = Vec::from_iter(others.into_iter().filter_map(Peer::node));
        let substitutes = self.substitutes(topic);
        let sick = self.node.sick_nodes();
        others.order_by_key(|node| (sick.contains(node), substitutes.contains(node)));
        others.into()
    }

    /// Waits like [`Self::until_stored`], on behalf of a publisher on the node `caller`.
    ///
    /// If no push delivers the records soon, pulls them from `caller`. Their path through the broadcast tree may
    /// include a lagging or unhealthy node.
    pub(crate) async fn handle_await(
        &self,
        caller: NodeId,
        log: PartitionId,
        end: Offset,
        until: Instant,
    ) -> Option<Offset> {
        let soon = until.min(Instant::now() + PUSH_WAIT);
        if let Some(stored) = self.until_stored(log, end, soon).await {
            return Some(stored);
        }
        if let Some(topic) = self.topics.gossip_by_id(log.topic) {
            self.compare_heads(caller, &topic, &[(log.index, end)], false);
        }
        self.until_stored(log, end, until).await
    }

    /// Returns the end of the local replica of `log` once it reaches `end`, or `None` at the deadline.
    pub(crate) async fn until_stored(
        &self,
        log: PartitionId,
        end: Offset,
        until: Instant,
    ) -> Option<Offset> {
        let topic = self.topics.any_by_id(log.topic)?;
        let waiter = topic.waiters.wait_for([log.index]);
        loop {
            let grown = waiter.notified();
            let count = topic.replica(log.index).map(|log| log.synced_end());
            let count = count.filter(|count| *count >= end);
            if count.is_some() || self.node.is_closed() || timeout_at(until, grown).await.is_err() {
                return count;
            }
        }
    }
}
