//! Rebuilds the replicas of a node that stays down.
//!
//! The controller adds another node, the *substitute*, to the end of each affected partition's replica list. The lost
//! node stays in the list, so the balancer drops the substitute once that node is back in sync.

use std::sync::Arc;
use std::time::Duration;

use broker_api::{NodeHealth, StoreCondition};
use broker_partitions::node::rebuild::RebuildSpace;
use broker_partitions::revision::every;
use catalog::{Catalog, NodeState, PartitionChange, PartitionState};
use model::limits::REPLICAS_MAX;
use model::{NodeId, PartitionId, PartitionIndex};
use sorted::{SortedMap, SortedSet};

use super::Replication;
use crate::in_sync::change;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const CONCURRENT_PARTITIONS_MAX: usize = 32;
/// Free disk space, in percent, that a node needs to begin and to continue a rebuild.
const FREE_TO_BEGIN: u64 = 10;
const FREE_TO_CONTINUE: u64 = 5;

/// The state of one round of choosing and withdrawing substitutes.
struct RebuildPlan<'a> {
    catalog: &'a Catalog,
    lost: &'a SortedSet<NodeId>,
    /// The nodes that may become substitutes, with the number of replicas that each holds.
    candidates: SortedMap<NodeId, usize>,
    /// The nodes that must stop copying, because their disks are nearly full.
    crowded: SortedSet<NodeId>,
    /// The substitutes that were withdrawn for lack of disk space, and are not tried again.
    withdrawn: &'a mut SortedSet<(PartitionId, NodeId)>,
}

fn room_of(health: Option<NodeHealth>) -> RebuildSpace {
    let Some(health) = health else {
        return RebuildSpace::Ample;
    };
    let has_free = |percent: u64| {
        health.disk.is_none_or(|it| {
            it.free_bytes >= it.used_bytes.saturating_add(it.free_bytes) / 100 * percent
        })
    };
    if health.condition == StoreCondition::DiskFull || !has_free(FREE_TO_CONTINUE) {
        RebuildSpace::None
    } else if has_free(FREE_TO_BEGIN) {
        RebuildSpace::Ample
    } else {
        RebuildSpace::Scarce
    }
}

impl Replication {
    /// Keeps track of the lost nodes and, on the controller, adds their substitutes. Runs until shutdown.
    pub async fn rebuild_replicas(self: Arc<Self>) {
        let mut ticks = every(CHECK_INTERVAL);
        let mut withdrawn = SortedSet::new();
        loop {
            ticks.tick().await;
            let lost = self.update_lost_nodes();
            if lost.is_empty() {
                withdrawn.clear();
                continue;
            }
            if !self.node.is_controller() {
                continue;
            }
            let changes = self.plan_substitutes(&lost, &mut withdrawn);
            if let Err(error) = self.propose_changes(changes).await {
                tracing::debug!(%error, "could not rebuild replicas yet");
            }
        }
    }

    /// Returns true if this node must catch up on a partition at the limited rebuild rate.
    ///
    /// The limit applies to all partitions while any node is lost, except those that have too few in-sync replicas to
    /// accept appends.
    pub(crate) fn is_rebuilding(&self, id: PartitionId) -> bool {
        let catalog = self.node.catalog();
        let in_sync_min = catalog
            .replication_of(id.topic)
            .in_sync_min
            .map(usize::from);
        let takes_appends = |it: &Arc<PartitionState>| {
            it.isr.len() >= in_sync_min.unwrap_or_else(|| it.replicas.len().div_ceil(2))
        };
        !self.node.rebuild.lost_nodes().is_empty()
            && catalog.partition(id).is_some_and(takes_appends)
    }

    fn update_lost_nodes(&self) -> Arc<SortedSet<NodeId>> {
        let catalog = self.node.catalog();
        let rebuild = &self.node.rebuild;
        let down = catalog
            .hubs()
            .filter(|hub| hub.fenced && !self.node.is_up(hub.id));
        let before = rebuild.lost_nodes();
        rebuild.observe(
            &down.map(|hub| hub.id).collect(),
            self.node.options.rebuild_after,
        );
        rebuild.set_room(room_of(self.watchdog.health_of(self.node.id())));
        let lost = rebuild.lost_nodes();
        for node in lost.difference(&before) {
            tracing::warn!(
                "node {node} stays down: its replicas are rebuilt on other nodes, if there are any with room"
            );
        }
        lost
    }

    fn plan_substitutes(
        &self,
        lost: &SortedSet<NodeId>,
        withdrawn: &mut SortedSet<(PartitionId, NodeId)>,
    ) -> Vec<PartitionChange> {
        let catalog = self.node.catalog();
        let hubs = catalog
            .hubs()
            .filter(|it| it.state == NodeState::Active && !it.fenced && !it.awaits_disk);
        let hubs = Vec::from_iter(hubs.map(|it| (it.id, self.watchdog.health_of(it.id))));
        let fit = hubs.iter().filter(|(id, health)| {
            room_of(*health) == RebuildSpace::Ample && !self.watchdog.has_slow_disk(*id)
        });
        let crowded = hubs
            .iter()
            .filter(|(_, health)| room_of(*health) == RebuildSpace::None);
        let plan = RebuildPlan {
            catalog: &catalog,
            lost,
            candidates: fit.map(|(id, _)| (*id, catalog.load(*id).holds)).collect(),
            crowded: crowded.map(|(id, _)| *id).collect(),
            withdrawn,
        };
        plan.changes(|topic| self.topics.target_replicas_in(&catalog, topic))
    }
}

impl RebuildPlan<'_> {
    fn changes(mut self, wanted_in: impl Fn(&catalog::Topic) -> usize) -> Vec<PartitionChange> {
        let catalog = self.catalog;
        // Partitions that are still being copied count against `CONCURRENT_PARTITIONS_MAX`.
        let states = catalog.topics().flat_map(|topic| &topic.partitions);
        let is_copying = |state: &&Arc<PartitionState>| {
            let mut behind = state.replicas.iter().filter(|id| !state.isr.contains(id));
            self.has_leader(state) && behind.any(|id| self.candidates.contains_key(id))
        };
        let mut free_slots =
            CONCURRENT_PARTITIONS_MAX.saturating_sub(states.filter(is_copying).count());

        let mut changes = Vec::new();
        for topic in catalog.topics() {
            let wanted = wanted_in(topic);
            for (index, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
                if !self.has_leader(state)
                    || !state.replicas.iter().any(|id| self.lost.contains(id))
                {
                    continue;
                }

                let partition = PartitionId {
                    topic: topic.id,
                    index,
                };
                let mut replicas = self.without_crowded(partition, state, wanted);
                if replicas.is_none() && free_slots > 0 {
                    replicas = self.with_substitute(partition, state, wanted);
                    free_slots -= usize::from(replicas.is_some());
                }
                changes.extend(replicas.map(|replicas| PartitionChange {
                    replicas,
                    ..change(partition, state, state.isr.clone(), state.leader)
                }));
            }
        }

        changes
    }

    fn has_leader(&self, state: &PartitionState) -> bool {
        let leader = state.leader.and_then(|id| self.catalog.node(id));
        leader.is_some_and(|it| !it.fenced)
    }

    /// Withdraws a substitute that is still copying, before the copy fills its node's disk.
    fn without_crowded(
        &mut self,
        id: PartitionId,
        state: &PartitionState,
        wanted: usize,
    ) -> Option<Vec<NodeId>> {
        let mut substitutes = state.replicas.iter().skip(wanted);
        let crowded =
            *substitutes.find(|it| self.crowded.contains(it) && !state.isr.contains(it))?;
        self.withdrawn.insert((id, crowded));
        let others = state.replicas.iter().filter(|it| **it != crowded);
        Some(others.copied().collect())
    }

    fn with_substitute(
        &mut self,
        id: PartitionId,
        state: &PartitionState,
        wanted: usize,
    ) -> Option<Vec<NodeId>> {
        let remaining = Vec::from_iter(state.replicas.iter().filter(|it| !self.lost.contains(it)));
        if remaining.len() >= wanted {
            return None;
        }
        let rack_of = |node: NodeId| self.catalog.node(node)?.rack.as_deref();
        let racks = Vec::from_iter(remaining.iter().filter_map(|it| rack_of(**it)));
        let in_rack = |rack: &str| racks.iter().filter(|it| **it == rack).count();
        let free = self.candidates.iter_mut();
        let free = free.filter(|(node, _)| {
            !state.is_held_by(**node) && !self.withdrawn.contains(&(id, **node))
        });
        let (substitute, load) =
            free.min_by_key(|(node, load)| (rack_of(**node).map_or(0, in_rack), **load))?;
        let mut replicas = state.replicas.clone();
        // Appends need half of the replicas in sync. If adding a replica would break that condition, or exceed the maximum, the
        // substitute replaces the lost node instead.
        if (replicas.len() + 1).div_ceil(2) > state.isr.len() || replicas.len() >= REPLICAS_MAX {
            let place = replicas
                .iter()
                .rposition(|it| self.lost.contains(it) && !state.isr.contains(it))?;
            replicas.remove(place);
        }
        replicas.push(*substitute);
        *load += 1;
        Some(replicas)
    }
}
