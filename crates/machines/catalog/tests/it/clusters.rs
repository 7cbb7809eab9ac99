//! Fixtures and helpers for building small catalogs.

use catalog::{
    Addresses, Catalog, Command, CommandOutcome, Node, NodeState, Refusal, Registration, Topic,
    TopicSettings,
};
use model::{
    BootId, ClusterId, Mode, NodeId, PartitionId, PartitionIndex, Site, StorageId, Timestamp,
    TopicId,
};

pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([0xC1; 16]);

pub(crate) fn storage(n: u8) -> StorageId {
    StorageId::from_bytes([n; 16])
}

pub(crate) fn boot(n: u8) -> BootId {
    BootId::from_bytes([n; 16])
}

pub(crate) fn topic_id(n: u8) -> TopicId {
    TopicId::from_bytes([n; 16])
}

pub(crate) fn partition(topic: u8, index: u32) -> PartitionId {
    PartitionId {
        topic: topic_id(topic),
        index: PartitionIndex(index),
    }
}

/// Returns the registration of a data directory's first boot.
pub(crate) fn start(disk: u8, first_boot: u8) -> Registration {
    Registration {
        id: None,
        site: Site::EVERYWHERE,
        storage: storage(disk),
        boot: boot(first_boot),
        known_boots: Vec::new(),
        addresses: Addresses {
            peer: format!("host-{disk}:7946"),
            http: format!("host-{disk}:7070"),
        },
        rack: None,
        holder_is_alive: false,
        at: Timestamp::from_millis(1_000).unwrap(),
    }
}

pub(crate) fn register(registration: Registration) -> Command {
    Command::Register(registration)
}

pub(crate) fn remove_node(id: u16, lose_partitions: bool) -> Command {
    Command::RemoveNode {
        id: NodeId(id),
        lose_partitions,
    }
}

pub(crate) fn set_state(id: u16, state: NodeState) -> Command {
    let id = NodeId(id);
    Command::SetNodeState { id, state }
}

pub(crate) fn ids(ids: &[u16]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

/// Returns a command that creates a topic with the given replicas for each partition.
pub(crate) fn place(topic: u8, places: &[&[u16]]) -> Command {
    Command::PlaceTopic {
        id: topic_id(topic),
        name: format!("t{topic}").parse().unwrap(),
        places: places.iter().map(|place| ids(place)).collect(),
        copies: None,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: Timestamp::default(),
    }
}

pub(crate) fn create(topic: u8, name: &str, partitions: u32) -> Command {
    Command::CreateTopic {
        id: topic_id(topic),
        name: name.parse().unwrap(),
        partitions,
        replication_factor: 1,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: Timestamp::from_millis(2_000).unwrap(),
        preferred_leader: None,
    }
}

/// Returns a cluster of `nodes` nodes. Node n has storage id n + 1 and boot id n + 101.
pub(crate) fn cluster(nodes: u8) -> Catalog {
    let mut catalog = Catalog::default();
    applied(&mut catalog, &Command::Found { cluster: CLUSTER });
    for n in 0..nodes {
        applied(&mut catalog, &register(start(n + 1, n + 101)));
    }
    catalog
}

/// Applies a command that must change something.
pub(crate) fn applied(catalog: &mut Catalog, command: &Command) -> CommandOutcome {
    let revision = catalog.revision();
    let outcome = catalog.apply(command).unwrap();
    assert_eq!(catalog.revision(), revision + 1, "{command:?}");
    outcome
}

/// Applies a command that must succeed without changing anything.
pub(crate) fn applied_as_noop(catalog: &mut Catalog, command: &Command) -> CommandOutcome {
    let before = catalog.clone();
    let outcome = catalog.apply(command).unwrap();
    assert_eq!(*catalog, before, "{command:?}");
    outcome
}

pub(crate) fn refused(catalog: &mut Catalog, command: &Command) -> Refusal {
    let before = catalog.clone();
    let refusal = catalog.apply(command).unwrap_err();
    assert_eq!(*catalog, before, "{command:?}");
    refusal
}

/// Asserts that a catalog's encoding is canonical: a flipped bit gives either a different value or an error.
pub(crate) fn assert_one_encoding(catalog: &Catalog) {
    let bytes = catalog.encode();
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        if let Ok(catalog) = Catalog::decode(&flipped) {
            assert_eq!(catalog.encode(), flipped, "bit {bit}");
        }
    }
}

pub(crate) fn node(catalog: &Catalog, id: u16) -> &Node {
    catalog.node(NodeId(id)).unwrap()
}

pub(crate) fn topic(catalog: &Catalog, id: u8) -> &Topic {
    catalog.topic_by_id(topic_id(id)).unwrap()
}

pub(crate) fn forget(catalog: &Catalog, id: u16, lose_partitions: bool) -> Command {
    Command::ForgetDisk {
        id: NodeId(id),
        incarnation: node(catalog, id).incarnation,
        lose_partitions,
    }
}

pub(crate) fn fence(catalog: &Catalog, id: u16, fenced: bool) -> Command {
    Command::Fence {
        id: NodeId(id),
        incarnation: node(catalog, id).incarnation,
        fenced,
    }
}

pub(crate) fn set_fenced(catalog: &mut Catalog, id: u16, fenced: bool) {
    let command = fence(catalog, id, fenced);
    applied(catalog, &command);
}
