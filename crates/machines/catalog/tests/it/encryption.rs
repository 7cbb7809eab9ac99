//! The encryption that nodes announce, and the nodes that may join.

use catalog::Encryption::{Off, On, Waived};
use catalog::EncryptionRefusal::{NoKey, Unannounced};
use catalog::{Catalog, Encryption, Registration, new_boot_id};
use model::{BootId, NodeId};

use crate::clusters::{cluster, start};
use crate::versions::restart;

/// `None` is a boot of version 14, whose random bytes happen to look like [`On`].
fn boot(encryption: Option<Encryption>) -> BootId {
    let earlier = BootId::from_bytes(*b"\x01\x01\x01\x01\x01\x01\x01\x01\x01hark-v\x0e");
    encryption.map_or(earlier, |it| new_boot_id([9; 16], it))
}

fn cluster_of(nodes: [Option<Encryption>; 2]) -> Catalog {
    let mut catalog = cluster(2);
    for (id, encryption) in (0..).zip(nodes) {
        restart(&mut catalog, id, boot(encryption));
    }
    catalog
}

#[test]
fn a_new_node_must_encrypt_if_a_member_does() {
    let cases = [
        ([Some(On), Some(On)], Some(On), Ok(())),
        ([Some(On), Some(On)], Some(Waived), Ok(())),
        ([Some(On), Some(On)], Some(Off), Err(NoKey)),
        ([Some(On), Some(On)], None, Err(Unannounced)),
        ([Some(Waived), Some(On)], Some(Off), Err(NoKey)),
        ([None, Some(On)], Some(Off), Err(NoKey)),
        ([Some(Off), Some(Off)], Some(On), Ok(())),
        ([Some(Off), None], Some(Off), Ok(())),
        ([Some(Off), Some(Waived)], None, Ok(())),
    ];
    for (members, joiner, expected) in cases {
        let catalog = cluster_of(members);
        let boot = boot(joiner);
        let check = |storage| {
            catalog.check_encryption(&Registration {
                boot,
                ..start(storage, 0)
            })
        };
        assert_eq!(check(9), expected, "{joiner:?} joins {members:?}");
        assert_eq!(check(1), Ok(()), "a member of {members:?} restarts");
    }
}

#[test]
fn only_a_mixed_cluster_without_a_waiver_has_a_warning() {
    let cases = [
        ([Some(On), Some(Off)], Some(vec![NodeId(1)])),
        ([Some(On), Some(Waived)], None),
        ([Some(On), None], None),
        ([Some(Off), Some(Off)], None),
    ];
    for (members, expected) in cases {
        let nodes = cluster_of(members).unencrypted_nodes();
        assert_eq!(nodes.map(|it| it.0), expected, "{members:?}");
    }
}
