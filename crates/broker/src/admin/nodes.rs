//! The nodes of the cluster: who is there, and what an operator may change about them.

use catalog::{Command, NodeState};
use model::{Incarnation, NodeId};

use super::Admin;
use crate::access::Permit;
use crate::error::NodeError;

/// What an operator changes about a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeChange {
    /// It may hold everything, or nothing new.
    State(NodeState),
    /// It is gone for good; its id never comes back.
    Remove {
        /// Whether the records that only it holds may be lost.
        lose_partitions: bool,
    },
    /// Its data directory is lost; its id may start again with an empty one.
    ForgetDisk {
        /// Whether the records that only it holds may be lost.
        lose_partitions: bool,
    },
}

impl Admin {
    /// The lowest id that no node has or ever had, as far as this node knows.
    pub(crate) fn free_id(&self) -> Option<NodeId> {
        let catalog = self.node.catalog();
        let is_free = |id: &NodeId| catalog.node(*id).is_none() && !catalog.is_removed(*id);
        (0..=u16::MAX).map(NodeId).find(is_free)
    }

    pub(crate) async fn change_node(
        &self,
        id: NodeId,
        change: NodeChange,
        permit: Permit<'_>,
    ) -> Result<(), NodeError> {
        self.node.registration.check()?;
        let command = match change {
            NodeChange::State(state) => Command::SetNodeState { id, state },
            NodeChange::Remove { lose_partitions } => {
                self.check_unused(id)?;
                if !lose_partitions {
                    self.gossip.check_handed_on(id, false).await?;
                }
                Command::RemoveNode {
                    id,
                    lose_partitions,
                }
            }
            NodeChange::ForgetDisk { lose_partitions } => {
                let incarnation = self.incarnation(id).await?;
                let is_running = self.node.catalog().node(id).is_some_and(|it| !it.fenced);
                if !lose_partitions && !is_running {
                    self.gossip.check_handed_on(id, true).await?;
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

    /// A node that runs is removed only after somebody has drained it, so that a wrong number ends none.
    fn check_unused(&self, id: NodeId) -> Result<(), NodeError> {
        let catalog = self.node.catalog();
        let node = catalog.node(id);
        match node.is_some_and(|node| !node.fenced && node.state == NodeState::Active) {
            true => Err(NodeError::Running(id)),
            false => Ok(()),
        }
    }

    /// The last start of a node.
    async fn incarnation(&self, id: NodeId) -> Result<Incarnation, NodeError> {
        let catalog = self.node.cluster.fresh().await;
        let catalog = catalog.map_err(|error| NodeError::Unavailable(error.into()))?;
        let node = catalog.node(id).ok_or(NodeError::Unknown(id))?;
        Ok(node.incarnation)
    }
}
