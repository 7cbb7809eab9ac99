//! Operator actions: leadership transfers, node removal, disk replacement and record deletion.

use std::sync::Arc;

use catalog::{Catalog, Command, PartitionState};
use model::limits::GROUPS_PARTITIONS;
use model::{PartitionId, PartitionIndex, Rng};
use simcluster::{Machine, node_id};

use super::publishers::Topic;
use super::world::{State, World};

const NODES_MIN: usize = 3;

impl State {
    /// Transfers a random partition's leadership to a random in-sync replica.
    pub(super) fn hand_over(&mut self, rng: &mut Rng) {
        let newest = self.cluster.catalog();
        let shared: Vec<(PartitionId, &Arc<PartitionState>)> = users(&newest)
            .filter(|(_, state)| state.isr.len() > 1)
            .collect();
        if let Some((partition, state)) = rng.pick(&shared) {
            self.transfer(*partition, state, rng);
        }
    }

    /// Moves a group's coordinator to a random in-sync replica of its partition of `__groups`.
    pub(super) fn hand_over_coordinator(&mut self, group: &str, rng: &mut Rng) {
        let newest = self.cluster.catalog();
        let index = wire::partition_for_key(group.as_bytes(), GROUPS_PARTITIONS);
        if let Some(topic) = newest.topics().find(|it| it.name.as_str() == "__groups")
            && let Some(state) = topic.partition(index).filter(|it| it.isr.len() > 1)
        {
            let topic = topic.id;
            self.transfer(PartitionId { topic, index }, state, rng);
        }
    }

    /// Moves every partition of an internal topic to a random in-sync replica.
    fn hand_over_all(&mut self, name: &str, rng: &mut Rng) {
        let newest = self.cluster.catalog();
        for (topic, index, state) in newest.partitions() {
            if topic.name.as_str() == name && state.isr.len() > 1 {
                let topic = topic.id;
                self.transfer(PartitionId { topic, index }, state, rng);
            }
        }
    }

    fn transfer(&mut self, partition: PartitionId, state: &PartitionState, rng: &mut Rng) {
        let command = Command::AlterPartition {
            partition,
            expected_epoch: state.epoch,
            leader: rng.pick(&state.isr).copied(),
            isr: state.isr.clone(),
        };
        if self.cluster.controller().is_some() && self.apply(&command).is_ok() {
            self.report.handovers += 1;
        }
    }

    /// Removes a node, unless that would lose data.
    pub(super) fn remove(&mut self, machine: Machine) {
        let left = self.machines.iter().filter(|machine| !machine.is_removed);
        let command = Command::RemoveNode {
            id: node_id(machine),
            lose_partitions: false,
        };
        if left.count() > NODES_MIN
            && self.cluster.controller().is_some()
            && self.apply(&command).is_ok()
        {
            self.kill(machine, None);
            self.machines[machine].is_removed = true;
            self.report.removed += 1;
        }
    }

    /// Gives a stopped node an empty disk, unless that would lose data.
    pub(super) fn replace_disk(&mut self, machine: Machine) {
        let id = node_id(machine);
        let Some(incarnation) = self.cluster.catalog().node(id).map(|node| node.incarnation) else {
            return;
        };
        let command = Command::ForgetDisk {
            id,
            incarnation,
            lose_partitions: false,
        };
        if self.cluster.nodes[machine].process.is_some()
            || self.cluster.controller().is_none()
            || self.apply(&command).is_err()
        {
            return;
        }
        let seed = self.rng.next();
        self.machines[machine].wipe(seed);
        self.report.replaced += 1;
    }
}

impl World {
    /// Periodically moves the leaders of an internal topic.
    pub(super) async fn move_coordinators(self, name: &'static str) {
        let mut rng = self.lock().rng.fork();
        loop {
            self.think(2_500).await;
            self.lock().hand_over_all(name, &mut rng);
        }
    }

    /// Periodically deletes a random prefix of a partition.
    pub(super) async fn delete_records(self, topic: Topic) {
        loop {
            self.think(4_000).await;
            let Some((_, life, broker)) = self.any_broker() else {
                continue;
            };
            let (index, before) = {
                let mut state = self.lock();
                let index = PartitionIndex(state.rng.below(topic.partitions.into()) as u32);
                let percent = state.rng.below(101);
                let known = state.history.of(topic.partition(index));
                let held = known
                    .kept_from
                    .unwrap_or_else(|| known.end())
                    .since(known.deleted);
                let before = known.deleted.saturating_add(held * percent / 100);
                known.deleted = before;
                (index, before)
            };
            let deleted = broker.delete_records(&topic.name, index, before);
            if let Some(Ok(_)) = life.run_until_exit(deleted).await {
                self.lock().report.deletions += 1;
            }
        }
    }
}

/// Returns the partitions of all non-internal topics.
fn users(catalog: &Catalog) -> impl Iterator<Item = (PartitionId, &Arc<PartitionState>)> {
    let all = catalog.partitions();
    let users = all.filter(|(topic, _, _)| !topic.name.is_internal());
    users.map(|(topic, index, state)| {
        let topic = topic.id;
        (PartitionId { topic, index }, state)
    })
}
