//! Reports, for each log of a topic, how many records each node is missing.
//!
//! Every node that should hold the topic is asked for its replicas. A node that does not respond is judged by its last
//! known end offsets: from an earlier report, from gossip, or from its leaders.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{Outage, TopicError};
use broker_api::{LogProgress, NodeProgress, ReplicaRole, TopicProgress};
use broker_partitions::topic::gossiped::origin_of;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_topics::last_known::ReplicaView;
use broker_topics::log_extent::LogExtent;
use model::{Mode, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};
use tasks::join_all;
use tokio::time::timeout;

use super::Admin;
use super::rpc::{self, FollowerEnd, NodeReplicas};

/// The timeout of the second round of queries. That round asks the nodes whose origin logs were first seen in the
/// responses of the first round.
const SECOND_ROUND_TIMEOUT: Duration = Duration::from_millis(200);

/// The results of asking nodes for their replicas of one topic.
#[derive(Debug, Default)]
struct ReplicaReports {
    asked: SortedSet<NodeId>,
    reachable: SortedSet<NodeId>,
    views: SortedMap<NodeId, ReplicaView>,
    /// The end offsets of followers according to their leaders, and the times of their last fetches.
    followers: HashMap<(NodeId, PartitionIndex), (Offset, Timestamp)>,
}

/// The logs of a topic with their writers, and the logs that each node should hold.
#[derive(Debug, Default)]
struct ReplicaLayout {
    writers: SortedMap<PartitionIndex, Option<NodeId>>,
    nodes: SortedMap<NodeId, (ReplicaRole, Vec<PartitionIndex>)>,
}

impl Admin {
    /// Reports a topic's progress. Lists only the groups for which `is_visible` is true.
    pub(crate) async fn topic_progress(
        &self,
        name: &TopicName,
        is_visible: impl Fn(&str) -> bool,
    ) -> Result<TopicProgress, TopicError> {
        let found = timeout(self.remote.report_timeout(), self.topics.find_topic(name)).await;
        let topic = found.map_err(|_| TopicError::Unavailable(Outage::ClusterTimeout))??;
        let time = self.node.time();
        let replicas = self.survey(&topic);
        let switch = self.switch_progress(&topic, is_visible);
        let ((layout, survey), switch) = tokio::join!(replicas, switch);
        let (logs, nodes) = survey.measure(&layout, topic.mode());
        Ok(TopicProgress {
            mode: topic.mode(),
            time,
            logs,
            nodes,
            switch,
        })
    }

    pub(crate) fn local_replicas(&self, topic: TopicId) -> NodeReplicas {
        let mut logs = Vec::new();
        let mut followers = Vec::new();
        let now = self.node.now();
        let topic = self.topics.by_id(topic);
        for replica in topic.iter().flat_map(|topic| topic.replicas()) {
            logs.push(LogExtent::of(&replica));
            let ends = replica.follower_ends().into_iter();
            followers.extend(ends.map(|(node, end, at)| FollowerEnd {
                partition: replica.id.index,
                node,
                end,
                age: now.since(at),
            }));
        }
        (logs, followers)
    }

    async fn survey(&self, topic: &Arc<Topic>) -> (ReplicaLayout, ReplicaReports) {
        let mut survey = ReplicaReports::default();
        let layout = |survey: &ReplicaReports| match topic.as_gossip() {
            Some(topic) => self.gossip_layout(&topic, survey),
            None => leader_layout(topic),
        };
        // Local logs reveal most writers of a gossip topic, and the responses reveal the rest.
        self.ask(topic, vec![self.node.id()], Duration::ZERO, &mut survey)
            .await;
        let second_round = SECOND_ROUND_TIMEOUT + self.node.cluster.failure_grace();
        for limit in [self.remote.report_timeout(), second_round] {
            let nodes = layout(&survey).nodes.into_keys();
            let nodes = nodes.filter(|node| !survey.asked.contains(node)).collect();
            self.ask(topic, nodes, limit, &mut survey).await;
        }
        (layout(&survey), survey)
    }

    async fn ask(
        &self,
        topic: &Topic,
        nodes: Vec<NodeId>,
        limit: Duration,
        survey: &mut ReplicaReports,
    ) {
        let me = self.node.id();
        let now = self.node.time();
        let last_known = &self.topics.last_known;

        let asked = nodes.iter().map(async |node| {
            if *node == me {
                Some(self.local_replicas(topic.id))
            } else {
                rpc::replicas(&self.remote, *node, topic.id, topic.mode(), limit).await
            }
        });
        let responses = join_all(asked).await;

        for (node, response) in nodes.into_iter().zip(responses) {
            survey.asked.insert(node);
            let view = match response {
                Some((logs, followers)) => {
                    let followers = followers.into_iter();
                    survey.followers.extend(
                        followers.map(|it| ((it.node, it.partition), (it.end, now.before(it.age)))),
                    );
                    survey.reachable.insert(node);

                    let view = ReplicaView::reported(logs, now);
                    if node != me {
                        last_known.update(topic.id, node, |it| it.clone_from(&view));
                    }
                    Some(view)
                }
                None => last_known.view(topic.id, node),
            };
            survey.views.extend(view.map(|view| (node, view)));
        }
    }

    fn gossip_layout(&self, topic: &GossipTopic, survey: &ReplicaReports) -> ReplicaLayout {
        let catalog = self.node.catalog();
        let logs = survey.views.values().flat_map(ReplicaView::logs);
        let logs = logs.filter(|log| log.extent.end > Offset::ZERO);
        let logs = SortedSet::from_iter(logs.map(|log| log.index));
        let mut layout = ReplicaLayout::default();
        for log in &logs {
            let writer = origin_of(&catalog, *log);
            layout.writers.insert(*log, writer);
            layout
                .nodes
                .extend(writer.map(|node| (node, (ReplicaRole::Writer, vec![*log]))));
        }
        let assigned = self.topics.assigned_replicas(topic);
        for node in self.gossip.storing_nodes(topic) {
            let role = if assigned.contains(&node) {
                ReplicaRole::Assigned
            } else {
                ReplicaRole::Subscribed
            };
            layout
                .nodes
                .insert(node, (role, logs.iter().copied().collect()));
        }
        layout
    }
}

fn leader_layout(topic: &Topic) -> ReplicaLayout {
    let mut layout = ReplicaLayout::default();
    for (index, state) in topic.indexes().zip(&topic.agreed().partitions) {
        layout.writers.insert(index, state.leader);
        for node in &state.replicas {
            let held = layout.nodes.entry(*node);
            held.or_insert_with(|| (ReplicaRole::Assigned, Vec::new()))
                .1
                .push(index);
        }
    }
    layout
}

impl ReplicaReports {
    /// Returns the size of each log, and the number of records that each node lacks.
    fn measure(&self, layout: &ReplicaLayout, mode: Mode) -> (Vec<LogProgress>, Vec<NodeProgress>) {
        let fullest = self.fullest_replicas(layout, mode);
        let logs = layout
            .writers
            .iter()
            .map(|(partition, writer)| LogProgress {
                partition: *partition,
                writer: *writer,
                records: fullest
                    .get(partition)
                    .map_or(0, |log| log.records(Offset::ZERO..log.extent.end)),
            });

        let behind = |node: NodeId, index: PartitionIndex| {
            let log = fullest.get(&index)?;
            let is_reachable = self.reachable.contains(&node);
            // A log's writer has all its records, even if it is unreachable and its last report shows fewer.
            if !is_reachable && layout.writers.get(&index) == Some(&Some(node)) {
                return Some(0);
            }

            let reported = self.views.get(&node).and_then(|view| view.end(index));
            let by_leader = self.followers.get(&(node, index)).map(|(end, _)| *end);
            Some(log.records(reported.max(by_leader)?..log.extent.end))
        };

        let nodes = layout.nodes.iter().map(|(node, (role, logs))| {
            let by_leaders = logs
                .iter()
                .filter_map(|log| self.followers.get(&(*node, *log)));
            let reported = self.views.get(node).map(|view| view.heard);
            NodeProgress {
                node: *node,
                role: *role,
                is_reachable: self.reachable.contains(node),
                heard: by_leaders.map(|(_, heard)| *heard).chain(reported).max(),
                behind: logs.iter().map(|log| (*log, behind(*node, *log))).collect(),
            }
        });
        (logs.collect(), nodes.collect())
    }

    /// Returns the reference replica of each log, with which the other replicas are compared. That is the leader's
    /// replica if the leader has responded, and otherwise the longest one. The leader is preferred because responses
    /// are not simultaneous, so a follower may seem to be ahead of its leader.
    fn fullest_replicas(
        &self,
        layout: &ReplicaLayout,
        mode: Mode,
    ) -> HashMap<PartitionIndex, &LogExtent> {
        let mut fullest = HashMap::new();
        for (node, view) in &self.views {
            let is_reachable = self.reachable.contains(node);
            for log in view.logs() {
                let is_writer = layout.writers.get(&log.index) == Some(&Some(*node));
                let is_leader = mode == Mode::Leader && is_writer && is_reachable;
                let rank = (is_leader, log.extent.end, is_reachable, log.extent.start);
                let best = fullest.entry(log.index).or_insert((rank, log));
                if rank > best.0 {
                    *best = (rank, log);
                }
            }
        }
        fullest
            .into_iter()
            .map(|(index, (_, log))| (index, log))
            .collect()
    }
}
