//! Commands that fence, drain and remove nodes, or replace their disks.

use alloc::sync::Arc;

use model::{Incarnation, NodeId};

use crate::{Catalog, CommandOutcome, Node, NodeState, Refusal};

impl Catalog {
    pub(super) fn fence(
        &mut self,
        id: NodeId,
        seen: Incarnation,
        fenced: bool,
    ) -> Result<CommandOutcome, Refusal> {
        let node = self.existing_node(id)?;
        if node.incarnation != seen || node.awaits_disk && !fenced {
            return Err(Refusal::Stale);
        }
        let has_left_isrs = fenced && self.leave_isrs(id);
        let revision = self.revision;
        self.put_node(&node, |node| node.fenced = fenced);
        if has_left_isrs && self.revision == revision {
            self.changed();
        }
        Ok(CommandOutcome::Done)
    }

    pub(super) fn set_state(
        &mut self,
        id: NodeId,
        state: NodeState,
    ) -> Result<CommandOutcome, Refusal> {
        let node = self.existing_node(id)?;
        self.put_node(&node, |node| node.state = state);
        Ok(CommandOutcome::Done)
    }

    pub(super) fn remove(
        &mut self,
        id: NodeId,
        lose_partitions: bool,
    ) -> Result<CommandOutcome, Refusal> {
        if self.is_removed(id) {
            return Ok(CommandOutcome::Done);
        }
        let node = self.existing_node(id)?;
        if self.hubs().all(|hub| hub.id == id) {
            return Err(Refusal::LastNode(id));
        }
        self.check_loss(id, lose_partitions)?;
        self.remove_replicas(id)?;
        Arc::make_mut(&mut self.nodes).remove(&id);
        Arc::make_mut(&mut self.removed).insert(id, node.slot);
        self.changed();
        Ok(CommandOutcome::Done)
    }

    pub(super) fn forget_disk(
        &mut self,
        id: NodeId,
        seen: Incarnation,
        lose_partitions: bool,
    ) -> Result<CommandOutcome, Refusal> {
        let node = self.existing_node(id)?;
        // The node has registered again since this command was proposed. A delayed retry of the command must not
        // discard the node's replacement disk.
        if node.incarnation != seen {
            return Err(Refusal::Stale);
        }
        if node.awaits_disk {
            return Ok(CommandOutcome::Done);
        }
        // The controller does not fence an offline edge node that has no replicas, so `fenced` does not show whether an
        // edge node is running. The proposer must check that instead.
        if !node.fenced && !node.is_edge() {
            return Err(Refusal::Running(id));
        }
        self.check_loss(id, lose_partitions)?;
        self.reset_replicas(id);
        self.put_node(&node, |node| {
            node.awaits_disk = true;
            node.disk = node.disk.saturating_add(1);
        });
        Ok(CommandOutcome::Done)
    }

    fn existing_node(&self, id: NodeId) -> Result<Arc<Node>, Refusal> {
        match self.node(id) {
            Some(node) => Ok(Arc::clone(node)),
            None if self.is_removed(id) => Err(Refusal::Removed(id)),
            None => Err(Refusal::UnknownNode(id)),
        }
    }

    fn put_node(&mut self, before: &Node, change: impl FnOnce(&mut Node)) {
        let mut node = before.clone();
        change(&mut node);
        if node != *before {
            Arc::make_mut(&mut self.nodes).insert(node.id, Arc::new(node));
            self.changed();
        }
    }
}
