//! The clusters that tests begin with, and restarts of their nodes.

use std::sync::Arc;

use broker::{Broker, BrokerOptions, NewTopic};
use model::{Mode, NodeId, TopicName};
use simcluster::machine_of;
use tempfile::TempDir;
use test_broker::options;

use super::{ClusterNode, CrashedNode, Hub, until_applied};
use crate::any_node::groups::choose_coordinators;
use crate::any_node::spread;
use crate::calls::Calls as _;
use crate::fixtures::topic_in_mode;
use crate::node::{Engine, copy_as_crashed, open_store};

type Started = (Arc<Hub>, Vec<ClusterNode>);
type WithTopic = (Arc<Hub>, Vec<ClusterNode>, TopicName);

impl Hub {
    /// Returns a cluster whose nodes have not started.
    pub(crate) fn registered(nodes: u16) -> Arc<Self> {
        let hub = Self::new(1);
        (0..nodes).for_each(|id| hub.register(NodeId(id)));
        hub
    }

    pub(crate) async fn of(nodes: u16) -> Started {
        Self::with_options(nodes, options()).await
    }

    pub(crate) async fn with_options(nodes: u16, options: BrokerOptions) -> Started {
        let hub = Self::registered(nodes);
        let mut started = Vec::new();
        for id in 0..nodes {
            started.push(hub.start(NodeId(id), options.clone()).await);
        }
        (hub, started)
    }

    /// Starts nodes without a controller, which would add replicas to `__groups` at some point during the test.
    pub(crate) async fn without_balancer(nodes: u16) -> Started {
        let (hub, nodes) = Self::of(nodes).await;
        hub.cluster.lock().set_controller(None);
        (hub, nodes)
    }

    pub(crate) fn set_controller(&self, id: NodeId) {
        self.cluster.lock().set_controller(Some(machine_of(id)));
    }

    /// Starts nodes, creates a topic, and waits until all of them know it.
    pub(crate) async fn with_topic(nodes: u16, new: NewTopic) -> WithTopic {
        let (hub, nodes) = Self::of(nodes).await;
        let name = nodes[0].create(new).await.name;
        until_applied(&nodes).await;
        (hub, nodes, name)
    }

    /// Starts nodes with the topic "t", in which each of them leads a partition.
    pub(crate) async fn with_spread_topic(nodes: u16, partitions: u32) -> WithTopic {
        let (hub, nodes) = Self::of(nodes).await;
        let name = spread(&nodes, "t", partitions).await;
        (hub, nodes, name)
    }

    /// Like [`Self::with_spread_topic`], with coordinators that stay on their nodes.
    pub(crate) async fn with_coordinators(nodes: u16, partitions: u32) -> WithTopic {
        let (hub, nodes) = Self::without_balancer(nodes).await;
        let name = spread(&nodes, "t", partitions).await;
        choose_coordinators(&nodes[0], &name).await;
        (hub, nodes, name)
    }

    pub(crate) async fn with_gossip_topic(nodes: u16, replicas: u16) -> WithTopic {
        Self::with_topic(nodes, topic_in_mode("news", Mode::Gossip, Some(replicas))).await
    }

    /// Simulates a crash. Copies the files first, because a dropped broker closes them cleanly at an unpredictable time.
    pub(crate) fn crash(&self, node: ClusterNode) -> CrashedNode {
        self.forget(node.id);
        CrashedNode {
            id: node.id,
            dir: copy_as_crashed(&node.dir),
            store: node.store,
        }
    }

    pub(crate) async fn restart(
        self: &Arc<Self>,
        node: CrashedNode,
        options: BrokerOptions,
    ) -> ClusterNode {
        let started = self.start_on(node.id, node.dir, node.store, options);
        started.await.unwrap()
    }

    /// Opens a node on a real log, with the default options.
    pub(crate) async fn open_on_log(self: &Arc<Self>, id: NodeId, dir: &TempDir) -> Broker {
        let store = open_store(Engine::Log, dir);
        self.open(id, dir, store, options()).await.unwrap()
    }
}
