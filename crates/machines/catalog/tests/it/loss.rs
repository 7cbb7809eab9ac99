//! Partitions on removed nodes and lost disks.

use catalog::{Catalog, Command, PartitionState, Refusal};
use model::{LeaderEpoch, NodeId};

use crate::clusters::{
    applied, cluster, create, forget, refused, remove_node, set_fenced, topic, topic_id,
};

fn loaded() -> Catalog {
    let mut catalog = cluster(3);
    applied(&mut catalog, &create(1, "a", 7));
    applied(&mut catalog, &create(2, "b", 5));
    catalog
}

fn states(catalog: &Catalog) -> Vec<PartitionState> {
    catalog
        .partitions()
        .map(|(_, _, state)| (**state).clone())
        .collect()
}

#[test]
fn a_node_that_holds_partitions_is_removed_only_if_their_loss_is_accepted() {
    let mut catalog = loaded();
    let before = states(&catalog);
    let held = catalog.held_by(NodeId(1)).count();
    let refusal = refused(&mut catalog, &remove_node(1, false));
    let id = NodeId(1);
    let partitions = held;
    assert_eq!(refusal, Refusal::HoldsPartitions { id, partitions });
    applied(&mut catalog, &remove_node(1, true));
    assert_eq!(catalog.held_by(NodeId(1)).count(), 0);
    for (before, after) in before.iter().zip(states(&catalog)) {
        if !before.is_held_by(NodeId(1)) {
            assert_eq!(*before, after);
            continue;
        }
        assert_eq!((after.leader_epoch, after.epoch), (LeaderEpoch(1), 1));
        assert_eq!(after.leader, after.preferred_leader());
        assert_eq!(after.isr, after.replicas);
        assert!(after.is_held_by(NodeId(0)) || after.is_held_by(NodeId(2)));
    }
    let loads: Vec<_> = catalog.loads().map(|(_, load)| load.holds).collect();
    assert_eq!(loads, [6, 6]);
    assert_eq!(topic(&catalog, 1).changed, catalog.revision());
}

/// The internal topic cannot be deleted, so the error must not suggest deleting it.
#[test]
fn a_node_that_coordinates_groups_is_removed_only_if_their_loss_is_accepted() {
    let mut catalog = cluster(3);
    applied(&mut catalog, &create(1, "__groups", 32));
    applied(&mut catalog, &create(2, "t", 6));
    let id = NodeId(1);
    let held = catalog.held_by(id);
    let partitions = held.filter(|(topic, ..)| topic.id == topic_id(2)).count();
    assert!(partitions > 0 && catalog.held_by(id).count() > partitions);
    let refusal = refused(&mut catalog, &remove_node(1, false));
    assert_eq!(refusal, Refusal::HoldsPartitions { id, partitions });
    applied(&mut catalog, &Command::DeleteTopic { id: topic_id(2) });
    let refusal = refused(&mut catalog, &remove_node(1, false));
    assert_eq!(refusal, Refusal::HoldsGroups(id));
    assert!(!refusal.to_string().contains("Delete"), "{refusal}");
    applied(&mut catalog, &remove_node(1, true));
}

#[test]
fn removal_is_refused_if_no_node_can_take_the_partitions() {
    let mut catalog = loaded();
    for id in [0, 2] {
        set_fenced(&mut catalog, id, true);
    }
    let remove = remove_node(1, true);
    assert_eq!(refused(&mut catalog, &remove), Refusal::NoPlace);
}

#[test]
fn partitions_start_over_on_a_new_disk() {
    let mut catalog = loaded();
    let before = states(&catalog);
    let held = catalog.held_by(NodeId(2)).count();
    set_fenced(&mut catalog, 2, true);
    let keeping = forget(&catalog, 2, false);
    let refusal = refused(&mut catalog, &keeping);
    let id = NodeId(2);
    let partitions = held;
    assert_eq!(refusal, Refusal::HoldsPartitions { id, partitions });
    let losing = forget(&catalog, 2, true);
    applied(&mut catalog, &losing);
    let changed = catalog.topics().map(|topic| topic.changed);
    assert_eq!(changed.max(), Some(catalog.revision()));
    for (before, after) in before.iter().zip(states(&catalog)) {
        let mut expected = before.clone();
        if before.is_held_by(NodeId(2)) {
            expected.leader_epoch = LeaderEpoch(1);
            expected.epoch = 1;
        }
        assert_eq!(after, expected);
    }
}
