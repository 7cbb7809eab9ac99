//! Catalogs and registrations for tests.

use catalog::{Addresses, Catalog, Command, Registration};
use model::{BootId, ClusterId, NodeId, Site, StorageId, Timestamp};

/// Returns the first registration of a node whose storage id and boot id repeat the byte `storage`.
pub(crate) fn registration(storage: u8, id: u16, peer: &str) -> Registration {
    Registration {
        id: Some(NodeId(id)),
        site: Site::EVERYWHERE,
        storage: StorageId::from_bytes([storage; 16]),
        boot: BootId::from_bytes([storage; 16]),
        known_boots: Vec::new(),
        addresses: Addresses {
            peer: peer.to_owned(),
            ..Addresses::default()
        },
        rack: None,
        holder_is_alive: false,
        at: Timestamp::default(),
    }
}

/// Returns the catalog of a cluster after these registrations.
pub(crate) fn catalog_of(registrations: &[Registration]) -> Catalog {
    let mut catalog = Catalog::default();
    let cluster = ClusterId::from_bytes([9; 16]);
    catalog.apply(&Command::Found { cluster }).unwrap();
    for registration in registrations.iter().cloned() {
        catalog.apply(&Command::Register(registration)).unwrap();
    }
    catalog
}
