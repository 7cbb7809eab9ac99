//! Kafka's settings of topics, groups and brokers, and their translation to Hark's.

pub(crate) mod alter;
pub(crate) mod group;
pub(crate) mod node;
mod table;
pub(crate) mod topic;
mod value;

use door_kafka::convert::broker_id;
use door_kafka::error::{KafkaError, invalid_request};
use door_kafka::session::Context;
use kafka_protocol::protocol::StrBytes;

pub(crate) use self::value::ValueType;

/// An upper estimate of the memory for one resource's settings in a response that is not yet encoded.
pub(crate) const RESOURCE_BYTES: usize = 16 << 10;

/// A setting as a response shows it.
#[derive(Debug, Clone)]
pub(crate) struct ConfigEntry {
    pub(crate) value: SourcedValue,
    /// The value that this one overrides, or the broker setting that it comes from.
    pub(crate) inherited: Option<SourcedValue>,
    pub(crate) kind: ValueType,
    pub(crate) is_read_only: bool,
    pub(crate) documentation: Option<&'static str>,
}

#[derive(Debug, Clone)]
pub(crate) struct SourcedValue {
    pub(crate) name: &'static str,
    pub(crate) text: StrBytes,
    pub(crate) source: ConfigSource,
}

/// The origin of a value, with Kafka's code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigSource {
    Topic = 1,
    /// An option of the node.
    Node = 4,
    Default = 5,
    Group = 8,
}

/// A kind of resource that has settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResourceKind {
    Topic,
    Broker,
    BrokerLoggers,
    Group,
}

impl ResourceKind {
    pub(crate) fn parse(code: i8) -> Result<Self, KafkaError> {
        match code {
            2 => Ok(Self::Topic),
            4 => Ok(Self::Broker),
            8 => Ok(Self::BrokerLoggers),
            32 => Ok(Self::Group),
            _ => Err(invalid_request(format!(
                "resources of type {code} have no settings"
            ))),
        }
    }
}

/// Checks that a broker resource names this node. The empty name stands for the cluster's dynamic defaults.
pub(crate) fn check_broker_name(cx: &Context, name: &str) -> Result<(), KafkaError> {
    let own = broker_id(cx.client().node()).0;
    if name.is_empty() || name.parse() == Ok(own) {
        Ok(())
    } else {
        Err(invalid_request(format!(
            "unexpected broker id: this is broker {own}"
        )))
    }
}
