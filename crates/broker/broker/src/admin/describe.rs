//! Describes topics: the offset range of each partition, and the state of its replicas.

use std::collections::HashMap;
use std::sync::Arc;

use broker_api::PartitionOutage;
use broker_api::error::{FetchError, TopicError};
use broker_api::{Lag, PartitionDescription, Predecessor, StoreCondition, TopicDescription};
use broker_nodes::directory::NodeNames;
use broker_partitions::partition::Partition;
use broker_partitions::topic::gossiped::origin_of;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_read::{Barrier, CurrentTopic};
use broker_remote::Destination;
use broker_topics::log_extent::LogExtent;
use catalog::{Catalog, PartitionState};
use futures_util::{StreamExt, stream};
use links::prelude::*;
use model::{LeaderEpoch, NodeId, PartitionIndex, TopicName};
use sorted::SortedSet;
use tasks::ConcurrentStreamExt as _;
use tokio::time::timeout;

use super::Admin;
use super::health::HealthSnapshot;

const CONCURRENT_TOPICS_MAX: usize = 16;
const CONCURRENT_PREDECESSORS_MAX: usize = 4;

impl Admin {
    pub(crate) async fn topic_detailed(
        &self,
        name: &TopicName,
    ) -> Result<TopicDescription, TopicError> {
        let topic = self.topics.find_topic(name).await?;
        let health = self.health_check();
        let detailed = self.detailed(Arc::clone(&topic), &health);
        let (mut described, publishers) =
            tokio::join!(detailed, self.publish.publishers_of(topic.id));
        described.publishers = publishers;
        if topic.needs_leaders() {
            self.add_replica_status(&topic, &mut described).await;
        }
        Ok(described)
    }

    /// Describes a topic with end offsets that include every record that was acknowledged before this call. Also returns
    /// the partitions whose ends may be too early.
    pub(crate) async fn topic_with_current_ends(
        &self,
        name: &TopicName,
    ) -> Result<(TopicDescription, Vec<PartitionOutage>), FetchError> {
        let CurrentTopic {
            topic,
            mut unavailable,
        } = self.read.confirm_topic(name).await?;

        if let Some(topic) = topic.as_gossip() {
            let (described, compared) =
                tokio::join!(self.topic_detailed(name), self.gossip.compare_logs(&topic));
            let mut described = described?;
            if described.id == topic.id {
                described.partitions = self.describe_logs(&topic, compared.logs);
            }
            return Ok((described, compared.unreachable));
        }

        if unavailable.is_empty() {
            let partitions = topic.indexes().collect();
            let passed = self
                .read
                .pass_barrier(&topic, partitions, Barrier::Committed);
            unavailable = passed.await;
        }
        Ok((self.topic_detailed(name).await?, unavailable))
    }

    pub(crate) async fn topics_detailed(&self) -> Vec<TopicDescription> {
        if let Err(error) = self.topics.refresh().await {
            tracing::debug!(%error, "could not refresh the catalog; the topic list may be stale");
        }
        let topics = stream::iter(self.topics.all());
        let health = self.health_check();
        let described = topics.map(|topic| self.detailed(topic, &health));
        described
            .run_in_order(CONCURRENT_TOPICS_MAX)
            .collect()
            .await
    }

    /// Adds the offset ranges of remote partitions to a local description, unless their leaders are slow to respond.
    pub(crate) async fn with_offsets(&self, mut described: TopicDescription) -> TopicDescription {
        let limit = self.remote.report_timeout();
        if let Some(topic) = self.topics.by_id(described.id)
            && let Ok(partitions) = timeout(limit, self.describe_partitions(&topic)).await
        {
            described.partitions = partitions;
        }
        described
    }

    pub(super) async fn detailed(
        &self,
        topic: Arc<Topic>,
        health: &HealthSnapshot<'_>,
    ) -> TopicDescription {
        let predecessors = stream::iter(self.topics.predecessors_of(&topic).into_iter().rev());
        let predecessors = predecessors.map(|it| self.describe_predecessor(it));
        let predecessors = predecessors
            .run_in_order(CONCURRENT_PREDECESSORS_MAX)
            .collect();
        let (partitions, predecessors) =
            tokio::join!(self.describe_partitions(&topic), predecessors);
        TopicDescription {
            partitions,
            predecessors,
            health: Some(health.of(topic.id)),
            ..self.topics.described(&topic)
        }
    }

    async fn describe_predecessor(&self, topic: Arc<Topic>) -> Predecessor {
        let mut partitions = self.describe_partitions(&topic).await;
        for reason in partitions.iter_mut().filter_map(|it| it.silence.as_mut()) {
            reason.push_str(" (records from before a change of mode or partitions)");
        }
        let succession = self.topics.succession(&topic);
        Predecessor {
            id: topic.id,
            mode: topic.mode(),
            until: succession.map_or_else(|| self.node.time(), |it| it.since),
            partitions,
        }
    }

    /// Returns the partitions with their offset ranges, using one request per leader.
    pub(super) async fn describe_partitions(
        &self,
        topic: &Arc<Topic>,
    ) -> Vec<PartitionDescription> {
        if let Some(topic) = topic.as_gossip() {
            return self.describe_logs(&topic, self.gossip.logs_anywhere(&topic).await);
        }

        let is_opening =
            |it: &Partition| it.replica().is_none() && it.agreed().is_led_by(self.node.id());
        if topic.known_partitions().any(is_opening) {
            // This node leads a partition whose replica it has not opened yet. Wait until it has applied the catalog,
            // as a remote leader does before it responds. If that fails, the partition is reported as not responding.
            let revision = self.node.catalog().revision();
            let _ = self.topics.catch_up(revision, Destination::Node).await;
        }

        let mut partitions: Vec<_> = topic.known_partitions().map(Partition::describe).collect();
        let elsewhere: Vec<PartitionIndex> = partitions
            .iter()
            .filter(|p| p.held.is_none())
            .map(|p| p.index)
            .collect();
        let mut found = broker_read::rpc::log_extents(&self.remote, topic.id, elsewhere).await;

        for partition in &mut partitions {
            match found.remove(&partition.index) {
                Some(Ok(log)) => {
                    partition.held = Some(log.extent);
                    partition.skipped = log.skipped_count();
                }
                Some(Err(why)) => partition.silence = Some(why),
                None => {}
            }
        }
        partitions
    }

    /// Describes origin logs as partitions: the origin node is the leader.
    fn describe_logs(
        &self,
        topic: &GossipTopic,
        logs: Vec<LogExtent>,
    ) -> Vec<PartitionDescription> {
        let catalog = self.node.catalog();
        let nodes = self.gossip.storing_nodes(topic);
        let mut in_sync = nodes.clone();
        in_sync.retain(|id| self.gossip.is_in_sync(*id, topic));

        let described = logs.into_iter().map(|log| {
            let leader = origin_of(&catalog, log.index);
            // The node that writes the log counts as a replica only while it is active, because a drained node gives up
            // its origin log. An edge node that is offline does not count as a missing replica.
            let writer = leader
                .and_then(|id| catalog.node(id))
                .filter(|it| it.state == catalog::NodeState::Active);
            let replicas: SortedSet<NodeId> = nodes
                .iter()
                .copied()
                .chain(writer.map(|it| it.id))
                .filter(|id| !catalog.is_edge(*id) || self.node.is_up(*id))
                .collect();

            let is_writer_only = |id: &NodeId| !nodes.contains(id) && self.node.is_up(*id);
            let isr = replicas
                .iter()
                .copied()
                .filter(|id| in_sync.contains(id) || is_writer_only(id));

            PartitionDescription {
                index: log.index,
                leader,
                leader_epoch: LeaderEpoch::default(),
                isr: isr.collect(),
                replicas: replicas.into_iter().collect(),
                lags: Vec::new(),
                note: None,
                held: Some(log.extent),
                silence: None,
                skipped: log.skipped_count(),
            }
        });
        described.collect()
    }

    async fn add_replica_status(&self, topic: &Topic, described: &mut TopicDescription) {
        let replicated = described.partitions.iter().filter(|p| p.replicas.len() > 1);
        let replicated = replicated.map(|partition| partition.index);
        let (local, elsewhere): (Vec<_>, Vec<_>) =
            replicated.partition(|index| topic.led(*index).is_some());
        let mut lags: HashMap<_, _> = self.local_lags(topic, local).into_iter().collect();
        if !elsewhere.is_empty() {
            lags.extend(super::rpc::lags(&self.remote, topic.id, elsewhere).await);
        }
        let catalog = self.node.catalog();
        let wanted = self.topics.target_replicas(topic.id);
        let names = self.directory.names();
        for partition in &mut described.partitions {
            partition.lags = lags.remove(&partition.index).unwrap_or_default();
            let state = topic
                .partition(partition.index)
                .map(|partition| partition.agreed());
            partition.note = state.and_then(|state| {
                let is_full = |id| self.has_full_disk(id);
                note(&catalog, &names, &state, wanted, &partition.lags, is_full)
            });
        }
    }

    fn has_full_disk(&self, node: NodeId) -> bool {
        let health = self.watchdog.health_of(node);
        health.is_some_and(|health| health.condition == StoreCondition::DiskFull)
    }

    pub(crate) fn local_lags(
        &self,
        topic: &Topic,
        partitions: Vec<PartitionIndex>,
    ) -> Vec<(PartitionIndex, Vec<Lag>)> {
        let now = self.node.now();
        let lags = partitions.into_iter();
        let lags = lags.filter_map(|index| Some((index, topic.led(index)?.lags(now))));
        lags.collect()
    }
}

/// Describes a partition's replication problems and ongoing moves, for operators.
fn note(
    catalog: &Catalog,
    names: &NodeNames,
    state: &PartitionState,
    wanted: usize,
    lags: &[Lag],
    is_full: impl Fn(NodeId) -> bool,
) -> Option<String> {
    let is_down = |id: NodeId| catalog.node(id).is_none_or(|node| node.fenced);
    let mut notes = Vec::new();
    if state.leader.is_none_or(is_down) {
        notes.push("no complete copy is available".to_owned());
    }
    if let Some(leader) = state.leader.filter(|leader| is_full(*leader)) {
        let leader = names.label(leader);
        notes.push(format!(
            "it takes no messages: the disk of node {leader} is full"
        ));
    }

    for id in state.replicas.iter().filter(|id| !state.isr.contains(id)) {
        let lag = lags.iter().find(|lag| lag.node == *id);
        let node = names.label(*id);
        notes.push(match lag {
            _ if is_down(*id) => format!("node {node} is down"),
            _ if is_full(*id) => format!("the disk of node {node} is full"),
            Some(lag) => format!(
                "node {node} is catching up and lacks {} records",
                lag.records
            ),
            None => format!("node {node} is catching up"),
        });
    }

    if state.replicas.len() < wanted.min(catalog.hubs().count()) {
        let existing = state.replicas.len();
        notes.push(format!("only {existing} of {wanted} copies exist yet"));
    }
    if state.replicas.len() > wanted {
        notes.push(
            if state.replicas.iter().filter(|id| !is_down(**id)).count() > wanted {
                "a copy is moving to another node".to_owned()
            } else {
                "another node holds a copy in its place".to_owned()
            },
        );
    }

    (!notes.is_empty()).then(|| notes.join("; "))
}
