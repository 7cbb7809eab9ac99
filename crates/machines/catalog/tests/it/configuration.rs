//! Topics that are defined and updated as a whole, their properties, and partitions added in place.

use catalog::{
    Catalog, Command, Properties, Refusal, ReplicationChanges, ReplicationSettings, TopicChanges,
    TopicDefinition, TopicSettings, TopicUpdate,
};
use model::{Mode, NodeId, Timestamp};

use crate::clusters::{
    applied, applied_as_noop, assert_one_encoding, cluster, refused, topic, topic_id,
};

fn properties(all: &[(&str, &str)]) -> Properties {
    let all = all.iter();
    all.map(|(name, value)| ((*name).into(), (*value).into()))
        .collect()
}

fn define() -> Command {
    Command::DefineTopic(Box::new(TopicDefinition {
        id: topic_id(1),
        name: "t".parse().unwrap(),
        places: vec![vec![NodeId(0)]],
        mode: Mode::Leader,
        created: Timestamp::from_millis(5).unwrap(),
        settings: TopicSettings::default(),
        replication: ReplicationSettings {
            copies: None,
            in_sync_min: Some(1),
        },
        is_compacted: true,
        properties: properties(&[("a", "1"), ("b", "2")]),
    }))
}

fn update(is_compacted: bool, changes: &[(&str, Option<&str>)]) -> Command {
    let changes = changes.iter();
    Command::UpdateTopic(Box::new(TopicUpdate {
        id: topic_id(1),
        settings: TopicChanges {
            retention_bytes: Some(Some(9)),
            ..TopicChanges::default()
        },
        replication: ReplicationChanges::default(),
        is_compacted: Some(is_compacted),
        properties: changes
            .map(|(name, value)| ((*name).into(), value.map(Into::into)))
            .collect(),
    }))
}

fn add(first: u32, count: usize) -> Command {
    Command::AddPartitions {
        id: topic_id(1),
        first,
        places: vec![vec![NodeId(0)]; count],
    }
}

fn defined() -> Catalog {
    let mut catalog = cluster(1);
    applied(&mut catalog, &Command::RaiseVersion { version: 13 });
    applied(&mut catalog, &define());
    catalog
}

#[test]
fn a_topic_is_defined_and_updated_in_one_revision_each() {
    let mut catalog = defined();
    let id = topic_id(1);
    assert!(catalog.is_compacted(id));
    assert_eq!(catalog.replication_of(id).in_sync_min, Some(1));
    let change = update(false, &[("a", None), ("c", Some("3"))]);
    applied(&mut catalog, &change);
    applied_as_noop(&mut catalog, &change);
    applied_as_noop(&mut catalog, &define());
    assert!(!catalog.is_compacted(id));
    assert_eq!(topic(&catalog, 1).settings.retention_bytes, Some(9));
    assert_eq!(
        *catalog.properties_of(id),
        properties(&[("b", "2"), ("c", "3")])
    );
    for value in ["\n", &"x".repeat(2048)] {
        let refusal = refused(&mut catalog, &update(true, &[("d", Some(value))]));
        assert!(matches!(refusal, Refusal::Invalid(_)));
    }
}

#[test]
fn properties_pass_to_a_successor_and_end_with_the_topic() {
    let mut catalog = defined();
    applied(&mut catalog, &add(1, 1));
    let switch = Command::SwitchMode {
        id: topic_id(1),
        next: topic_id(2),
        mode: Mode::Gossip,
        places: Vec::new(),
        at: Timestamp::from_millis(9).unwrap(),
    };
    applied(&mut catalog, &switch);
    for id in [1, 2] {
        assert_eq!(catalog.properties_of(topic_id(id)).len(), 2);
    }
    assert_eq!(refused(&mut catalog, &update(true, &[])), Refusal::Stale);
    assert_eq!(refused(&mut catalog, &add(2, 1)), Refusal::Stale);
    assert_eq!(Catalog::decode(&catalog.encode()).as_ref(), Ok(&catalog));
    assert_eq!(catalog.encode()[0], 7);
    applied(&mut catalog, &Command::DeleteTopic { id: topic_id(2) });
    assert_eq!(catalog.encode()[0], 2);
}

#[test]
fn partitions_are_added_once() {
    let mut catalog = defined();
    assert_eq!(catalog.initial_partitions(topic_id(1)), None);
    applied(&mut catalog, &add(1, 2));
    applied_as_noop(&mut catalog, &add(1, 2));
    assert_eq!(refused(&mut catalog, &add(1, 3)), Refusal::Stale);
    let refusal = refused(&mut catalog, &add(3, 9_998));
    assert_eq!(refusal, Refusal::Partitions(10_001));
    applied(&mut catalog, &add(3, 1));
    assert_eq!(topic(&catalog, 1).partitions.len(), 4);
    assert_eq!(catalog.initial_partitions(topic_id(1)), Some(1));
    assert_eq!(catalog.load(NodeId(0)).holds, 4);
}

#[test]
fn a_snapshot_with_properties_has_one_encoding() {
    let mut catalog = defined();
    applied(&mut catalog, &add(1, 1));
    assert_one_encoding(&catalog);
}
