//! Watching the cluster, and changing its nodes.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::NodeId;
use seglog::Waits;

use super::Operation::{Alter, Describe};
use super::Resource::Cluster;
use super::{Call, Client, call};
use crate::access::Right;
use crate::admin::nodes::NodeChange;
use crate::api::{Counters, GroupDescription, NodeHealth, NodeStatus};
use crate::directory::NodeNames;
use crate::environment::ClusterOverview;
use crate::error::{Denied, NodeError};
use crate::services::Services;

/// The state and the figures of this node and its cluster, for a caller that may see them.
#[derive(Debug, Clone)]
pub struct Monitor(pub(crate) Arc<Services>);

impl Client {
    /// Access to the state of the cluster.
    pub fn describe_cluster(&self) -> Result<Monitor, Denied> {
        self.authorize(Describe, Cluster).cloned().map(Monitor)
    }

    /// Changes a node of the cluster. The caller may see the result.
    pub fn change_node(&self, id: NodeId, change: NodeChange) -> Call<'_, Monitor, NodeError> {
        let granted = self.authorize_change(Right::To(Alter, Cluster));
        call(granted, |(services, permit)| async move {
            services.admin.change_node(id, change, permit).await?;
            Ok(Monitor(Arc::clone(services)))
        })
    }
}

impl Monitor {
    /// The state of this node.
    pub fn status(&self) -> NodeStatus {
        self.0.admin.status()
    }

    /// Counters since the start.
    pub fn counters(&self) -> Counters {
        self.0.node.counters()
    }

    /// What publishes have waited for at this node's store since the start.
    pub fn waits(&self) -> Waits {
        self.0.node.store.waits()
    }

    /// The cluster as this node sees it.
    pub fn overview(&self) -> ClusterOverview {
        self.0.node.cluster.overview()
    }

    /// Returns the names of the nodes.
    pub fn node_names(&self) -> NodeNames {
        self.0.directory.names()
    }

    /// The lowest id that a new node could have.
    pub fn free_id(&self) -> Option<NodeId> {
        self.0.admin.free_id()
    }

    /// The state of a node's store and disk, as last reported to this one.
    pub fn health_of(&self, node: NodeId) -> Option<NodeHealth> {
        self.0.watchdog.health_of(node)
    }

    /// By how many milliseconds this node's clock is ahead of the others; negative if it is behind.
    pub fn clock_ahead(&self) -> i64 {
        self.0.watchdog.clocks.ahead(self.0.node.id())
    }

    /// The groups that this node coordinates.
    pub fn local_groups(&self) -> BoxFuture<'_, Vec<GroupDescription>> {
        Box::pin(self.0.groups.groups_of_this_node())
    }
}
