//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use std::time::Duration;

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::AlterConfigsRequest;
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use model::Mode;

use super::{
    APPEND, BROKER, DELETE, SET, SUBTRACT, TOPIC, alter, alteration, create, description, failure,
    overrides,
};
use crate::server::{Server, Setup, text};

const HOUR: Duration = Duration::from_secs(3600);

async fn with_default_retention() -> Server {
    let mut setup = Setup::default();
    setup.broker.topic_defaults.retention = Some(HOUR);
    Server::with(setup).await
}

fn described(server: &Server) -> broker::TopicDescription {
    server.broker.topic(&"t".parse().unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn every_version_lists_all_settings_with_their_source_and_type() {
    let server = with_default_retention().await;
    let mut connection = server.connect();
    let configs = [
        ("segment.ms", " 50 "),
        ("retention.bytes", "-1"),
        ("segment.bytes", "1000"),
    ];
    assert_eq!(create(&mut connection, "t", &configs).await, None);
    for version in 1..=4 {
        let request = description(TOPIC, "t")
            .with_include_synonyms(true)
            .with_include_documentation(version >= 3);
        let configs = connection
            .call(version, &request)
            .await
            .results
            .remove(0)
            .configs;
        assert!(configs.len() > 30 && configs.is_sorted_by(|a, b| a.name < b.name));
        for (name, value, source, kind, synonyms) in [
            ("cleanup.policy", "delete", 5, 7, 1),
            ("min.insync.replicas", "1", 5, 3, 1),
            ("retention.ms", "3600000", 4, 5, 1),
            ("retention.bytes", "-1", 1, 5, 2),
            ("segment.bytes", "1000", 1, 3, 2),
            ("segment.ms", "50", 1, 5, 1),
        ] {
            let row = configs.iter().find(|it| it.name == *name).unwrap();
            assert_eq!(
                (row.value.as_deref(), row.config_source, row.synonyms.len()),
                (Some(value), source, synonyms),
                "{name}"
            );
            assert_eq!(row.config_type, if version >= 3 { kind } else { 0 });
        }
    }
    let node = server.broker.node().0.to_string();
    let mut request = description(BROKER, &node);
    request.resources[0].configuration_keys = Some(
        ["log.retention.ms", "num.partitions", "unknown"]
            .map(text)
            .into(),
    );
    let configs = connection.call(4, &request).await.results.remove(0).configs;
    let values: Vec<_> = configs
        .iter()
        .map(|it| (it.value.as_deref().unwrap(), it.read_only))
        .collect();
    assert_eq!(values, [("3600000", true), ("1", true)]);
    for (kind, name, expected) in [
        (BROKER, "", None),
        (BROKER, "77", Some(InvalidRequest)),
        (TOPIC, "none", Some(UnknownTopicOrPartition)),
        (TOPIC, "a b", Some(InvalidTopicException)),
        (0, "t", Some(InvalidRequest)),
    ] {
        let result = connection
            .call(4, &description(kind, name))
            .await
            .results
            .remove(0);
        assert_eq!(
            (failure(result.error_code), result.configs.len()),
            (expected, 0),
            "{name}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn retention_applies_only_while_the_policy_includes_delete() {
    let server = with_default_retention().await;
    let mut connection = server.connect();
    assert_eq!(
        create(&mut connection, "t", &[("cleanup.policy", "compact")]).await,
        None
    );
    let minute = Some(Duration::from_secs(60));
    let steps: [(_, _, _, &[&str]); 7] = [
        (
            ("segment.ms", DELETE, ""),
            true,
            None,
            &["cleanup.policy=compact"],
        ),
        (("cleanup.policy", DELETE, ""), false, Some(HOUR), &[]),
        (
            ("retention.ms", SET, "60000"),
            false,
            minute,
            &["retention.ms=60000"],
        ),
        (
            ("cleanup.policy", APPEND, "compact"),
            true,
            minute,
            &["cleanup.policy=delete,compact", "retention.ms=60000"],
        ),
        (
            ("cleanup.policy", SUBTRACT, "delete"),
            true,
            None,
            &["cleanup.policy=compact", "retention.ms=60000"],
        ),
        (
            ("retention.ms", SET, "-1"),
            true,
            None,
            &["cleanup.policy=compact", "retention.ms=-1"],
        ),
        (
            ("cleanup.policy", SET, "delete"),
            false,
            None,
            &["cleanup.policy=delete", "retention.ms=-1"],
        ),
    ];
    for (change, is_compacted, retention, shown) in steps {
        assert_eq!(alter(&mut connection, "t", &[change]).await, None);
        let topic = described(&server);
        assert_eq!(
            (topic.is_compacted, topic.effective.retention),
            (is_compacted, retention),
            "{change:?}"
        );
        assert_eq!(overrides(&mut connection, "t").await, shown);
    }
    // A change through another door shows, although the stored text says otherwise.
    server
        .broker
        .set_compaction(&"t".parse().unwrap(), true)
        .await
        .unwrap();
    assert_eq!(
        overrides(&mut connection, "t").await,
        ["cleanup.policy=compact"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_refused_or_validated_change_changes_nothing() {
    let server = Server::start().await;
    let mut connection = server.connect();
    create(&mut connection, "t", &[("min.compaction.lag.ms", "10")]).await;
    let valid = ("retention.ms", SET, "5");
    for (change, expected) in [
        (("unknown", SET, "1"), InvalidConfig),
        (("segment.ms", APPEND, "1"), InvalidConfig),
        (("max.compaction.lag.ms", SET, "9"), InvalidConfig),
        (("min.insync.replicas", SET, "2"), InvalidConfig),
        (("segment.ms", 9, "1"), InvalidRequest),
        (valid, InvalidRequest),
    ] {
        assert_eq!(
            alter(&mut connection, "t", &[valid, change]).await,
            Some(expected),
            "{change:?}"
        );
    }
    let node = server.broker.node().0.to_string();
    for (request, expected) in [
        (
            alteration(TOPIC, "t", &[valid, ("hark.mode", SET, "gossip")]).with_validate_only(true),
            None,
        ),
        (
            alteration(TOPIC, "none", &[valid]),
            Some(UnknownTopicOrPartition),
        ),
        (
            alteration(BROKER, &node, &[("log.retention.ms", SET, "5")]),
            Some(InvalidRequest),
        ),
    ] {
        assert_eq!(
            failure(connection.call(0, &request).await.responses[0].error_code),
            expected
        );
    }
    assert_eq!(
        overrides(&mut connection, "t").await,
        ["min.compaction.lag.ms=10"]
    );
}

#[tokio::test(start_paused = true)]
async fn settings_survive_a_change_of_mode_and_the_mode_survives_their_replacement() {
    let server = Server::start().await;
    let mut connection = server.connect();
    create(
        &mut connection,
        "t",
        &[("segment.ms", "7"), ("retention.ms", "-1")],
    )
    .await;
    assert_eq!(
        alter(
            &mut connection,
            "t",
            &[("hark.mode", SET, "gossip"), ("flush.ms", SET, "1")]
        )
        .await,
        None
    );
    let expected = [
        "flush.ms=1",
        "hark.mode=gossip",
        "retention.ms=-1",
        "segment.ms=7",
    ];
    assert_eq!(overrides(&mut connection, "t").await, expected);
    for version in 0..=2 {
        let value = Some(text(&version.to_string()));
        let config = AlterableConfig::default()
            .with_name(text("retention.ms"))
            .with_value(value);
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text("t"));
        let request = AlterConfigsRequest::default()
            .with_resources(vec![resource.with_configs(vec![config])]);
        let row = connection.call(version, &request).await.responses.remove(0);
        assert_eq!((row.error_code, row.error_message), (0, None));
        let expected = [
            "hark.mode=gossip".to_owned(),
            format!("retention.ms={version}"),
        ];
        assert_eq!(overrides(&mut connection, "t").await, expected);
    }
    assert_eq!(described(&server).mode, Mode::Gossip);
}
