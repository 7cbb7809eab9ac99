//! Drains, removes and replaces the nodes of the cluster.

use broker_access::Permit;
use broker_api::error::{NodeError, Outage, TopicError};
use catalog::{Catalog, Command, ConfinementChanges, NodeState, Refusal, VERSION_OF_CONFINEMENT};
use model::{Incarnation, NodeId};

use super::Admin;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeChange {
    State(NodeState),
    /// Removes the node permanently. Its id is never reused.
    Remove {
        /// Accepts the loss of records that only this node stores.
        lose_partitions: bool,
    },
    /// Declares the node's data directory lost, so that the same id may start with an empty one.
    ForgetDisk {
        lose_partitions: bool,
    },
}

impl NodeChange {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::State(NodeState::Draining) => "drain",
            Self::State(NodeState::Active) => "activate",
            Self::Remove { .. } => "remove",
            Self::ForgetDisk { .. } => "replace",
        }
    }
}

impl Admin {
    pub(crate) fn free_id(&self) -> Option<NodeId> {
        let catalog = self.node.catalog();
        (0..=u16::MAX).map(NodeId).find(|id| catalog.is_free(*id))
    }

    pub(crate) async fn change_node(
        &self,
        id: NodeId,
        change: NodeChange,
        permit: Permit<'_>,
    ) -> Result<(), NodeError> {
        match self.propose_change(id, change, permit).await {
            Err(NodeError::Unknown(id)) => {
                let unknown = self.directory.names().unknown(&id.to_string());
                Err(NodeError::UnknownId(Box::new(unknown)))
            }
            outcome => outcome,
        }
    }

    pub(crate) async fn confine_node(
        &self,
        id: NodeId,
        changes: ConfinementChanges,
        permit: Permit<'_>,
    ) -> Result<(), NodeError> {
        self.node.registration.check()?;
        let catalog = self.node.cluster.fresh().await;
        let catalog = catalog.map_err(|error| NodeError::Unavailable(error.into()))?;
        // Try the command on a copy of the catalog first, so that an invalid command does not raise the cluster
        // version. Raising the version would prevent a rollback to the previous release.
        let command = Command::ConfineNode { id, changes };
        let mut tried = Catalog::clone(&catalog);
        tried.apply(&command).map_err(|refusal| match refusal {
            Refusal::Removed(id) => NodeError::Unknown(id),
            refusal => NodeError::Invalid(refusal),
        })?;
        if tried.revision() == catalog.revision() {
            return Ok(());
        }
        let raised = self.remote.require_version(VERSION_OF_CONFINEMENT).await;
        raised.map_err(|error| match error {
            TopicError::Unavailable(why) => NodeError::Unavailable(why),
            _ => NodeError::Unavailable(Outage::NoMajority),
        })?;
        permit.propose(&self.node, command).await??;
        Ok(())
    }

    async fn propose_change(
        &self,
        id: NodeId,
        change: NodeChange,
        permit: Permit<'_>,
    ) -> Result<(), NodeError> {
        self.node.registration.check()?;

        let command = match change {
            NodeChange::State(state) => Command::SetNodeState { id, state },
            NodeChange::Remove { lose_partitions } => {
                self.check_not_active(id)?;
                if !lose_partitions {
                    self.gossip.check_handed_off(id, false).await?;
                }
                Command::RemoveNode {
                    id,
                    lose_partitions,
                }
            }
            NodeChange::ForgetDisk { lose_partitions } => {
                let incarnation = self.incarnation(id).await?;
                let is_running = self.is_running(id);
                if is_running && self.node.catalog().is_edge(id) {
                    return Err(NodeError::Running(id));
                }
                if !lose_partitions && !is_running {
                    self.check_no_only_replica(id)?;
                    self.gossip.check_handed_off(id, true).await?;
                }
                Command::ForgetDisk {
                    id,
                    incarnation,
                    lose_partitions,
                }
            }
        };

        permit.propose(&self.node, command).await??;
        Ok(())
    }

    /// Rejects the removal of a running node that is not drained, so that a mistyped id cannot remove a live node.
    fn check_not_active(&self, id: NodeId) -> Result<(), NodeError> {
        let catalog = self.node.catalog();
        let is_active = catalog
            .node(id)
            .is_some_and(|node| node.state == NodeState::Active);
        if is_active && self.is_running(id) {
            Err(NodeError::Running(id))
        } else {
            Ok(())
        }
    }

    /// Fails if the node is the only assigned replica of a gossip topic. The catalog checks the same for topics in
    /// leader mode.
    fn check_no_only_replica(&self, id: NodeId) -> Result<(), NodeError> {
        let mut topics = self.topics.gossip_topics().into_iter();
        match topics.find(|it| !it.name.is_internal() && self.topics.assigned_replicas(it) == [id])
        {
            Some(topic) => Err(NodeError::OnlyReplica(id, Box::new(topic.name.clone()))),
            None => Ok(()),
        }
    }

    fn is_running(&self, id: NodeId) -> bool {
        let catalog = self.node.catalog();
        // An edge node is not fenced while it is offline, and only hubs can see that it is offline.
        let is_away = catalog.is_edge(id) && !self.node.cluster.is_edge() && !self.node.is_up(id);
        catalog.node(id).is_some_and(|node| !node.fenced) && !is_away
    }

    /// Returns a node's current incarnation, from an up-to-date catalog.
    async fn incarnation(&self, id: NodeId) -> Result<Incarnation, NodeError> {
        let catalog = self.node.cluster.fresh().await;
        let catalog = catalog.map_err(|error| NodeError::Unavailable(error.into()))?;
        let node = catalog.node(id).ok_or(NodeError::Unknown(id))?;
        Ok(node.incarnation)
    }
}
