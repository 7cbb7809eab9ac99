//! Replica sets, the ISR and leader election.

use catalog::{Catalog, Command, CommandOutcome, PartitionChange, Refusal, ReplicationChanges};
use model::NodeId;

use crate::clusters::{
    applied, cluster, ids, node, partition, place, refused, set_fenced, topic_id,
};

/// Returns a command that sets the replicas and the ISR, with the first ISR member as leader.
fn change(expected_epoch: u64, replicas: &[u16], isr: &[u16]) -> Command {
    let change = PartitionChange {
        partition: partition(1, 0),
        expected_epoch,
        replicas: ids(replicas),
        isr: ids(isr),
        leader: isr.first().copied().map(NodeId),
    };
    Command::ChangePartitions {
        changes: vec![change],
    }
}

#[track_caller]
fn check(catalog: &Catalog, expected: &str) {
    let state = catalog.partition(partition(1, 0)).unwrap();
    let show = |ids: &[NodeId]| {
        ids.iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let leader = state
        .leader
        .map_or_else(|| "-".to_owned(), |id| id.to_string());
    let actual = format!(
        "on {}, in sync {}, led by {leader} in epoch {}",
        show(&state.replicas),
        show(&state.isr),
        state.leader_epoch.0
    );
    assert_eq!(actual, expected);
}

#[test]
fn an_isr_member_takes_over_from_a_fenced_leader() {
    let mut catalog = cluster(4);
    applied(&mut catalog, &place(1, &[&[1, 0, 2]]));
    check(&catalog, "on 1 0 2, in sync 1 0 2, led by 1 in epoch 0");
    set_fenced(&mut catalog, 1, true);
    check(&catalog, "on 1 0 2, in sync 0 2, led by 2 in epoch 1");
    set_fenced(&mut catalog, 0, true);
    check(&catalog, "on 1 0 2, in sync 2, led by 2 in epoch 1");
    // The last ISR member stays leader even when fenced, because no other replica has all records.
    set_fenced(&mut catalog, 2, true);
    check(&catalog, "on 1 0 2, in sync 2, led by 2 in epoch 1");
    set_fenced(&mut catalog, 1, false);
    check(&catalog, "on 1 0 2, in sync 2, led by 2 in epoch 1");
    assert!(!node(&catalog, 1).fenced);
}

#[test]
fn a_node_that_is_down_does_not_become_in_sync() {
    let mut catalog = cluster(3);
    applied(&mut catalog, &place(1, &[&[0, 1]]));
    set_fenced(&mut catalog, 1, true);
    let epoch = catalog.partition(partition(1, 0)).unwrap().epoch;
    let late = Command::AlterPartition {
        partition: partition(1, 0),
        expected_epoch: epoch,
        leader: Some(NodeId(0)),
        isr: ids(&[0, 1]),
    };
    assert_eq!(refused(&mut catalog, &late), Refusal::Stale);
}

#[test]
fn valid_reassignments_apply_and_invalid_ones_are_ignored() {
    let mut catalog = cluster(4);
    applied(&mut catalog, &place(1, &[&[0, 1]]));
    applied(&mut catalog, &change(0, &[3, 0, 1], &[0, 1]));
    check(&catalog, "on 3 0 1, in sync 0 1, led by 0 in epoch 0");
    applied(&mut catalog, &change(1, &[3, 0, 1], &[3, 1, 0]));
    check(&catalog, "on 3 0 1, in sync 3 1 0, led by 3 in epoch 1");
    applied(&mut catalog, &change(2, &[3, 1], &[3, 1]));
    check(&catalog, "on 3 1, in sync 3 1, led by 3 in epoch 1");
    set_fenced(&mut catalog, 2, true);
    let impossible = [
        ("a stale epoch", change(2, &[1], &[1])),
        ("no replica", change(3, &[], &[])),
        ("the same node twice", change(3, &[1, 1], &[1])),
        ("no member of the current ISR", change(3, &[2, 0], &[0])),
        ("an ISR member that is no replica", change(3, &[3, 1], &[0])),
        ("an unknown node", change(3, &[1, 9], &[1])),
        ("in sync and down", change(3, &[3, 1, 2], &[3, 2])),
    ];
    let revision = catalog.revision();
    for (what, command) in impossible {
        assert_eq!(catalog.apply(&command), Ok(CommandOutcome::Done));
        assert_eq!(catalog.revision(), revision, "{what}");
    }
    check(&catalog, "on 3 1, in sync 3 1, led by 3 in epoch 1");
}

fn configure(copies: Option<Option<u16>>, in_sync_min: Option<Option<u16>>) -> Command {
    let changes = ReplicationChanges {
        copies,
        in_sync_min,
    };
    let id = topic_id(1);
    Command::ConfigureReplication { id, changes }
}

#[test]
fn replication_settings_can_be_changed() {
    let mut catalog = cluster(3);
    applied(&mut catalog, &place(1, &[&[0]]));
    let mut set = |copies, in_sync_min| {
        let refused = catalog.apply(&configure(copies, in_sync_min)).err();
        let now = catalog.replication_of(topic_id(1));
        (refused, now.copies, now.in_sync_min)
    };
    assert_eq!(set(Some(Some(3)), None), (None, Some(3), None));
    assert_eq!(set(None, Some(Some(2))), (None, Some(3), Some(2)));
    let many = Refusal::Invalid("min_isr must lie between 1 and 1".to_owned());
    assert_eq!(set(Some(Some(1)), None), (Some(many), Some(3), Some(2)));
    let none = Refusal::Replication(0);
    assert_eq!(set(Some(Some(0)), None), (Some(none), Some(3), Some(2)));
    assert_eq!(set(Some(None), Some(None)), (None, None, None));
}

#[test]
fn a_newer_format_is_written_only_when_needed() {
    let mut catalog = cluster(2);
    assert_eq!(catalog.encode()[0], 1);
    assert_eq!(catalog.replication_of(topic_id(1)).copies, None);
    applied(&mut catalog, &Command::RaiseVersion { version: 1 });
    let mut fixed = place(1, &[&[0]]);
    if let Command::PlaceTopic { copies, .. } = &mut fixed {
        *copies = Some(1);
    }
    applied(&mut catalog, &fixed);
    assert_eq!(catalog.replication_of(topic_id(1)).copies, Some(1));
    let check = |catalog: &Catalog, format| {
        let bytes = catalog.encode();
        assert_eq!(bytes[0], format);
        assert_eq!(Catalog::decode(&bytes).unwrap(), *catalog);
    };
    check(&catalog, 2);
    applied(&mut catalog, &configure(None, Some(Some(1))));
    check(&catalog, 3);
    applied(&mut catalog, &Command::DeleteTopic { id: topic_id(1) });
    assert_eq!(catalog.replication_of(topic_id(1)).copies, None);
}
