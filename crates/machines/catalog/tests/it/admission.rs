//! Admission of connecting peers.

use catalog::{Catalog, PeerIdentity, Refusal};
use model::{ClusterId, Incarnation, NodeId};

use crate::clusters::{
    CLUSTER, applied, boot, cluster, forget, register, remove_node, set_fenced, start, storage,
};

/// Returns the claim of the node of [`cluster`] that has storage id `disk`, which is node `disk - 1`.
fn claim(disk: u8, its_boot: u8, known: &[u8], incarnation: u64) -> PeerIdentity {
    PeerIdentity {
        cluster: Some(CLUSTER),
        id: Some(NodeId(u16::from(disk) - 1)),
        storage: storage(disk),
        boot: boot(its_boot),
        known_boots: known.iter().map(|n| boot(*n)).collect(),
        incarnation: Incarnation(incarnation),
    }
}

/// Returns three nodes, of which node 1 is in its second boot and node 2 was removed.
fn catalog() -> Catalog {
    let mut catalog = cluster(3);
    let mut second = start(2, 202);
    second.known_boots = vec![boot(102)];
    applied(&mut catalog, &register(second));
    applied(&mut catalog, &remove_node(2, false));
    catalog
}

#[test]
#[expect(clippy::too_many_lines, reason = "it is a table")]
fn a_peer_is_refused_only_if_the_catalog_contradicts_its_identity() {
    let other = ClusterId::from_bytes([9; 16]);
    let unrelated = PeerIdentity {
        cluster: None,
        id: None,
        ..claim(9, 109, &[], 0)
    };
    let cases: Vec<(&str, PeerIdentity, Result<(), Refusal>)> = vec![
        ("the registered boot", claim(2, 202, &[102], 2), Ok(())),
        (
            "a boot whose registration is not confirmed yet",
            claim(2, 202, &[102], 1),
            Ok(()),
        ),
        (
            "the next boot, not registered yet",
            claim(2, 203, &[202], 2),
            Ok(()),
        ),
        (
            "the next boot, after a lost response",
            claim(2, 203, &[102, 202], 1),
            Ok(()),
        ),
        (
            "boots newer than this catalog",
            claim(2, 209, &[208], 8),
            Ok(()),
        ),
        (
            "a disk newer than this catalog",
            PeerIdentity {
                storage: storage(77),
                ..claim(2, 209, &[], 3)
            },
            Ok(()),
        ),
        ("an unknown node", claim(9, 109, &[], 1), Ok(())),
        ("a node without a cluster", unrelated, Ok(())),
        (
            "another cluster",
            PeerIdentity {
                cluster: Some(other),
                ..claim(2, 202, &[], 2)
            },
            Err(Refusal::OtherCluster {
                theirs: other,
                ours: CLUSTER,
            }),
        ),
        (
            "the previous process, still running",
            claim(2, 102, &[], 1),
            Err(Refusal::OldCopy(NodeId(1))),
        ),
        (
            "an old copy",
            claim(2, 203, &[102], 1),
            Err(Refusal::OldCopy(NodeId(1))),
        ),
        (
            "another boot under the same incarnation",
            claim(2, 203, &[], 2),
            Err(Refusal::OldCopy(NodeId(1))),
        ),
        (
            "a wiped disk",
            PeerIdentity {
                storage: storage(77),
                ..claim(2, 202, &[], 2)
            },
            Err(Refusal::OtherDisk {
                id: NodeId(1),
                registered: storage(2),
                given: storage(77),
            }),
        ),
        (
            "another node's disk",
            PeerIdentity {
                id: Some(NodeId(0)),
                ..claim(2, 202, &[], 9)
            },
            Err(Refusal::OtherId {
                registered: NodeId(1),
            }),
        ),
        (
            "a removed node",
            claim(3, 103, &[], 1),
            Err(Refusal::Removed(NodeId(2))),
        ),
        (
            "a removed node without a cluster id",
            PeerIdentity {
                cluster: None,
                ..claim(3, 103, &[], 1)
            },
            Err(Refusal::Removed(NodeId(2))),
        ),
    ];
    let catalog = catalog();
    for (who, claim, expected) in cases {
        assert_eq!(catalog.admit(&claim), expected, "{who}");
        assert_eq!(
            Catalog::default().admit(&claim),
            Ok(()),
            "{who}, with an empty catalog"
        );
    }
}

#[test]
fn a_forgotten_disk_is_not_admitted() {
    let mut catalog = cluster(2);
    set_fenced(&mut catalog, 1, true);
    let forget = forget(&catalog, 1, false);
    applied(&mut catalog, &forget);
    let refusal = Err(Refusal::DiskForgotten(NodeId(1)));
    assert_eq!(catalog.admit(&claim(2, 102, &[], 1)), refusal);
    assert_eq!(catalog.admit(&claim(2, 103, &[102], 7)), refusal);
}
