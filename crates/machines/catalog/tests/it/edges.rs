//! The rights of edge nodes, and their confinement to topics and users.

use catalog::{
    AuthorizationBasis, Catalog, Command, ConfinementChanges, EdgeRefusal, Encryption,
    MQTT_CLAIM_PROPERTY, NEWEST_VERSION, NodeState, PartitionChange, PeerIdentity, Properties,
    Registration, TopicDefinition, TopicSettings, User, edge_boot_id, new_boot_id,
};
use model::{Incarnation, LeaderEpoch, Mode, NodeId, Offset, Slot, Timestamp, TopicId};

use crate::clusters::{
    applied, applied_as_noop, assert_one_encoding, boot, cluster, create, fence, forget, ids, node,
    partition, place, refused, register, remove_node, set_state, start, storage, topic_id,
};

const EDGE: NodeId = NodeId(2);
const GROUPS: TopicId = TopicId::from_bytes(*b"hark-__groups-at");

fn edge_start() -> Registration {
    Registration {
        id: Some(EDGE),
        boot: edge_boot_id(new_boot_id([3; 16], Encryption::Off)),
        ..start(3, 0)
    }
}

/// Returns two hubs and an edge node, with the topic `t1` in leader mode and `t2` in gossip mode.
fn sites() -> Catalog {
    let mut catalog = cluster(2);
    applied(&mut catalog, &Command::RaiseVersion { version: 20 });
    applied(&mut catalog, &register(edge_start()));
    applied(&mut catalog, &place(1, &[&[0, 1]]));
    let gossiped = placed(topic_id(2), "t2", Mode::Gossip, TopicSettings::default());
    applied(&mut catalog, &gossiped);
    catalog
}

fn placed(id: TopicId, name: &str, mode: Mode, settings: TopicSettings) -> Command {
    Command::PlaceTopic {
        id,
        name: name.parse().unwrap(),
        places: Vec::from_iter((mode == Mode::Leader).then(|| ids(&[0]))),
        copies: None,
        mode,
        settings,
        created: Timestamp::default(),
    }
}

fn defined(property: &str) -> Command {
    Command::DefineTopic(Box::new(TopicDefinition {
        id: topic_id(9),
        name: "new".parse().unwrap(),
        places: vec![ids(&[0])],
        mode: Mode::Leader,
        created: Timestamp::default(),
        settings: TopicSettings::default(),
        replication: Default::default(),
        is_compacted: false,
        properties: Properties::from_iter([(property.to_owned(), "#".to_owned())]),
    }))
}

fn confine(id: NodeId, topics: &[&str]) -> Command {
    let topics = Some(topics.iter().map(|it| (*it).to_owned()).collect());
    let changes = ConfinementChanges {
        topics,
        users: None,
    };
    Command::ConfineNode { id, changes }
}

fn confine_to_users(id: NodeId, users: &[&str]) -> Command {
    let users = Some(users.iter().map(|it| (*it).to_owned()).collect());
    let changes = ConfinementChanges {
        topics: None,
        users,
    };
    Command::ConfineNode { id, changes }
}

fn lift(id: NodeId) -> Command {
    let changes = ConfinementChanges::lift();
    Command::ConfineNode { id, changes }
}

fn close(topic: u8, index: u32, end: u64) -> Command {
    Command::ClosePartition {
        partition: partition(topic, index),
        leader_epoch: LeaderEpoch(0),
        end: Offset::new(end).unwrap(),
    }
}

#[test]
fn an_edge_node_creates_topics_and_administers_nothing() {
    let catalog = sites();
    let plain = |id, name| placed(id, name, Mode::Leader, TopicSettings::default());
    let forgetful = TopicSettings {
        retention_bytes: Some(1 << 30),
        ..TopicSettings::default()
    };
    let key = |id| Command::AddKey { id, key: [1; 32] };
    let raise = |version| Command::RaiseVersion { version };
    let allowed = [
        register(edge_start()),
        key(EDGE),
        raise(20),
        create(9, "new", 1),
        defined("compression.type"),
        plain(GROUPS, "__groups"),
        close(2, 2, 7),
    ];
    let user = User {
        name: "thief".to_owned(),
        credential: Vec::new(),
    };
    let change = PartitionChange {
        partition: partition(1, 0),
        expected_epoch: 0,
        replicas: ids(&[0, 2]),
        isr: ids(&[0, 2]),
        leader: Some(EDGE),
    };
    let forbidden = [
        Command::PutUser(user),
        Command::DeleteTopic { id: topic_id(1) },
        Command::Compact {
            id: topic_id(1),
            is_on: true,
        },
        Command::ChangePartitions {
            changes: vec![change],
        },
        Command::DiscardTopic { id: GROUPS },
        lift(EDGE),
        set_state(2, NodeState::Active),
        remove_node(1, true),
        fence(&catalog, 0, true),
        key(NodeId(0)),
        // The hubs run an older release.
        raise(NEWEST_VERSION),
        raise(u8::MAX),
        register(Registration {
            boot: boot(9),
            ..edge_start()
        }),
        register(Registration {
            id: Some(NodeId(7)),
            ..edge_start()
        }),
        place(9, &[&[0, 2]]),
        defined(MQTT_CLAIM_PROPERTY),
        plain(GROUPS, "new"),
        plain(topic_id(9), "__groups"),
        placed(GROUPS, "__groups", Mode::Leader, forgetful),
        close(1, 0, 0),
        close(2, 0, 0),
    ];
    let cases = allowed.map(|it| (it, Ok(()))).into_iter();
    for (command, expected) in cases.chain(forbidden.map(|it| (it, Err(EdgeRefusal::HubOnly)))) {
        let guarded = catalog.guard(AuthorizationBasis::Open, &command);
        for command in [command, guarded] {
            let checked = catalog.edge_rights(EDGE).check_command(&command);
            assert_eq!(checked, expected, "{command:?}");
        }
    }
}

#[test]
fn an_edge_node_never_becomes_a_hub() {
    let mut catalog = sites();
    let claim = PeerIdentity {
        cluster: catalog.cluster(),
        id: Some(EDGE),
        storage: storage(3),
        boot: boot(9),
        known_boots: vec![node(&catalog, 2).boot],
        incarnation: Incarnation(99),
    };
    assert!(catalog.admit(&claim).is_err());
    let boot = edge_start().boot;
    assert_eq!(catalog.admit(&PeerIdentity { boot, ..claim }), Ok(()));

    assert!(catalog.check_role(&start(3, 9)).is_err());
    let replace = forget(&catalog, 2, true);
    applied(&mut catalog, &replace);
    let with_new_disk = Registration {
        id: Some(EDGE),
        ..start(8, 9)
    };
    assert!(catalog.check_role(&with_new_disk).is_err());
    assert_eq!(catalog.check_role(&edge_start()), Ok(()));
    assert_eq!(catalog.check_role(&start(8, 9)), Ok(()));
}

#[test]
fn only_hubs_and_former_hubs_with_replicas_are_without_limits() {
    let mut catalog = sites();
    let limited = |it: &Catalog| [0, 2, 7].map(|id| it.limits_of(NodeId(id)).is_some());
    assert_eq!(limited(&catalog), [false, true, true]);
    applied(&mut catalog, &place(9, &[&[2]]));
    assert_eq!(limited(&catalog), [false, false, true]);
}

#[test]
fn a_confined_node_uses_only_its_topics() {
    let mut catalog = sites();
    let command = confine(EDGE, &["t1", "shop.*"]);
    applied(&mut catalog, &command);
    applied_as_noop(&mut catalog, &command);
    let rights = catalog.edge_rights(EDGE);
    for (name, is_allowed) in [
        ("t1", true),
        ("t1.retained", true),
        ("shop.sales", true),
        ("t10", false),
        ("shop", false),
    ] {
        let created = rights.check_command(&create(9, name, 1));
        assert_eq!(created.is_ok(), is_allowed, "{name}");
    }
    let by_id = [1, 2, 9].map(|id| rights.check_topic_id(topic_id(id)).is_ok());
    assert_eq!(by_id, [true, false, false]);
    let closed = [0, 7].map(|end| rights.check_command(&close(2, 2, end)).is_ok());
    assert_eq!(closed, [true, false]);
}

#[test]
fn a_confinement_is_validated_stored_and_lifted() {
    let mut catalog = sites();
    let format = catalog.encode()[0];
    refused(&mut catalog, &confine(NodeId(0), &["t1"]));
    refused(&mut catalog, &confine_to_users(EDGE, &[""]));
    refused(&mut catalog, &confine(EDGE, &["a*b"]));
    refused(&mut catalog, &confine(EDGE, &["t1"; 129]));
    applied(&mut catalog, &confine(EDGE, &["t1"]));
    assert_eq!(Catalog::decode(&catalog.encode()).as_ref(), Ok(&catalog));
    assert_one_encoding(&catalog);

    let mut without_node = catalog.clone();
    applied(&mut without_node, &remove_node(2, true));
    assert_eq!(without_node.confined_writer(Slot(2)), Some(EDGE));

    refused(&mut without_node, &lift(EDGE));

    applied(&mut catalog, &lift(EDGE));
    assert_eq!(catalog.encode()[0], format);
}

#[test]
fn a_confined_id_waits_for_an_edge_node() {
    let mut catalog = cluster(2);
    applied(&mut catalog, &confine_to_users(EDGE, &[]));
    let as_hub = Registration {
        id: Some(EDGE),
        ..start(3, 0)
    };
    refused(&mut catalog, &register(as_hub.clone()));
    let mut lifted = catalog.clone();
    applied(&mut lifted, &lift(EDGE));
    applied(&mut lifted, &register(as_hub));

    applied(&mut catalog, &register(start(8, 8)));
    assert!(catalog.node(EDGE).is_none());
    applied(&mut catalog, &register(edge_start()));
    assert!(!catalog.serves_user(EDGE, "ann"));
}

#[test]
fn an_edge_node_cannot_test_withheld_credentials_with_guards() {
    let mut catalog = sites();
    applied(&mut catalog, &confine(EDGE, &["new"]));
    applied(&mut catalog, &confine_to_users(EDGE, &["till*"]));
    assert!(catalog.edge_rights(EDGE).is_confined());
    for basis in [
        AuthorizationBasis::Account,
        AuthorizationBasis::AccountAndRules,
    ] {
        for (user, is_allowed) in [("till1", true), ("root", false)] {
            let guarded = catalog.guard(basis(user.to_owned()), &create(9, "new", 1));
            let checked = catalog.edge_rights(EDGE).check_command(&guarded);
            assert_eq!(checked.is_ok(), is_allowed, "{user}");
        }
    }
}
