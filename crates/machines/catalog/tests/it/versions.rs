//! The versions that nodes announce in their boot ids.

use catalog::{Catalog, Encryption, NEWEST_VERSION, Registration, new_boot_id};
use model::BootId;

use crate::clusters::{applied, boot, cluster, forget, node, register, set_fenced, start};

const NEXT_VERSION: u8 = NEWEST_VERSION + 1;

/// Registers another boot of node `id` of [`cluster`].
pub(crate) fn restart(catalog: &mut Catalog, id: u8, boot: BootId) {
    let registration = Registration {
        boot,
        known_boots: vec![node(catalog, id.into()).boot],
        ..start(id + 1, 0)
    };
    applied(catalog, &register(registration));
}

fn upgraded(nodes: u8) -> Catalog {
    let mut catalog = cluster(nodes);
    for id in 0..nodes {
        restart(&mut catalog, id, new_boot_id([id; 16], Encryption::Off));
    }
    catalog
}

fn of_next_release(nodes: u8) -> Catalog {
    let mut catalog = cluster(nodes);
    for id in 0..nodes {
        let mut boot = *new_boot_id([id; 16], Encryption::Off).as_bytes();
        boot[15] = NEXT_VERSION;
        restart(&mut catalog, id, BootId::from_bytes(boot));
    }
    catalog
}

fn older_than(catalog: &Catalog, version: u8) -> Vec<u16> {
    let nodes = catalog.nodes_older_than(version);
    nodes.map(|node| node.id.0).collect()
}

#[test]
fn a_boot_id_ends_with_the_marker_and_the_version() {
    let expected = [&[7; 7][..], &[0, 0], b"hark-v", &[NEWEST_VERSION]].concat();
    assert_eq!(
        new_boot_id([7; 16], Encryption::Off).as_bytes()[..],
        expected
    );
}

#[test]
fn an_upgrade_is_recorded_without_raising_the_version_or_the_format() {
    let mut catalog = upgraded(3);
    set_fenced(&mut catalog, 2, true);
    let bytes = catalog.encode();
    assert_eq!(bytes.first(), cluster(3).encode().first());
    let restored = Catalog::decode(&bytes).unwrap();
    assert_eq!(restored.version(), 0);
    assert!(older_than(&restored, NEWEST_VERSION).is_empty());
    assert_eq!(older_than(&restored, NEXT_VERSION), [0, 1, 2]);
}

/// Such a node cannot connect until it is upgraded.
#[test]
fn a_node_that_last_ran_a_release_before_the_oldest_peer_blocks_only_later_versions() {
    assert!(older_than(&cluster(2), catalog::OLDEST_PEER_VERSION).is_empty());
    assert_eq!(older_than(&cluster(2), NEXT_VERSION), [0, 1]);
}

#[test]
fn a_rollback_or_a_new_node_of_an_older_release_withdraws_the_version() {
    let mut catalog = of_next_release(3);
    assert!(older_than(&catalog, NEXT_VERSION).is_empty());
    restart(&mut catalog, 1, new_boot_id([200; 16], Encryption::Off));
    applied(&mut catalog, &register(start(9, 201)));
    assert_eq!(older_than(&catalog, NEXT_VERSION), [1, 3]);
}

#[test]
fn a_node_whose_disk_was_given_up_does_not_count() {
    let mut catalog = of_next_release(3);
    restart(&mut catalog, 1, boot(200));
    set_fenced(&mut catalog, 1, true);
    assert_eq!(older_than(&catalog, NEXT_VERSION), [1]);
    let given_up = forget(&catalog, 1, false);
    applied(&mut catalog, &given_up);
    assert!(older_than(&catalog, NEXT_VERSION).is_empty());
}
