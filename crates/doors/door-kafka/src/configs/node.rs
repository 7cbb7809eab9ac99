//! The node's options, as the broker settings that Kafka's tools read.

use broker::BrokerOptions;
use model::NodeId;
use model::limits::{SESSION_TIMEOUT_MAX, SESSION_TIMEOUT_MIN};

use super::table::SETTINGS;
use super::topic::default_of;
use super::{Entry, Kind, Source, Sourced};
use crate::limits::IDLE_TIMEOUT;

/// The release whose administration APIs the door matches. kafka-ui enables its functions by this value.
const PROTOCOL_VERSION: &str = "3.9-IV0";
const INT: Kind = Kind::Int(0, i32::MAX);

/// The name, type and value of a setting.
type Row = (&'static str, Kind, String);

/// Lists the settings of a node in a cluster of `nodes` nodes, sorted by name.
pub(crate) fn entries(id: NodeId, options: &BrokerOptions, nodes: usize) -> Vec<Entry> {
    let replicas = options
        .default_copies
        .min(u16::try_from(nodes).unwrap_or(u16::MAX))
        .max(1);
    let mut entries = Vec::<Entry>::new();
    let mut add = |kind, value: Sourced| {
        let by_name = entries.partition_point(|it| it.value.name < value.name);
        entries.insert(by_name, read_only(kind, value));
    };
    let configured = configured(id, options, replicas);
    for (source, all) in [(Source::Node, configured), (Source::Default, fixed())] {
        for (name, kind, text) in all {
            let text = text.into();
            add(kind, Sourced { name, text, source });
        }
    }
    for setting in SETTINGS {
        let default = default_of(setting, &options.topic_defaults, replicas);
        if let Some((name, (text, source))) = setting.synonym.zip(default) {
            add(setting.kind, Sourced { name, text, source });
        }
    }
    entries
}

fn configured(id: NodeId, options: &BrokerOptions, replicas: u16) -> Vec<Row> {
    let commit_retention = options.commit_retention.as_secs() / 60;
    let rebalance_delay = options.initial_rebalance_delay.as_millis();
    vec![
        (
            "auto.create.topics.enable",
            Kind::Boolean,
            options.auto_create_topics.to_string(),
        ),
        ("broker.id", INT, id.0.to_string()),
        ("default.replication.factor", INT, replicas.to_string()),
        (
            "group.initial.rebalance.delay.ms",
            INT,
            rebalance_delay.to_string(),
        ),
        ("node.id", INT, id.0.to_string()),
        (
            "num.partitions",
            INT,
            options.default_partitions.to_string(),
        ),
        (
            "offsets.retention.minutes",
            INT,
            commit_retention.to_string(),
        ),
    ]
}

fn fixed() -> Vec<Row> {
    vec![
        (
            "connections.max.idle.ms",
            Kind::Long(0),
            IDLE_TIMEOUT.as_millis().to_string(),
        ),
        ("delete.topic.enable", Kind::Boolean, true.to_string()),
        (
            "group.max.session.timeout.ms",
            INT,
            SESSION_TIMEOUT_MAX.as_millis().to_string(),
        ),
        (
            "group.min.session.timeout.ms",
            INT,
            SESSION_TIMEOUT_MIN.as_millis().to_string(),
        ),
        (
            "inter.broker.protocol.version",
            Kind::Text,
            PROTOCOL_VERSION.to_owned(),
        ),
        ("log.cleaner.enable", Kind::Boolean, true.to_string()),
    ]
}

const fn read_only(kind: Kind, value: Sourced) -> Entry {
    Entry {
        value,
        inherited: None,
        kind,
        is_read_only: true,
        documentation: None,
    }
}
