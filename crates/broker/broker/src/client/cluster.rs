//! Operations that monitor the cluster and change its nodes.

use std::sync::Arc;
use std::time::Duration;

use broker_access::Right;
use broker_api::environment::ClusterOverview;
use broker_api::error::{AccessDenied, NodeError};
use broker_api::{ClusterStats, Counters, GroupDescription, NodeHealth, NodeStatus};
use broker_groups::{GroupSample, SampleSelection};
use broker_nodes::directory::NodeNames;
use catalog::{Confinement, ConfinementChanges};
use futures_util::future::BoxFuture;
use model::{NodeId, TopicName};
use seglog::AppendWaits;

use super::Operation::{Alter, Describe};
use super::Resource::{Cluster, Topic};
use super::{Call, Client, call};
use crate::admin::nodes::NodeChange;
use crate::services::Services;

const HIDDEN_USERS: &str = "(hidden)";

/// Read access to the status and metrics of this node and its cluster, for an authorized caller.
#[derive(Debug, Clone)]
pub struct ClusterMonitor(pub(crate) Arc<Services>);

impl Client {
    pub fn describe_cluster(&self) -> Result<ClusterMonitor, AccessDenied> {
        self.authorize(Describe, Cluster)
            .cloned()
            .map(ClusterMonitor)
    }

    /// Returns the status of this node, without the topics that are [hidden](Self::is_hidden).
    pub fn visible_status(&self, monitor: &ClusterMonitor) -> NodeStatus {
        let mut status = monitor.status();
        for topics in [&mut status.subscriptions, &mut status.recent_reads] {
            topics.retain(|it| !self.is_hidden(Topic(it)));
        }
        status
    }

    /// Returns the confinements of edge nodes, including those that have not joined yet. One placeholder stands for
    /// the names of all users that the caller may not see.
    pub fn visible_confinements(&self, monitor: &ClusterMonitor) -> Vec<(NodeId, Confinement)> {
        let users = self.visible_users();
        let catalog = monitor.0.node.catalog();
        let current = catalog
            .confinements()
            .filter(|(id, _)| !catalog.is_removed(*id));
        let shown = current.map(|(id, confinement)| {
            let mut shown = confinement.clone();
            shown.users.retain(|it| it == "*" || !users.hides(it));
            if shown.users.len() < confinement.users.len() {
                shown.users.push(HIDDEN_USERS.to_owned());
            }
            (id, shown)
        });
        shown.collect()
    }

    /// Changes a node of the cluster. Returns a [`ClusterMonitor`], so that the caller can report the result.
    #[inline]
    pub fn change_node(
        &self,
        id: NodeId,
        change: NodeChange,
    ) -> Call<'_, ClusterMonitor, NodeError> {
        let entry = self.audit(
            "changed a node",
            format_args!("node {id}, {}", change.name()),
        );
        let granted = self.authorize_change(Right::To(Alter, Cluster));
        entry.around(call(granted, |(services, permit)| async move {
            services.admin.change_node(id, change, permit).await?;
            Ok(ClusterMonitor(Arc::clone(services)))
        }))
    }

    /// Restricts the topics that an edge node may use, and the users whose credentials it receives. The node with this
    /// id need not have joined yet.
    #[inline]
    pub fn confine_node(
        &self,
        id: NodeId,
        changes: ConfinementChanges,
    ) -> Call<'_, ClusterMonitor, NodeError> {
        let [topics, users] = [&changes.topics, &changes.users].map(|it| {
            it.as_ref()
                .map_or_else(|| "as before".to_owned(), |it| it.join(","))
        });
        let entry = self.audit(
            "confined an edge node",
            format_args!("node {id}, topics {topics}, users {users}"),
        );
        let granted = self.authorize_change(Right::To(Alter, Cluster));
        entry.around(call(granted, move |(services, permit)| async move {
            services.admin.confine_node(id, changes, permit).await?;
            Ok(ClusterMonitor(Arc::clone(services)))
        }))
    }
}

impl ClusterMonitor {
    pub fn status(&self) -> NodeStatus {
        self.0.admin.status()
    }

    pub fn counters(&self) -> Counters {
        self.0.node.counters()
    }

    /// Returns the name, the used bytes and the budget of each memory pool for state that outlives a client's request.
    pub fn state_memory(&self) -> Vec<(&'static str, u64, usize)> {
        let pools = self.0.node.budget.state_pools().into_iter();
        pools
            .map(|(name, it)| (name, it.used() as u64, it.capacity()))
            .collect()
    }

    /// Collects the counters and peer statistics of this node, and of the hubs that respond within about half a second.
    #[inline]
    pub fn cluster_stats(&self) -> BoxFuture<'_, ClusterStats> {
        Box::pin(self.0.admin.cluster_stats())
    }

    /// Returns statistics on the time that publishes have waited for this node's store since it started.
    pub fn waits(&self) -> AppendWaits {
        self.0.node.store.waits()
    }

    pub fn overview(&self) -> ClusterOverview {
        self.0.node.cluster.overview()
    }

    pub fn node_names(&self) -> NodeNames {
        self.0.directory.names()
    }

    pub fn free_id(&self) -> Option<NodeId> {
        self.0.admin.free_id()
    }

    pub fn removed_above(&self, id: NodeId) -> Vec<NodeId> {
        let catalog = self.0.node.catalog();
        catalog.removed_nodes().filter(|it| *it > id).collect()
    }

    pub fn health_of(&self, node: NodeId) -> Option<NodeHealth> {
        self.0.watchdog.health_of(node)
    }

    pub fn repairs(&self) -> broker_api::RepairStats {
        let counts = &self.0.node.counts;
        broker_api::RepairStats {
            scrubbed_bytes: counts.scrubbed_bytes.get(),
            repairs: counts.repairs.get(),
            repairs_failed: counts.repairs_failed.get(),
        }
    }

    pub fn edge_report(&self, node: NodeId) -> Option<broker_api::EdgeReport> {
        self.0.gossip.edge_report(node)
    }

    /// Returns how many milliseconds this node's clock is ahead of the other nodes' clocks; negative if behind.
    pub fn clock_ahead(&self) -> i64 {
        self.0.watchdog.clocks.ahead(self.0.node.id())
    }

    pub fn transactions(&self) -> broker_api::TransactionStats {
        let counts = &self.0.node.counts.transactions;
        broker_api::TransactionStats {
            unfinished: self.0.transactions.local_unfinished(),
            committed: counts.committed.get(),
            aborted: counts.aborted.get(),
            orphaned: counts.orphaned.get(),
        }
    }

    pub fn mqtt(&self) -> broker_mqtt::MqttStats {
        self.0.mqtt.stats()
    }

    pub fn scheduled(&self) -> broker_api::ScheduleStats {
        self.0.scheduler.stats()
    }

    /// Counts the clients that published to each topic through this node within `period`, by address and agent.
    pub fn active_publishers(&self, period: Duration) -> Vec<(TopicName, usize)> {
        self.0.publish.active_publishers(period)
    }

    /// Returns the topics of which this node has a replica, each with the number of partitions that it leads.
    pub fn local_topics(&self) -> Vec<(TopicName, usize)> {
        let topics = self.0.topics.all();
        let local = topics.iter().filter(|it| it.replicas().next().is_some());
        local.map(|it| (it.name.clone(), it.led_count())).collect()
    }

    /// Describes about `count` of the groups that this node coordinates, and other ones at the next call.
    pub fn sample_groups(&self, selection: &mut SampleSelection, count: usize) -> GroupSample {
        self.0.groups.sample(selection, count)
    }

    /// Adds end offsets and lags, which may need calls to other nodes.
    pub fn add_lags<'a>(&'a self, groups: &'a mut [GroupDescription]) -> BoxFuture<'a, ()> {
        Box::pin(self.0.groups.add_offsets_and_lags(groups))
    }
}
