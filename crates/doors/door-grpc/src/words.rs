//! Fields that several methods share. In protobuf an empty text is one that is not set.

use broker::Start;
use door::Door;
use grpc_api::{Assignment, NodeName};
use http_api::{NodeRef, STARTS};
use model::{Mode, NodeId, PartitionIndex, Timestamp, TopicName};
use wire::cursor::Cursor;

use crate::refusal::Refusal;

pub(crate) fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

pub(crate) fn topic_name(text: &str) -> Result<TopicName, Refusal> {
    text.parse()
        .map_err(|error| Refusal::invalid("invalid_topic_name", error))
}

pub(crate) fn cursor(text: &str) -> Result<Cursor, Refusal> {
    text.parse()
        .map_err(|error| Refusal::invalid("invalid_cursor", error))
}

pub(crate) fn start(text: &str, now: Timestamp) -> Result<Start, Refusal> {
    let invalid = || Refusal::invalid("invalid_from", format!("'start' is {STARTS}"));
    door::parse_start(text, now).ok_or_else(invalid)
}

/// Protobuf has no numbers of 16 bits.
pub(crate) fn small(field: &str, number: Option<u32>) -> Result<Option<u16>, Refusal> {
    let too_large = |_| Refusal::request(format!("'{field}' is at most {}", u16::MAX));
    number.map(u16::try_from).transpose().map_err(too_large)
}

pub(crate) fn mode(text: &str) -> Result<Mode, Refusal> {
    let mut modes = [Mode::Leader, Mode::Gossip].into_iter();
    let found = modes.find(|mode| mode.as_str() == text);
    found.ok_or_else(|| Refusal::request("'mode' is 'leader' or 'gossip'"))
}

pub(crate) fn node(id: NodeId) -> u32 {
    id.0.into()
}

pub(crate) fn nodes(ids: &[NodeId]) -> Vec<u32> {
    ids.iter().copied().map(node).collect()
}

/// Returns the names that identify nodes.
pub(crate) fn node_names(door: &Door) -> Vec<NodeName> {
    let names = door.client().node_names().unambiguous().into_iter();
    names
        .map(|(id, name)| NodeName { id: node(id), name })
        .collect()
}

/// Returns the node that the field `prefer` or `prefer_name` refers to.
pub(crate) fn preferred_node(
    door: &Door,
    id: Option<u32>,
    name: &str,
) -> Result<Option<NodeId>, Refusal> {
    match (small("prefer", id)?, given(name)) {
        (Some(_), Some(_)) => Err(Refusal::request("give 'prefer' or 'prefer_name', not both")),
        (id, None) => Ok(id.map(NodeId)),
        (None, Some(name)) => Ok(door.resolve_node(Some(&NodeRef::Name(name.to_owned())))?),
    }
}

pub(crate) fn assignment(held: &[(TopicName, Vec<PartitionIndex>)]) -> Vec<Assignment> {
    let of_topic = |(topic, partitions): &(TopicName, Vec<PartitionIndex>)| Assignment {
        topic: topic.to_string(),
        partitions: partitions.iter().map(|index| index.0).collect(),
    };
    held.iter().map(of_topic).collect()
}
