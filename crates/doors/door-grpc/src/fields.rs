//! Conversions of fields that several methods share. In protobuf, an empty string means that the field is not set.

use broker::ReadStart;
use door::Door;
use grpc_api::{Assignment, Header, NodeName};

use model::{ErrorCode, Mode, NodeId, PartitionIndex, TopicName};

use crate::error::GrpcError;

pub fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

pub fn topic_name(text: &str) -> Result<TopicName, GrpcError> {
    text.parse()
        .map_err(|error| GrpcError::new(ErrorCode::InvalidTopicName, error))
}

/// Parses the field `start`. Returns `default` if it is not set.
pub(crate) fn start(door: &Door, text: &str, default: ReadStart) -> Result<ReadStart, GrpcError> {
    let parse = |text| door::parse_start("start", text, door.client().now());
    Ok(non_empty(text).map_or(Ok(default), parse)?)
}

pub fn label(topic: Option<&TopicName>) -> String {
    topic.map(TopicName::to_string).unwrap_or_default()
}

pub fn headers(headers: Vec<model::Header>) -> Vec<Header> {
    let header = |it: model::Header| Header {
        name: String::from_utf8_lossy(&it.name).into_owned(),
        value: it.value,
    };
    headers.into_iter().map(header).collect()
}

/// Validates a field name that is listed in `reset`. `was_set` says whether the request also sets that field, and is
/// `None` if the field is unknown.
pub fn check_reset(field: &str, was_set: Option<bool>) -> Result<(), GrpcError> {
    Err(GrpcError::request(match was_set {
        Some(false) => return Ok(()),
        Some(true) => format!("'{field}' is given twice"),
        None => format!("'reset' has '{field}', which is no setting"),
    }))
}

/// Narrows a field to `u16`, a type that protobuf lacks.
pub fn narrow_to_u16(field: &str, number: Option<u32>) -> Result<Option<u16>, GrpcError> {
    let too_large = |_| GrpcError::request(format!("'{field}' is at most {}", u16::MAX));
    number.map(u16::try_from).transpose().map_err(too_large)
}

pub fn mode(text: &str) -> Result<Mode, GrpcError> {
    let mut modes = [Mode::Leader, Mode::Gossip].into_iter();
    let found = modes.find(|mode| mode.as_str() == text);
    found.ok_or_else(|| GrpcError::request("'mode' is 'leader' or 'gossip'"))
}

pub fn node(id: NodeId) -> u32 {
    id.0.into()
}

pub fn nodes(ids: &[NodeId]) -> Vec<u32> {
    ids.iter().copied().map(node).collect()
}

/// Returns the node names that are unique in the cluster.
pub fn node_names(door: &Door) -> Vec<NodeName> {
    let names = door.client().node_names().unambiguous().into_iter();
    names
        .map(|(id, name)| NodeName { id: node(id), name })
        .collect()
}

pub(crate) fn preferred_node(
    door: &Door,
    id: Option<u32>,
    name: &str,
) -> Result<Option<NodeId>, GrpcError> {
    match (narrow_to_u16("prefer", id)?, non_empty(name)) {
        (Some(_), Some(_)) => Err(GrpcError::request(
            "give 'prefer' or 'prefer_name', not both",
        )),
        // The `0b` prefix marks the text as a node id in binary, so that it cannot be mistaken for a node name.
        (id, None) => Ok(door.resolve_replica(id.map(|id| format!("0b{id:b}")))?),
        (None, Some(name)) => Ok(door.resolve_replica(Some(name))?),
    }
}

pub fn assignment(held: &[(TopicName, Vec<PartitionIndex>)]) -> Vec<Assignment> {
    let of_topic = |(topic, partitions): &(TopicName, Vec<PartitionIndex>)| Assignment {
        topic: topic.to_string(),
        partitions: partitions.iter().map(|index| index.0).collect(),
    };
    held.iter().map(of_topic).collect()
}
