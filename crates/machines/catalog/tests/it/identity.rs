//! Node registration: the identity rules, and the exact text of each refusal.

use catalog::{Catalog, Command, CommandOutcome, NodeState, RaftId, Refusal, Registration};
use expect_test::{Expect, expect};
use model::{Incarnation, NodeId, Slot};

use crate::clusters::{
    CLUSTER, applied, applied_as_noop, boot, cluster, forget, node, refused, register, remove_node,
    set_fenced, set_state, start, storage,
};

fn registered(id: u16, disk: u32, slot: u32, incarnation: u64) -> CommandOutcome {
    CommandOutcome::Registered {
        cluster: CLUSTER,
        id: NodeId(id),
        raft_id: RaftId::new(NodeId(id), disk),
        slot: Slot(slot),
        incarnation: Incarnation(incarnation),
    }
}

/// Returns the registration of a later boot of the node that `cluster` created on `disk`.
fn again(disk: u8, new_boot: u8, known: &[u8]) -> Registration {
    Registration {
        known_boots: known.iter().map(|n| boot(*n)).collect(),
        ..start(disk, new_boot)
    }
}

fn with_id(id: u16, registration: Registration) -> Registration {
    Registration {
        id: Some(NodeId(id)),
        ..registration
    }
}

#[test]
fn a_new_node_gets_the_lowest_free_id_of_its_site_and_the_next_slot() {
    let mut catalog = cluster(0);
    let site = |site: &str, registration: Registration| Registration {
        site: site.parse().unwrap(),
        ..registration
    };
    let cases = [
        (start(1, 101), registered(0, 0, 0, 1)),
        (with_id(5, start(2, 102)), registered(5, 0, 1, 1)),
        (start(3, 103), registered(1, 0, 2, 1)),
        (site("10x", start(4, 104)), registered(4, 0, 3, 1)),
        (site("01xx", start(5, 105)), registered(6, 0, 4, 1)),
        // An explicit id is granted even outside the site.
        (
            site("01xx", with_id(9, start(6, 106))),
            registered(9, 0, 5, 1),
        ),
    ];
    for (registration, expected) in cases {
        let outcome = applied(&mut catalog, &register(registration.clone()));
        assert_eq!(outcome, expected);
        let outcome = applied_as_noop(&mut catalog, &register(registration));
        assert_eq!(outcome, expected);
    }
    let held: Vec<_> = catalog.nodes().map(|node| node.id.0).collect();
    assert_eq!(held, [0, 1, 4, 5, 6, 9]);
    assert_eq!(catalog.node_of_storage(storage(4)).unwrap().id, NodeId(4));
}

#[test]
fn each_boot_is_the_next_incarnation() {
    let mut catalog = cluster(2);
    set_fenced(&mut catalog, 1, true);
    let moved = Registration {
        rack: Some("r2".to_owned()),
        ..again(2, 202, &[102])
    };
    let outcome = applied(&mut catalog, &register(moved));
    assert_eq!(outcome, registered(1, 0, 1, 2));
    let now = node(&catalog, 1);
    assert!(!now.fenced && now.boot == boot(202) && now.rack.as_deref() == Some("r2"));
    // Boot 203 is registered but crashes before the response. Boot 204 lists both the confirmed and the attempted boot.
    let outcome = applied(&mut catalog, &register(again(2, 203, &[202])));
    assert_eq!(outcome, registered(1, 0, 1, 3));
    let after_a_crash = with_id(1, again(2, 204, &[202, 203]));
    let outcome = applied(&mut catalog, &register(after_a_crash));
    assert_eq!(outcome, registered(1, 0, 1, 4));
    assert_eq!(node(&catalog, 1).joined, node(&cluster(2), 1).joined);
}

#[test]
fn a_draining_node_is_still_draining_after_a_restart() {
    let mut catalog = cluster(2);
    applied(&mut catalog, &set_state(1, NodeState::Draining));
    applied(&mut catalog, &register(again(2, 202, &[102])));
    assert_eq!(node(&catalog, 1).state, NodeState::Draining);
}

#[test]
fn a_new_disk_registers_after_the_old_one_is_forgotten() {
    let mut catalog = cluster(3);
    set_fenced(&mut catalog, 1, true);
    let forget = forget(&catalog, 1, false);
    applied(&mut catalog, &forget);
    applied_as_noop(&mut catalog, &forget);
    assert_eq!(node(&catalog, 1).raft_id(), RaftId::new(NodeId(1), 1));
    let new_disk = with_id(1, start(50, 150));
    let outcome = applied(&mut catalog, &register(new_disk.clone()));
    assert_eq!(outcome, registered(1, 1, 1, 2));
    let outcome = applied_as_noop(&mut catalog, &register(new_disk));
    assert_eq!(outcome, registered(1, 1, 1, 2));
    let old_disk = refused(&mut catalog, &register(with_id(1, again(2, 203, &[102]))));
    expect!["node id 1 belongs to the data directory 32323232323232323232323232323232, and this one is 02020202020202020202020202020202; start it with its own directory (--data), or, if that is lost, run `hark node replace 1` first"]
        .assert_eq(&old_disk.to_string());
}

/// Replays `ForgetDisk` after the node has registered a new disk and is down again.
#[test]
fn a_delayed_retry_does_not_forget_the_new_disk() {
    let mut catalog = cluster(3);
    set_fenced(&mut catalog, 1, true);
    let forget = forget(&catalog, 1, true);
    applied(&mut catalog, &forget);
    applied(&mut catalog, &register(with_id(1, start(50, 150))));
    assert_eq!(refused(&mut catalog, &forget), Refusal::Stale);
    set_fenced(&mut catalog, 1, true);
    assert_eq!(refused(&mut catalog, &forget), Refusal::Stale);
    assert!(!node(&catalog, 1).awaits_disk);
}

#[test]
#[expect(clippy::too_many_lines, reason = "it is a table")]
fn a_refused_registration_names_the_cause_and_the_next_step() {
    type Prepare = fn(&mut Catalog);
    let cases: Vec<(Prepare, Registration, Expect)> = vec![
        // Another directory, and the holder of the id lives.
        (
            |_| {},
            Registration {
                holder_is_alive: true,
                ..with_id(1, start(50, 150))
            },
            expect![
                "node id 1 is taken by a node that is alive at host-2:7946; choose another --id, or leave it out to get the lowest free one. With the certificate of node 1, choose another --cluster-dir instead"
            ],
        ),
        // Another directory, and the holder of the id is down.
        (
            |_| {},
            with_id(1, start(50, 150)),
            expect![
                "node id 1 belongs to the data directory 02020202020202020202020202020202, and this one is 32323232323232323232323232323232; start it with its own directory (--data), or, if that is lost, run `hark node replace 1` first"
            ],
        ),
        // A directory that has another id.
        (
            |_| {},
            with_id(2, again(2, 202, &[102])),
            expect!["this data directory belongs to node 1; start it with --id 1, or without --id"],
        ),
        // A copy of a directory whose original lives.
        (
            |_| {},
            Registration {
                holder_is_alive: true,
                ..again(2, 202, &[102])
            },
            expect![
                "node 1 is running already, at host-2:7946; two processes must not share a data directory or copies of it"
            ],
        ),
        // A copy of a directory whose original has run since.
        (
            |catalog| drop(applied(catalog, &register(again(2, 202, &[102])))),
            again(2, 203, &[102]),
            expect![
                "the data directory of node 1 is an old copy: the node has run elsewhere since; a further machine needs an empty directory and an id of its own. Otherwise use the newer directory, or run `hark node replace 1`, empty this one and start it with --id 1"
            ],
        ),
        // A start that came late, after the next one.
        (
            |catalog| drop(applied(catalog, &register(again(2, 203, &[102, 202])))),
            again(2, 202, &[102]),
            expect![
                "the data directory of node 1 is an old copy: the node has run elsewhere since; a further machine needs an empty directory and an id of its own. Otherwise use the newer directory, or run `hark node replace 1`, empty this one and start it with --id 1"
            ],
        ),
        // A directory that knows nothing of its starts.
        (
            |_| {},
            again(2, 202, &[]),
            expect![
                "the data directory of node 1 is an old copy: the node has run elsewhere since; a further machine needs an empty directory and an id of its own. Otherwise use the newer directory, or run `hark node replace 1`, empty this one and start it with --id 1"
            ],
        ),
        // A directory that was given up.
        (
            |catalog| {
                set_fenced(catalog, 1, true);
                let forget = forget(catalog, 1, false);
                applied(catalog, &forget);
            },
            again(2, 202, &[102]),
            expect![
                "this data directory of node 1 was given up with `hark node replace 1`; start the node with an empty one (--data) and --id 1"
            ],
        ),
        // A node that was removed.
        (
            |catalog| remove(catalog, 1),
            with_id(1, again(2, 202, &[102])),
            expect![
                "node id 1 was removed from the cluster permanently; choose another --id and an empty directory for --data, and another --cluster-dir if its certificate names the id"
            ],
        ),
        // A new directory with the id of a node that was removed.
        (
            |catalog| remove(catalog, 1),
            with_id(1, start(50, 150)),
            expect![
                "node id 1 was removed from the cluster permanently; choose another --id and an empty directory for --data, and another --cluster-dir if its certificate names the id"
            ],
        ),
        // A site without a free id.
        (
            |catalog| remove(catalog, 1),
            Registration {
                site: "00x".parse().unwrap(),
                ..start(50, 150)
            },
            expect!["all ids of site 0x are taken; choose another --site"],
        ),
        // An address that is too long.
        (
            |_| {},
            {
                let mut start = start(50, 150);
                start.addresses.peer = "x".repeat(262);
                start
            },
            expect!["the peer address has at most 261 bytes"],
        ),
        // A rack that would move the cursor of a terminal.
        (
            |_| {},
            Registration {
                rack: Some("r\u{1b}[2J".to_owned()),
                ..start(50, 150)
            },
            expect!["a rack must not hold control characters"],
        ),
        // Too many earlier starts.
        (
            |_| {},
            again(50, 150, &[1, 2, 3, 4, 5, 6, 7, 8, 9]),
            expect!["a node names at most 8 earlier starts"],
        ),
    ];
    for (prepare, registration, expected) in cases {
        let mut catalog = cluster(3);
        prepare(&mut catalog);
        let refusal = refused(&mut catalog, &register(registration));
        expected.assert_eq(&refusal.to_string());
    }
}

#[test]
fn commands_are_refused_until_the_cluster_is_founded() {
    let mut catalog = Catalog::default();
    let refusal = refused(&mut catalog, &register(start(1, 101)));
    expect!["the cluster was founded already, or not yet"].assert_eq(&refusal.to_string());
    let found = Command::Found { cluster: CLUSTER };
    applied(&mut catalog, &found);
    applied_as_noop(&mut catalog, &found);
    let other = Command::Found {
        cluster: model::ClusterId::from_bytes([9; 16]),
    };
    refused(&mut catalog, &other);
    assert_eq!(catalog.cluster(), Some(CLUSTER));
}

fn remove(catalog: &mut Catalog, id: u16) {
    applied(catalog, &remove_node(id, false));
    assert!(catalog.is_removed(NodeId(id)));
}
