//! Commands that change a partition's replicas, ISR and leader, and leader election when a node is fenced.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::limits::{PARTITIONS_PER_NODE_MAX, REPLICAS_MAX};
use model::{NodeId, TopicId};
use sorted::{SortedMap, SortedSet};

use super::{limit, loss};
use crate::{Catalog, CommandOutcome, PartitionChange, PartitionState, Refusal, Topic};

impl Catalog {
    pub(super) fn raise_version(&mut self, version: u8) -> CommandOutcome {
        if version > self.version {
            self.version = version;
            self.changed();
        }
        CommandOutcome::Done
    }

    /// Checks that `replicas` is a valid replica set, and that each of its nodes is known and has room for another
    /// partition.
    pub(super) fn check_replica_set(&self, replicas: &[NodeId]) -> Result<(), Refusal> {
        if replicas.is_empty() || replicas.len() > REPLICAS_MAX || !are_distinct(replicas) {
            return Err(Refusal::InvalidPartition);
        }
        for id in replicas {
            if self.node(*id).is_none() {
                return Err(Refusal::UnknownNode(*id));
            }
            if self.load(*id).holds >= PARTITIONS_PER_NODE_MAX {
                let message = "a node that was chosen holds as many partitions as it can";
                return Err(limit(message.to_string()));
            }
        }
        Ok(())
    }

    /// Applies each change that is valid and whose expected epoch is current. Skips the other changes.
    pub(super) fn change_partitions(&mut self, changes: &[PartitionChange]) -> CommandOutcome {
        let mut by_topic: SortedMap<TopicId, Vec<&PartitionChange>> = SortedMap::new();
        for change in changes {
            let topic = by_topic.entry(change.partition.topic).or_default();
            topic.push(change);
        }

        let mut any_changed = false;
        for (id, changes) in by_topic {
            let Some(topic) = self.topic_by_id(id).cloned() else {
                continue;
            };
            let mut topic = Topic::clone(&topic);
            let mut has_changed = false;

            for change in changes {
                let index = usize::try_from(change.partition.index.0).ok();
                let state = index.and_then(|index| topic.partitions.get_mut(index));
                if let Some(state) = state
                    && let Some(next) = self.state_after(state, change)
                {
                    *state = Arc::new(next);
                    has_changed = true;
                }
            }

            if has_changed {
                topic.changed = self.revision.saturating_add(1);
                self.put_topic(topic);
                any_changed = true;
            }
        }

        if any_changed {
            self.changed();
        }
        CommandOutcome::Done
    }

    /// Returns the partition's state after `change`, or `None` if the change is stale, invalid or a no-op.
    fn state_after(
        &self,
        state: &PartitionState,
        change: &PartitionChange,
    ) -> Option<PartitionState> {
        let is_known = |id: &NodeId| state.replicas.contains(id);
        let is_placed = change.replicas.iter().all(is_known) && are_distinct(&change.replicas);
        let is_down = |id: &NodeId| self.node(*id).is_some_and(|node| node.fenced);

        let mut next = PartitionState {
            replicas: change.replicas.clone(),
            isr: change.isr.clone(),
            leader: change.leader,
            leader_epoch: state.leader_epoch,
            epoch: state.epoch,
        };

        let is_skipped = state.epoch != change.expected_epoch
        || next == *state
        || !(is_placed || self.check_replica_set(&change.replicas).is_ok())
        || !next.is_valid_isr(change.leader, &change.isr)
        || !change.isr.iter().any(|id| state.isr.contains(id))
        // A node that was fenced after it caught up must not join the ISR.
        || change.isr.iter().any(|id| is_down(id) && !state.isr.contains(id));
        if is_skipped {
            return None;
        }

        if next.leader != state.leader {
            next.leader_epoch = loss::next(state.leader_epoch);
        }
        next.epoch = state.epoch.saturating_add(1);
        Some(next)
    }

    /// Removes a fenced node from every ISR that has another member, and elects new leaders for the partitions that it
    /// led. Returns true if anything changed.
    pub(super) fn leave_isrs(&mut self, id: NodeId) -> bool {
        let is_shared = |state: &PartitionState| state.isr.contains(&id) && state.isr.len() > 1;
        let shared = self.held_by(id).filter(|(_, _, state)| is_shared(state));
        let mut seen = SortedSet::new();
        let topics = shared.map(|(topic, _, _)| topic);
        let topics = topics.filter(|topic| seen.insert(topic.id)).cloned();
        let topics: Vec<Arc<Topic>> = topics.collect();
        for topic in &topics {
            self.alter_partitions(topic, |_, state| {
                if is_shared(state) {
                    state.isr.retain(|replica| *replica != id);
                    if state.leader == Some(id) {
                        elect(state);
                    }
                }
            });
        }
        !topics.is_empty()
    }
}

/// Elects the preferred leader if it is in the ISR, and otherwise the ISR member with the highest id.
fn elect(state: &mut PartitionState) {
    let preferred_leader = state
        .preferred_leader()
        .filter(|preferred_leader| state.isr.contains(preferred_leader));
    state.leader = preferred_leader.or_else(|| state.isr.iter().copied().max());
    state.leader_epoch = loss::next(state.leader_epoch);
}

fn are_distinct(ids: &[NodeId]) -> bool {
    let mut seen = SortedSet::new();
    ids.iter().all(|id| seen.insert(*id))
}
