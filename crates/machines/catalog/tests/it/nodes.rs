//! Fencing, draining and removing nodes.

use catalog::{Command, NodeState, Refusal};
use model::{Incarnation, NodeId};

use crate::clusters::{
    applied, applied_as_noop, cluster, create, fence, forget, node, refused, remove_node,
    set_state, topic,
};

#[test]
fn a_fence_applies_only_to_the_observed_incarnation() {
    let mut catalog = cluster(2);
    let down = fence(&catalog, 1, true);
    applied(&mut catalog, &down);
    assert!(node(&catalog, 1).fenced);
    applied_as_noop(&mut catalog, &down);
    applied(&mut catalog, &fence(&cluster(2), 1, false));
    assert!(!node(&catalog, 1).fenced);
    let of_another_start = Command::Fence {
        id: NodeId(1),
        incarnation: Incarnation(2),
        fenced: true,
    };
    assert_eq!(refused(&mut catalog, &of_another_start), Refusal::Stale);
    let of_unknown_node = Command::Fence {
        id: NodeId(7),
        incarnation: Incarnation(1),
        fenced: true,
    };
    let refusal = refused(&mut catalog, &of_unknown_node);
    assert_eq!(refusal, Refusal::UnknownNode(NodeId(7)));
}

#[test]
fn new_partitions_go_to_nodes_that_are_active_and_up() {
    let mut catalog = cluster(4);
    let down = fence(&catalog, 0, true);
    applied(&mut catalog, &down);
    applied(&mut catalog, &set_state(2, NodeState::Draining));
    applied_as_noop(&mut catalog, &set_state(2, NodeState::Draining));
    applied(&mut catalog, &create(1, "orders", 10));
    assert_eq!(topic(&catalog, 1).leaders(), [NodeId(1), NodeId(3)]);
    applied(&mut catalog, &set_state(1, NodeState::Draining));
    applied(&mut catalog, &set_state(3, NodeState::Draining));
    let refusal = refused(&mut catalog, &create(2, "more", 1));
    assert_eq!(refusal, Refusal::NoPlace);
    applied(&mut catalog, &set_state(2, NodeState::Active));
    applied(&mut catalog, &create(2, "more", 1));
    assert_eq!(topic(&catalog, 2).leaders(), [NodeId(2)]);
}

#[test]
fn a_node_without_partitions_is_removed_permanently() {
    let mut catalog = cluster(2);
    let remove = |id| remove_node(id, false);
    applied(&mut catalog, &remove(0));
    applied_as_noop(&mut catalog, &remove(0));
    assert!(catalog.is_removed(NodeId(0)) && catalog.node(NodeId(0)).is_none());
    let refusal = refused(&mut catalog, &remove(1));
    assert_eq!(refusal, Refusal::LastNode(NodeId(1)));
    let refusal = refused(&mut catalog, &remove(9));
    assert_eq!(refusal, Refusal::UnknownNode(NodeId(9)));
    let state = set_state(0, NodeState::Active);
    assert_eq!(refused(&mut catalog, &state), Refusal::Removed(NodeId(0)));
}

#[test]
fn the_disk_of_a_running_node_cannot_be_forgotten() {
    let mut catalog = cluster(2);
    let forget = forget(&catalog, 1, true);
    assert_eq!(refused(&mut catalog, &forget), Refusal::Running(NodeId(1)));
    applied(&mut catalog, &fence(&cluster(2), 1, true));
    applied(&mut catalog, &forget);
    // A node without a disk cannot be unfenced.
    let up = fence(&catalog, 1, false);
    assert_eq!(refused(&mut catalog, &up), Refusal::Stale);
    let bad = Command::ForgetDisk {
        id: NodeId(5),
        incarnation: Incarnation(1),
        lose_partitions: true,
    };
    assert_eq!(refused(&mut catalog, &bad), Refusal::UnknownNode(NodeId(5)));
}
