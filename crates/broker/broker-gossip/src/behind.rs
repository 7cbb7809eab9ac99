//! Finds out whether this node lacks records of a gossip topic, so that its readers do not take it for complete.
//!
//! Announcements and refused pushes reveal missing records at no cost. A lookup also asks the other nodes, and so does a
//! full node.

use std::sync::Arc;
use std::time::Duration;

use broker_api::{PartitionOutage, Staleness};
use broker_partitions::topic::gossiped::origin_of;
use broker_partitions::topic::missing::{EndReport, MissingTail};
use broker_partitions::topic::{GossipTopic, Topic};
use broker_topics::log_extent::LogExtent;
use model::{NodeId, Offset, PartitionId, PartitionIndex};
use overlay::spread::Input;
use tasks::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::Gossip;
use crate::extents::merge_logs;

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The time that a lookup waits for the records that this node lacks.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(2);
const COMPARISON_INTERVAL: Duration = Duration::from_secs(1);
const CONCURRENT_COMPARISONS_MAX: usize = 16;

/// The origin logs of a topic on the nodes that this node can reach.
#[derive(Debug)]
pub struct LogComparison {
    /// The longest replica of each log, sorted by index.
    pub logs: Vec<LogExtent>,
    /// The logs whose writers did not answer, and so may be longer.
    pub unreachable: Vec<PartitionOutage>,
}

impl Gossip {
    /// Records that `node` has an origin log up to `end`.
    pub(crate) fn observe_end(
        &self,
        topic: &GossipTopic,
        index: PartitionIndex,
        end: Offset,
        node: NodeId,
    ) {
        let Some(partition) = topic.partition(index) else {
            return;
        };
        partition.observe_end(end);

        // Records beyond the limit of a superseded topic never arrive here. Their writer publishes them again.
        let span = self.topics.span(topic, index);
        let report = EndReport {
            node,
            end: end.min(span.limit()),
            at: self.node.now(),
        };
        let local_end = span.raise(topic.synced_end(index));
        let is_up = |it| self.node.is_up(it);
        topic.gossip.missing.note(index, report, local_end, is_up);

        // Readers of a full node fetch the records from that node.
        if self.node.headroom.is_reached() {
            topic.waiters.notify(index);
        }
    }

    /// Like [`Self::observe_end`], for pushed records, which only a full node lacks afterwards.
    pub(crate) fn observe_end_if_full(&self, from: NodeId, log: PartitionId, end: Offset) {
        if self.node.headroom.is_reached()
            && self.accepts_from(from, log)
            && let Some(topic) = self.topics.gossip_by_id(log.topic)
        {
            self.observe_end(&topic, log.index, end, from);
        }
    }

    /// Asks the others regularly for their logs of the topics that clients read. They stop pushing and announcing to a
    /// node that stores nothing.
    pub(crate) async fn compare_logs_while_full(self: Arc<Self>) {
        while self.node.headroom.is_reached() {
            let mut topics = self.topics.gossip_topics();
            topics.retain(|it| it.gossip.demand.is_recent(self.node.now()) && !it.is_closed());
            for some in topics.chunks(CONCURRENT_COMPARISONS_MAX) {
                join_all(some.iter().map(|it| self.compare_logs(it))).await;
            }
            sleep(COMPARISON_INTERVAL).await;
        }
    }

    /// Returns the hub from which readers must fetch the missing records, because this node cannot store them.
    pub fn remote_source(&self, tail: &MissingTail) -> Option<NodeId> {
        let is_usable = |it: &NodeId| self.node.is_up(*it) && !self.node.catalog().is_edge(*it);
        let source = self.node.headroom.is_reached().then_some(tail.source);
        source.filter(is_usable)
    }

    /// Describes the missing records for a reader. Returns `None` if only an absent edge node or a removed node has them.
    pub fn describe_tail(&self, topic: &Topic, tail: &MissingTail) -> Option<PartitionOutage> {
        let catalog = self.node.catalog();
        let source = catalog.node(tail.source)?;
        if source.is_edge() && !self.node.is_up(source.id) || topic.is_deleted() {
            return None;
        }

        let why = if self.node.headroom.is_reached() {
            Staleness::DiskFull(source.id)
        } else {
            Staleness::NotReceived(source.id)
        };
        Some(self.stale_log(tail.index, &why))
    }

    pub fn stale_log(&self, index: PartitionIndex, why: &Staleness) -> PartitionOutage {
        PartitionOutage {
            partition: index,
            node: origin_of(&self.node.catalog(), index),
            reason: why.to_string(),
        }
    }

    /// Waits until readers on this node can get all records that the reachable nodes have now. Returns the logs that
    /// may still be incomplete.
    pub async fn await_others(&self, topic: &GossipTopic) -> Vec<PartitionOutage> {
        let mut outages = self.compare_logs(topic).await.unreachable;
        let until = Instant::now() + ARRIVAL_TIMEOUT;

        for tail in topic.missing_tails() {
            let log = topic.partition_id(tail.index);
            let may_arrive = self.node.is_up(tail.source) && !self.node.headroom.is_reached();
            let is_readable = self.remote_source(&tail).is_some()
                || may_arrive && self.until_stored(log, tail.end, until).await.is_some();
            if !is_readable && outages.iter().all(|it| it.partition != tail.index) {
                outages.extend(self.describe_tail(topic, &tail));
            }
        }
        outages
    }

    /// Asks the other hubs for their logs of a topic.
    pub async fn compare_logs(&self, topic: &GossipTopic) -> LogComparison {
        let asked = self.node.live_hubs();
        let answers = join_all(asked.iter().map(|hub| self.learn_logs(topic, *hub))).await;

        let mut logs = self.local_logs(topic);
        let mut answered = Vec::new();
        for (hub, answer) in asked.into_iter().zip(answers) {
            if let Some(theirs) = answer {
                answered.push(hub);
                logs = merge_logs(logs, theirs);
            }
        }

        LogComparison {
            logs,
            unreachable: self.logs_of_silent_hubs(&answered),
        }
    }

    /// Returns the time for which a lookup waits for an answer from `node`.
    pub fn comparison_timeout(&self, node: NodeId) -> Duration {
        RESPONSE_TIMEOUT + self.node.round_trip(node) * 2
    }

    /// Asks a hub for its logs. If this node stores the topic, records where the hub is ahead, and pulls from there.
    pub(crate) async fn learn_logs(
        &self,
        topic: &GossipTopic,
        hub: NodeId,
    ) -> Option<Vec<LogExtent>> {
        let asked = timeout(self.comparison_timeout(hub), self.logs_on(hub, topic));
        let logs = asked.await.ok()??;
        if !self.is_stored_here(topic) {
            return Some(logs);
        }

        let mut heads = Vec::from_iter(logs.iter().map(|it| (it.index, it.extent.end)));
        for (index, end) in &heads {
            topic.grow(index.0.saturating_add(1));
            self.observe_end(topic, *index, *end, hub);
        }

        heads.retain(|(index, end)| topic.synced_end(*index) < *end);
        // An edge node gets all records from one hub, so that none crosses its link twice.
        let is_source = self.parent_of(topic.id).is_none_or(|it| it == hub);
        if is_source && !heads.is_empty() && !self.node.headroom.is_reached() {
            let by = hub.into();
            let topic = topic.id;
            self.feed_machine(Input::AnnounceResponse { by, topic, heads });
        }
        Some(logs)
    }

    fn logs_of_silent_hubs(&self, answered: &[NodeId]) -> Vec<PartitionOutage> {
        let catalog = self.node.catalog();
        let may_have_more = |hub: &&catalog::Node| {
            if hub.id == self.node.id() || hub.awaits_disk {
                return false;
            }
            // An edge node need not reach all hubs. It gets the records of a healthy one through the others.
            let is_relayed = self.is_edge && !hub.fenced && !answered.is_empty();
            self.node.is_up(hub.id) || !(is_relayed || self.interests.has_handoff_marker(hub))
        };
        let hubs = catalog.hubs().map(|it| -> &catalog::Node { it });
        let silent = hubs.filter(|it| may_have_more(it) && !answered.contains(&it.id));
        let outages = silent.map(|hub| {
            let why = if answered.is_empty() {
                Staleness::Isolated
            } else {
                Staleness::SilentOrigin(hub.id)
            };
            self.stale_log(PartitionIndex(hub.slot.0), &why)
        });
        outages.collect()
    }
}
