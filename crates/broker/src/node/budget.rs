//! Memory for batches that were accepted and have no outcome yet, and for answers to other nodes.
//!
//! What goes to this node's own disk and what goes to other nodes have memory of their own: two nodes that
//! are full of batches for each other still take them, so neither waits for the other. And a node that
//! does not answer, or does not take its answers, keeps only a part of the memory from the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use memory::Plan;
use model::NodeId;
use model::limits::{PEER_ANSWER_BYTES_PER_NODE_MAX, PEER_APPEND_BYTES_PER_NODE_MAX};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::PublishError;

/// The memory of a node.
#[derive(Debug)]
pub(crate) struct Budget {
    local: Arc<Semaphore>,
    local_bytes: usize,
    /// For batches on their way to other nodes.
    remote: PeerBudget,
    /// For answers to other nodes.
    answers: PeerBudget,
    /// One permit for each read that may wait for the disk.
    pub(super) disk_reads: Arc<Semaphore>,
}

/// Memory that other nodes share, none of which may have all.
#[derive(Debug)]
struct PeerBudget {
    all: Arc<Semaphore>,
    all_bytes: usize,
    /// For each node that ever took some.
    by_node: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
    node_bytes: usize,
}

/// Memory for bytes to another node; given back when dropped.
#[derive(Debug)]
pub(crate) struct PeerPermit {
    of_node: OwnedSemaphorePermit,
    of_all: OwnedSemaphorePermit,
}

/// Where one answer goes, and the memory that was taken for it. One that stays on this node, the default,
/// needs none.
#[derive(Debug, Default)]
pub(crate) struct AnswerMemory {
    to: Option<NodeId>,
    taken: Option<PeerPermit>,
}

impl Budget {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            local: Arc::new(Semaphore::new(plan.appends)),
            local_bytes: plan.appends,
            disk_reads: Arc::new(Semaphore::new(plan.disk_reads)),
            remote: PeerBudget::new(plan.peer_appends, PEER_APPEND_BYTES_PER_NODE_MAX),
            answers: PeerBudget::new(plan.peer_answers, PEER_ANSWER_BYTES_PER_NODE_MAX),
        }
    }

    /// Waits for memory on the way to this node's disk; given back when dropped.
    pub(crate) async fn reserve_local(
        &self,
        bytes: usize,
    ) -> Result<OwnedSemaphorePermit, PublishError> {
        let taken = take(&self.local, bytes, self.local_bytes).await;
        taken.ok_or_else(PublishError::stopping)
    }

    /// Waits for memory on the way to another node.
    pub(crate) async fn reserve_remote(
        &self,
        to: NodeId,
        bytes: usize,
    ) -> Result<PeerPermit, PublishError> {
        self.remote
            .take(to, bytes)
            .await
            .ok_or_else(PublishError::stopping)
    }

    /// Waits for memory for an answer to another node. To be asked before the answer is read, and by
    /// nobody who has memory already: so a holder waits only for the other node to take it.
    pub(crate) async fn reserve_answer(&self, to: NodeId, bytes: usize) -> Option<PeerPermit> {
        self.answers.take(to, bytes).await
    }

    /// Bytes that were accepted and have no outcome yet.
    pub(crate) fn in_flight(&self) -> usize {
        let local = self.local_bytes - self.local.available_permits();
        local + self.remote.taken()
    }
}

impl PeerBudget {
    fn new(all_bytes: usize, node_bytes: usize) -> Self {
        Self {
            all: Arc::new(Semaphore::new(all_bytes)),
            all_bytes,
            by_node: Mutex::default(),
            node_bytes,
        }
    }

    async fn take(&self, node: NodeId, bytes: usize) -> Option<PeerPermit> {
        let (of_node, bytes) = (self.of_node(node), bytes.min(self.node_bytes));
        // First, so that a caller that waits for a slow node takes nothing from the others meanwhile.
        let of_node = take(&of_node, bytes, self.node_bytes).await?;
        let of_all = take(&self.all, bytes, self.all_bytes).await?;
        Some(PeerPermit { of_node, of_all })
    }

    fn of_node(&self, node: NodeId) -> Arc<Semaphore> {
        let mut by_node = self.by_node.lock();
        let memory = by_node
            .entry(node)
            .or_insert_with(|| Arc::new(Semaphore::new(self.node_bytes)));
        Arc::clone(memory)
    }

    fn taken(&self) -> usize {
        self.all_bytes - self.all.available_permits()
    }
}

impl PeerPermit {
    /// Gives back what is more than this many bytes.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        for permit in [&mut self.of_node, &mut self.of_all] {
            let surplus = permit.num_permits().saturating_sub(bytes);
            drop(permit.split(surplus));
        }
    }
}

impl AnswerMemory {
    pub(crate) const fn to(node: NodeId) -> Self {
        Self {
            to: Some(node),
            taken: None,
        }
    }

    /// Whether memory is still to be taken.
    pub(crate) const fn is_missing(&self) -> bool {
        self.to.is_some() && self.taken.is_none()
    }

    /// Waits for memory for this many bytes, unless there is some.
    pub(crate) async fn take(&mut self, of: &Budget, bytes: usize) {
        if let Some(to) = self.to.filter(|_| self.taken.is_none()) {
            self.taken = of.reserve_answer(to, bytes).await;
        }
    }

    /// Gives back what is more than this many bytes.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if let Some(memory) = &mut self.taken {
            memory.shrink_to(bytes);
        }
    }

    /// Gives all of it back: there is nothing to answer yet.
    pub(crate) fn give_back(&mut self) {
        self.taken = None;
    }

    pub(crate) fn into_taken(self) -> Option<PeerPermit> {
        self.taken
    }
}

/// `None` when the memory is closed, which it never is.
async fn take(memory: &Arc<Semaphore>, bytes: usize, max: usize) -> Option<OwnedSemaphorePermit> {
    // More than there is would wait indefinitely.
    let permits = u32::try_from(bytes.min(max)).unwrap_or(u32::MAX);
    Arc::clone(memory).acquire_many_owned(permits).await.ok()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn no_node_takes_the_room_of_the_others() {
        let budget = Budget::new(&Plan::default());
        let first = budget.reserve_answer(NodeId(1), usize::MAX).await.unwrap();
        let mut waiting = Box::pin(budget.reserve_answer(NodeId(1), 1));
        assert!(waiting.as_mut().now_or_never().is_none());
        let all_nodes = Plan::default().peer_answers / PEER_ANSWER_BYTES_PER_NODE_MAX;
        let mut others = Vec::new();
        for node in 2..=all_nodes {
            let node = NodeId(u16::try_from(node).unwrap());
            others.push(budget.reserve_answer(node, usize::MAX).await.unwrap());
        }
        assert!(
            budget
                .reserve_answer(NodeId(99), 1)
                .now_or_never()
                .is_none()
        );
        assert_eq!(budget.in_flight(), 0, "answers are no batches");
        drop(first);
        assert!(waiting.now_or_never().is_some());
    }

    #[tokio::test]
    async fn what_was_taken_too_much_is_given_back() {
        let budget = Budget::new(&Plan::default());
        let mut memory = budget.reserve_remote(NodeId(1), 1000).await.unwrap();
        memory.shrink_to(2000);
        assert_eq!(budget.in_flight(), 1000);
        memory.shrink_to(300);
        assert_eq!(budget.in_flight(), 300);
        drop(memory);
        assert_eq!(budget.in_flight(), 0);
    }
}
