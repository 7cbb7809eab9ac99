//! References to nodes in requests, and node names in responses.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use model::NodeId;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) const NAME_BYTES_MAX: usize = 64;

/// A node in a request: a number or a string in JSON. The server resolves names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeRef {
    Id(NodeId),
    /// A name, or other text for the server to resolve. Where a request names a preferred replica, `.` means the
    /// responding node.
    Name(String),
}

impl NodeRef {
    /// Parses a plain decimal number as an id, and leaves all other text to the server.
    pub fn verbatim(text: &str) -> Result<Self, &'static str> {
        let id = text.parse().ok().map(NodeId);
        match id.filter(|id| id.to_string() == text) {
            Some(id) => Ok(Self::Id(id)),
            None => Self::name(text),
        }
    }

    fn name(text: &str) -> Result<Self, &'static str> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let fits = (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.starts_with('.');
        if text == "." || fits && text.bytes().all(is_allowed) {
            Ok(Self::Name(text.to_owned()))
        } else {
            Err(
                "a node is given by its id, or by its name of 1 to 64 letters, digits, '.', '_' or '-'",
            )
        }
    }
}

/// Parses a command-line argument: an id in any notation of [`NodeId`], or else a name.
impl FromStr for NodeRef {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self::Id).or_else(|_| Self::name(text))
    }
}

/// Writes the decimal id, or the name.
impl fmt::Display for NodeRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl Serialize for NodeRef {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Id(id) => serializer.serialize_u16(id.0),
            Self::Name(name) => serializer.serialize_str(name),
        }
    }
}

impl<'de> Deserialize<'de> for NodeRef {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeRefVisitor)
    }
}

struct NodeRefVisitor;

impl Visitor<'_> for NodeRefVisitor {
    type Value = NodeRef;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the id or name of a node")
    }

    fn visit_u64<E: Error>(self, id: u64) -> Result<NodeRef, E> {
        let id = u16::try_from(id).map_err(|_| E::custom("a node id is at most 65535"))?;
        Ok(NodeRef::Id(NodeId(id)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<NodeRef, E> {
        NodeRef::verbatim(text).map_err(E::custom)
    }
}

/// Node names by node id. Names that do not identify exactly one node are omitted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(
    feature = "schema",
    schemars(inline, with = "BTreeMap<String, String>")
)]
pub struct NodeNameMap(pub BTreeMap<u16, String>);

impl NodeNameMap {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the name of a node, or else its id.
    pub fn label(&self, node: u16) -> String {
        self.0
            .get(&node)
            .cloned()
            .unwrap_or_else(|| node.to_string())
    }

    /// Returns the [label](Self::label) of each node.
    pub fn labels(&self, nodes: &[u16]) -> Vec<String> {
        nodes.iter().map(|node| self.label(*node)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_and_json_values_become_ids_or_names() {
        let arguments = [
            ("3", "3"),
            ("100", "4"),
            ("0d100", "100"),
            ("B", "\"B\""),
            ("0b2", "\"0b2\""),
        ];
        for (argument, json) in arguments {
            let node: NodeRef = argument.parse().unwrap();
            assert_eq!(serde_json::to_string(&node).unwrap(), json);
        }
        for argument in ["", "..", "a/b", "a b", "é", &"x".repeat(65)] {
            assert!(argument.parse::<NodeRef>().is_err(), "{argument}");
        }
        let read = |json| serde_json::from_str::<NodeRef>(json).ok();
        assert_eq!(read("100"), Some(NodeRef::Id(NodeId(100))));
        assert_eq!(read("\"100\""), Some(NodeRef::Id(NodeId(100))));
        assert_eq!(read("\"011\""), Some(NodeRef::Name("011".to_owned())));
        for json in ["65536", "-1", "1.5", "true", "[1]", "\"\""] {
            assert_eq!(read(json), None, "{json}");
        }
    }
}
