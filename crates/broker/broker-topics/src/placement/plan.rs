//! Plans the next reassignments towards the target placement.
//!
//! A replica moves in two steps: the new node is added, and the old one is removed once the new one is in sync. So the
//! number of replicas never drops during a move.

use std::collections::HashMap;
use std::sync::Arc;

use catalog::{Catalog, Node, NodeState, PartitionChange, PartitionState};
use model::{NodeId, PartitionId, PartitionIndex};
use overlay::placement::{PlacementNode, plan};
use sorted::SortedMap;

/// The maximum number of concurrent moves among the partitions with the same replication factor. User and internal
/// partitions are counted separately. Repairs of under-replicated partitions do not count.
const MOVING_MAX: usize = 32;

/// The replication factor of internal topics, capped by the number of nodes.
const INTERNAL_REPLICAS: usize = 3;

/// Returns a topic's replication factor, given enough nodes.
pub(crate) fn wanted(catalog: &Catalog, topic: &catalog::Topic, default_copies: usize) -> usize {
    if !topic.name.holds_user_records() {
        return INTERNAL_REPLICAS;
    }
    let copies = catalog.replication_of(topic.id).copies;
    copies.map_or(default_copies, usize::from)
}

/// Returns the changes to propose now. Empty if all replicas are in place or already moving.
pub(super) fn next_changes(catalog: &Catalog, default_copies: usize) -> Vec<PartitionChange> {
    let members: Vec<PlacementNode<'_>> = catalog
        .hubs()
        .filter(|node| may_hold(node))
        .map(|node| PlacementNode {
            id: node.id,
            rack: node.rack.as_deref(),
        })
        .collect();
    if members.is_empty() {
        return Vec::new();
    }

    // Balance user partitions separately, because internal partitions are numerous and mostly idle.
    let mut by_factor: SortedMap<_, Vec<(PartitionId, &Arc<PartitionState>)>> = SortedMap::new();
    for topic in catalog.topics() {
        let copies = wanted(catalog, topic, default_copies).min(members.len());
        let states = (0..).map(PartitionIndex).zip(&topic.partitions);
        let topic_is_of_users = topic.name.holds_user_records();
        let topic = topic.id;
        let states = states.map(|(index, state)| (PartitionId { topic, index }, state));
        let key = (topic_is_of_users, copies);
        by_factor.entry(key).or_default().extend(states);
    }

    let mut changes = Vec::new();
    for ((_, copies), partitions) in by_factor {
        let present: Vec<_> = partitions
            .iter()
            .map(|(id, state)| (*id, state.replicas.clone()))
            .collect();
        let mut moves: HashMap<_, _> = plan(&present, copies, &members)
            .into_iter()
            .map(|it| (it.partition, it.replicas))
            .collect();

        // A partition is moving while it has more live replicas than it should.
        let live =
            |it: &PartitionState| it.replicas.iter().filter(|id| is_up(catalog, **id)).count();
        let mut moving = partitions.iter().filter(|it| live(it.1) > copies).count();
        for (id, state) in partitions {
            let Some(target) = moves.remove(&id) else {
                continue;
            };
            let Some(next) = step(catalog, id, state, &target) else {
                continue;
            };

            let begins_move = next.replicas.len() > copies && state.replicas.len() <= copies;
            if begins_move && moving >= MOVING_MAX {
                continue;
            }
            moving += usize::from(begins_move);
            changes.push(next);
        }
    }

    changes
}

/// Returns a partition's next step towards `target`, if one is possible now.
fn step(
    catalog: &Catalog,
    partition: PartitionId,
    state: &PartitionState,
    target: &[NodeId],
) -> Option<PartitionChange> {
    let is_up = |id: &NodeId| is_up(catalog, *id);
    let reachable = target
        .iter()
        .filter(|id| state.is_held_by(**id) || is_up(id));
    let mut replicas: Vec<NodeId> = reachable.copied().collect();

    let has_arrived = target.iter().all(|id| state.isr.contains(id));
    // A leader is removed only after it has transferred leadership, so that no append fails.
    let leader_leaves = state.leader.is_some_and(|leader| !target.contains(&leader));
    if !has_arrived || leader_leaves {
        let leaving = state.replicas.iter().filter(|id| !target.contains(id));
        replicas.extend(leaving);
    }

    let down = state.replicas.iter().filter(|id| !is_up(id)).count();
    // While a live replica is still catching up, add no replacements for replicas that are down, because more replicas
    // outside the ISR could block appends. Once it joins the ISR, `postpone_excess_replicas` allows more replicas
    // anyway.
    let is_copying = state
        .replicas
        .iter()
        .any(|id| is_up(id) && !state.isr.contains(id));
    postpone_excess_replicas(&mut replicas, state, if is_copying { 0 } else { down });

    let isr = state.isr.iter().filter(|id| replicas.contains(id));
    let change = PartitionChange {
        partition,
        expected_epoch: state.epoch,
        isr: isr.copied().collect(),
        leader: state.leader,
        replicas,
    };
    (change.replicas != state.replicas).then_some(change)
}

/// Removes the new replicas that would block appends from `replicas`, so that a later step adds them.
///
/// Appends need half of the replicas in sync, so the list may grow only to twice the ISR size, plus `down`.
fn postpone_excess_replicas(replicas: &mut Vec<NodeId>, state: &PartitionState, down: usize) {
    let most = state.replicas.len().max(2 * state.isr.len() + down);
    while replicas.len() > most
        && let Some(last) = replicas.iter().rposition(|id| !state.is_held_by(*id))
    {
        replicas.remove(last);
    }
}

fn is_up(catalog: &Catalog, id: NodeId) -> bool {
    catalog.node(id).is_some_and(|node| !node.fenced)
}

/// Returns true if a node may hold replicas. A node that is down keeps its replicas, because it may return soon.
fn may_hold(node: &Node) -> bool {
    node.state == NodeState::Active && !node.awaits_disk
}

#[cfg(test)]
mod tests {
    use model::LeaderEpoch;

    use super::*;

    #[test]
    fn replicas_are_added_only_while_appends_stay_possible() {
        // Columns: current replicas, ISR, replicas down, target, expected next step.
        type Ids = &'static [u16];
        let cases: [(Ids, Ids, usize, Ids, Ids); 7] = [
            (&[0], &[0], 0, &[0, 1, 2], &[0, 1]),
            (&[0], &[0], 0, &[2, 1, 0], &[2, 0]),
            (&[0, 1], &[0], 0, &[0, 1, 2], &[0, 1]),
            (&[0, 1], &[0, 1], 0, &[0, 1, 2], &[0, 1, 2]),
            (&[0, 1], &[0], 1, &[0, 1, 2], &[0, 1, 2]),
            (&[0, 1, 2], &[0], 0, &[0, 1, 2], &[0, 1, 2]),
            (&[0, 1, 2], &[0, 1, 2], 0, &[0, 1, 3, 2], &[0, 1, 3, 2]),
        ];
        let ids = |ids: &[u16]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        for (replicas, isr, down, wanted, expected) in cases {
            let state = PartitionState {
                leader: Some(NodeId(0)),
                leader_epoch: LeaderEpoch(0),
                epoch: 0,
                replicas: ids(replicas),
                isr: ids(isr),
            };
            let mut next = ids(wanted);
            postpone_excess_replicas(&mut next, &state, down);
            assert_eq!(next, ids(expected), "{replicas:?} to {wanted:?}");
        }
    }
}
