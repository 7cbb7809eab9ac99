//! The versions that nodes announce in their boot ids.

use catalog::{Catalog, Command, Encryption, NEWEST_VERSION, Registration, new_boot_id};
use model::BootId;

use crate::clusters::{applied, boot, cluster, forget, node, register, set_fenced, start};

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
        assert!(!catalog.all_understand(1), "node {id} has not announced");
        restart(&mut catalog, id, new_boot_id([id; 16], Encryption::Off));
    }
    catalog
}

#[test]
fn a_boot_id_ends_with_the_marker_and_the_version() {
    let expected = [&[7; 8][..], &[0], b"hark-v", &[NEWEST_VERSION]].concat();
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
    assert!(restored.all_understand(NEWEST_VERSION));
    assert!(!restored.all_understand(NEWEST_VERSION + 1));
}

#[test]
fn a_rollback_or_a_new_node_of_an_older_release_withdraws_the_version() {
    let mut rolled_back = upgraded(3);
    restart(&mut rolled_back, 1, boot(200));
    let mut joined = upgraded(3);
    applied(&mut joined, &register(start(9, 200)));
    for (catalog, older) in [(rolled_back, 1), (joined, 3)] {
        assert!(!catalog.all_understand(NEWEST_VERSION));
        let nodes = catalog.nodes_not_announcing(NEWEST_VERSION);
        assert_eq!(nodes.map(|node| node.id.0).collect::<Vec<_>>(), [older]);
    }
}

#[test]
fn a_node_whose_disk_was_given_up_does_not_count() {
    let mut catalog = upgraded(3);
    restart(&mut catalog, 1, boot(200));
    set_fenced(&mut catalog, 1, true);
    assert!(!catalog.all_understand(NEWEST_VERSION));
    let given_up = forget(&catalog, 1, false);
    applied(&mut catalog, &given_up);
    assert!(catalog.all_understand(NEWEST_VERSION));
}

#[test]
fn a_raised_version_needs_no_announcement() {
    let mut catalog = cluster(3);
    applied(&mut catalog, &Command::RaiseVersion { version: 4 });
    assert!(catalog.all_understand(4) && !catalog.all_understand(5));
}
