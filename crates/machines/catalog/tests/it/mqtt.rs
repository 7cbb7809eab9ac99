//! Claims of MQTT names, and rules for such names.

use catalog::{
    AclEntry, Catalog, Command, Effect, MQTT_CLAIM_PROPERTY, Operation, RESTORING_PROPERTY,
    Refusal, ReplicationChanges, ReplicationSettings, Resource, TopicChanges, TopicDefinition,
    TopicSettings, TopicUpdate, VERSION_OF_MQTT,
};
use model::{Mode, NodeId, Timestamp, TopicId};

use crate::clusters::{applied, applied_as_noop, cluster, create, refused, topic_id};

fn definition(id: TopicId, name: &str, filter: &str) -> Box<TopicDefinition> {
    Box::new(TopicDefinition {
        id,
        name: name.parse().unwrap(),
        places: vec![vec![NodeId(0)]],
        mode: Mode::Leader,
        created: Timestamp::from_millis(5).unwrap(),
        settings: TopicSettings::default(),
        replication: ReplicationSettings::default(),
        is_compacted: false,
        // Logs, snapshots and backups contain this name, so it must never change.
        properties: [("hark.mqtt.filter".into(), filter.into())].into(),
    })
}

fn claim(id: u8, name: &str, filter: &str) -> Command {
    Command::DefineTopic(definition(topic_id(id), name, filter))
}

fn set(id: u8, property: &str, value: Option<&str>) -> Command {
    Command::UpdateTopic(Box::new(TopicUpdate {
        id: topic_id(id),
        settings: TopicChanges::default(),
        replication: ReplicationChanges::default(),
        is_compacted: None,
        properties: vec![(property.into(), value.map(Into::into))],
    }))
}

fn claimed() -> Catalog {
    let mut catalog = cluster(1);
    let version = VERSION_OF_MQTT;
    applied(&mut catalog, &Command::RaiseVersion { version });
    applied(&mut catalog, &claim(1, "commands", "d/+/cmd/#"));
    catalog
}

fn claims(catalog: &Catalog) -> String {
    let claims = catalog.mqtt_claims();
    assert_eq!(
        Catalog::decode(&catalog.encode()).unwrap().mqtt_claims(),
        claims
    );
    Vec::from_iter(claims.iter().map(|(name, it)| format!("{name}={it}"))).join(" ")
}

#[test]
fn invalid_claims_are_refused() {
    let mut catalog = claimed();
    let long = "t".repeat(241);
    let rows = [
        ("t", "d/1/#", "overlaps 'd/+/cmd/#', which topic 'commands'"),
        ("t", "#", "topic 'commands'"),
        ("t", "a/#/b", "comes last"),
        ("t", "", "1 to 1024 bytes"),
        ("t", "$share/g/a", "filter that follows"),
        ("mqtt", "a", "no other topic claims"),
        ("t.retained", "a", "stores retained messages"),
        (&long, "a", "at most 240 characters"),
        ("commands", "d/+/cmd/#", "exists already"),
    ];
    for (name, filter, expected) in rows {
        let why = refused(&mut catalog, &claim(2, name, filter)).to_string();
        assert!(why.contains(expected), "{name} {filter}: {why}");
    }
    applied(&mut catalog, &claim(2, &long[1..], "a"));
    applied_as_noop(&mut catalog, &claim(1, "commands", "d/+/cmd/#"));
}

#[test]
fn a_claim_is_fixed_passes_to_a_successor_and_ends_with_its_topic() {
    let mut catalog = claimed();
    let before = catalog.clone();
    applied(&mut catalog, &create(9, "plain", 1));
    applied(&mut catalog, &set(9, "a", Some("1")));
    assert!(catalog.shares_mqtt_claims_with(&before));
    for (id, value) in [(1, None), (1, Some("other")), (9, Some("other"))] {
        let why = refused(&mut catalog, &set(id, MQTT_CLAIM_PROPERTY, value));
        assert!(why.to_string().contains("fixed at creation"));
    }
    applied(&mut catalog, &claim(2, "alarms", "d/+/alarm"));
    assert!(!catalog.shares_mqtt_claims_with(&before));
    let switch = Command::SwitchMode {
        id: topic_id(1),
        next: topic_id(3),
        mode: Mode::Gossip,
        places: Vec::new(),
        at: Timestamp::from_millis(9).unwrap(),
    };
    applied(&mut catalog, &switch);
    assert_eq!(claims(&catalog), "alarms=d/+/alarm commands=d/+/cmd/#");
    assert_eq!(
        catalog.mqtt_claim_of(topic_id(1)).unwrap().as_str(),
        "d/+/cmd/#"
    );

    let before = catalog.clone();
    applied(&mut catalog, &Command::DeleteTopic { id: topic_id(3) });
    assert!(!catalog.shares_mqtt_claims_with(&before));
    applied(&mut catalog, &claim(4, "next", "d/+/cmd"));
    assert_eq!(claims(&catalog), "alarms=d/+/alarm next=d/+/cmd");
}

#[test]
fn a_topic_that_is_being_restored_only_reserves_its_names() {
    let mut catalog = claimed();
    let mut hidden = definition(topic_id(2), "t", "a/#");
    hidden
        .properties
        .insert(RESTORING_PROPERTY.into(), "backup".into());
    applied(&mut catalog, &Command::DefineTopic(hidden));
    assert_eq!(claims(&catalog), "commands=d/+/cmd/#");
    refused(&mut catalog, &claim(3, "u", "a/b"));
    let before = catalog.clone();
    applied(&mut catalog, &set(2, RESTORING_PROPERTY, None));
    assert!(!catalog.shares_mqtt_claims_with(&before));
    assert_eq!(claims(&catalog), "commands=d/+/cmd/# t=a/#");
}

#[test]
fn a_cluster_has_at_most_256_claims() {
    let mut catalog = claimed();
    for n in 1..256u128 {
        let id = TopicId::from_bytes(n.to_be_bytes());
        let name = format!("t{n}");
        let command = Command::DefineTopic(definition(id, &name, &name));
        catalog.apply(&command).unwrap();
    }
    let why = refused(&mut catalog, &claim(2, "more", "more"));
    assert!(why.to_string().contains("at most 256"), "{why}");
}

#[test]
fn a_rule_needs_a_valid_filter() {
    let put = |filter: &str| {
        Command::PutAcl(AclEntry {
            principal: "*".into(),
            operation: Operation::Write,
            resource: Resource::Mqtt(filter.into()),
            effect: Effect::Deny,
        })
    };
    let mut catalog = claimed();
    applied(&mut catalog, &put("d/{user}/#"));
    assert!(matches!(
        refused(&mut catalog, &put("d+")),
        Refusal::Invalid(_)
    ));
}
