use catalog::{Addresses, Command, NEWEST_VERSION, PartitionChange, Registration, TopicSettings};
use model::{
    BootId, ClusterId, Incarnation, PartitionId, PartitionIndex, Site, StorageId, Timestamp,
};

use super::*;

const ME: NodeId = NodeId(0);

fn cluster() -> Catalog {
    let mut catalog = Catalog::default();
    let cluster = ClusterId::from_bytes([9; 16]);
    catalog.apply(&Command::Found { cluster }).unwrap();
    for id in 0..4 {
        let registration = Registration {
            id: Some(NodeId(id.into())),
            site: Site::EVERYWHERE,
            storage: StorageId::from_bytes([id; 16]),
            boot: BootId::from_bytes([id; 16]),
            known_boots: Vec::new(),
            addresses: Addresses {
                peer: format!("node-{id}:7946"),
                http: format!("node-{id}:7070"),
            },
            rack: None,
            holder_is_alive: false,
            at: Timestamp::default(),
        };
        catalog.apply(&Command::Register(registration)).unwrap();
    }
    let version = NEWEST_VERSION;
    catalog.apply(&Command::RaiseVersion { version }).unwrap();
    catalog
}

/// Applies commands as one update, and returns the lines that this node logs.
fn logged(catalog: &mut Catalog, commands: impl IntoIterator<Item = Command>) -> Vec<String> {
    let before = catalog.clone();
    for command in commands {
        catalog.apply(&command).unwrap();
    }
    let text = |(LogLine::Info(text) | LogLine::Warning(text))| text;
    describe(&before, catalog, ME)
        .into_iter()
        .map(text)
        .collect()
}

fn id(number: u8) -> TopicId {
    TopicId::from_bytes([number; 16])
}

fn create(number: u8, name: &str, partitions: usize, replicas: [u16; 3]) -> Command {
    Command::PlaceTopic {
        id: id(number),
        name: name.parse().unwrap(),
        places: vec![replicas.map(NodeId).to_vec(); partitions],
        copies: None,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: Timestamp::default(),
    }
}

fn fence(node: u16, fenced: bool) -> Command {
    Command::Fence {
        id: NodeId(node),
        incarnation: Incarnation(1),
        fenced,
    }
}

/// Returns a command that makes `leader` lead partition 0 of topic 1, with all replicas in sync.
fn lead(catalog: &Catalog, leader: u16) -> Command {
    let topic = id(1);
    let index = PartitionIndex(0);
    let partition = PartitionId { topic, index };
    let state = catalog.partition(partition).unwrap();
    let changes = vec![PartitionChange {
        partition,
        expected_epoch: state.epoch,
        replicas: state.replicas.clone(),
        isr: state.replicas.clone(),
        leader: Some(NodeId(leader)),
    }];
    Command::ChangePartitions { changes }
}

#[test]
fn each_change_of_a_topic_is_logged() {
    let catalog = &mut cluster();
    assert_eq!(
        logged(catalog, [create(1, "sports", 1, [1, 0, 2])]),
        ["topic sports was created in leader mode with 1 partition"]
    );
    assert_eq!(
        logged(catalog, [fence(1, true)]),
        [
            "failover: node 2 takes over 1 partition from node 1, which is down or stopping: sports/0",
            "node 1 is no longer in sync for 1 partition: sports/0"
        ]
    );
    let rejoin = lead(catalog, 2);
    assert_eq!(
        logged(catalog, [fence(1, false), rejoin]),
        ["node 1 is in sync for 1 partition: sports/0"]
    );
    let reclaim = lead(catalog, 1);
    assert_eq!(
        logged(catalog, [reclaim]),
        ["node 1 reclaims 1 partition from node 2 as the preferred leader: sports/0"]
    );
    let transfer_leadership = lead(catalog, 0);
    assert_eq!(
        logged(catalog, [transfer_leadership]),
        ["node 1 hands over 1 partition to node 0: sports/0"]
    );
    let switch = Command::SwitchMode {
        id: id(1),
        next: id(2),
        mode: Mode::Gossip,
        places: Vec::new(),
        at: Timestamp::default(),
    };
    assert_eq!(
        logged(catalog, [switch]),
        ["topic sports was changed from leader mode with 1 partition to gossip mode"]
    );
    let delete = Command::DeleteTopic { id: id(2) };
    assert_eq!(
        logged(catalog, [delete, create(0, "sports", 2, [0, 1, 2])]),
        [
            "topic sports was deleted",
            "topic sports was created in leader mode with 2 partitions"
        ]
    );
}

#[test]
fn large_changes_are_summarised_and_only_replicas_log_the_in_sync_set() {
    let catalog = &mut cluster();
    let topics = (1..=50).map(|number| create(number, &format!("t{number}"), 100, [1, 0, 2]));
    let elsewhere = create(51, "elsewhere", 100, [1, 2, 3]);
    let lines = logged(catalog, topics.chain([elsewhere]));
    assert_eq!(lines.len(), LINES_MAX);
    assert_eq!(
        lines[LINES_MAX - 1],
        "32 more topics were created, changed or deleted"
    );
    let lines = logged(catalog, [fence(1, true)]);
    assert_eq!(
        lines,
        [
            "failover: node 2 takes over 5000 partitions from node 1, which is down or stopping: t1/0, t1/1, t1/2, t1/3, t1/4 and 4995 more",
            "failover: node 3 takes over 100 partitions from node 1, which is down or stopping: elsewhere/0, elsewhere/1, elsewhere/2, elsewhere/3, elsewhere/4 and 95 more",
            "node 1 is no longer in sync for 5000 partitions: t1/0, t1/1, t1/2, t1/3, t1/4 and 4995 more"
        ]
    );
}
