//! The sources of failed topics.

use catalog::{
    Catalog, Command, ReplicationSettings, TopicDefinition, TopicSettings, VERSION_OF_MQTT,
};
use model::{Mode, NodeId, Timestamp};

use crate::clusters::{applied, cluster, topic_id};

/// Returns a catalog in which `a` has copies from `jobs`, and `b` from these sources.
fn with_sources(sources: &[String]) -> Catalog {
    let mut catalog = cluster(1);
    let version = VERSION_OF_MQTT;
    applied(&mut catalog, &Command::RaiseVersion { version });
    for (id, name, sources) in [(1, "a", ["jobs".to_owned()].as_slice()), (2, "b", sources)] {
        // Logs, snapshots and backups contain this prefix, so it must never change.
        let property = |it: &String| (format!("hark.from.{it}"), String::new());
        let definition = TopicDefinition {
            id: topic_id(id),
            name: name.parse().unwrap(),
            places: vec![vec![NodeId(0)]],
            mode: Mode::Leader,
            created: Timestamp::from_millis(5).unwrap(),
            settings: TopicSettings::default(),
            replication: ReplicationSettings::default(),
            is_compacted: false,
            properties: sources.iter().map(property).collect(),
        };
        applied(&mut catalog, &Command::DefineTopic(Box::new(definition)));
    }
    catalog
}

#[test]
fn a_failed_topic_inherits_sources_and_lists_only_so_many() {
    let long = ["x", "y", "z"].map(|it| it.repeat(245));
    let rows: [(&[String], &str, &str); 6] = [
        (&[], "t", "t"),
        (&[], "a", "jobs a"),
        (&["jobs".to_owned()], "a", "a"),
        (&["t".to_owned()], "t", ""),
        (&long, "a", "*"),
        (&["*".to_owned()], "a", ""),
    ];
    for (known, source, expected) in rows {
        let failed = "b".parse().unwrap();
        let source = source.parse().unwrap();
        let missing = with_sources(known).missing_failed_sources(&failed, &source);
        assert_eq!(missing.join(" ").replace("hark.from.", ""), expected);
    }
    let catalog = with_sources(&["*".to_owned(), "t".to_owned()]);
    let sources = Vec::from_iter(catalog.failed_sources(&"b".parse().unwrap()));
    assert_eq!(sources, [None, "t".parse().ok()]);
}
