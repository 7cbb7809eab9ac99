//! Reassigns partitions when a node is removed or loses its disk.

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{LeaderEpoch, NodeId, PartitionId, PartitionIndex};
use sorted::SortedSet;

use crate::{Catalog, PartitionState, Refusal, Topic};

impl Catalog {
    /// Returns false if the partition's leader has every record that was ever acknowledged, even if its log is empty.
    ///
    /// The catalog does not record unclean elections, so true means only that the state could be the result of one.
    pub fn may_have_lost_records(&self, state: &PartitionState) -> bool {
        // An unclean election starts a leader epoch, and leaves the new leader alone in the ISR.
        if state.leader_epoch == LeaderEpoch(0) || state.isr.len() > 1 {
            return false;
        }

        // So can a failover, but it keeps the former leader among the replicas, and needs no lost disk.
        let has_lost_disk = !self.removed.is_empty() || self.nodes.values().any(|it| it.disk > 0);
        has_lost_disk || state.replicas.len() == 1
    }

    /// Refuses if the node is the only in-sync replica of a partition, unless the loss is `accepted`.
    pub(super) fn check_loss(&self, id: NodeId, accepted: bool) -> Result<(), Refusal> {
        if accepted {
            return Ok(());
        }
        let held = self.sole_isr_topics(id);
        // The usual error suggests deleting the affected topics. The internal topic of consumer groups cannot be
        // deleted, so it gets a different error.
        let of_users = held.iter().filter(|topic| topic.name.holds_user_records());
        match (of_users.count(), held.len()) {
            (0, 0) => Ok(()),
            (0, _) => Err(Refusal::HoldsGroups(id)),
            (partitions, _) => Err(Refusal::HoldsPartitions { id, partitions }),
        }
    }

    /// Removes a node from all replica sets. A partition that had no other replica restarts empty on another node.
    pub(super) fn remove_replicas(&mut self, id: NodeId) -> Result<(), Refusal> {
        let nowhere_else = |state: &PartitionState| state.replicas.iter().all(|other| *other == id);
        let orphaned = self.held_where(id, nowhere_else);
        let new_replicas = self.places(&orphaned, 1, Some(id))?;
        let mut new_replicas = orphaned.iter().zip(new_replicas).peekable();
        for topic in self.topics_on(id) {
            self.alter_partitions(&topic, |partition, state| {
                state.replicas.retain(|replica| *replica != id);
                if let Some((_, preferred_leader)) =
                    new_replicas.next_if(|(orphaned, _)| **orphaned == partition)
                {
                    state.replicas = preferred_leader;
                }
                leave_isr(state, id);
            });
        }
        Ok(())
    }

    /// Removes a node that lost its disk from every ISR. Its partitions get another leader, or restart empty.
    pub(super) fn reset_replicas(&mut self, id: NodeId) {
        for topic in self.topics_on(id) {
            self.alter_partitions(&topic, |_, state| leave_isr(state, id));
        }
    }

    /// Returns the topic of each partition whose only in-sync replica is this node.
    fn sole_isr_topics(&self, id: NodeId) -> Vec<&Arc<Topic>> {
        let is_only = |state: &PartitionState| state.isr.iter().all(|other| *other == id);
        let held = self.held_by(id).filter(|(_, _, state)| is_only(state));
        held.map(|(topic, _, _)| topic).collect()
    }

    fn held_where(&self, id: NodeId, holds: impl Fn(&PartitionState) -> bool) -> Vec<PartitionId> {
        let held = self.held_by(id).filter(|(_, _, state)| holds(state));
        let ids = held.map(|(topic, index, _)| PartitionId {
            topic: topic.id,
            index,
        });
        ids.collect()
    }

    fn topics_on(&self, id: NodeId) -> Vec<Arc<Topic>> {
        let mut seen = SortedSet::new();
        let topics = self.held_by(id).map(|(topic, _, _)| topic);
        topics
            .filter(|topic| seen.insert(topic.id))
            .cloned()
            .collect()
    }

    /// Applies `change` to each partition of a topic, in index order. The caller must increment the revision.
    pub(crate) fn alter_partitions(
        &mut self,
        topic: &Topic,
        mut change: impl FnMut(PartitionId, &mut PartitionState),
    ) {
        let mut topic = topic.clone();
        for (index, before) in (0..).map(PartitionIndex).zip(&mut topic.partitions) {
            let mut state = PartitionState::clone(before);
            let partition = PartitionId {
                topic: topic.id,
                index,
            };
            change(partition, &mut state);
            if state != **before {
                state.epoch = state.epoch.saturating_add(1);
                *before = Arc::new(state);
            }
        }
        topic.changed = self.revision.saturating_add(1);
        self.put_topic(topic);
    }
}

/// Removes a replica that has lost its data from the ISR. If it was the only member, another replica starts a new
/// leader epoch with the records that it has (an unclean election). If there is no other replica, the partition
/// restarts empty on the same node.
fn leave_isr(state: &mut PartitionState, id: NodeId) {
    let was_in = state.isr.contains(&id);
    state.isr.retain(|replica| *replica != id);
    if state.isr.is_empty() {
        let other = state.replicas.iter().find(|replica| **replica != id);
        state.isr.extend(other.or_else(|| state.replicas.first()));
    }
    if was_in && state.leader.is_none_or(|leader| leader == id) {
        state.leader = state.isr.first().copied();
        state.leader_epoch = next(state.leader_epoch);
    }
}

pub(super) const fn next(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(epoch.0.saturating_add(1))
}
